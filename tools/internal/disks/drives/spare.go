package drives

// Whether the cluster can spare a disk for ever. The placement leader decides that, as for "safe to pull".

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

// Cluster is a client of the placement quorum that follows the map.
type Cluster interface {
	Drainer
	Map() *topology.Map
	Wait(context.Context, func(*topology.Map) bool) (*topology.Map, error)
	Status(context.Context) (health.Status, error)
	Moves(context.Context) (plan.Moves, error)
}

// errNotYet is the cause of a rejection that ends by itself.
var errNotYet = errors.New("is not safe to release yet")

// spareTimeout bounds the wait for that.
const spareTimeout = 2 * time.Minute

// unassigned is a disk that no placement group has, as the leader sees it now.
type unassigned struct {
	topology.Disk
	num topology.DiskNum
	// dismissed: it has no host. safe: it is drained, and no piece is on it alone.
	dismissed, readable, safe bool
}

// checkUnassigned rejects a disk that has data or may get some.
func (h *Host) checkUnassigned(ctx context.Context, q Cluster, id ashlar.DiskID) (u unassigned, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	moves, err := q.Moves(ctx)
	if err != nil {
		return u, err
	}
	m, err := q.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Epoch >= moves.Epoch })
	if err != nil {
		return u, err
	}
	d, n := m.DiskByID(id)
	if d == nil || !m.Formed() {
		return u, rejected("the cluster does not know yet what this disk holds: let it join, and drain it")
	}
	host := m.Host(d.Host)
	switch {
	case host != nil && host.Name != h.Config.Name:
		return u, rejected("%s is a disk of %s: run this there", d.Name, host.Name)
	case host != nil && d.State == topology.DiskUp && !d.Drain:
		return u, rejected("%s is in use: empty it first with `ashlar disk drain %s --wait`", d.Name, ui.ShellWord(d.Name))
	case d.LeftGap || isHolder(m, n):
		return u, rejected("%s is still needed: wait until `ashlar status` says that it is safe to pull", d.Name)
	}
	safe := slices.ContainsFunc(moves.Drained, func(r plan.Rest) bool { return r.Num == n && r.Safe })
	return unassigned{Disk: *d, num: n, dismissed: host == nil, readable: m.Readable(n), safe: safe}, nil
}

// checkSpare also rejects a disk whose leftover pieces could still rescue an object.
func (h *Host) checkSpare(ctx context.Context, q Cluster, id ashlar.DiskID) (unassigned, error) {
	u, err := h.checkUnassigned(ctx, q, id)
	if err != nil {
		return u, err
	}
	st, err := q.Status(ctx)
	awaitsRecovery := slices.ContainsFunc(st.Codes, func(c health.Code) bool {
		return c.Code == health.QuorumOutdated || c.Code == health.ShardsRolledBack || c.Code == health.RecoveryUnfinished
	})
	switch {
	case err != nil:
		return u, err
	case st.AsOf != "":
		return u, rejected("the placement leader does not respond, so it is not known whether %s is needed", u.Name)
	case slices.Contains([]health.Verdict{health.AtRisk, health.Unavailable, health.Unknown}, st.Verdict) || st.UnreadableStripes > 0 || awaitsRecovery:
		return u, rejected("%s may be needed while the cluster is %s: resolve what `ashlar status` shows first", u.Name, st.Verdict)
	case st.CheckPending || st.CheckError != "":
		return u, rejected("%s %w: the data check has not ended", u.Name, errNotYet)
	case u.Drain && !u.safe && !u.dismissed:
		return u, rejected("%s %w: its host has not confirmed that no piece is on it alone", u.Name, errNotYet)
	}
	return u, nil
}

func (h *Host) awaitSpare(ctx context.Context, q Cluster, id ashlar.DiskID) (unassigned, error) {
	defer h.Progress.Clear()
	for end := time.Now().Add(spareTimeout); ; {
		u, err := h.checkSpare(ctx, q, id)
		if !errors.Is(err, errNotYet) || time.Now().After(end) {
			return u, err
		}
		h.Progress.Set(0, 0, "%v", err)
		if err := ashlar.Sleep(ctx, time.Second); err != nil {
			return u, err
		}
	}
}

// staysEmpty reports whether only an operator could give the disk data again.
func (u unassigned) staysEmpty() bool {
	return u.dismissed || u.Drain && (!u.AutoDrain || u.Replaced())
}

// secureSpare is awaitSpare, and also keeps the leader from taking the disk back.
func (h *Host) secureSpare(ctx context.Context, q Cluster, id ashlar.DiskID) (unassigned, error) {
	u, err := h.awaitSpare(ctx, q, id)
	if err != nil || u.staysEmpty() {
		return u, err
	}
	drain, epoch, err := q.Drain(ctx, []topology.DiskNum{u.num}, false)
	if err != nil {
		return u, fmt.Errorf("%s could not be marked as drained: %w", u.Name, err)
	}
	if epoch == 0 {
		return u, rejected("%s is still needed: %s", u.Name, cmp.Or(drain.Refused, "the cluster would survive fewer failures"))
	}
	return h.awaitSpare(ctx, q, id)
}
