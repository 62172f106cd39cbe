package census

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// overtaking runs a function before its next commit.
type overtaking struct {
	meta.Store
	first func()
}

func (s *overtaking) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if first := s.first; first != nil {
		s.first = nil
		first()
	}
	return s.Store.Commit(ctx, shard, txn)
}

func TestOnlyALaterCheckClearsFindings(t *testing.T) {
	for name, other := range map[string]struct {
		began, ended int64
		failure      string
		races        bool
	}{
		"newer and incomplete":   {12, 15, "a shard cannot be read", false},
		"older, and ends during": {5, 15, "", false},
		"ends at the same time":  {12, 20, "", true},
		"with a clock far ahead": {1000, 1005, "a shard cannot be read", false},
	} {
		rows := &overtaking{Store: metatest.NewModel()}
		c := New(Config{Store: rows})
		end := func(began, ended int64, f findings) (r checkRow) {
			err := c.conclude(t.Context(), &topology.Map{}, 1, wire.Count{Began: time.Unix(began, 0), Ended: time.Unix(ended, 0)}, f)
			if err == nil {
				_, err = readRow(t.Context(), rows, checkKey(), &r, &r.Version)
			}
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		find := func() { end(other.began, other.ended, findings{Unreadable: 3, Error: other.failure}) }
		if other.races {
			rows.first = find
		} else {
			find()
		}
		for _, began := range []int64{10, 11} {
			if r := end(began, began+10, findings{}).Check; r.Unreadable != 3 || r.Error != other.failure {
				t.Errorf("%s: its findings are cleared: %+v", name, r)
			}
		}
		if r := end(22, 30, findings{}).Check; r.Unreadable != 0 || r.Error != "" {
			t.Errorf("%s: its findings outlast a later check: %+v", name, r)
		}
	}
}
