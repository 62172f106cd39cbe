package backup

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/internal/ctxleak"
)

func TestBackupsAndImportsLeaveNoContexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent := ctxleak.New()
		if _, err := Create(parent, newThreeHosts(t, 2).cluster(), io.Discard); err != nil || parent.Left() > 0 {
			t.Errorf("%d are left after a backup: %v", parent.Left(), err)
		}
		empty := newEmptyCluster(t)
		c := Cluster{empty.Map, empty.dial}
		if _, err := Import(parent, c, strings.NewReader("no backup")); err == nil || parent.Left() > 0 {
			t.Errorf("%d are left after an import: %v", parent.Left(), err)
		}
		failing := func(ashlar.ShardID, func(meta.Row) error) error { return errRejected }
		if err := ImportShard(parent, c, 0, ashlar.ID{3}, failing); !errors.Is(err, errRejected) || parent.Left() > 0 {
			t.Errorf("%d are left after the import of a shard: %v", parent.Left(), err)
		}
	})
}

func TestAShardThatIsAddedDoesNotHideWhyABackupFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeHosts(t, 2)
		c.before = func(holder, wire.BackupRequest, *wire.BackupReply) error {
			if len(c.m.Shards) == 2 {
				c.addShard()
			}
			return errInjected
		}
		ctx, cancel := context.WithTimeout(t.Context(), pinPause/2)
		defer cancel()
		if _, err := Create(ctx, c.cluster(), io.Discard); !errors.Is(err, errInjected) {
			t.Error(err)
		}
	})
}

// The release of the pinned states follows, and must be the last call.
func TestTheEndOfABackupWaitsForARenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(ashlar.HostID) (wire.Shards, error) { time.Sleep(time.Second); return nil, errInjected }
		backup, began := &taking{c: Cluster{Dial: slow}, at: []ashlar.HostID{leaderHost}, followers: make([][]follower, 1)}, time.Now()
		stop := backup.keepPinned(t.Context())
		time.Sleep(renewEvery + time.Millisecond)
		stop()
		if time.Since(began) != renewEvery+time.Second {
			t.Errorf("it ends after %v", time.Since(began))
		}
	})
}

func TestAnExportEndsWithItsFirstFailedWrite(t *testing.T) {
	c := newThreeHosts(t, 1)
	backup := &taking{c: c.cluster(), m: c.m, token: ashlar.RequestID{1}, at: []ashlar.HostID{leaderHost}, index: []uint64{pinnedIndex}, followers: make([][]follower, 1)}
	c.pinned[holder{leaderHost, 0}] = true
	w := newWriter(&failingUpload{failing: 1})
	_, err := backup.export(t.Context(), shardReader{}, crypter{}, func(_ []byte, after shardReader) error {
		_, err := backup.writeFrame(w, make([]byte, w.w.Size()+1), after) // too long for the buffer
		return err
	})
	if !errors.Is(err, errInjected) || len(c.calls) != 1 || c.calls[wire.BackupExport] != 1 {
		t.Errorf("%v after the calls %v", err, c.calls)
	}
}
