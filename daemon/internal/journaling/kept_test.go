package journaling

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/replica"
	"ashlar/placement/topology"
)

// keepRig is a host with one replaced replica from before the journal, and the map's part in keeping its pieces.
type keepRig struct {
	t  *testing.T
	in *inspection
	m  topology.Map
}

const keptReplica = 7

func newKeepRig(t *testing.T) *keepRig {
	r := &keepRig{t: t}
	cfg := &Config{Store: metatest.NewModel(), Maps: func() *topology.Map { return &r.m }, Log: slog.New(slog.DiscardHandler)}
	r.in = &inspection{cfg: cfg, keepBefore: new(atomic.Pointer[time.Time])}
	return r
}

// ask returns what the host asks for in its next heartbeat.
func (r *keepRig) ask(want error) time.Time {
	r.t.Helper()
	if err := r.in.keepPieces(r.t.Context(), []replica.Retired{{ID: keptReplica}}); !errors.Is(err, want) {
		r.t.Errorf("%v, want %v", err, want)
	}
	return *r.in.keepBefore.Load()
}

func (r *keepRig) grant(before time.Time) {
	r.m.Restore = topology.Restore{Backup: topology.ReplicaKeepID(before), Created: topology.KeepAll}
}

func (r *keepRig) release() { r.m.Restore.Created = time.Time{} }

// An earlier release was for another replica. Its time can be later than this host's clock.
func TestAHostAsksUntilItsOwnRequestIsReleased(t *testing.T) {
	for _, earlier := range []time.Duration{-time.Hour, 0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			r := newKeepRig(t)
			released := time.Now().Add(earlier)
			r.grant(released)
			r.release()
			before := r.ask(errNotKept)
			if before.Before(time.Now()) || !before.After(released) {
				t.Fatalf("after a release for %v, the host asks for %v", released, before)
			}
			time.Sleep(time.Minute)
			if again := r.ask(errNotKept); !again.Equal(before) {
				t.Errorf("the earlier release changes the request from %v to %v", before, again)
			}
			r.grant(before)
			if !r.ask(nil).Equal(before) {
				t.Error("the host stops asking while the pieces are kept")
			}
			r.m.Restore = topology.Restore{}
			if !r.ask(errNotKept).Equal(before) {
				t.Error("the host does not ask a quorum that has forgotten the request")
			}
			r.grant(before)
			r.release()
			if !r.ask(nil).IsZero() {
				t.Error("the host asks after the release")
			}
			r.m.Restore = topology.Restore{}
			if !r.ask(nil).IsZero() {
				t.Error("the host asks a quorum that has forgotten the release")
			}
		})
	}
}

func TestAnUnreadableRequestIsMadeAgain(t *testing.T) {
	for _, value := range []string{"", "{", `{"version":2,"released":true}`, `{"version":1,"released":true,"before":7}`} {
		r := newKeepRig(t)
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: keepKey(keptReplica), Value: []byte(value)}}}
		if err := r.in.cfg.Store.Commit(t.Context(), 0, txn); err != nil {
			t.Fatal(err)
		}
		if first := r.ask(errNotKept); first.IsZero() || !r.ask(errNotKept).Equal(first) {
			t.Errorf("with the row %q, the host asks for %v, or changes its request", value, first)
		}
	}
}

// readOnlyStore fails each commit.
type readOnlyStore struct {
	meta.Store
	err error
}

func (s readOnlyStore) Commit(context.Context, ashlar.ShardID, *meta.Txn) error { return s.err }

// The error keeps the host from counting as compared, and so holds back the orphan search.
func TestARequestThatIsNotRecordedIsAnError(t *testing.T) {
	unavailable := ashlar.E("meta", "", ashlar.Unavailable, nil)
	for _, store := range []meta.Store{failingStore{err: unavailable}, readOnlyStore{metatest.NewModel(), unavailable}} {
		r := newKeepRig(t)
		r.in.cfg.Store = store
		r.ask(unavailable)
	}
}
