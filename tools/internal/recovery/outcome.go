package recovery

// How a recovery ends, and what the operator does next.

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// Outcome says how a recovery has ended. Scripts depend on the values.
type Outcome string

// Only Intact and Recovered promise that a complete data check has found every object readable.
const (
	Intact            Outcome = "intact"
	Recovered         Outcome = "recovered"
	Planned           Outcome = "planned" // a dry run has stopped before its first change
	NeedsConsent      Outcome = "needs-consent"
	NeedsOperator     Outcome = "needs-operator"
	ObjectsUnreadable Outcome = "unreadable"
	Failed            Outcome = "failed"
)

const consentFlag = " --accept-data-loss"

// promote is never run, because a primary that is only cut off still accepts writes.
const promote = "if the primary site is lost or was restored, run `ashlar site promote --accept-missing-writes` at its standby; " +
	"`ashlar site status` shows how complete that is"

// Advice is a Refusal with a step that only the operator can take.
type Advice struct{ Problem, Next string }

func (a *Advice) Error() string { return a.Problem }
func (a *Advice) Unwrap() error { return Refusal(a.Problem) }

// Step is what has to be done before the metadata can be examined. Loss may be empty.
type Step struct{ Problem, Action, Loss string }

// Problem says what has happened, unless it was said before.
func (r *Run) Problem(text string) {
	if !slices.Contains(r.problems, text) {
		r.problems = append(r.problems, text)
		r.say("Problem: %s", text)
	}
}

// Approve prints a step and keeps it for the report. It rejects one with a loss that the operator has not accepted.
func (r *Run) Approve(s Step) error {
	r.Problem(s.Problem)
	r.say("Plan: %s", s.Action)
	r.steps = append(r.steps, s)
	if s.Loss == "" {
		return nil
	}
	if !r.AcceptDataLoss {
		return reject("this step was not taken, because data may be lost: %s.\nBring back what is missing, or continue with%s", s.Loss, consentFlag)
	}
	r.say("Loss: %s.", s.Loss)
	return nil
}

// Preview ends a dry run with a step.
func (r *Run) Preview(s Step) error { return cmp.Or(r.Approve(s), ErrDryRun) }

// summarize adds the problems, the plan and the losses of the steps to a report.
func (r *Run) summarize(rep *Report) {
	rep.Problems = r.problems
	for _, s := range r.steps {
		rep.Plan = append(rep.Plan, s.Action)
		if s.Loss != "" {
			rep.Losses = append(slices.Clip(rep.Losses), s.Loss)
		}
	}
	rep.Plan = append(rep.Plan, r.plan...)
}

// again returns the command that does what a dry run has planned.
func (r *Run) again() string {
	if r.AcceptDataLoss {
		return r.Command + consentFlag
	}
	return r.Command
}

// Explain returns the report of a recovery that has ended with an error.
func (r *Run) Explain(err error) *Report {
	rep := &Report{Findings: *cmp.Or(r.findings, &Findings{}), Changed: r.Changed, checkOnly: true}
	r.summarize(rep)
	if errors.Is(err, ErrDryRun) {
		rep.Outcome, rep.Next = Planned, r.again()
		return rep
	}
	text := err.Error()
	rep.Problems = append(rep.Problems, text)
	advice, isAdvice := errors.AsType[*Advice](err)
	_, rejected := errors.AsType[Refusal](err)
	switch {
	case isAdvice:
		rep.Outcome, rep.Next = NeedsOperator, advice.Next
	case !rejected && !ashlar.Is(err, ashlar.Denied):
		rep.Outcome, rep.Next = Failed, "correct that, and run `"+r.again()+"` again"
	case strings.Contains(text, consentFlag) && r.alternative != "":
		rep.Outcome, rep.Next = NeedsConsent, r.alternative+"; to accept the loss instead, run `"+r.Command+consentFlag+"`"
	case strings.Contains(text, consentFlag):
		rep.Outcome, rep.Next = NeedsConsent, r.Command+consentFlag
	default: // the last line of a rejection has its remedy
		rep.Outcome, rep.Next = NeedsOperator, text[strings.LastIndexByte(text, '\n')+1:]
	}
	return rep
}

func (r *Report) hasUnreadable() bool {
	return r.Check.Lost+r.Check.Unknown > 0 || slices.ContainsFunc(r.Objects, func(u *store.Unreadable) bool { return !u.Reverted })
}

// conclude evaluates the last data check, and a status from after it. The next step is empty if there is none.
func (r *Run) conclude(rep *Report, st health.Status, keyringProblem string) (_ Outcome, next string) {
	again := "; then `" + r.Command + "`"
	obstacles := append([]string{health.SiteNotJoined}, blocking...)
	if r.AcceptMissingKeys {
		obstacles = without(obstacles, []string{health.KeyringMismatch})
		if mismatch := raised(st, health.KeyringMismatch); mismatch != nil {
			keyringProblem = cmp.Or(keyringProblem, mismatch.Code+": "+mismatch.Summary)
		}
	}
	if keyringProblem != "" {
		r.Problem(keyringProblem)
	}
	blocked := raised(st, obstacles...)
	noPrimary := raised(st, health.SiteNoPrimary)
	// A script continues after exit code 0, for example by promoting the site or replacing disks.
	recovered := rep.Changed || r.repeated && !r.DryRun
	if st.Standby {
		next = promote
	}
	switch {
	case count(rep.Objects, isEarlier) > 0 && !r.AcceptDataLoss:
		return NeedsConsent, r.Command + consentFlag
	case count(rep.Objects, isKept) > 0 && r.DryRun:
		return Planned, r.again()
	case rep.hasUnreadable():
		return ObjectsUnreadable, r.keyringFirst(st, keyringProblem) + r.adviseOnUnreadable(rep, st)
	case blocked != nil:
		r.Problem(blocked.Code + ": " + blocked.Summary)
		return NeedsOperator, blocked.Next
	case keyringProblem != "" && !r.AcceptMissingKeys:
		return NeedsOperator, adviceOnKeyring + again
	case !rep.Check.RowsChecked:
		r.Problem("It is not known whether all objects are readable: " + cmp.Or(rep.Check.RowsError, "an older release has run the data check"))
		return NeedsOperator, cmp.Or(st.Next(), "ashlar status") + again
	case st.UnreadableStripes > 0:
		r.Problem("The status still counts unreadable stripes, although the objects that were examined are readable.")
		return NeedsOperator, "wait a minute for the repair" + again
	case noPrimary != nil:
		r.Problem(noPrimary.Code + ": " + noPrimary.Summary)
		if recovered {
			return Recovered, promote
		}
		return NeedsOperator, promote
	case len(outages(st)) > 0:
		outage := outages(st)[0]
		r.Problem(outage.Code + ": " + outage.Summary)
		rep.RequestsFail = true
		if recovered {
			return Recovered, cmp.Or(next, r.adviseOnOutage(st, outage))
		}
		return NeedsOperator, r.adviseOnOutage(st, outage)
	}
	// This changes no outcome, because gateways are often started only after a recovery.
	if noGateway := raised(st, health.NoGateway); noGateway != nil && !r.Stopped {
		r.Problem(noGateway.Code + ": " + noGateway.Summary)
		next = r.adviseOnGateways(st, *noGateway)
	}
	if rep.Changed || keyringProblem != "" {
		return Recovered, next
	}
	return Intact, next
}

const adviceOnKeyring = "put this cluster's newest keyring back, which `ashlar keyring recover` does with the root secret, or name it with --keyring; if the keys are lost, delete the objects that need them"

// keyringFirst returns what must precede other advice, because a gateway that lacks a key rejects writes.
func (r *Run) keyringFirst(st health.Status, keyringProblem string) string {
	mismatch := raised(st, health.KeyringMismatch)
	switch {
	case r.AcceptMissingKeys:
		return ""
	case mismatch != nil:
		r.Problem(mismatch.Code + ": " + mismatch.Summary)
		return mismatch.Next + "; after that, "
	case keyringProblem != "":
		return adviceOnKeyring + "; after that, "
	}
	return ""
}

// adviseOnGateways names the offline hosts first, because the gateways may run on them.
func (r *Run) adviseOnGateways(st health.Status, noGateway health.Code) string {
	if st.Hosts.Up < st.Hosts.Total && r.adviseOnOffline() != "" {
		return r.adviseOnOffline() + "; then " + noGateway.Next
	}
	return noGateway.Next
}

func (r *Run) adviseOnUnreadable(rep *Report, st health.Status) string {
	switch {
	case slices.ContainsFunc(rep.Objects, func(u *store.Unreadable) bool { return u.Kept != nil && !u.Reverted }):
		return "correct what the list names, and run `" + r.again() + "` again"
	case raised(st, health.SiteNoPrimary) != nil:
		return "bring back any host or disk that is offline; " + promote
	case (st.Hosts.Up < st.Hosts.Total || st.Disks.Up < st.Disks.Total) && anyDiskMayReturn(r.Place.Map()):
		return "bring back the offline hosts and disks that `ashlar status` names; if daemon.toml lacks disks, add them and restart the daemon; " +
			"only if they are destroyed, `ashlar disk replace DISK` or `ashlar host declare-lost HOST --accept-data-loss`; then `" + r.Command + "`" + adviseOnSites(rep)
	}
	return "bring back newer disks, or write these objects again from a download that still works or from another copy, or delete their versions; " +
		"--backup FILE looks for earlier content in a metadata backup" + adviseOnSites(rep)
}

// adviseOnOutage names the remedy of the cause, if the outage only follows from offline hosts or failed disks.
func (r *Run) adviseOnOutage(st health.Status, outage health.Code) string {
	if outage.Code != health.WritesRefused && outage.Code != health.GroupsUnreadable {
		return outage.Next
	}
	next := "follow `ashlar status` until it no longer shows " + outage.Code
	if disk := raised(st, health.DeviceRefused, health.DiskFailed); disk != nil && disk.Next != "" {
		// The daemon's sandbox keeps the mounts of its start, and lacks a directory that was absent at the last recovery.
		next = "if a disk is only detached or read-only, correct that, restart its daemon, and run `" + r.Command + "` on its server; " +
			"otherwise " + disk.Next + "; then " + next
	}
	if st.Hosts.Up < st.Hosts.Total {
		return cmp.Or(r.adviseOnOffline(), next)
	}
	return next
}

// adviseOnOffline returns "" unless a host may return.
func (r *Run) adviseOnOffline() string {
	down := hostsThatMayReturn(r.Place.Map())
	if len(down) == 0 {
		return ""
	}
	return adviseOnHosts(down) + "; if one is destroyed, follow `ashlar status`"
}

func adviseOnHosts(offline []string) string {
	names := strings.Join(offline[:min(len(offline), namesMax)], ", ")
	return "start the offline hosts (" + names + "), and run `ashlar recover` on any whose services do not start"
}

func adviseOnSites(rep *Report) string {
	if !slices.ContainsFunc(rep.Objects, func(u *store.Unreadable) bool { return u.Paired }) {
		return ""
	}
	return "; to get them from the other site, make that the primary with `ashlar site promote` if it is the standby, and run `ashlar site verify --repair` there"
}

// ExitCode is that of the command whose Lead has returned the report.
func (r *Report) ExitCode() int {
	switch {
	case r.Outcome == ObjectsUnreadable, r.Outcome == NeedsConsent && r.Changed:
		return exit.AtRisk
	case r.Outcome == NeedsConsent, r.Outcome == NeedsOperator:
		return exit.Rejected
	}
	return 0
}

// renderOutcome is for a run that has recovered no metadata.
func (r *Report) renderOutcome(out io.Writer) {
	switch {
	case r.Check.Ended.IsZero(): // an error has said everything
		return
	case r.RequestsFail && r.Outcome == Recovered:
		fmt.Fprintln(out, "\nRECOVERED, but the problems above remain")
	case r.RequestsFail:
		fmt.Fprintln(out, "\nThe disks have enough pieces of every object, but requests can fail until the problems above are solved.")
	case r.Outcome == Intact:
		fmt.Fprintln(out, "\nNothing needs recovery: the disks have enough pieces of every object.")
	case r.Outcome == Recovered:
		fmt.Fprintln(out, "\nRECOVERED: the disks have enough pieces of every object.")
	case r.hasUnreadable():
		fmt.Fprintln(out, "\nSome objects cannot be read.")
	}
	for _, loss := range r.Losses {
		fmt.Fprintf(out, "Loss: %s\n", loss)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(namedAsLost(&r.Check)))) {
		if !slices.ContainsFunc(r.Objects, func(u *store.Unreadable) bool { return u.Bucket+"/"+u.Key == name }) {
			fmt.Fprintf(out, "%s, or an unfinished upload of it, lacks too many pieces.\n", ui.Escape(name))
		}
	}
}
