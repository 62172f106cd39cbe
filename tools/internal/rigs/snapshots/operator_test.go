//go:build integration

package snapshots

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

const (
	// patience is how long the operator watches an advice before following it, and repeatAfter how
	// long before following the same one again.
	patience    = 2 * time.Second
	repeatAfter = 15 * time.Second
	// repairBound is how long the cluster may need from the restore to HEALTHY.
	repairBound = 3 * time.Minute
	// stuckAfter is how long a status that is not HEALTHY may stay the same.
	stuckAfter = 75 * time.Second
)

// streak measures for how long a value has been the same.
type streak struct {
	value string
	since time.Time
	polls int
}

func (s *streak) observe(value string) (changed bool) {
	if changed = value != s.value || s.since.IsZero(); changed {
		*s = streak{value: value, since: time.Now()}
	}
	s.polls++
	return changed
}

func (s *streak) age() time.Duration { return time.Since(s.since) }

// outlastsStatusLag counts only the pauses between the polls, so a cluster that responds slowly gets more time.
// A campaign, which has the machine to itself, counts the elapsed time.
func (s *streak) outlastsStatusLag(pause time.Duration) bool {
	if devtest.IsCampaign() {
		return s.age() > statusLag
	}
	return time.Duration(s.polls-1)*pause > statusLag
}

// repair is the operator after the restore. It begins with ashlar recover, and follows the status until that
// is HEALTHY and all objects can be read.
func (r *run) repair() {
	defer r.writeEagerly()()
	r.runRemedy(r.chosen[0], []string{"recover"})
	var state, advice streak
	followed := map[string]time.Time{}
	probed := false
	for began := time.Now(); ; time.Sleep(pollEvery) {
		st, err := r.status()
		if err != nil {
			st.Verdict = "no response"
		}
		if state.observe(summary(st)) {
			r.notef("status: %s", state.value)
		}
		advice.observe(st.Next())
		if time.Since(began) > repairBound || state.age() > stuckAfter {
			r.failf("the status does not lead to HEALTHY; the operator did %q:\n%s", r.remedies, r.ashlar(r.chosen[0], "status"))
		}

		switch {
		case isHealthy(st) && !hasRemedy(st):
			overdue := state.outlastsStatusLag(pollEvery)
			err := r.probe(r.model.all())
			if err == nil && r.restoredServersReport() {
				return
			}
			if err != nil && overdue && r.stillServing() {
				r.failf("the status has been HEALTHY for %v, but %v", state.age(), err)
			}
		case isServing(st) && !probed && (!hasRemedy(st) || advice.age() < patience):
			probed = r.probe(slices.DeleteFunc(r.model.all(), func(o object) bool { return r.damage.objects[o.key] })) == nil
		case advice.age() < patience || time.Since(followed[advice.value]) < repeatAfter:
		case onlyUnreadable(st):
			r.follow(parseAdvice(st.Next()))
			r.replaceLostObjects()
			probed, state.since = false, time.Now()
			followed[advice.value] = time.Now()
		case hasProblem(st):
			before := len(r.remedies)
			r.follow(parseStatus(r.ashlar(r.chosen[0], "status").stdout))
			followed[advice.value] = time.Now()
			if len(r.remedies) > before {
				probed, state.since = false, time.Now()
			}
		}
	}
}

// hasProblem reports whether a health code is more than a note.
func hasProblem(st health.Status) bool {
	return slices.ContainsFunc(st.Codes, func(c health.Code) bool { return !c.Note })
}

func hasRemedy(st health.Status) bool { return hasProblem(st) && len(parseAdvice(st.Next())) > 0 }

// onlyUnreadable reports whether lost objects are the worst problem that is left.
func onlyUnreadable(st health.Status) bool {
	return clustertest.Raised(st, health.StripesUnreadable, "") &&
		!slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Severity() == health.Critical && c.Code != health.StripesUnreadable })
}

func (r *run) stillServing() bool {
	st, err := r.status()
	return err == nil && isServing(st)
}

// restoredServersReport tells a current HEALTHY from one that predates the restore.
func (r *run) restoredServersReport() bool {
	st, err := r.status()
	return err == nil && isHealthy(st) && time.Since(r.restoreTime) > downAfter+time.Second
}

// probe reads objects under a status that says HEALTHY, and fails the case if one is wrong. It returns
// the error of a request that failed.
func (r *run) probe(objects []object) error {
	result := r.read(objects)
	if len(result.wrong) == 0 {
		return result.failed
	}
	var rolledBack []object
	for _, o := range objects {
		if result.wrong[o.key] != "" && r.lostWithJournal(o) && r.isNamedAsLost(o) {
			rolledBack = append(rolledBack, o)
			delete(result.wrong, o.key)
		}
	}
	if len(result.wrong) > 0 && r.stillServing() {
		r.failf("the status is HEALTHY, but %d of %d objects are wrong: %v", len(result.wrong), len(objects), result.wrong)
	}
	if len(result.wrong) > 0 {
		return fmt.Errorf("these objects are wrong: %v", result.wrong)
	}
	r.writeAgain(rolledBack)
	return result.failed
}

// lostWithJournal reports whether the row of a write may have been in the destroyed part of the journal:
// it was written after the image, or moved to a new shard.
func (r *run) lostWithJournal(o object) bool {
	return r.damage.journal && (o.written.After(r.imageTime) || r.changes&addShards != 0) && o.written.Before(r.restoreTime)
}

// isNamedAsLost reports whether a recovery has named the key of a write. Only the period can be named for
// one that has left no piece. Without consent, only the end of a journal may be missing: its loss leaves no trace.
func (r *run) isNamedAsLost(o object) bool {
	name := fmt.Sprintf("bucket %s, key %q", clustertest.BucketName, o.key)
	report := r.lossReport
	if isAfterACompleteShard(r.report, o.written) {
		report += r.report
	}
	return report != "" && (o.deleted || o.size == 0 || r.damage.traceless[o.key] || strings.Contains(report, name))
}

// replaceLostObjects writes the objects that the cluster names as unreadable again, as from another
// copy. One that the devices still hold is left alone, so the case fails unless it returns.
func (r *run) replaceLostObjects() {
	var report operate.Repairs
	r.query(&report, "repair", "report", "--now")
	named := map[string]bool{}
	for _, o := range report.Count.Objects {
		code, err := ashlar.ParseCode(o.Code)
		r.must(err)
		if o.Pieces < int(code.K) {
			named[strings.TrimPrefix(o.Object, clustertest.BucketName+"/")] = true
		}
	}
	r.notef("named as unreadable: %v", slices.Sorted(maps.Keys(named)))
	r.writeAgain(slices.DeleteFunc(r.model.all(), func(o object) bool {
		return !named[o.key] || !r.damage.objects[o.key] && !r.lostWithJournal(o)
	}))
}

// writeAgain repeats writes that the cluster has named as lost.
func (r *run) writeAgain(lost []object) {
	for i := range lost {
		r.notef("%s is lost, and is written again", lost[i].key)
		delete(r.damage.objects, lost[i].key)
		lost[i].size += 1000
	}
	r.namedLost += len(lost)
	if len(lost) > 0 {
		r.heedKeyringError(r.send(r.t.Context(), r.chosen[0], lost[0]))
	}
	r.must(r.write(lost))
}

// heedKeyringError does what a gateway with an old keyring asks for when it rejects a write: it follows
// the status's advice on that keyring.
func (r *run) heedKeyringError(err error) {
	if err == nil || !strings.Contains(err.Error(), "lacks an encryption key") {
		return
	}
	var advice string
	r.awaitStatus("the advice on the keyring", func(st health.Status) bool {
		at := slices.IndexFunc(st.Codes, func(c health.Code) bool { return c.Code == health.KeyringMismatch })
		if at >= 0 {
			advice = st.Codes[at].Next
		}
		return at >= 0
	})
	r.follow(parseAdvice(advice))
}

// follow takes the steps of an advice. Of several ashlar commands, it stops at the first that is not rejected.
// A restart for the sake of daemon.toml is left out if that lacked nothing.
func (r *run) follow(steps []step) {
	needlessRestart := false
	for _, s := range steps {
		servers := r.servers
		if s.server != "" {
			servers = slices.DeleteFunc(slices.Clone(servers), func(named *server) bool { return named.name != s.server })
		}
		switch words := strings.Fields(s.action); {
		case s.action == putBackDaemonFile:
			needlessRestart = !r.putBack(s, servers, func(s *server) string { return s.config(daemonService) })
		case needlessRestart && s.action == "systemctl restart ashlar-daemon":
		case s.action == putBackKeyring:
			r.putBack(s, servers, (*server).keyring)
		case strings.HasPrefix(s.action, endWait):
			r.endWait(strings.TrimPrefix(s.action, endWait))
		case words[0] == "systemctl":
			r.systemctl(s, servers, words[1], strings.TrimPrefix(words[2], "ashlar-"))
		case discards.MatchString(s.action), acceptsLoss.MatchString(s.action) && !r.damage.journal:
			r.notef("the operator does not run %q, which gives up more than is lost", s.action)
		default:
			if s.server == "" {
				servers = r.chosen
			}
			if r.runRemedy(servers[0], words[1:]) {
				return
			}
		}
	}
}

// endWait lets a shard continue that still waits for disks although all are online, and the other remedies have had
// their time. The command promises to give up nothing, so its output excuses no loss.
func (r *run) endWait(command string) {
	st, err := r.status()
	rebuilt := 0 // missing disks that nothing needs
	for _, c := range st.Codes {
		if c.Code == health.DiskReplace && c.DiskState == "missing" {
			rebuilt++
		}
	}
	allOnline := err == nil && st.Hosts.Up == st.Hosts.Total && st.Disks.Up+rebuilt == st.Disks.Total
	if !allOnline || time.Since(r.restoreTime) < repeatAfter || time.Since(r.remedyTime) < repeatAfter || !strings.Contains(st.Next(), command) {
		return
	}
	r.did(step{action: command})
	r.ashlar(r.chosen[0], strings.Fields(command)[1:]...)
}

func (r *run) did(s step) {
	text := s.action
	if s.server != "" {
		text += " on " + s.server
	}
	r.notef("the operator does: %s", text)
	r.remedies, r.remedyTime = append(r.remedies, text), time.Now()
}

func (r *run) putBack(s step, servers []*server, pathOf func(*server) string) (changed bool) {
	for _, server := range servers {
		if path := pathOf(server); r.readFile(path) != r.newest[path] {
			r.writeFile(path, r.newest[path])
			changed = true
		}
	}
	if changed {
		r.did(s)
	}
	return changed
}

func (r *run) systemctl(s step, servers []*server, verb, kind string) {
	services := servicesOf(servers, kind)
	if verb == "start" && !slices.ContainsFunc(services, func(s *service) bool { return !s.running() }) {
		return
	}
	r.did(s)
	if verb == "stop" || verb == "restart" {
		stopServices(services...)
	}
	if verb == "start" || verb == "restart" {
		startServices(services...)
	}
}

// runRemedy runs a command of the status, and reports whether it applies: one that fails halfway is to be
// run again, not replaced by the next. If the command asks for consent to a loss, it gets that only if
// the loss is real. Otherwise the operator does what the rejection advises about an old daemon.toml.
func (r *run) runRemedy(s *server, args []string) bool {
	const consent = "--accept-data-loss"
	text := "ashlar " + strings.Join(args, " ")
	r.did(step{action: text})
	out := r.ashlar(s, args...)
	if out.exitCode == exitRejected && strings.Contains(out.stderr, consent) && r.damage.journal && !slices.Contains(args, consent) {
		return r.runRemedy(s, append(args, consent))
	}
	r.checkAllClear(out)
	if out.exitCode == exitRejected && strings.Contains(out.stderr, "disks that an old daemon.toml lacks") {
		r.follow([]step{{action: putBackDaemonFile}, {action: "systemctl restart ashlar-daemon"}})
	}
	if done := out.exitCode == 0 || strings.Contains(out.stdout, "\nRECOVERED"); done && acceptsLoss.MatchString(text) {
		r.lossReport += out.stdout
	} else if done {
		r.report += out.stdout
	}
	if r.checkKeptContent(out) && !slices.Contains(args, consent) {
		return r.runRemedy(s, append(args, consent))
	}
	return out.exitCode != exitRejected || strings.Contains(out.stdout, "\nRECOVERED")
}

// checkAllClear fails the case if a recovery says that nothing is needed, although the restore has destroyed an object.
func (r *run) checkAllClear(out output) {
	if strings.Contains(out.stdout, "Nothing needs recovery") && len(r.damage.objects) > 0 && !r.damage.journal {
		r.failf("the objects %v are destroyed, but:\n%s", r.damage.objects, out)
	}
}

var keptLine = regexp.MustCompile(`(?m)^` + clustertest.BucketName + ` +(\S+) .* (can return|has returned) to its content`)

// checkKeptContent checks the keys that a recovery lists with earlier content, and reports whether it only offers that.
func (r *run) checkKeptContent(out output) (offers bool) {
	for _, line := range keptLine.FindAllStringSubmatch(out.stdout, -1) {
		all := r.model.all()
		o := all[slices.IndexFunc(all, func(o object) bool { return o.key == line[1] })]
		if !r.damage.objects[o.key] && !r.lostWithJournal(o) {
			r.failf("the devices have the newest content of %s, but:\n%s", o.key, out)
		}
		if line[2] == "can return" {
			offers = true
			continue
		}
		r.await("the earlier content of "+o.key, pollEvery, func() error {
			got, err := clustertest.Get(r.t.Context(), r.chosen[0].s3, o.key, "")
			if earlier := (object{key: o.key, size: len(got)}); err == nil && (earlier.size >= o.size || !bytes.Equal(got, earlier.content())) {
				r.failf("%s has returned to %d bytes that it never had", o.key, len(got))
			}
			return err
		})
		r.writeAgain([]object{o})
	}
	return offers
}
