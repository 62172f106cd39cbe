package journaling

import (
	"context"
	"errors"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
)

// lateHost has a handoff disk 2 with one stripe at most, and a disk 1 with the journal, which fails some calls but is always listed.
type lateHost struct {
	wire.Pieces
	wire.Counter
	owners  map[ashlar.StripeID]ashlar.Owner
	data    map[ashlar.StripeID][]byte
	handoff ashlar.StripeID
	calls   int
	silence [2]int // the first call that fails, and the first after them
}

func (h *lateHost) call() error {
	h.calls++
	if h.silence[0] < h.calls && h.calls <= h.silence[1] {
		return errors.New("the disk is not open")
	}
	return nil
}

func (h *lateHost) HasPieces(_ context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	has := make([]bool, len(ids))
	if disk[0] == 2 {
		for i, id := range ids {
			has[i] = id.Stripe == h.handoff
		}
		return has, nil
	}
	for i, id := range ids {
		_, has[i] = h.owners[id.Stripe]
	}
	return has, h.call()
}

func (h *lateHost) DescribePiece(_ context.Context, at wire.PieceRange) (wire.Piece, error) {
	return wire.Piece{Owner: h.owners[at.Stripe], StripeBytes: journal.HeaderBytes}, nil
}

func (h *lateHost) GetPiece(_ context.Context, at wire.PieceRange, b []byte) error {
	copy(b, h.data[at.Stripe])
	return h.call()
}

func (h *lateHost) ListPieces(context.Context, wire.ListRequest) ([]wire.DiskList, error) {
	list := wire.DiskList{Disk: ashlar.DiskID{1}}
	for id := range h.owners {
		list.Pieces = append(list.Pieces, wire.ListedPiece{PieceID: wire.PieceID{Stripe: id}, Code: ashlar.Code{K: 1}})
	}
	return []wire.DiskList{list}, nil
}

// noteRow is the note of a shard, in memory.
type noteRow meta.Row

func (n *noteRow) Get(context.Context, ashlar.ShardID, []byte) (meta.Row, error) {
	return meta.Row(*n), nil
}

func (n *noteRow) Note(_ context.Context, value []byte) error {
	n.Value = value
	return nil
}

func TestSilentDiskDoesNotChangeTheComparison(t *testing.T) {
	const session, end, reach, damaged = 7, 3, 100, 0
	const lostCheckpoint = "lost checkpoint"
	code := ashlar.Code{K: 1}
	m := &topology.Map{
		Settings: topology.Settings{Large: code, Small: code},
		Hosts:    []topology.Host{{ID: 1, State: topology.HostUp}}, Groups: []topology.Group{{Disks: []topology.DiskNum{0}}},
		Disks: []topology.Disk{{ID: ashlar.DiskID{1}, Host: 1, State: topology.DiskUp}, {ID: ashlar.DiskID{2}, Host: 1, State: topology.DiskUp}},
	}
	checkpoint := func(number uint64) *extent {
		return &extent{Stream: journal.Stream{Kind: journal.Checkpoint, Session: session, Number: number}, Extent: span{Code: code}.extent(0)}
	}
	old := &head{Consecutive: true, Checkpoint: checkpoint(1), Changes: []span{{Session: session, From: 1, End: end, Code: code}}}
	for name, test := range map[string]struct {
		changes     map[uint32]uint64 // the log index of each stripe
		checkpoints []uint64
		newer       bool
	}{
		"uncommitted changes":    {map[uint32]uint64{3: 99, 4: reach}, []uint64{1}, false},
		"uncommitted checkpoint": {map[uint32]uint64{3: 99, 4: reach}, []uint64{1, 5}, false},
		lostCheckpoint:           {map[uint32]uint64{3: 99, 4: reach}, nil, false},
		"damaged change":         {map[uint32]uint64{3: 99, 4: damaged}, []uint64{5}, false},
		"later change":           {map[uint32]uint64{3: reach + 1}, []uint64{1}, true},
		"much later change":      {map[uint32]uint64{90: 500}, []uint64{90}, true},
		"checkpoint came back":   {map[uint32]uint64{90: 500}, []uint64{1, 90}, true},
		"change after a gap":     {map[uint32]uint64{90: reach}, []uint64{1}, false},
		"later checkpoint":       {nil, []uint64{90}, true},
		"later damaged change":   {map[uint32]uint64{90: damaged}, []uint64{90}, true},
	} {
		h := &lateHost{owners: map[ashlar.StripeID]ashlar.Owner{}, data: map[ashlar.StripeID][]byte{}}
		for n, index := range test.changes {
			owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.Stream{Session: session}.Key(), Part: n}
			id := old.last().extent(n).Stripe(owner.Bucket, owner.Key, 0).ID
			h.owners[id], h.data[id] = owner, make([]byte, journal.HeaderBytes)
			if index != damaged {
				journal.Header{First: true, Last: true, To: index}.Seal(owner, h.data[id])
			}
		}
		for _, n := range test.checkpoints {
			h.owners[checkpoint(n).first().ID] = ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: checkpoint(n).Stream.Key()}
		}
		for n := 0; n < 2*10*4; n += racetest.Scaled(1, 11) {
			i := n / 2
			h.calls, h.silence, h.handoff = 0, [2]int{i / 4, i/4 + i%4}, ashlar.StripeID{}
			if n%2 == 1 { // a delete does not reach this copy
				h.handoff = old.Checkpoint.first().ID
			}
			w := &Writer{cfg: Config{
				Maps:     func() *topology.Map { return m },
				Counters: func(ashlar.HostID) (wire.Pieces, error) { return h, nil },
				Dial:     func(ashlar.HostID) (wire.Pieces, error) { return h, nil },
			}}
			w.survey = newSurvey(&w.cfg)
			newer, err := false, errors.New("no attempt")
			for attempt := 0; err != nil && attempt < 5; attempt++ {
				c := &comparison{
					w: w, reach: func() (uint64, error) { return reach, nil }, slow: func() {}, m: m, old: old, last: session,
					notes: &noteRow{}, acceptMinority: true, responds: map[ashlar.DiskID]bool{},
				}
				newer, err = c.run(t.Context())
			}
			var want error
			if n%2 == 0 && (name == lostCheckpoint || name == "damaged change") {
				want = errNoCheckpoint
			}
			if newer != test.newer || err != want {
				t.Errorf("%s, silent for calls %v, handoff copy %t: newer is %t, error %v", name, h.silence, n%2 == 1, newer, err)
			}
		}
	}
}
