package journalread

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/ec"
	"ashlar/internal/namekey"
)

// A model of a shard that writes its journal, as package journal describes the format.

const (
	modelShard   ashlar.ShardID = 3
	newerVersion                = 3 // of a stripe
	modelSecret                 = "a names key of exactly 32 bytes."
)

// modelKey encrypts the records that end at an odd log index.
var modelKey = namekey.New([]byte(modelSecret))

var modelCluster = ashlar.ClusterID{9}

// rows are those of the shard, or changes to them, in which nil deletes.
type rows map[string][]byte

func (r rows) with(changes rows) rows {
	next := rows{}
	maps.Copy(next, r)
	maps.Copy(next, changes)
	maps.DeleteFunc(next, func(_ string, value []byte) bool { return value == nil })
	return next
}

// written is a checkpoint or a record of changes.
type written struct {
	journal.Header
	session uint64
	rows    rows
	stripes []*storedStripe
}

type storedStripe struct {
	owner ashlar.Owner
	bytes []byte
	// An unreadable stripe has too few intact pieces, and an absent one has no piece at all.
	unreadable, absent bool
}

func (w *written) isLost() bool {
	return slices.ContainsFunc(w.stripes, func(s *storedStripe) bool { return s.unreadable || s.absent })
}

// history is the life of a shard under several leaders.
type history struct {
	*testing.T
	rnd *rand.Rand
	// states has the rows after each log entry, and sessions the session that has applied it.
	states   []rows
	sessions []uint64
	lineage  journal.Lineage
	// These are oldest first. Void are the records that no reader may use.
	checkpoints, records, void []*written
}

// newHistory numbers its sessions in thousands, from first on.
func newHistory(t *testing.T, rnd *rand.Rand, first uint64) *history {
	h := &history{T: t, rnd: rnd, states: []rows{{"k0": fmt.Append(nil, "initial ", first)}}, sessions: []uint64{first}}
	var link journal.Header
	for session, last := first, first+1000*rnd.Uint64N(3); session <= last; session += 1000 {
		if link.Parent != 0 {
			h.lineage = append(h.lineage, journal.Handover{From: journal.Mark{Session: link.Parent, Index: h.end()}, To: session})
		}
		link.Witnessed = rnd.IntN(2) == 0
		stripes := h.lead(session, link)
		// A deposed leader completes a record that its successor does not continue. The last one is cut off.
		stray := h.write(journal.Stream{Session: session}, stripes, link, h.end(), h.end()+1, rows{"k0": make([]byte, 100)})
		if session == last {
			stray.stripes = stray.stripes[:rnd.IntN(len(stray.stripes))]
		} else {
			name := journal.Stream{Kind: journal.Checkpoint, Session: session, Number: uint64(stripes) + uint64(len(stray.stripes))}
			h.void = append(h.void, h.write(name, 0, link, 0, stray.To, stray.rows))
		}
		h.void = append(h.void, stray)
		link.Parent, link.ParentEnd = session, stripes
	}
	return h
}

func (h *history) end() uint64 { return uint64(len(h.states) - 1) }

// lead writes at least three records, and returns how many stripes they have.
func (h *history) lead(session uint64, link journal.Header) (stripes uint32) {
	lineage := h.lineage.Row()
	for n := range 3 + h.rnd.IntN(3) {
		from, changes := h.end(), rows{}
		if len(h.checkpoints) == 0 || h.rnd.IntN(8) == 0 {
			name := journal.Stream{Kind: journal.Checkpoint, Session: session, Number: uint64(stripes)}
			all := h.states[from].with(rows{string(lineage.Key): lineage.Value})
			h.checkpoints = append(h.checkpoints, h.write(name, 0, link, 0, from, all))
		}
		if n == 0 {
			changes[string(lineage.Key)] = lineage.Value
		}
		for range 1 + h.rnd.IntN(3) {
			key := fmt.Sprint("k", h.rnd.IntN(6))
			changes[key] = [][]byte{nil, {}, fmt.Appendf(nil, "entry %d of session %d", len(h.states), session)}[min(h.rnd.IntN(5), 2)]
			h.states, h.sessions = append(h.states, h.states[h.end()].with(rows{key: changes[key]})), append(h.sessions, session)
		}
		r := h.write(journal.Stream{Session: session}, stripes, link, from, h.end(), changes)
		h.records, stripes = append(h.records, r), stripes+uint32(len(r.stripes))
	}
	return stripes
}

// write cuts a record into short stripes, so that rows span them. Part numbers the first stripe of changes.
func (h *history) write(name journal.Stream, part uint32, header journal.Header, from, to uint64, content rows) *written {
	name.Shard, header.Cluster = modelShard, modelCluster
	header.From, header.To, header.Time = from, to, time.Unix(int64(name.Session+to), 0).UTC()
	w := &written{Header: header, session: name.Session, rows: content}
	var encoded []byte
	for _, key := range slices.Sorted(maps.Keys(content)) {
		encoded = journal.AppendRow(encoded, []byte(key), content[key])
	}
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: name.Key(), Part: part}
	chunks := slices.Collect(slices.Chunk(encoded, 40))
	key := []*namekey.Key{nil, modelKey}[to%2]
	for i, chunk := range chunks {
		s := &storedStripe{owner: owner, bytes: append(make([]byte, journal.RecordAt(key)), chunk...)}
		header.First, header.Last = i == 0, i == len(chunks)-1
		header.SealWith(key, owner, s.bytes)
		w.stripes = append(w.stripes, s)
		if name.Kind == journal.Changes {
			owner.Part++
		} else {
			owner.Offset += uint64(len(s.bytes))
		}
	}
	return w
}

// lose takes one stripe away. The last record stays on the disks: nothing would show that it had existed.
func (h *history) lose() {
	all := slices.Concat(h.checkpoints, h.records)
	n := h.rnd.IntN(len(all))
	s := all[n].stripes[h.rnd.IntN(len(all[n].stripes))]
	s.absent = n < len(all)-1 && h.rnd.IntN(2) == 0
	s.unreadable = !s.absent
}

// addTo adds the pieces in any order. Each stripe lacks as many as it can spare, or one more if it is unreadable.
func (h *history) addTo(set *Set) {
	set.prepare()
	set.keys.all = []*namekey.Key{modelKey}
	var all []Piece
	for _, w := range slices.Concat(h.checkpoints, h.records, h.void) {
		for _, s := range w.stripes {
			if !s.absent {
				all = append(all, h.piecesOf(s)...)
			}
		}
	}
	h.rnd.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	for _, p := range all {
		set.Add(p)
	}
}

func (h *history) encode(s *storedStripe, code ashlar.Code) [][]byte {
	layout, pieces := ec.NewLayout(code, len(s.bytes)), make([][]byte, code.Pieces())
	for i := range pieces {
		pieces[i] = make([]byte, layout.PieceBytes())
	}
	for span := range layout.Spans(0, len(s.bytes)) {
		copy(pieces[span.Piece][span.Off:span.Off+span.Bytes], s.bytes[span.At:])
	}
	coder, err := ec.For(code)
	if err == nil {
		err = coder.Encode(pieces, 0, layout.PieceBytes())
	}
	if err != nil {
		h.Fatal(err)
	}
	return pieces
}

// piece returns one whose read has a fixed result.
func (s *storedStripe) piece(code ashlar.Code, index int, data []byte, failure error) Piece {
	return Piece{Stripe: journalStripe(s.owner), Index: uint8(index), Code: code, StripeBytes: uint32(len(s.bytes)), Owner: s.owner,
		Read: func(context.Context) ([]byte, error) { return data, failure }}
}

func (h *history) piecesOf(s *storedStripe) (all []Piece) {
	code := []ashlar.Code{{K: 1, M: 2}, {K: 2, M: 1}}[h.rnd.IntN(2)]
	pieces, spoiled := h.encode(s, code), int(code.M)
	if s.unreadable {
		spoiled++
	}
	for n, i := range h.rnd.Perm(len(pieces)) {
		data, failure := pieces[i], error(nil)
		switch how := h.rnd.IntN(3); {
		case n >= spoiled:
		case how == 0 && n > 0:
			continue
		case how == 1 && code.K == 1:
			data[len(data)-1]++
		case how == 1:
			data = data[1:]
		default:
			data, failure = nil, errors.New("the disk fails")
		}
		p := s.piece(code, i, data, failure)
		all = append(all, slices.Repeat([]Piece{p}, 1+h.rnd.IntN(2))...) // a piece that moves is on two disks
	}
	return all
}

func addWitness(set *Set) {
	witness := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.WitnessKey(modelShard)}
	set.Add(Piece{Stripe: journalStripe(witness), Code: ashlar.Code{K: 1}, Owner: witness})
}

func journalStripe(owner ashlar.Owner) ashlar.StripeID {
	return ashlar.NewStripeID(owner.Bucket, owner.Key, owner.Part, 0, ashlar.JournalWrite)
}
