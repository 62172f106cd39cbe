package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestReplacedDataIsKeptWhileACheckIsDue(t *testing.T) {
	if !KeepsReplaced(&topology.Map{CheckDue: true}) || KeepsReplaced(&topology.Map{}) {
		t.Error("it does not follow CheckDue")
	}
}

func TestTheStatusShowsTheDataCheck(t *testing.T) {
	for name, c := range map[string]struct {
		check      CheckFacts
		unreadable uint64
		health     Verdict
		line       string
	}{
		"pending":    {CheckFacts{Pending: true}, 0, Repairing, "the metadata is being compared with the disks"},
		"incomplete": {CheckFacts{Error: "no response"}, 0, Repairing, "incomplete, and is repeated: no response"},
		"closed":     {CheckFacts{Error: "a partition is not where the bucket says"}, 0, Degraded, "not where the bucket says"},
		"lost shard": {CheckFacts{LostShard: true, Pending: true}, 0, Degraded, "the metadata is being compared with the disks"},
		"kept":       {CheckFacts{KeepsReplaced: true}, 0, Healthy, "the data checks have not ended"},
		"unreadable": {CheckFacts{KeepsReplaced: true}, 1, Unavailable, "because it may be their last copy"},
	} {
		m, f := healthy(t)
		f.Check, f.Unreadable = c.check, c.unreadable
		if st := Judge(m, f); st.Verdict != c.health || !strings.Contains(rendered(t, st), c.line) {
			t.Errorf("%s:\n%s", name, rendered(t, st))
		}
	}
}

// Deleting an unreadable object frees the earlier content that a recovery could return to.
func TestAStalledRebuildAdvisesARecoveryBeforeADeletion(t *testing.T) {
	m, f := healthy(t)
	f.Unreadable, f.Check.Awaited = 1, 1
	_, remedy := stalled(m, f, &Progress{Seats: 1})
	if before, _, deletes := strings.Cut(remedy, "delete"); !deletes || !strings.Contains(before, "`ashlar recover`") {
		t.Errorf("the remedy is %q", remedy)
	}
}

// The errors are spelled out, because hosts of version 5 send these texts whatever the constants say.
func TestAStalledCheckHasARemedyForItsCause(t *testing.T) {
	const fenced = "metadata shard 2 cannot be read: store: partition b: a partition is not where the bucket says"
	for remedy, c := range map[string]Facts{
		"the daemon on b3":         {Uncompared: []Stalled{{"b3", "disk b3/d01 cannot be read: timeout"}}},
		"the shard's leader":       {Uncompared: []Stalled{{"b3", "metadata shard 2 cannot be compared: timeout"}}},
		"start a gateway":          {Check: CheckFacts{Failing: true, Error: fenced}},
		"ashlar shard list":        {Check: CheckFacts{Failing: true, Error: "metadata shard 2 cannot be read: timeout"}},
		"the network to b2":        {Check: CheckFacts{Failing: true, Error: "no response from b2"}},
		"state directory on b3":    {Check: CheckFacts{Failing: true, Error: "the stripes cannot be sorted on b3: write: no space left on device"}},
		"directory on each host":   {Check: CheckFacts{Failing: true, Error: "the stripes cannot be sorted: no space left on device"}},
		"on b1, then restart":      {Check: CheckFacts{Pending: true, Idle: time.Hour, Coordinator: "b1"}},
		"daemon that has the disk": {Inconclusive: []Stalled{{"b1", "no response from disk b2/d01"}}},
		"on b2, then restart":      {Inconclusive: []Stalled{{"b2", CheckHangs}}},
		"bring offline disks back": {Inconclusive: []Stalled{{"b2", CheckQueueStalled}}},
	} {
		m, f := healthy(t)
		f.Check, f.Inconclusive, f.Uncompared = c.Check, c.Inconclusive, c.Uncompared
		if st := Judge(m, f); !st.raises(CheckStalled) || !st.NeedsOperator() || !strings.Contains(st.Next(), remedy) {
			t.Errorf("want %q:\n%s", remedy, rendered(t, st))
		}
		if next := Judge(m, f).Next(); strings.Contains(next, "ashlar recover") != (c.Check.Error == fenced) {
			t.Errorf("all shards serve, so a recovery helps a fenced partition and nothing else: %s", next)
		}
		f.Outdated = true
		if st := Judge(m, f); st.raises(CheckStalled) {
			t.Errorf("another code explains it:\n%s", rendered(t, st))
		}
	}
}

// Neither a restart nor a replacement ends that stall: a replaced disk stays a source while it serves reads.
func TestAFailedDiskThatCannotBeComparedIsToBePulled(t *testing.T) {
	for _, mark := range []string{"", topology.ReplacedMark} {
		m, f := healthy(t)
		d := &m.Disks[0]
		d.Name += mark
		d.State, d.LastResort = topology.DiskOut, true
		f.Uncompared = []Stalled{{m.Host(d.Host).Name, "disk " + d.Name + " cannot be read: timeout"}}
		st := Judge(m, f)
		advisesPull := func(c Code) bool { return c.Code == CheckStalled && strings.HasPrefix(c.Next, "pull "+d.Name+" once") }
		if !slices.ContainsFunc(st.Codes, advisesPull) {
			t.Errorf("%s:\n%s", d.Name, rendered(t, st))
		}
	}
}

func TestOnlyARelatedCodeHidesAStalledCheck(t *testing.T) {
	for failure, want := range map[string]bool{CheckUnsorted: true, CheckMisplaced: false} {
		m, f := healthy(t)
		gateway := Service{Role: "gateway", Name: "g1", Gateway: GatewayReport{StalledPartition: "bucket b"}}
		f.Services = append(f.Services, gateway)
		f.Links = []Link{{From: gateway, To: []ashlar.HostID{m.Hosts[0].ID}}}
		f.Check = CheckFacts{Failing: true, Error: failure}
		if st := Judge(m, f); st.raises(CheckStalled) != want || !st.raises(LinkDown) || !st.raises(SplitStalled) {
			t.Errorf("%s:\n%s", failure, rendered(t, st))
		}
		f.Uncompared = []Stalled{{"b3", CheckHangs}}
		if st := Judge(m, f); !st.raises(CheckStalled) {
			t.Errorf("a comparison hangs:\n%s", rendered(t, st))
		}
	}
}

func TestAServiceThatWaitsForSpaceHidesAStalledCheckOnlyInADegradedCluster(t *testing.T) {
	m, f := healthy(t)
	f.Services = append(f.Services, Service{Role: "placement", Name: "p1", WaitsForSpace: true})
	f.Uncompared = []Stalled{{"b3", CheckHangs}}
	if st := Judge(m, f); st.raises(CheckStalled) || st.Verdict != Degraded {
		t.Error(rendered(t, st))
	}
}

func TestARebuildWaitsForADataCheckThatAdvances(t *testing.T) {
	m, f := healthy(t)
	f.Moves.Idle = stalledAfter
	for _, failure := range []string{CheckOverflow, "metadata shard 2 cannot be read: timeout"} {
		f.Check = CheckFacts{Awaited: 1, Error: failure}
		if why, remedy := stalled(m, f, &Progress{Seats: 1}); !strings.Contains(why, failure) || !strings.HasPrefix(remedy, "wait") {
			t.Errorf("%s: %s", why, remedy)
		}
	}
	f.Check.Failing = true
	if why, remedy := stalled(m, f, &Progress{Seats: 1}); !strings.Contains(remedy, "ashlar shard list") {
		t.Errorf("%s: %s", why, remedy)
	}
}

func TestTheErrorOfADataCheckStaysOnOneLine(t *testing.T) {
	m, f := healthy(t)
	f.Check = CheckFacts{Failing: true, Error: "key a\n\x1b[2J"}
	if text := rendered(t, Judge(m, f)); strings.Contains(text, "key a\n") || strings.Contains(text, "\x1b") {
		t.Errorf("%q", text)
	}
}
