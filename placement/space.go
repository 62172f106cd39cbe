package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"ashlar"
	"ashlar/internal/moments"
)

// The store of a member holds one map, and those that were written since the last compaction. Its file
// never shrinks by itself, and when it reaches its quota the engine rejects every write until somebody
// compacts it, defragments it and disarms the alarm. The member must do that itself, because there is
// no client port.
const (
	tendEvery    = time.Second // how often a member looks
	spaceTimeout = time.Minute // compaction and defragmentation of a full store
	// defragmentShare of the quota is the size from which a file that is mostly free is rewritten:
	// large enough that maps of the usual size never get there.
	defragmentShare = 16
)

// tend keeps the member's store small and its entry in the quorum up to date, until the member stops.
func (m *Member) tend() {
	var preallocated int64
	var erasure secretErasure
	unchecked := !m.uncheckedSince.IsZero()
	for m.ctx.Err() == nil {
		preallocated = m.preallocateStore(preallocated)
		if err := m.readOwnRoster(m.ctx); err != nil && m.ctx.Err() == nil {
			m.log.Warn("the list of members cannot be read", "error", err)
		}
		if err := m.takePart(); err != nil && m.ctx.Err() == nil {
			m.log.Debug("the member does not vote yet", "error", err)
		}
		if err := m.reclaimSpace(); err != nil && m.ctx.Err() == nil {
			m.log.Warn("no space could be freed in the member's store", "error", err)
		}
		if err := m.eraseAlertSecrets(&erasure); err != nil && m.ctx.Err() == nil {
			m.log.Warn("the member's store may still have the unencrypted secrets of alerts", "error", err)
		}
		if sched := m.sched.Load(); unchecked && sched != nil && sched.view.Load().facts.Check.Counted.After(m.uncheckedSince) {
			unchecked = moments.Placement.CopyChecked(m.cfg.Dir) != nil // the next turn tries again
		}
		ashlar.Sleep(m.ctx, ashlar.PollPause(m.ctx, tendEvery))
	}
}

// reclaimSpace clears the engine's alarm about a full store, and rewrites a file that was full or is mostly free.
func (m *Member) reclaimSpace() error {
	ctx, cancel := context.WithTimeout(m.ctx, spaceTimeout)
	defer cancel()
	full := slices.DeleteFunc(slices.Clone(m.etcd.Server.Alarms()), func(a *etcdserverpb.AlarmMember) bool {
		return a.GetAlarm() != etcdserverpb.AlarmType_NOSPACE
	})
	if len(full) > 0 {
		newest, err := m.cli.Get(ctx, keyMap, clientv3.WithCountOnly())
		if err != nil {
			return err
		}
		if _, err := m.cli.Compact(ctx, newest.Header.GetRevision(), clientv3.WithCompactPhysical()); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return fmt.Errorf("compact: %w", err)
		}
	}
	file, used := m.store()
	// What the compaction above has freed may still count as used, until the engine's next commit.
	if file >= m.cfg.storeBytesMax()/defragmentShare && (used <= file/2 || len(full) > 0) {
		if err := m.etcd.Server.Defragment(); err != nil {
			return fmt.Errorf("defragment: %w", err)
		}
		after, _ := m.store()
		m.log.Info("store defragmented", "before", file, "after", after)
	}
	for _, a := range full { // a member that is still full raises it again
		if _, err := m.cli.AlarmDisarm(ctx, (*clientv3.AlarmMember)(a)); err != nil {
			return fmt.Errorf("disarm: %w", err)
		}
		m.log.Warn("the store was full; it accepts writes again")
	}
	return nil
}

// store returns the size of the member's store on disk, and what of it is in use.
func (m *Member) store() (file, used int64) {
	if m.etcd == nil {
		return 0, 0
	}
	b := m.etcd.Server.Backend()
	return b.Size(), b.SizeInUse()
}
