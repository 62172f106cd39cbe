package ageing

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/internal/diskstate"
	"ashlar/placement/health"
)

const (
	// How long the cluster may take to serve a request after a fault, to name a disk, and to repair everything.
	serveLag  = 90 * time.Second
	statusLag = 3 * time.Minute
	repairLag = 20 * time.Minute
	// openLag is for a drive that needs seconds for many of the reads of its opening.
	openLag = 10 * time.Minute
	// renameLag is how long the name of a new drive may still mean its predecessor.
	renameLag = 5 * time.Second
	// failedReadsMax bounds the reads that fail on one block between two checks.
	failedReadsMax = 24
)

// eventually fails the run unless try succeeds within the lag. The lag restarts while bad sectors delay a disk's opening.
func (r *run) eventually(lag time.Duration, try func() error) {
	for began := time.Now(); r.failure == nil; {
		if r.awaitsOpening() {
			began = time.Now()
		}
		late := time.Since(began) > lag
		err := try()
		if err == nil {
			return
		}
		if late {
			st, _ := r.Status() // it only adds to the report
			r.must(fmt.Errorf("after %v, %w\nThe status is %s: %+v", lag, err, st.Verdict, st.Codes))
		}
		r.Pause(lag < repairLag || time.Since(began) > lag/2)
	}
}

func (r *run) requestLag() time.Duration {
	lag := max(serveLag, time.Until(r.openedBy))
	// A drive that has returned is opened as at a restart, and may meet the bad sectors of the next step then.
	if slices.ContainsFunc(r.returned, func(d *Drive) bool { return len(d.bursts) > 0 }) {
		lag = max(lag, time.Until(r.returnedAt.Add(openLag)))
	}
	return lag
}

func (r *run) check() {
	r.checkReads()
	r.checkWrites()
	r.checkStatus()
	r.checkMetrics()
	r.checkRetries()
}

func (r *run) checkReads() {
	s := takeSurvey(r.drives)
	for _, o := range r.objects {
		if !o.doomed && !s.readable(o, anywhere) {
			r.must(fmt.Errorf("no fault has destroyed %s, but the drives have lost it:%s", o.key, s.describe(o)))
		}
	}
	unread, lost := r.objects, ""
	r.eventually(r.requestLag(), func() (failure error) {
		asked, began := unread, time.Now()
		unread = nil
		for i, err := range r.read(asked) {
			switch o := asked[i]; {
			case err != nil && s.readable(o, responding) && !r.admitsUncompared():
				unread = append(unread, o)
				failure = fmt.Errorf("GET %s fails although enough of it is readable: %w%s", o.key, err, s.describe(o))
				if !r.mayBeDelayed(s, o, began) {
					r.must(fmt.Errorf("without a busy drive to wait for, %w", failure))
				}
			case err != nil:
				lost = o.key
				r.paths.reach(pathUnreadable)
			case !s.readable(o, inWholePieces):
				r.paths.reach(pathAssembled)
			case !s.readable(o, onWritableDrives):
				r.paths.reach(pathLastResort)
			}
		}
		if failure != nil {
			r.Logf("  %d GETs are repeated", len(unread))
		}
		return failure
	})
	if lost != "" {
		r.checkNotHealthy(lost)
	}
	if i := slices.IndexFunc(r.objects, func(o *object) bool { return o.doomed }); i >= 0 {
		r.discard(r.objects[i])
	}
}

// checkNotHealthy follows a GET that has failed for lack of readable bytes.
func (r *run) checkNotHealthy(key string) {
	r.eventually(statusLag, func() error {
		st, err := r.status()
		if err == nil && st.Verdict == health.Healthy {
			return fmt.Errorf("the cluster is HEALTHY although %s cannot be read", key)
		}
		return err
	})
}

// admitsUncompared reports whether the metadata may wait for its journal, and the status says that nothing is served.
func (r *run) admitsUncompared() bool {
	if !r.uncompared {
		return false
	}
	st, err := r.status()
	return err == nil && st.Verdict == health.Unavailable
}

// checkWrites relies on the write quorums, which are all pieces but one.
func (r *run) checkWrites() {
	impaired := slices.DeleteFunc(slices.Clone(r.drives), func(d *Drive) bool { return !d.impaired() })
	if len(impaired) <= 1 {
		r.eventually(r.requestLag(), func() error { return r.renew(oneOf(r.rand, r.objects...)) })
	}
}

// fault says why the status must name the drive. It is empty if it need not.
func (d *Drive) fault() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.replaced:
		return ""
	case d.mode != working:
		return "it is " + string(d.mode)
	case d.erased:
		return "it was erased"
	}
	return d.met
}

func (d *Drive) forgetMet() { d.locked(func() { d.met = "" }) }

// acquit counts the drives as good again of whose faults nothing is left. The operator has attended to all.
func (r *run) acquit() {
	for _, d := range r.drives {
		d.locked(func() { d.suspect = d.met != "" || !d.intactLocked(wholeDrive) })
	}
}

// states returns those that the status may report for an impaired drive.
func (d *Drive) states() []diskstate.State {
	states := map[mode][]diskstate.State{
		working:  {diskstate.Overwritten},
		slow:     {diskstate.Slow, diskstate.Flapping, diskstate.Overwritten}, // earlier ones that take precedence
		hanging:  {diskstate.Hanging, diskstate.ReadOnly},
		readOnly: {diskstate.ReadOnly},
	}
	return append(states[d.mode], diskstate.Failed, diskstate.Missing, diskstate.AwaitingReplacement)
}

// namedIn reports whether the status names the drive, and not only for an earlier and lesser fault.
func (d *Drive) namedIn(st health.Status) bool {
	return slices.ContainsFunc(codesOf(st, d.Name), func(c health.Code) bool {
		if d.masked && c.Code == health.DiskCorrupting && !c.Note { // repair has refilled it before a sample was taken
			return true
		}
		return !d.impaired() || slices.ContainsFunc(d.states(), func(s diskstate.State) bool { return s.String() == c.DiskState })
	})
}

// codesOf returns what the status says about a disk.
func codesOf(st health.Status, disk string) []health.Code {
	return slices.DeleteFunc(slices.Clone(st.Codes), func(c health.Code) bool {
		return !strings.HasPrefix(c.Code, "DISK_") || c.Subject != disk
	})
}

// status fails the run whenever a good disk is named, however briefly.
func (r *run) status() (health.Status, error) {
	st, err := r.Status()
	if err != nil {
		return st, err
	}
	summary := string(st.Verdict)
	for _, c := range st.Codes {
		summary += strings.TrimRight(", "+c.Code+" "+c.Subject, " ")
	}
	if summary != r.summary {
		r.summary = summary
		r.Logf("    status: %s", summary)
	}
	for _, d := range r.drives {
		suspect := d.suspect || time.Since(d.claimed) < renameLag
		if codes := codesOf(st, d.Name); len(codes) > 0 && !suspect {
			r.must(fmt.Errorf("the status names the good disk %s: %+v", d.Name, codes))
		}
	}
	return st, nil
}

func (r *run) checkStatus() {
	r.eventually(statusLag, func() error {
		st, err := r.status()
		if err != nil {
			return err
		}
		for _, d := range r.drives {
			switch fault := d.fault(); {
			case fault == "":
			case !d.namedIn(st):
				if d.mode == slow || d.mode == readOnly {
					r.work()
				}
				return fmt.Errorf("the status does not name %s, although %s: %+v", d.Name, fault, codesOf(st, d.Name))
			case d.erased:
				r.paths.reach(pathErased)
			case d.mode != working:
				r.paths.reach(pathNamed(d.mode))
			}
		}
		return nil
	})
}

func (r *run) checkMetrics() {
	for server := range r.schedule.Servers {
		lag := r.requestLag() // a daemon waits for its first disk
		if slices.ContainsFunc(r.drives, func(d *Drive) bool { return d.Server == server && !d.impaired() && len(d.bursts) == 0 }) {
			lag = serveLag
		}
		r.eventually(lag, func() error {
			if err := r.Scrape(server); err != nil {
				return fmt.Errorf("the metrics of server %d cannot be scraped: %w", server+1, err)
			}
			return nil
		})
	}
}

func (r *run) checkRetries() {
	for _, d := range r.drives {
		d.locked(func() {
			for block, n := range d.failedReads {
				if n > failedReadsMax {
					r.must(fmt.Errorf("the bad block at %#x of %s was read %d times", block*blockBytes, d.Name, n))
				}
			}
			clear(d.failedReads)
		})
	}
}
