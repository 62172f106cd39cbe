package placement_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar/internal/moments"
	"ashlar/placement/health"
)

func TestACopyIsDegradedUntilItsCheckEnds(t *testing.T) {
	t.Parallel()
	q := startQuorum(t, 1, newCluster())
	dir, hosts := q.configs[0].Dir, sixHosts(q)
	report := func(check health.Check) {
		for _, h := range hosts {
			h.mu.Lock()
			h.rep.Check = &check
			h.mu.Unlock()
		}
	}
	awaitsCheckAs := func(want health.Verdict, when string) {
		t.Helper()
		var st health.Status
		eventually(t, "only the check is missing "+when, func() bool {
			st, _ = q.members[0].Status(t.Context()) // the member may not lead yet
			return st.CheckPending && st.Worst == health.Worst{} && st.Placement.Voting == 1
		})
		if st.Verdict != want {
			t.Fatalf("%s, the status is %s", when, st.Verdict)
		}
	}
	report(health.Check{})
	awaitsCheckAs(health.Repairing, "in the original")

	q.kill(0)
	stamps, _ := filepath.Glob(dir + "/placement.moment-*") // the pattern is valid
	if err := errors.Join(os.Remove(stamps[0]), os.WriteFile(stamps[0], nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	q.start(0)
	awaitsCheckAs(health.Degraded, "in a copy")
	q.stop()
	q.start(0)
	awaitsCheckAs(health.Degraded, "after a restart")
	q.kill(0)
	q.start(0)
	awaitsCheckAs(health.Degraded, "after a crash")

	report(health.Check{Leads: true, Epoch: q.members[0].Map().Epoch, Began: time.Now()})
	eventually(t, "the copy counts as checked", func() bool { return !moments.Placement.UncheckedCopy(dir) })
	report(health.Check{})
	q.stop()
	q.start(0)
	awaitsCheckAs(health.Repairing, "after the check")
}
