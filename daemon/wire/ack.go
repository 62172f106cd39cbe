package wire

import (
	"fmt"

	"ashlar"
)

// Ack says how many pieces of a stripe are durable when a write is acknowledged.
type Ack uint8

// The options. The results of String are stored and sent to other hosts.
const (
	AckQuorum Ack = iota // the data and half of the parity: Code.Quorum
	AckAll               // every piece
	AckFast              // the fewest that can be read after one more loss
)

// ackHeader carries the option with write-stripes, unless it is AckQuorum. A host that
// does not know the header or the word waits for the quorum.
const ackHeader = "Ashlar-Ack"

var ackWords = [...]string{AckQuorum: "quorum", AckAll: "all", AckFast: "fast"}

// ParseAck is the inverse of String.
func ParseAck(word string) (Ack, error) {
	for a, w := range ackWords {
		if w == word {
			return Ack(a), nil
		}
	}
	return AckQuorum, ashlar.E("wire: acknowledgement", "", ashlar.Invalid, fmt.Errorf("%q: want all, quorum or fast", word))
}

func (a Ack) String() string { return ackWords[min(int(a), len(ackWords)-1)] }

// Pieces returns the number of durable pieces that a stripe needs.
func (a Ack) Pieces(code ashlar.Code) int {
	switch a {
	case AckAll:
		return code.Pieces()
	case AckFast:
		return min(int(code.K)+1, code.Pieces())
	}
	return code.Quorum()
}
