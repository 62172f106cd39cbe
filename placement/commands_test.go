package placement_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// TestOperatorCommands sends commands to a quorum of three, through a member that does not lead: a
// host joins and gets data by a plan, and another one is drained.
func TestOperatorCommands(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds")
	}
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	c := sixHosts(q)[0].c
	wait(t, c, "the cluster is formed", (*topology.Map).Formed)
	seventh := newHost(1, 7, 4)
	seventh.live(q)
	wait(t, c, "the seventh host is there", func(m *topology.Map) bool { return len(m.Disks) == 28 })
	follower := q.client(q.addrs()[(q.leader()+1)%3])
	ctx := t.Context()

	p, err := follower.Plan(ctx)
	if err != nil || p.ID == "" || p.Seats == 0 {
		t.Fatalf("%+v, %v", p, err)
	}
	if _, err := follower.Apply(ctx, "plan-00000000"); !ashlar.Is(err, ashlar.Stale) {
		t.Errorf("a plan that the cluster does not give: %v", err)
	}
	epoch, err := follower.Apply(ctx, p.ID)
	if err != nil {
		t.Fatal(err)
	}
	m := wait(t, c, "the plan is applied", func(m *topology.Map) bool { return m.Epoch >= epoch })
	moves, err := follower.Moves(ctx)
	if err != nil || moves.Filling != p.Seats {
		t.Errorf("%d seats are being filled, the plan had %d: %v", moves.Filling, p.Seats, err)
	}
	if again, err := c.Apply(ctx, p.ID); err != nil || again != epoch {
		t.Errorf("asked again, it was applied in epoch %d, not %d: %v", again, epoch, err)
	}

	_, n := m.DiskByID(seventh.rep.Disks[0].ID)
	spare := slices.IndexFunc(m.Disks, func(d topology.Disk) bool { return d.Name == "b3/d01" })
	d, epoch, err := follower.Drain(ctx, []topology.DiskNum{topology.DiskNum(spare)}, false)
	if err != nil || epoch == 0 || d.Seats == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	m = wait(t, c, "the disk is to be empty", func(m *topology.Map) bool { return m.Disks[spare].Drain })
	movesAtOnce := func(g topology.Group) bool {
		return slices.ContainsFunc(g.Fills, func(f topology.Fill) bool { return int(f.From) == spare && f.Since == epoch })
	}
	if !slices.ContainsFunc(m.Groups, movesAtOnce) {
		t.Error("the drain has not begun with the changes that it showed")
	}
	if _, err := follower.CancelDrain(ctx, []topology.DiskNum{topology.DiskNum(spare)}); err != nil {
		t.Error(err)
	}
	wait(t, c, "it is not any more", func(m *topology.Map) bool { return !m.Disks[spare].Drain })
	all := make([]topology.DiskNum, 24)
	for i := range all {
		all[i] = topology.DiskNum(i)
	}
	if d, epoch, err = follower.Drain(ctx, all, true); err != nil || epoch != 0 || d.Refused == "" {
		t.Errorf("four disks shall hold six pieces: %+v, epoch %d, %v", d, epoch, err)
	}
	if _, _, err = follower.Drain(ctx, []topology.DiskNum{n + 100}, true); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a disk that is not there: %v", err)
	}

	if _, err := follower.SetMoveBytes(ctx, 5); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("five bytes in a second: %v", err)
	}
	if _, err := follower.SetMoveBytes(ctx, 200<<20); err != nil {
		t.Error(err)
	}
	if _, err := follower.PauseMoves(ctx, true); err != nil {
		t.Error(err)
	}
	if moves, err = c.Moves(ctx); err != nil || moves.BudgetBytes != 200<<20 || moves.BudgetIsDefault || !moves.Paused {
		t.Errorf("%+v, %v", moves, err)
	}

	host := []string{m.Hosts[0].Name}
	if stop, err := follower.OkToStop(ctx, host); err != nil || !slices.Equal(stop.Hosts, host) || stop.OK != (len(stop.Reasons) == 0) {
		t.Errorf("ok to stop: %+v, %v", stop, err)
	}
	if _, err := follower.DeclareLost(ctx, host, true); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("a host that is up is declared lost: %v", err)
	}
	if _, err := follower.Maintain(ctx, host, time.Hour); err != nil {
		t.Error(err)
	}
	if _, err := follower.SetOutAfter(ctx, time.Hour); err != nil {
		t.Error(err)
	}
	wait(t, c, "the map has both", func(m *topology.Map) bool {
		return !m.Hosts[0].Maintenance.IsZero() && m.Settings.OutAfter == time.Hour
	})

	// The quorum remembers the commands, also when the member that had them written is gone.
	remembers := func() bool {
		h, err := c.History(ctx)
		said := []string{p.ID + " is applied", "the disk is to be emptied", "the disk is not to be emptied any more", "moves and rebuilds may use 200.0 MiB/s", "moves are paused"}
		for _, e := range h.Events {
			if e.Code == health.OrderCode && len(said) > 0 && strings.HasPrefix(e.Text, said[0]) {
				said = said[1:]
			}
		}
		return err == nil && len(said) == 0
	}
	eventually(t, "the orders are in the history", remembers)
	q.kill(q.leader())
	q.leader()
	eventually(t, "the orders are still there", remembers)
}

func TestACommandOutlastsAnElection(t *testing.T) {
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	leader := q.leader()
	follower := q.client(q.addrs()[(leader+1)%3])
	for _, outAfter := range []time.Duration{time.Hour, 2 * time.Hour} {
		if _, err := follower.SetOutAfter(t.Context(), outAfter); err != nil {
			t.Fatal(err)
		}
		if q.members[leader] != nil {
			q.kill(leader)
		}
	}
	wait(t, follower, "the second command is carried out", func(m *topology.Map) bool { return m.Settings.OutAfter == 2*time.Hour })
}

func TestOkToStopKnowsOfAHostThatHasJustStopped(t *testing.T) {
	t.Parallel()
	hosts := sixHosts(startQuorum(t, 1, newCluster()))
	c := hosts[0].c
	wait(t, c, "the cluster is formed", (*topology.Map).Formed)
	zone := []string{hosts[0].self.Name, hosts[1].self.Name}
	eventually(t, "a zone can be stopped", func() bool {
		stop, err := c.OkToStop(t.Context(), zone)
		return err == nil && stop.OK
	})
	hosts[5].silence()
	if stop, err := c.OkToStop(t.Context(), zone); err != nil || stop.OK {
		t.Errorf("a zone and a host: %+v, %v", stop, err)
	}
}
