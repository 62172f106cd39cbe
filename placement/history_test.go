package placement

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// told are the events as "CODE subject", with a minus if the code is over.
func told(h health.History) (all []string) {
	for _, e := range h.Events {
		over := ""
		if e.Over {
			over = "-"
		}
		all = append(all, over+e.Code+" "+e.Subject)
	}
	return all
}

// TestNextLeaderContinues: it does not record again what is raised, and records what ended while nobody led.
func TestNextLeaderContinues(t *testing.T) {
	down, slow, skew := health.Code{Code: health.HostDown, Subject: "b1"}, health.Code{Code: health.HostSlow, Subject: "b2"}, health.Code{Code: health.ClockSkew, Subject: "b3"}
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	look := func(p *past, codes ...health.Code) {
		for range 2 {
			p.look(now, &health.Status{Codes: codes})
		}
	}
	first, second := &past{}, &past{}
	first.open(health.History{})
	look(first, down, slow)
	b := first.news()
	var h health.History
	if err := json.Unmarshal(b, &h); err != nil {
		t.Fatal(err)
	}
	if first.news() != nil {
		t.Error("it is written twice")
	}
	second.open(h)
	now = now.Add(time.Hour)
	look(second, slow, skew)
	want := []string{"HOST_DOWN b1", "HOST_SLOW b2", "CLOCK_SKEW b3", "-HOST_DOWN b1"}
	if got := told(second.History); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if e := second.Events[3]; e.Text != "It is over after 1h0m0s." || !e.At.Equal(now) {
		t.Errorf("%+v", e)
	}
	if n := len(second.Raised); n != 2 {
		t.Errorf("%d codes are raised: %+v", n, second.Raised)
	}
	now = now.Add(-24 * time.Hour) // the clock was set back
	look(second, skew, health.Code{Code: health.HostOut, Subject: "b2"})
	if e := second.Events[len(second.Events)-1]; e.Text != "It is over: HOST_OUT takes its place." || len(second.Raised) != 2 {
		t.Errorf("%+v, raised %+v", e, second.Raised)
	}
}

// TestHistoryOutlivesMembers asks a quorum of one before and after a restart. Commands that change
// nothing are no events.
func TestHistoryOutlivesMembers(t *testing.T) {
	t.Parallel()
	cfg := alone(t)
	m := lead(t, cfg)
	c, err := client.New(client.Config{Members: []string{m.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if h, err := c.History(t.Context()); err != nil || len(h.Events) != 0 {
		t.Fatalf("a new quorum tells %+v, %v", h, err)
	}
	for _, paused := range []bool{true, true, false} {
		if _, err := c.PauseMoves(t.Context(), paused); err != nil {
			t.Fatal(err)
		}
	}
	m.sched.Load().saveAtStop(t.Context()) // as Stop does, which waits for a moment only
	m.Stop()
	m = lead(t, cfg)
	h, err := c.History(t.Context())
	for end := time.Now().Add(20 * time.Second); err != nil && time.Now().Before(end); h, err = c.History(t.Context()) {
		time.Sleep(10 * time.Millisecond) // until the client has connected again
	}
	if err != nil || len(h.Events) != 2 || h.Events[0].Text != "moves are paused" || h.Events[1].Text != "moves are resumed" {
		t.Errorf("%+v, %v", h, err)
	}

	// Whoever lost the lead writes no history.
	term := m.etcd.Server.Term()
	claimOf(t, m, term+1)
	if err := putHistory(t.Context(), m.cli, term, []byte("{}")); !ashlar.Is(err, ashlar.Stale) {
		t.Errorf("a deposed scheduler wrote: %v", err)
	}
	if err := putHistory(t.Context(), m.cli, term+1, []byte("{}")); err != nil {
		t.Error(err)
	}
}

func TestEventsHaveSentences(t *testing.T) {
	e := eventOf(state.Event{Code: state.RepairDone, Text: "done", Fields: []any{
		"disk", "b1/d01", "cause", "", "groups", 5, "bytes", uint64(3 << 20), "took", 3 * time.Second, "bytes_per_second", uint64(1 << 20)}}, time.Now())
	if e.Subject != "b1/d01" || e.Text != "done (groups 5, 3.0 MiB, took 3s, 1.0 MiB/s)" || e.Severity != health.Notice {
		t.Errorf("%+v", e)
	}
	m, _ := sixDisks()
	for _, c := range []struct {
		disks  []topology.DiskNum
		cancel bool
		want   string
	}{
		{[]topology.DiskNum{3}, false, "b2/d02: the disk is to be emptied"},
		{[]topology.DiskNum{3}, true, "b2/d02: the disk is not to be emptied any more"},
		{[]topology.DiskNum{2, 3}, false, ": 2 disks are to be emptied: b2/d01, b2/d02"},
	} {
		subject, text := drainEvent(m, c.disks, c.cancel)
		if got := fmt.Sprint(subject, ": ", text); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
