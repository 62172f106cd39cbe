package meta

import (
	"bytes"
	"encoding/binary"
)

// appendSuffix follows the key of a counter in a put that is an append. It sorts behind
// every number.
const appendSuffix = "\xffappend"

// Append adds 1 to a counter and puts the value under SequenceKey of the result. So the
// rows of a sequence are numbered without gaps in commit order, and writers do not
// contend. A transaction appends to a sequence once at most.
//
// It is sent as an ordinary add and put. A replica of the first release therefore applies
// the rest of the transaction and counts, but lacks the numbered row: readers see the gap.
func (t *Txn) Append(counter, value []byte) {
	t.Adds = append(t.Adds, Add{Key: counter, Delta: 1})
	t.Puts = append(t.Puts, Put{Key: append(counter[:len(counter):len(counter)], appendSuffix...), Value: value})
}

// AppendsTo returns the position in Adds of the counter that a put appends to, or -1 for
// an ordinary put.
func (t *Txn) AppendsTo(p Put) int {
	if counter, ok := bytes.CutSuffix(p.Key, []byte(appendSuffix)); ok {
		for i := len(t.Adds) - 1; i >= 0; i-- {
			if bytes.Equal(t.Adds[i].Key, counter) {
				return i
			}
		}
	}
	return -1
}

// SequenceKey is the key of row n of a counter's sequence; the first row is number 1.
func SequenceKey(counter []byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(counter[:len(counter):len(counter)], n)
}
