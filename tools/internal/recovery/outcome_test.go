package recovery

import (
	"errors"
	"io"
	"strings"
	"testing"

	"ashlar/daemon/wire"
	"ashlar/placement/health"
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

func TestAcceptedMissingKeysEndARecovery(t *testing.T) {
	r := &Run{Out: io.Discard, AcceptMissingKeys: true}
	st := health.Status{Codes: []health.Code{{Code: health.KeyringMismatch}}}
	for changed, want := range map[bool]Outcome{true: Recovered, false: NeedsOperator} {
		if got, _ := r.conclude(&Report{Check: wire.Count{RowsChecked: true}, Changed: changed, checkOnly: !changed}, st, ""); got != want {
			t.Errorf("got %s, want %s", got, want)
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
