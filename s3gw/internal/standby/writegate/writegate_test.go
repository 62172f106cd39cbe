package writegate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
)

const session = 7

var errOffline = errors.New("the shard is offline")

// site is one shard, and a gateway that writes to it.
type site struct {
	*Keeper
	t       *testing.T
	rows    meta.Store
	cluster topology.Map
	// The read with the number failing fails. They count from 1.
	reads, failing int
}

func newSite(t *testing.T, mode Mode) *site {
	s := &site{t: t, rows: metatest.NewModel()}
	s.Keeper = &Keeper{Map: func() *topology.Map { return &s.cluster }, Get: func(context.Context, ashlar.ShardID, []byte) (*meta.Row, error) {
		s.reads++
		if s.reads == s.failing {
			return nil, errOffline
		}
		return s.row(gateKey), nil
	}}
	s.set(mode)
	return s
}

func (s *site) row(key []byte) *meta.Row {
	r, err := s.rows.Get(s.t.Context(), 0, key)
	if err != nil {
		return nil
	}
	return &r
}

func (s *site) commit(txn *meta.Txn) error {
	txn.ID = ashlar.RequestID(ashlar.NewID())
	return s.rows.Commit(s.t.Context(), 0, txn)
}

// set changes the gate without the knowledge of the gateway.
func (s *site) set(mode Mode) {
	txn := &meta.Txn{Puts: Gate{}.Replace(mode, session).Puts}
	if mode == Absent {
		txn = &meta.Txn{Deletes: [][]byte{gateKey}}
	}
	if err := s.commit(txn); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) remember() {
	if _, err := s.Read(s.t.Context(), 0); err != nil {
		s.t.Fatal(err)
	}
}

// write returns the keys of the rows that exist afterwards.
func (s *site) write(w Write, conds ...meta.Cond) (stored string, err error) {
	put := func(key string) []meta.Put { return []meta.Put{{Key: []byte(key), Value: []byte{1}}} }
	w.Log, w.Tombstones = put("l"), put("t")
	err = s.Commit(s.t.Context(), 0, &w, &meta.Txn{Conds: conds, Puts: put("o")}, s.commit)
	for _, key := range "olt" {
		if s.row([]byte{byte(key)}) != nil {
			stored += string(key)
		}
	}
	return stored, err
}

// The rows are o for the object, l for the log and t for the tombstone.
func TestOnlyTheCurrentGateDecidesAWrite(t *testing.T) {
	rejections := map[string]error{"standby": ErrStandby, "paused": ErrPaused, "session": ErrSession}
	for _, c := range []struct {
		Write
		want [Closed + 1]string // by mode
	}{
		{Write{}, [...]string{"o", "o", "olt", "paused", "standby"}},
		{Write{Paired: true}, [...]string{"paused", "o", "olt", "paused", "standby"}},
		{Write{Pass: Pass{Writer: Recovery}, Paired: true}, [...]string{"o", "o", "olt", "olt", "olt"}},
		{Write{Pass: Pass{Primary, session}}, [...]string{"session", "session", "session", "session", "ot"}},
		{Write{Pass: Pass{Primary, session - 1}}, [...]string{"session", "session", "session", "session", "session"}},
		{Write{Pass: Pass{Writer: Returning}}, [...]string{"session", "session", "olt", "session", "session"}},
	} {
		for remembered := range Closed + 1 {
			for mode := range Closed + 1 {
				for _, recovered := range []bool{false, true} {
					s := newSite(t, remembered)
					s.remember()
					if recovered { // the new gate has the version of the old one
						s.rows = metatest.NewModel()
						s.cluster.Generation++
					}
					s.set(mode)
					stored, err := s.write(c.Write)
					want, wantErr := c.want[mode], rejections[c.want[mode]]
					if wantErr != nil {
						want = ""
					}
					if stored != want || !errors.Is(err, wantErr) || ashlar.Is(err, ashlar.Unavailable) != errors.Is(wantErr, ErrPaused) {
						t.Errorf("%+v at mode %d after %d, recovered %t: %q, %v; want %s", c.Write, mode, remembered, recovered, stored, err, c.want[mode])
					}
				}
			}
		}
	}
}

func TestAGateIsReadOncePerGeneration(t *testing.T) {
	s := newSite(t, Open)
	for want := 1; want <= 3; want++ {
		for range 2 {
			if _, err := s.write(Write{}); err != nil || s.reads != want || s.Known(0).Step != session {
				t.Fatalf("generation %d: %d reads, %+v, %v", s.cluster.Generation, s.reads, s.Known(0), err)
			}
		}
		s.cluster.Generation++
	}
}

func TestAGateThatCannotBeReadAdmitsNothing(t *testing.T) {
	for _, w := range []Write{{}, {Paired: true}} { // the read follows the first commit, or precedes it
		s := newSite(t, Open)
		s.failing = 1
		if stored, err := s.write(w); stored != "" || !errors.Is(err, errOffline) {
			t.Errorf("%+v after a failed read: %q, %v", w, stored, err)
		}
	}
	step := make([]byte, 8)
	for _, value := range [][]byte{{byte(Open)}, slices.Concat([]byte{byte(Open), 0}, step), append([]byte{byte(Absent)}, step...), append([]byte{byte(Closed) + 1}, step...)} {
		s := newSite(t, Absent)
		if err := s.commit(&meta.Txn{Puts: []meta.Put{{Key: gateKey, Value: value}}}); err != nil {
			t.Fatal(err)
		}
		if stored, err := s.write(Write{}); stored != "" || !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("with the row %x: %q, %v", value, stored, err)
		}
	}
}

func TestAFailedConditionKeepsItsPosition(t *testing.T) {
	for mode := range Paused {
		t.Run(fmt.Sprint(mode), func(t *testing.T) {
			stored, err := newSite(t, mode).write(Write{},
				meta.Cond{Key: []byte("a"), Kind: meta.CondAbsent}, meta.Cond{Key: []byte("b"), Kind: meta.CondVersion, Version: 1})
			if failed, ok := errors.AsType[*meta.ConditionError](err); !ok || failed.Index != 1 || stored != "" {
				t.Errorf("%q, %v", stored, err)
			}
		})
	}
}
