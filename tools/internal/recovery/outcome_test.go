package recovery

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

func TestOnlyACleanCheckAndStatusEndARecovery(t *testing.T) {
	doubts := map[string]func(*Report, *health.Status){
		"none":             func(*Report, *health.Status) {},
		"a lost stripe":    func(r *Report, _ *health.Status) { r.Check.Lost = 1 },
		"an unknown one":   func(r *Report, _ *health.Status) { r.Check.Unknown = 1 },
		"unread rows":      func(r *Report, _ *health.Status) { r.Check.RowsChecked = false },
		"a damaged object": func(r *Report, _ *health.Status) { r.Objects = []*store.Unreadable{{}} },
		"a failed repair":  func(_ *Report, st *health.Status) { st.UnreadableStripes = 1 },
	}
	for _, code := range append([]string{health.SiteNoPrimary, health.SiteNotJoined}, blocking...) {
		doubts[code] = func(_ *Report, st *health.Status) { st.Codes = []health.Code{{Code: code, Next: "its remedy"}} }
	}
	for name, doubt := range doubts {
		for flags := range 8 {
			r := &Run{Out: io.Discard, DryRun: flags&1 != 0, AcceptDataLoss: flags&2 != 0}
			rep, st := &Report{Check: wire.Count{RowsChecked: true}, Changed: flags&4 != 0}, health.Status{}
			doubt(rep, &st)
			rep.Outcome, rep.Next = r.conclude(rep, st, "")
			done := name == "none" || name == health.SiteNoPrimary && rep.Changed
			if (rep.ExitCode() == 0) != done || (rep.Next == "") != (name == "none") {
				t.Errorf("doubt: %s, flags %03b: %s, next %q", name, flags, rep.Outcome, rep.Next)
			}
		}
	}
}

func TestNoCriticalCodeEndsInAnAllClear(t *testing.T) {
	for _, name := range health.Names() {
		code := health.Code{Code: name, Next: "its remedy"}
		critical := code.Severity() == health.Critical
		for _, changed := range []bool{false, true} {
			var out strings.Builder
			r := &Run{Out: &out}
			rep := &Report{Check: wire.Count{RowsChecked: true, Ended: time.Unix(1, 0)}, Changed: changed, checkOnly: !changed}
			rep.Outcome, rep.Next = r.conclude(rep, health.Status{Codes: []health.Code{code}}, "")
			if err := rep.Render(&out); err != nil {
				t.Fatal(err)
			}
			named := strings.Contains(out.String(), "Problem: "+name) && rep.Next != ""
			allClear := rep.ExitCode() == 0 || strings.Contains(out.String(), "Nothing needs recovery")
			switch {
			case name == health.NoGateway: // the run succeeds, and asks for the gateways
				allClear = rep.Next != code.Next
			case changed && name == health.SiteNoPrimary:
				allClear = rep.Next != promote
			case changed:
				allClear = !strings.Contains(out.String(), "problems above remain")
			}
			if named != critical || allClear == critical {
				t.Errorf("%s, changed %t: %s, next %q, after %q", name, changed, rep.Outcome, rep.Next, &out)
			}
		}
	}
}

func TestOfflineGatewaysChangeNoOutcome(t *testing.T) {
	st := health.Status{Codes: []health.Code{{Code: health.NoGateway, Next: "start them"}}}
	for changed, want := range map[bool]Outcome{false: Intact, true: Recovered} {
		for stopped, wantNext := range map[bool]string{false: "start them", true: ""} {
			r := &Run{Out: io.Discard, Stopped: stopped}
			r.noteCodes(st)
			outcome, next := r.conclude(&Report{Check: wire.Count{RowsChecked: true}, Changed: changed}, st, "")
			if outcome != want || next != wantNext || (len(r.problems) == 0) != stopped {
				t.Errorf("changed %t, stopped %t: %s, next %q, problems %q", changed, stopped, outcome, next, r.problems)
			}
		}
	}
}

func TestAcceptedMissingKeysAreStillNamed(t *testing.T) {
	var out strings.Builder
	st := health.Status{Codes: []health.Code{{Code: health.KeyringMismatch}}}
	outcome, _ := (&Run{Out: &out, AcceptMissingKeys: true}).conclude(&Report{Check: wire.Count{RowsChecked: true}}, st, "")
	if outcome != Recovered || !strings.Contains(out.String(), "Problem: "+health.KeyringMismatch) {
		t.Errorf("%s, after %q", outcome, &out)
	}
}

func TestTheKeyringComesBeforeUnreadableObjects(t *testing.T) {
	for flags := range 8 {
		lacksKey, mismatch, accepted := flags&1 != 0, flags&2 != 0, flags&4 != 0
		st, problem, first := health.Status{}, "", "bring back newer disks"
		if lacksKey {
			problem, first = "a key is missing", adviceOnKeyring
		}
		if mismatch {
			st.Codes, first = []health.Code{{Code: health.KeyringMismatch, Next: "its remedy"}}, "its remedy"
		}
		if accepted {
			first = "bring back newer disks"
		}
		var out strings.Builder
		r := &Run{Out: &out, AcceptMissingKeys: accepted}
		outcome, next := r.conclude(&Report{Check: wire.Count{RowsChecked: true, Lost: 1}}, st, problem)
		named := strings.Contains(out.String(), "Problem: ")
		if outcome != ObjectsUnreadable || !strings.HasPrefix(next, first) || !strings.Contains(next, "write these objects again") || named != (lacksKey || mismatch) {
			t.Errorf("flags %03b: %s, next %q, after %q", flags, outcome, next, &out)
		}
	}
}

func TestRejectedWritesGetTheRemedyOfTheirDisk(t *testing.T) {
	st := health.Status{Codes: []health.Code{{Code: health.DiskFailed, Next: "replace it"}, {Code: health.WritesRefused, Next: "see above"}}}
	outcome, next := (&Run{Out: io.Discard, Command: "ashlar recover"}).conclude(&Report{Check: wire.Count{RowsChecked: true}}, st, "")
	if outcome != NeedsOperator || !strings.Contains(next, "restart its daemon, and run `ashlar recover` on its server; otherwise replace it") {
		t.Errorf("%s, next %q", outcome, next)
	}
}

func TestAcceptedMissingKeysEndARecovery(t *testing.T) {
	r := &Run{Out: io.Discard, AcceptMissingKeys: true}
	st := health.Status{Codes: []health.Code{{Code: health.KeyringMismatch}}}
	for _, changed := range []bool{true, false} {
		if got, _ := r.conclude(&Report{Check: wire.Count{RowsChecked: true}, Changed: changed, checkOnly: !changed}, st, "a key is missing"); got != Recovered {
			t.Errorf("changed %t: got %s", changed, got)
		}
	}
}

func TestAGuessedKeyringIsNotSampled(t *testing.T) {
	r := &Run{KeyringMissing: true, KeyringGuessed: true}
	if problem := r.keyringProblem(t.Context(), health.Status{}); problem != "" {
		t.Error(problem)
	}
}

func TestANetworkFaultDropsNoReplica(t *testing.T) {
	intact := health.Shard{State: "unavailable", Replicas: make([]health.Replica, 3)}
	offline := health.Shard{State: "unavailable", Replicas: []health.Replica{{}, {State: health.ReplicaDown}, {State: health.ReplicaDown}}}
	link := []health.Code{{Code: health.LinkDown}}
	for name, c := range map[string]struct {
		shard             health.Shard
		codes             []health.Code
		consent, rejected bool
	}{
		"cut off":       {shard: intact, codes: link, rejected: true},
		"with consent":  {shard: intact, codes: link, consent: true, rejected: true},
		"another cause": {shard: intact},
		"rolled back":   {shard: intact, codes: append(link, health.Code{Code: health.ShardsRolledBack})},
		"hosts offline": {shard: offline, codes: link},
		"serving":       {shard: health.Shard{State: "ok", Replicas: intact.Replicas}, codes: link},
	} {
		r := &Run{Out: io.Discard, AcceptDataLoss: c.consent}
		if err := r.checkNetwork(health.Status{Codes: c.codes}, []health.Shard{c.shard}); (err != nil) != c.rejected {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyAnOperatorEndsTheWaitForADisk(t *testing.T) {
	hosts := []topology.Host{{ID: 1, State: topology.HostUp}, {ID: 2, State: topology.HostOut}, {ID: 3, State: topology.HostOut, Lost: true}}
	for disk, want := range map[topology.Disk]bool{
		{Name: "online", Host: 1}:                                               false,
		{Name: "missing", Host: 1, State: topology.DiskFailed}:                  true,
		{Name: "marked out", Host: 1, State: topology.DiskOut}:                  true,
		{Name: "read-only", Host: 1, State: topology.DiskOut, LastResort: true}: false,
		{Name: "host marked out", Host: 2}:                                      true,
		{Name: "host declared lost", Host: 3}:                                   false,
		{Name: "replaced", Host: 4}:                                             false,
	} {
		for _, group := range []topology.Group{{Disks: []topology.DiskNum{0}}, {Disks: []topology.DiskNum{1}, Fills: []topology.Fill{{From: 0}}}} {
			m := &topology.Map{Hosts: hosts, Disks: []topology.Disk{disk, {Host: 1}}, Groups: []topology.Group{group}}
			if got := mayBeOffline(m, ashlar.StripeID{}, 0); got != want {
				t.Errorf("%s, in %+v: got %t", disk.Name, group, got)
			}
		}
	}
}

func TestEveryErrorHasANextStep(t *testing.T) {
	r := &Run{Out: io.Discard, Command: "ashlar recover --keyring=k"}
	for _, c := range []struct {
		err     error
		outcome Outcome
		next    string
	}{
		{r.Preview(Step{Problem: "lost"}), Planned, r.Command},
		{r.Preview(Step{Problem: "lost", Loss: "writes"}), NeedsConsent, r.Command + " --accept-data-loss"},
		{&Advice{"stopped", "start it"}, NeedsOperator, "start it"},
		{reject("a cause.\nIts remedy"), NeedsOperator, "Its remedy"},
		{errors.New("a fault"), Failed, "correct that"},
	} {
		if rep := r.Explain(c.err); rep.Outcome != c.outcome || !strings.HasPrefix(rep.Next, c.next) || rep.Problems[0] != "lost" {
			t.Errorf("%v: %+v", c.err, rep)
		}
	}
}
