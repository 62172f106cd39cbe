package placement

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/internal/marks"
)

// A member with state compares marks with the others before it starts its engine:
//
//	it is current, and a leader or all voters respond    it starts
//	it is current, and some voters are silent            it starts after silentPause
//	it is older, and a leader responds                   it is rebuilt; see rebuild.go
//	all respond, and the current ones are no majority    the newest continues alone
//	it is older otherwise                                it waits, and names the remedy
//
// A running member repeats the comparison, because newer evidence may return late. It only ever
// concludes to start again, so no directory is renamed while its engine runs.
const (
	// silentPause lets members that start together see one another before a majority elects a leader.
	silentPause = 3 * time.Second
	// slowPause bounds the wait for a member that is known to run.
	slowPause = 15 * time.Second
	// callersPause is how long a member that knows no others waits for their calls, if it has reason to expect any.
	callersPause = reconnectMax + 3*compareEvery
	// compareEvery is the interval of a running member's comparisons, compareSoon that without a leader.
	compareEvery = time.Second
	compareSoon  = 200 * time.Millisecond
)

// errStartAgain ends a member that must compare marks with its engine stopped.
var errStartAgain = errors.New("the member must start again")

// openState reads the directory. It starts the engine at once if there is nobody to compare with.
func (m *Member) openState() error {
	known, err := readDefect(&m.cfg)
	if err != nil {
		return err
	}
	d, err := readDirectory(&m.cfg)
	switch {
	case err == nil:
		if m.copied && len(d.Mark.Members) == 1 {
			// The file may have been copied after the log. No member could rebuild this one, and the
			// daemons compare its cluster map with the one on their disks.
			_ = os.Remove(acknowledgedFile(&m.cfg))
		}
		m.acknowledged.load(&m.cfg)
		d.Mark.Defect, d.Mark.Witnesses, d.Mark.Acknowledged = known.Reason, known.Witnesses, m.acknowledged.with(nil)
		m.stored.Store(d.Mark)
	case !isDamage(err):
		return err
	case m.cfg.alone:
		return damaged(&m.cfg, err.Error())
	default:
		m.stored.Store(&marks.Mark{Name: m.cfg.Name, Unreadable: true, Defect: "it cannot be read: " + err.Error()})
	}
	if m.cfg.alone || len(m.otherNames()) == 0 && m.stored.Load().Defect == "" && !m.cfg.again && !lacksSpace(&m.cfg) {
		return m.serveIfBegun(m.beginStored(d, m.cfg.alone))
	}
	m.inBackground(func() error { return m.resume(d) })
	return nil
}

// resume returns when the engine runs. The directory is nil if it is unreadable.
func (m *Member) resume(d *marks.Directory) error {
	waits := sync.OnceFunc(func() { close(m.waiting) })
	m.awaitSpace(d, waits)
	var said time.Time
	leaving := false // this member has asked for its own removal
	for began := time.Now(); m.ctx.Err() == nil; ashlar.Sleep(m.ctx, askEvery) {
		others, own := m.survey(), m.stored.Load()
		c, waited := marks.Compare(own, others), time.Since(began)
		reason := c.Older[m.cfg.Name]
		if err := m.noteDefect(reason, c.Newest.Voters()); err != nil {
			return err
		}
		m.advise(c)
		next := "" // what the member waits for, if that may take long
		switch lone := len(m.otherNames()) == 0; {
		case lone && waited < callersPause:
		case lone && d == nil:
			return damaged(&m.cfg, own.Defect)
		case lone && (own.Defect == "" || strings.HasPrefix(own.Defect, failedStart)):
			return m.beginStored(d, false)
		case lone:
			next = "start the members that were added later. If that is impossible, " + recoverOn(m.cfg.Name)
		case reason != "" && c.Leader != "":
			waits()
			if !leaving && c.Replaced(m.cfg.Name, m.cfg.Peers[m.cfg.Name]) {
				return m.errReplaced()
			}
			leaving = true
			err := m.leave(c.Leader)
			if err == nil {
				return m.rebuild()
			} else if ashlar.Is(err, ashlar.Denied) {
				return err
			}
			next = c.Leader + " must remove it first: " + err.Error()
		case reason != "" && c.Recover:
		case reason != "":
			next = remedy(c)
		case c.Leader != "":
			return m.beginStored(d, false)
		case c.OlderRuns() && waited < slowPause: // it is about to stop
		case c.Recover:
			m.log.Warn("the majority of the members has older directories: this member continues alone, and they are rebuilt from it", "epoch", own.Epoch)
			return m.beginStored(d, true)
		case slices.ContainsFunc(c.Silent, m.contacts.calls) && waited < slowPause:
		case len(c.Silent) == 0 || waited >= silentPause:
			return m.beginStored(d, false)
		}
		waits()
		m.away.look(time.Now(), false) // services must not wait here for a map that others have
		if next != "" && waited >= silentPause && time.Since(said) >= waitLogEvery {
			said = time.Now()
			if m.cfg.InContainer {
				next = health.ForContainer(next)
			}
			m.log.Error("this member does not vote, and waits to be rebuilt", "dir", memberDir(&m.cfg), "reason", m.stored.Load().Defect, "next", next)
		}
	}
	return m.ctx.Err()
}

// noteDefect records the first reason why the member is older. It stays older when the witnesses stop.
func (m *Member) noteDefect(reason string, witnesses []string) error {
	if reason == "" || m.stored.Load().Defect != "" {
		return nil
	}
	mark := proto.CloneOf(m.stored.Load())
	mark.Defect, mark.Witnesses = reason, witnesses
	m.stored.Store(mark)
	return defect{reason, witnesses}.write(&m.cfg)
}

// beginStored starts the engine on its directory. Alone removes all other members.
func (m *Member) beginStored(d *marks.Directory, alone bool) error {
	starts := proto.CloneOf(m.stored.Load())
	starts.Running = true
	m.stored.Store(starts)
	m.recovering.Store(alone)
	if alone { // what this member may have lost no longer counts
		if err := m.acknowledged.save(&m.cfg, nil); err != nil {
			return err
		}
	}
	walSize()
	if err := d.AmendLog(alone); err != nil {
		return err
	}
	return m.begin(nil)
}

// compareMarks runs beside the engine, and ends the member if that must not continue.
func (m *Member) compareMarks() {
	for m.ctx.Err() == nil {
		if err := m.compareOnce(); err != nil {
			m.fail(err)
			return
		}
		pause := compareEvery
		if m.Leader() == "" {
			pause = compareSoon
		}
		ashlar.Sleep(m.ctx, ashlar.PollPause(m.ctx, pause))
	}
}

func (m *Member) compareOnce() error {
	if m.recovering.Load() {
		return nil
	}
	others := m.survey()
	own, err := m.mark(m.ctx)
	if err != nil {
		m.log.Debug("the member's mark cannot be read", "error", err)
		return nil
	}
	c := marks.Compare(own, others)
	m.advise(c)
	switch reason := c.Older[m.cfg.Name]; {
	case reason != "" && c.Leader != "" && c.Replaced(m.cfg.Name, m.cfg.Peers[m.cfg.Name]):
		return m.errReplaced()
	case reason != "":
		return fmt.Errorf("%w: %s cannot be used: %s", errStartAgain, memberDir(&m.cfg), reason)
	case c.Recover:
		return fmt.Errorf("%w: the majority of the members has older directories", errStartAgain)
	}
	m.rememberAcknowledged(own, others)
	return nil
}

// rememberAcknowledged adds what the leader knows.
func (m *Member) rememberAcknowledged(own *marks.Mark, others []*marks.Mark) {
	for _, other := range others {
		if other.Name == own.Leader && marks.SameHistory(own, other) {
			for _, member := range own.Members {
				own.Acknowledged[member.Id] = max(own.Acknowledged[member.Id], other.Acknowledged[member.Id])
			}
		}
	}
	if err := m.acknowledged.save(&m.cfg, own.Acknowledged); err != nil {
		m.log.Warn("the members' marks cannot be saved", "error", err)
	}
}

// advise keeps what the status adds while older members leave the quorum without a leader.
func (m *Member) advise(c *marks.Comparison) {
	if len(c.Older) == 0 || c.Leader != "" || c.Recover {
		m.advice.Store(nil)
		return
	}
	advice := remedy(c) + " (older or damaged directories: " + strings.Join(slices.Sorted(maps.Keys(c.Older)), ", ") + ")"
	m.advice.Store(&advice)
}

func remedy(c *marks.Comparison) string {
	next := recoverOn(c.Newest.GetName())
	if c.Newest == nil {
		next = "rename the directory etcd on all members, start them, and run `ashlar recover quorum`"
	}
	if len(c.Silent) > 0 {
		return "start ashlar-placement on " + strings.Join(c.Silent, ", ") + ". If that is impossible, " + next
	}
	return next
}

func recoverOn(name string) string {
	return "stop ashlar-placement on all members, run `ashlar recover quorum` on " + name + ", and start all members"
}

// explainQuorum names the older members and the remedy in a status without a leader.
func (m *Member) explainQuorum(st *health.Status) {
	advice := m.advice.Load()
	for i, code := range st.Codes {
		if advice != nil && code.Code == health.QuorumLost {
			st.Codes[i].Next = *advice
		}
	}
}

// explainNoMap does the same for a member that has no map to compute a status from.
func (m *Member) explainNoMap(cause error) error {
	if advice := m.advice.Load(); advice != nil {
		return fmt.Errorf("%w: %s", cause, *advice)
	}
	return cause
}
