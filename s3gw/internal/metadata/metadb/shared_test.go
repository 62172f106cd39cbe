package metadb

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
)

var (
	plainRows = [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d")}
	countRow  = []byte("count")
	limitRow  = []byte("limit")
	markRow   = []byte("mark") // which many depend on, and none writes
)

// seededShard has half of the plain rows, each with version 1, and a limit of 3 for the counter.
func seededShard(t *testing.T) meta.Store {
	s := metatest.NewModel()
	if err := s.Commit(t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{
		{Key: plainRows[0]}, {Key: plainRows[1]}, {Key: markRow}, {Key: limitRow, Value: binary.LittleEndian.AppendUint64(nil, 3)},
	}}); err != nil {
		t.Fatal(err)
	}
	return s
}

// member is a write that may share its transaction.
type member struct {
	txn         meta.Txn // its first put is a row of its own
	options     Options
	stripesGone bool
	deadline    time.Time
	session     Session

	seen uint64 // by the transaction that has applied it
}

func newMember(rnd *rand.Rand, number int) *member {
	name := fmt.Append(nil, "member ", number)
	m := &member{
		txn:         meta.Txn{Puts: []meta.Put{{Key: name}}},
		options:     Options{Removal: rnd.IntN(12) == 0, Journaled: rnd.IntN(12) == 0},
		stripesGone: rnd.IntN(12) == 0,
		deadline:    time.Now().Add(time.Duration(1+rnd.IntN(4)) * time.Second),
	}
	m.options.Confirm = []Confirmation{func(context.Context, time.Time) error {
		if m.stripesGone {
			return errStripesGone
		}
		return nil
	}}
	txn := &m.txn
	txn.Conds = []meta.Cond{{Key: markRow, Kind: meta.CondVersion, Version: 1 + rnd.Uint64N(8)/7}} // a few have an outdated one
	for _, i := range rnd.Perm(len(plainRows))[:rnd.IntN(3)] {
		key := plainRows[i]
		conds := []meta.Cond{{Key: key, Kind: meta.CondExists}, {Key: key, Kind: meta.CondAbsent},
			{Key: key, Kind: meta.CondVersion, Version: 1}, {Key: key, Kind: meta.CondVersion, Version: 99}}
		if n := rnd.IntN(2 * len(conds)); n < len(conds) {
			txn.Conds = append(txn.Conds, conds[n])
		}
		switch rnd.IntN(4) {
		case 0:
			txn.Puts = append(txn.Puts, meta.Put{Key: key, Value: name})
		case 1:
			txn.Deletes = append(txn.Deletes, key)
		}
	}
	switch rnd.IntN(10) {
	case 0, 1:
		txn.Conds = append(txn.Conds, meta.Cond{Key: limitRow, Kind: meta.CondWithin, Sums: [][][]byte{{countRow}}})
		fallthrough
	case 2, 3:
		txn.Adds = []meta.Add{{Key: countRow, Delta: 1 + rnd.Int64N(3)}}
	case 4:
		txn.Conds = append(txn.Conds, meta.Cond{Key: countRow, Kind: meta.CondZero})
	case 5:
		txn.Deletes = append(txn.Deletes, countRow)
	case 6:
		txn.Append([]byte("sequence"), name)
	}
	return m
}

// watchedShard checks that each member is sent with its own options, and within its own deadline.
type watchedShard struct {
	meta.Store
	t       *testing.T
	members []*member

	mu     sync.Mutex
	index  uint64
	merged int // transactions of several members that were applied
}

func (s *watchedShard) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err, carried := s.Store.Commit(ctx, shard, txn), 0
	s.index++
	for i, m := range s.members {
		if !slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return slices.Equal(p.Key, m.txn.Puts[0].Key) }) {
			continue
		}
		deadline, _ := ctx.Deadline()
		if o := meta.OptionsOf(ctx); o.Removal != m.options.Removal || o.Journaled != m.options.Journaled || deadline.After(m.deadline) {
			s.t.Errorf("member %d is sent with %+v until %v, want %+v until %v", i, o, deadline, m.options, m.deadline)
		}
		if err == nil {
			txn.Seen, m.seen = s.index, s.index
			carried++
		}
	}
	if carried > 1 {
		s.merged++
	}
	return err
}

// describe returns what the members were told, and the rows afterwards.
func describe(t *testing.T, s meta.Store, outcomes []error) (text string) {
	for _, err := range outcomes {
		if at, _, rejected := ConditionAt(err); rejected {
			err = fmt.Errorf("condition %d", at)
		}
		text += fmt.Sprintf("%v; ", err)
	}
	page, err := s.Scan(t.Context(), 0, meta.ScanRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range page.Rows {
		text += fmt.Sprintf("%q=%q ", r.Key, r.Value)
	}
	return text
}

// isSerial reports whether the members can end like got, if they commit alone in an order that begins as given.
func isSerial(t *testing.T, got string, members []*member, order []int) bool {
	if len(order) < len(members) {
		for next := range members {
			if !slices.Contains(order, next) && isSerial(t, got, members, append(order, next)) {
				return true
			}
		}
		return false
	}
	s, outcomes := seededShard(t), make([]error, len(members))
	for _, i := range order {
		txn := members[i].txn
		txn.ID, outcomes[i] = ashlar.RequestID(ashlar.NewID()), errStripesGone
		if !members[i].stripesGone {
			outcomes[i] = s.Commit(t.Context(), 0, &txn)
		}
	}
	return describe(t, s, outcomes) == got
}

// Writes that share transactions get the responses, and leave the rows, of some order in which each commits alone.
func TestSharedCommitsAreSerializable(t *testing.T) {
	const seeds = 1000
	merged := 0
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(seeds) {
			rnd, s := rand.New(rand.NewPCG(seed, 0)), &watchedShard{Store: seededShard(t), t: t}
			for number := range 4 {
				s.members = append(s.members, newMember(rnd, number))
			}
			db, pt, outcomes := New(s, nil, nil, nil), Partition{Shared: NewSharedCommits()}, make([]error, len(s.members))
			var writes sync.WaitGroup
			for i, m := range s.members {
				writes.Go(func() {
					ctx, cancel := context.WithDeadline(WithSession(t.Context(), &m.session), m.deadline)
					defer cancel()
					outcomes[i] = db.With(m.options).CommitIn(ctx, pt, &m.txn)
				})
				time.Sleep(gatherFor * time.Duration(1+rnd.IntN(8)) / 17)
			}
			writes.Wait()
			for i, m := range s.members {
				if has := m.session.Has(0); has != m.seen {
					t.Errorf("the session of member %d has index %d, want %d", i, has, m.seen)
				}
			}
			if got := describe(t, s, outcomes); !isSerial(t, got, s.members, nil) || t.Failed() {
				t.Fatalf("seed %d: %s", seed, got)
			}
			merged += s.merged
		}
	})
	if merged < seeds/10 {
		t.Errorf("only %d transactions were shared", merged)
	}
}

// No member may learn more than the shared transaction did, or send its write a second time.
func TestMembersShareAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &troubledShard{Store: metatest.NewModel(), script: slices.Repeat([]incident{responseLost}, 10_000)}
		db, pt := New(s, nil, nil, nil), Partition{Shared: NewSharedCommits()}
		var writes sync.WaitGroup
		for _, key := range plainRows {
			writes.Go(func() {
				err := db.CommitIn(t.Context(), pt, &meta.Txn{Puts: []meta.Put{{Key: key}}, Adds: []meta.Add{{Key: countRow, Delta: 1}}})
				if _, unknown := errors.AsType[*UnknownError](err); !unknown {
					t.Errorf("%s: %v", key, err)
				}
			})
		}
		writes.Wait()
		r, err := s.Get(t.Context(), 0, countRow)
		if n, _ := Counter(&r); err != nil || n != int64(len(plainRows)) {
			t.Errorf("%d writes were applied, want %d: %v", n, len(plainRows), err)
		}
	})
}
