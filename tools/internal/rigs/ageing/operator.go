package ageing

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// At one visit the operator is there before any alert, so that commands also meet a rebuild that has just begun.
const promptVisit = 3

// attend waits for the alerts, and follows the status until the cluster is HEALTHY and no disk is named.
func (r *run) attend() {
	r.visits++
	if r.visits != promptVisit {
		r.awaitAlerts()
	}
	r.eventually(repairLag, r.followStatus)
	r.awaitResolved()
	if slices.ContainsFunc(r.drives, func(d *Drive) bool { return d.cleared }) { // the wait ended before the status showed that
		r.eventually(repairLag, r.followStatus)
	}
	r.checkMetrics()
}

// followStatus runs the commands that the status advises. It returns nil if nothing is left to do.
func (r *run) followStatus() error {
	r.releaseEarly()
	st, err := r.status()
	if err != nil {
		return err
	}
	left := r.deleteUnwanted()
	for _, d := range slices.Clone(r.drives) {
		codes := codesOf(st, d.Name)
		if d.cleared && len(codes) == 0 {
			d.cleared = false
			d.forgetMet()
		}
		for _, c := range codes {
			left = fmt.Errorf("the status still says %+v", c)
			if err := r.follow(d, c, st.Verdict == health.Healthy); err != nil {
				return fmt.Errorf("the advice of %+v fails: %w", c, err)
			}
		}
	}
	if st.Verdict != health.Healthy || st.Moves != nil || st.RepairPieces > 0 {
		return fmt.Errorf("the cluster is %s, with %d pieces to repair and the moves %+v: %+v", st.Verdict, st.RepairPieces, st.Moves, st.Codes)
	}
	if left != nil {
		return left
	}
	if slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Next == "ashlar plan" }) {
		r.Logf("  ashlar plan and apply")
		return errors.Join(errors.New("the status still advises a plan"), r.Spread())
	}
	for _, d := range slices.Clone(r.drives) {
		if d.replaced {
			r.pull(d)
		} else if d.fault() != "" {
			return fmt.Errorf("the status does not name %s, although %s", d.Name, d.fault())
		}
	}
	return r.clearPulled(st)
}

// clearPulled follows the advice about drives that have left the servers. It returns nil if there is none.
func (r *run) clearPulled(st health.Status) (left error) {
	for _, c := range st.Codes {
		if strings.HasPrefix(c.Code, "DISK_") {
			left = fmt.Errorf("the status still says %+v", c)
		}
		if strings.HasPrefix(c.Next, "pull the old drive, then: ashlar disk clear") {
			r.Logf("  ashlar disk clear %s", c.Subject)
			left = errors.Join(left, r.Clear(c.Subject))
		}
	}
	return left
}

// follow does what a code advises for a drive.
func (r *run) follow(d *Drive, c health.Code, healthy bool) error {
	advises := func(command string) bool { return strings.Contains(c.Next, "ashlar disk "+command+" "+d.Name) }
	switch {
	case d.replaced && strings.HasPrefix(c.Next, "pull the old drive"):
		r.pull(d)
	case d.replaced || !d.suspect:
	case !d.impaired() && (c.Code == health.DiskFailed || strings.Contains(c.Summary, "rebuilt elsewhere")):
		// The drive works, so the daemon must take it back by itself.
	case advises("clear") && !d.impaired() && !(advises("replace") && strings.Contains(c.Summary, "is failing")):
		if !healthy {
			return nil
		}
		defer r.Pause(true) // for the daemon to learn of it
		r.Logf("  ashlar disk clear %s", d.Name)
		d.cleared = true
		r.paths.reach(pathCleared)
		return r.Clear(d.Name)
	case advises("replace"):
		r.replace(d)
	}
	return nil
}

// replace puts a new drive into a free bay. The old one stays until the rebuild is done.
func (r *run) replace(old *Drive) *Drive {
	r.Logf("  ashlar disk replace %s", old.Name)
	d := r.addDrive(old.Server)
	d.Name = old.Name
	old.Name += topology.ReplacedMark
	old.replaced = true
	r.must(r.Plug(d))
	r.must(r.Replace(d))
	d.claimed = time.Now()
	if old.impaired() {
		r.paths.reach(pathReplaced)
	} else {
		r.paths.reach(pathEmptied)
	}
	return d
}

func (r *run) pull(d *Drive) {
	r.Logf("  %s is pulled", d.Name)
	d.setMode(dead)
	r.must(r.Unplug(d))
	r.drives = slices.DeleteFunc(r.drives, func(other *Drive) bool { return other == d })
}
