package clustertest

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/operate"
)

// HealBound is how long the cluster may take from its last fault to HEALTHY
// with nothing to repair, on a busy machine.
const HealBound = 90 * time.Second

// AwaitStatus waits until the status is as wanted, and returns it.
func AwaitStatus(t *testing.T, c *dev.Cluster, want func(health.Status) bool) (st health.Status) {
	t.Helper()
	devtest.Eventually(t, time.Minute, func() (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if st, err = c.Status(ctx); err == nil && !want(st) {
			err = fmt.Errorf("%s, %+v, %v", st.Verdict, st.Room, st.Codes)
		}
		return err
	})
	return st
}

// AwaitHeard waits until no report of a host is older than the call, in a cluster that can spare a host.
// Before that, the status can be HEALTHY because it does not know yet that a daemon has ended.
func AwaitHeard(t *testing.T, within time.Duration, p *dev.Processes) {
	t.Helper()
	devtest.Eventually(t, within, func() error {
		stop, err := p.Placement().OkToStop(t.Context(), p.HostNames()[:1])
		if err != nil || stop.OK {
			return err
		}
		st, err := p.Status(t.Context())
		if err != nil {
			return err
		}
		return fmt.Errorf("%q; the status is %s, with moves %+v and codes %v", stop.Reasons, st.Verdict, st.Moves, st.Codes)
	})
}

// AwaitJournaled waits until the status shows that the journals have all changes from before the call.
// A campaign, which has the machine to itself, waits only for the time that the manual states.
func AwaitJournaled(t *testing.T, status func(context.Context) (health.Status, error)) {
	t.Helper()
	if devtest.IsCampaign() {
		time.Sleep(health.JournalLagMax)
		return
	}
	const reportAgeMax = 5 * time.Second // a shard with an older report counts as unknown
	time.Sleep(reportAgeMax)
	began := time.Now()
	devtest.Eventually(t, HealBound, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		lagMax := time.Since(began)
		st, err := status(ctx)
		if err != nil {
			return err
		}
		if j := st.Journal; j == nil || j.Unknown+j.Starting > 0 || j.Lag > lagMax {
			return fmt.Errorf("journals: %v", j)
		}
		return nil
	})
}

// Raised reports whether a code is raised, for the subject if one is given.
func Raised(s health.Status, code, subject string) bool {
	for _, c := range s.Codes {
		if c.Code == code && (subject == "" || c.Subject == subject) {
			return true
		}
	}
	return false
}

// AwaitWhole waits until every piece is at its position, on a disk that works, and no position is being
// filled.
func AwaitWhole(t *testing.T, c *dev.Cluster, in *Inspector, objects []Object, when string) {
	t.Helper()
	began := time.Now()
	devtest.Eventually(t, HealBound, func() error {
		m, err := in.CurrentMap(t.Context())
		if err != nil {
			return err
		}
		for g := range m.Groups {
			if n := len(m.Groups[g].Fills); n > 0 {
				return fmt.Errorf("%s: group %d has %d seats that are being filled", when, g, n)
			}
			for _, n := range m.Groups[g].Disks {
				if !m.Live(n) {
					return fmt.Errorf("%s: group %d has a seat on %s, which is not up", when, g, m.Disks[n].Name)
				}
			}
		}
		return in.Whole(t.Context(), objects)
	})
	t.Logf("%s: whole after %.1f s", when, time.Since(began).Seconds())
}

// GarbageOf returns the status of the garbage collection.
func GarbageOf(t *testing.T, c *dev.Cluster) (g operate.Garbage) {
	t.Helper()
	b, err := c.Ask(t.Context(), operate.GarbageStatus, nil)
	if err == nil {
		err = json.Unmarshal(b, &g)
	}
	if err != nil {
		t.Fatal(err)
	}
	return g
}
