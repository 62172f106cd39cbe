package alerter

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/internal/diskstate"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// View is what a member knows of the cluster. Without a leader Hosts is nil, and Map may be.
type View struct {
	Status health.Status
	Hosts  []health.Host
	Map    *topology.Map
}

// Problems for which the status has no health code.
const (
	gatewayDown = "GATEWAY_DOWN"
	atRisk      = "AT_RISK"
)

// Ranks order the states of one key. The numbers between them are steps of a growing count. They are stored.
const (
	rankWarning  = 100
	rankFailing  = 200
	rankEmptied  = 300
	rankFailed   = 400
	rankReplaced = 500
	rankCritical = 600
)

const day = 24 * time.Hour

var (
	// diskFaults have the key of their disk.
	diskFaults = []string{health.DiskFailed, health.DiskSetBack, health.DiskLostData, health.DiskOverwritten, health.DiskFlapping,
		health.DiskSlow, health.DiskCorrupting, health.DiskBadSectors, health.DiskSmartCode, health.DiskReplace, health.DiskDraining}
	// outages say that a service is offline.
	outages = []string{health.HostDown, health.HostOut, health.QuorumDegraded, gatewayDown}
	// unfinishedWork is normal while an operator installs, upgrades or expands the cluster.
	unfinishedWork = []string{health.VersionsMixed, health.DiskUnused, health.KeyringsDiffer, health.Forming}
)

// problem is one paragraph of a message.
type problem struct {
	alert.Problem
	summary, next string
	drive         string // where to find it, for a disk
	key           string
	rank          int
	// delay is how long it must last before a message. One that is planned joins no earlier message.
	delay   time.Duration
	planned bool
	// quiet problems cause no message, but keep their key from being resolved. All muted ones are quiet.
	quiet, muted bool
}

type disk struct {
	health.Disk
	host *health.Host
}

// survey is a View with its problems.
type survey struct {
	View
	now      time.Time
	delay    time.Duration
	problems []problem

	disks       map[string]disk // by name
	offline     map[string]bool // hosts
	maintenance map[string]bool
	expected    []string        // gateways
	missing     []string        // those of them that are offline
	warnings    map[string]bool // the health codes that are more than notices
}

// newSurvey takes the members that do not respond. It only reads the ledger.
func newSurvey(v View, p policy, l ledger, silent []string) *survey {
	s := &survey{View: v, now: time.Now(), delay: p.Settings.Delay(), expected: l.Gateways}
	s.index()
	for _, c := range v.Status.Codes {
		s.addCode(c, silent)
	}
	if s.complete() {
		s.addHosts()
		s.addGateways()
		s.addUnpolled(l.Watched)
		if v.Status.Verdict == health.AtRisk {
			s.add(health.Code{Code: atRisk, Summary: "So little redundancy is left that further failures can lose data.", Next: v.Status.Next()})
		}
	}
	for i, one := range s.problems {
		if slices.ContainsFunc(p.Mutes, func(m mute) bool { return m.covers(one, s.now) }) {
			s.problems[i].muted, s.problems[i].quiet = true, true
		}
	}
	return s
}

// complete reports whether the view comes from a leader.
func (s *survey) complete() bool { return s.Hosts != nil && !s.warnings[health.QuorumLost] }

func (s *survey) index() {
	s.disks, s.offline, s.maintenance, s.warnings = map[string]disk{}, map[string]bool{}, map[string]bool{}, map[string]bool{}
	for i, h := range s.Hosts {
		s.offline[h.Name] = h.State != topology.HostUp.String()
		for _, d := range h.Disks {
			s.disks[d.Name] = disk{d, &s.Hosts[i]}
		}
	}
	for _, c := range s.Status.Codes {
		s.warnings[c.Code] = s.warnings[c.Code] || !c.Note
	}
	if s.Map == nil {
		return
	}
	for _, h := range s.Map.Hosts {
		if h.Maintenance.After(s.now) {
			s.maintenance[h.Name] = true
		}
	}
}

func (s *survey) addCode(c health.Code, silent []string) {
	switch {
	case c.Code == health.QuorumLost:
		if len(silent) > 0 {
			c.Summary += " These members do not respond: " + strings.Join(silent, ", ") + "."
		}
		s.add(c)
	case !s.complete() && c.Code != health.StateDirFull && c.Code != health.ServiceTooOld: // the others come from an old map
	case c.Code == health.QuorumDegraded:
		for name := range strings.SplitSeq(c.Subject, ",") {
			s.add(health.Code{Code: c.Code, Subject: name, Summary: "The placement member " + name + " does not vote.", Next: s.worded("systemctl status ashlar-placement on " + name)})
		}
	case c.NeedsOperator() || c.Code == health.DiskDraining:
		s.add(c)
	}
}

func (s *survey) worded(next string) string {
	if s.Status.Containers {
		return health.ForContainer(next)
	}
	return next
}

// addHosts adds the offline hosts that the status names only by their zone.
func (s *survey) addHosts() {
	listed := s.ranks()
	for _, h := range s.Hosts {
		c := health.Code{Code: health.HostDown, Subject: h.Name}
		if _, found := listed[s.keyOf(c)]; s.offline[h.Name] && !found {
			c.Summary, c.Next = fmt.Sprintf("%s (zone %s) is offline.", h.Name, h.Zone), s.worded("systemctl status ashlar-daemon on "+h.Name)
			c.Summary += s.Status.Starting(h.Name)
			s.add(c)
		}
	}
}

func (s *survey) addGateways() {
	for _, name := range s.expected {
		if !slices.ContainsFunc(s.Status.Gateways, func(g health.Gateway) bool { return g.Name == name }) {
			s.missing = append(s.missing, name)
			c := health.Code{Code: gatewayDown, Subject: name, Summary: "The gateway " + name + " is offline.", Next: s.worded("systemctl status ashlar-gateway on " + name)}
			if len(s.Status.Gateways) == 0 {
				c.Summary += " No gateway serves S3."
			}
			s.add(c)
		}
	}
}

// addUnpolled keeps the warnings of disks whose SMART data has stopped arriving. The status drops them, but
// nothing shows that the drives have recovered.
func (s *survey) addUnpolled(watched map[string]watch) {
	for _, key := range slices.Sorted(maps.Keys(watched)) {
		w := watched[key]
		d, found := s.disks[w.Subject]
		if w.Code != health.DiskSmartCode || !found || key != diskKey(d.ID) || d.Smart != nil || s.offline[d.host.Name] {
			continue
		}
		s.add(health.Code{Code: w.Code, Subject: d.Name, Summary: d.Name + " had a SMART warning, and has no current SMART data.",
			Next: s.worded("journalctl -u ashlar-smart on " + d.host.Name + "; replace the drive if smartctl -x still warns")})
		added := &s.problems[len(s.problems)-1]
		added.rank = max(added.rank, w.Rank)
	}
}

// expectedGateways adds those that are online to the known ones. The cluster has no list of its gateways, and
// those without disks come and go, so they are missed only when none is left.
func (v View) expectedGateways(known []string) []string {
	if v.Hosts == nil || len(v.Status.Gateways) == 0 {
		return known
	}
	var names []string
	for _, h := range v.Hosts {
		if slices.Contains(known, h.Name) {
			names = append(names, h.Name)
		}
	}
	for _, g := range v.Status.Gateways {
		names = append(names, g.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (s *survey) add(c health.Code) {
	p := problem{Problem: alert.Problem{Code: c.Code, Subject: c.Subject}, summary: c.Summary, next: c.Next,
		key: s.keyOf(c), rank: s.rankOf(c), quiet: s.explained(c), delay: s.warningDelay()}
	d, isDisk := s.disks[c.Subject]
	switch {
	case isDisk && slices.Contains(diskFaults, c.Code):
		p.delay, p.rank, p.next, p.drive = s.delay/5, d.rank(c), d.next(c), d.place()
		if p.rank == rankReplaced {
			p.summary = "The replacement is complete. " + p.summary
		}
	case p.rank >= rankCritical:
		p.delay = s.delay / 2
	case slices.Contains(unfinishedWork, c.Code), c.Code == health.MovesStalled && c.Note:
		p.delay, p.planned = day, true
	}
	s.problems = append(s.problems, p)
}

func (s *survey) keyOf(c health.Code) string {
	if d, found := s.disks[c.Subject]; found && slices.Contains(diskFaults, c.Code) {
		return diskKey(d.ID) // a replacement takes over the name
	}
	switch c.Code {
	case health.HostOut:
		return health.HostDown + " " + c.Subject
	case health.StateDirNearFull:
		return health.StateDirFull + " " + c.Subject
	case health.DiskFull:
		return health.Full
	case health.NearFull, health.Full:
		return s.capacityKey(c.Subject)
	case health.ScrubOverdue, health.CheckStalled, health.JobFailing, health.ProvisionFailed, health.TrashBehind: // one cause shows on changing subjects
		return c.Code
	}
	return c.Code + " " + c.Subject
}

// capacityKey is the same for the classes that share their disks, because the status names whichever is the fullest.
// Those on the disks of STANDARD have the key of DISK_FULL.
func (s *survey) capacityKey(name string) string {
	c, standard := s.class(name), s.class(topology.Standard)
	if c.Medium == standard.Medium && c.SmallMedium == standard.SmallMedium {
		return health.Full
	}
	return fmt.Sprintf("%s %v %v", health.Full, c.Medium, c.SmallMedium)
}

// class returns the zero value for an unknown name. The empty name means STANDARD.
func (s *survey) class(name string) health.ClassStatus {
	for _, c := range s.Status.Classes {
		if c.Name == cmp.Or(name, topology.Standard) {
			return c
		}
	}
	return health.ClassStatus{}
}

// usedPercent is that of the fuller table of a class.
func usedPercent(c health.ClassStatus) (percent int) {
	for _, capacity := range []*health.Room{c.Room, c.SmallRoom} {
		if capacity != nil {
			percent = max(percent, capacity.UsedPercent)
		}
	}
	return percent
}

func diskKey(id fmt.Stringer) string { return "disk " + id.String() }

func (s *survey) rankOf(c health.Code) int {
	switch st := s.Status; {
	case c.Code == health.StripesUnreadable:
		return rankCritical + len(strconv.FormatUint(st.UnreadableStripes, 10))
	case c.Code == atRisk && st.Reads.Disks <= 0:
		return rankCritical + 1
	case c.Severity() == health.Critical, c.Code == atRisk, c.Code == gatewayDown && len(st.Gateways) == 0:
		return rankCritical
	case c.Code == health.NearFull:
		return rankWarning + usedPercent(s.class(c.Subject))/5
	}
	return rankWarning
}

// hides reports whether an earlier problem may be absent only because nobody can report it now.
func (s *survey) hides(p alert.Problem) bool {
	if !s.complete() || p.Code == health.DiskFull && s.warns(health.Full) { // FULL names the full disks
		return true
	}
	if d, found := s.disks[p.Subject]; found {
		return s.offline[d.host.Name] || !d.Heard
	}
	if p.Code == health.QuorumLost || slices.Contains(outages, p.Code) {
		return false
	}
	if name, ofGateway := strings.CutPrefix(p.Subject, "gateway "); ofGateway {
		return slices.Contains(s.missing, name)
	}
	noGateway := len(s.missing) > 0 && len(s.Status.Gateways) == 0
	return s.offline[p.Subject] || s.Status.Hosts.Up == 0 || noGateway || p.Code == atRisk && s.Status.Verdict == health.Unavailable
}

// resolveDelay is how long a problem must be absent. Most codes need time to return after a restart, or hover
// around a threshold.
func (s *survey) resolveDelay(code string) time.Duration {
	critical := health.Code{Code: code}.Severity() == health.Critical
	if critical || slices.Contains(diskFaults, code) || slices.Contains(outages, code) || slices.Contains(consequences, code) {
		return s.delay / 5
	}
	return s.delay
}

// ranks returns the gravest problem of each key. Those that are quiet have the rank 0.
func (s *survey) ranks() map[string]problem {
	gravest := map[string]problem{}
	for _, p := range s.problems {
		if p.quiet {
			p.rank = 0
		}
		if other, found := gravest[p.key]; !found || p.rank > other.rank {
			gravest[p.key] = p
		}
	}
	return gravest
}

func (d disk) replaced() bool { return strings.HasSuffix(d.Name, topology.ReplacedMark) }

func (d disk) rank(c health.Code) int {
	switch {
	case c.Code == health.DiskFailed:
		return rankFailed
	case c.SafeToPull() && d.replaced():
		return rankReplaced
	case c.SafeToPull():
		return rankEmptied
	case d.Failing || d.Smart != nil && d.Smart.Failing:
		return rankFailing
	case c.Code == health.DiskSmartCode && d.Smart != nil:
		return rankWarning + bits.Len64(uint64(max(d.Smart.Reallocated, 0)+max(d.Smart.Pending, 0)+max(d.Smart.Uncorrectable, 0)))
	}
	return rankWarning
}

// next adds the replacement to a remedy that leaves it for a later stage, which may have no message.
func (d disk) next(c health.Code) string {
	dying := c.DiskState == diskstate.Hanging.String() || c.Code == health.DiskSmartCode && d.Smart != nil && d.Smart.Failing
	if !dying || d.replaced() || strings.Contains(c.Next, "ashlar disk ") {
		return c.Next
	}
	return c.Next + "; to replace the drive, install a new one beside it, then on " + d.host.Name + ": ashlar disk replace " + d.Name
}

func (d disk) place() string {
	place := "server " + d.host.Name
	for _, part := range [][2]string{{"rack", d.host.Rack}, {"drive bay", d.Drive.Slot}, {"serial", d.Drive.Serial}, {"device", d.Drive.Path}} {
		if part[1] != "" && part[1] != d.host.Name { // the default rack
			place += ", " + part[0] + " " + part[1]
		}
	}
	return place
}
