package state

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// The data check.
//
// Hosts find missing pieces by asking about the stripes that they hold. That cannot find a
// stripe of which no piece is left, and what a host has queued for repair goes with it. So
// after such a loss the machine asks the leader of shard 0 to compare the metadata rows with
// the disks (daemon/census). Until a complete check has begun after the loss, the cluster is
// not HEALTHY and no disk is safe to pull. A position whose previous disk is gone is filled
// only once a check has seen every piece on it.
//
// A gateway can commit a row after that check has read its shard, for pieces that a restore has
// removed. So a second check follows a restore, when no such commit can be in flight any more. The
// health status does not wait for it: most restarts of a single server count as a possible restore.
// But if enough disks are known to have gone back to lose a stripe, the status waits for a check that
// begins when no gateway can acknowledge such a row any more. A restore that looks like a restart needs
// no such wait: a shard whose leader knows of the restart rejects the row (see daemon/wire.Boots).
//
// Until both have ended, and while a check finds unreadable stripes, the map has CheckDue. The hosts
// then free replaced data only if all versions of its key are readable (health.KeepsReplaced).
//
// A daemon that cannot decode rows, as in tests, takes no part. Nothing waits for a check while one is up.

// awaitedMax bounds the positions that one request names.
const awaitedMax = 4096

// lateRowsMax exceeds the time in which a gateway notices a restore, plus that of one commit.
const lateRowsMax = time.Minute

// lateAcksMax exceeds the time after which a gateway has noticed a restore, or knows that it may have missed one.
// From then on it acknowledges only what it has read back.
const lateAcksMax = 15 * time.Second

// Filled positions wait for the rest of a rebuild for holdMax at most, and only while it has
// made progress within holdIdle.
const (
	holdMax  = time.Hour
	holdIdle = 10 * time.Second
)

// check is what the machine knows of the data check.
type check struct {
	last   *health.Check // the newest report of a leader of shard 0; nil before the first
	filled map[health.Filled]bool
	after  ashlar.Epoch // a check has to begin with this epoch or a later one
	// overflow is like after, but requested by a host whose repair queue was full. It is separate because the
	// host repeats it until it restarts: an earlier leader's check may satisfy it, so outrankCheck must ignore it.
	overflow ashlar.Epoch
	// secondAt is when the second check after a restore is due; zero from then on, when second is
	// the epoch that it has to begin with.
	secondAt time.Time
	second   ashlar.Epoch
	// acksEnd is when lateAcksMax has passed since a restore that can have lost stripes; zero from then on.
	acksEnd time.Time
	// lostFrom is the epoch with which the check for Map.LostShard has to begin; 0 until that is requested.
	lostFrom ashlar.Epoch
	// bound is the lowest failure tolerance among the stripes that hosts had queued for repair when
	// they went silent or dropped some. It applies until a check has queued those pieces elsewhere.
	bound   *health.Survival
	awaited []health.Filled
	held    time.Time // since when awaited positions wait for the rest of a rebuild
	unable  bool      // a host that is up takes no part in checks
	// looked is the map in which unreadable placement groups were last looked for.
	looked *topology.Map
	// began names the last check whose codes were noted. counted is when that was, or a class changed.
	began, counted time.Time
	used           uint64 // bytes on all disks at that time
	watch          checkWatch
}

// from returns the least epoch with which a check has to begin.
func (c *check) from() ashlar.Epoch { return max(c.after, c.overflow) }

func (c *check) pending() bool { return c.last == nil || c.last.Epoch < c.from() }

// needCheck asks for a check of the cluster as it is after the last change.
func (s *Machine) needCheck() {
	if s.Map().Formed() {
		s.check.after = max(s.check.after, s.stirred)
	}
}

// hearOverflow asks for a check that begins with an epoch or a later one. It ignores an epoch beyond the next:
// that is from before a restore of the quorum, which has its own checks.
func (s *Machine) hearOverflow(epoch ashlar.Epoch) {
	if epoch <= s.check.overflow || epoch > s.nextEpoch() {
		return
	}
	if epoch == s.nextEpoch() {
		s.edit() // a new epoch tells this check from earlier ones
	}
	s.check.overflow = epoch
}

// needBothChecks asks for a check now, and for a second one after lateRowsMax.
func (s *Machine) needBothChecks() {
	s.needCheck()
	m := s.Map()
	if !m.Formed() {
		return
	}
	s.check.secondAt = s.ticked.Add(lateRowsMax)
	undoubted := func(n topology.DiskNum) bool { return m.Reliable(n) && m.Disks[n].Doubt == 0 }
	if slices.ContainsFunc(m.Disks, func(d topology.Disk) bool { return d.Doubt != 0 }) && someUnreadable(m, undoubted) {
		s.check.acksEnd = s.ticked.Add(lateAcksMax)
	}
}

// forgetQueue notes that what a host had queued for repair may be lost.
func (s *Machine) forgetQueue(id ashlar.HostID) {
	if mem := s.heard[id]; mem != nil && (mem.repairPieces > 0 || mem.survives != nil) {
		s.check.bound = worst(s.check.bound, mem.survives)
		s.needCheck()
	}
}

func worst(a, b *health.Survival) *health.Survival {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return new(a.Worst(*b))
}

// tendCheck asks for a check where the map alone shows that one is needed.
func (s *Machine) tendCheck() {
	c, m := &s.check, s.written
	if len(c.awaited) == 0 {
		c.held = time.Time{}
	}
	c.awaited = nil
	s.watchCheck()
	s.checkLostShard()
	if !c.acksEnd.IsZero() && !s.ticked.Before(c.acksEnd) {
		s.edit() // a new epoch tells this check from earlier ones
		c.acksEnd, c.after = time.Time{}, s.nextEpoch()
	}
	if !c.secondAt.IsZero() && !s.ticked.Before(c.secondAt) {
		s.edit() // a new epoch tells the second check from earlier ones
		c.secondAt, c.second = time.Time{}, s.nextEpoch()
	}
	if slices.ContainsFunc(s.Map().Hosts, func(h topology.Host) bool { return h.State == topology.HostUp }) {
		c.unable = slices.ContainsFunc(s.Map().Hosts, func(h topology.Host) bool {
			return h.State == topology.HostUp && s.heard[h.ID] != nil && !s.heard[h.ID].checks
		})
	}
	if !m.Formed() || m == c.looked {
		return
	}
	first := c.looked == nil
	c.looked = m
	offline := false
	for n, d := range m.Disks {
		offline = offline || d.Doubt != 0 || m.Host(d.Host) != nil && !m.Live(topology.DiskNum(n))
	}
	// A new leader does not know what happened before it. Restored rows may refer to pieces that
	// were freed after the backup.
	if first && !m.Restore.Created.IsZero() || offline && (first || c.after < s.stirred && someUnreadable(m, m.Reliable)) {
		s.needCheck()
	}
}

// someUnreadable reports whether any placement group is unreadable from the disks that count.
func someUnreadable(m *topology.Map, counts func(topology.DiskNum) bool) bool {
	for t := range m.TableCount() {
		codes := m.Table(t).Codes()
		if slices.ContainsFunc(m.View(t).Groups, func(g topology.Group) bool { return unreadable(m, &g, codes, counts) }) {
			return true
		}
	}
	return false
}

// unreadable reports whether a placement group has too few readable disks for some erasure code.
func unreadable(m *topology.Map, g *topology.Group, codes []ashlar.Code, counts func(topology.DiskNum) bool) bool {
	for _, code := range codes {
		live := 0
		for i, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
			f := g.Fill(i)
			live += one(counts(n) && (f == nil || counts(f.From)))
		}
		if live < int(code.K) {
			return true
		}
	}
	return false
}

// hearCheck records a host's report, and returns the check that the host is to run, if any.
func (s *Machine) hearCheck(mem *heard, hb Heartbeat) *health.CheckRequest {
	c := &s.check
	mem.checks, mem.stripes = hb.Check != nil, hb.UnreadableIDs
	c.unable = c.unable || !mem.checks
	if hb.Unreadable > 0 {
		s.needCheck() // only a check counts them exactly
	}
	s.hearOverflow(hb.RepairCheckEpoch)
	if c.last != nil && c.last.Epoch < hb.RepairCheckEpoch && hb.RepairCheckEpoch <= c.overflow {
		c.bound = worst(c.bound, hb.RepairSurvives) // the stripes that the host has dropped are like those that it kept
	}
	if hb.Check == nil {
		return nil
	}
	s.hearProgress(mem, hb)
	if !hb.Check.Leads {
		return nil
	}
	if c.last == nil {
		s.outrankCheck(hb.Check.Epoch)
	}
	c.last, c.filled = hb.Check, make(map[health.Filled]bool, len(hb.Check.Filled))
	for _, f := range hb.Check.Filled {
		c.filled[f] = true
	}
	s.hearClosedPartition(c.last.Error)
	if !c.pending() {
		c.bound = nil
	}
	if lost := c.last.Unreadable > 0; lost || !c.pending() && c.secondAt.IsZero() && c.last.Epoch >= c.second {
		set(s, func(m *topology.Map) *bool { return &m.CheckDue }, lost)
	}
	wanted := s.wantedCheck()
	c.watch.expected = wanted != nil || hb.Check.Running
	return wanted
}

// wantedCheck returns the check that the leader of shard 0 is to run, if any.
func (s *Machine) wantedCheck() *health.CheckRequest {
	c := &s.check
	switch {
	case c.last.Unreadable > 0 || c.last.Error != "": // disks may return, and objects be deleted
		return &health.CheckRequest{Epoch: max(c.from(), s.stirred), Filled: c.awaited[:min(len(c.awaited), awaitedMax)]}
	case c.pending() || len(c.awaited) > 0 && !s.holdCheck():
		return &health.CheckRequest{Epoch: c.from(), Filled: c.awaited[:min(len(c.awaited), awaitedMax)]}
	case c.last.Epoch < c.second:
		return &health.CheckRequest{Epoch: c.second}
	case s.recountDue():
		return &health.CheckRequest{Epoch: s.written.Epoch}
	}
	return nil
}

// outrankCheck handles the first result that this machine receives. If the quorum was restored from a
// snapshot, it reuses epochs, and a check from before could be mistaken for the one that it needs.
func (s *Machine) outrankCheck(began ashlar.Epoch) {
	needed := s.check.after != 0 && began >= s.check.after
	if !needed && began < s.nextEpoch() || began >= s.nextEpoch()+forgottenMax {
		return
	}
	s.edit()
	s.least = max(s.least, began+1)
	s.stirred, s.urgent = s.nextEpoch(), true
	s.needCheck()
}

// holdCheck reports whether the positions that are filled should wait for others that are still
// being rebuilt. A check reads all rows, and one that begins early only delays the last one.
func (s *Machine) holdCheck() bool {
	c, p := &s.check, &s.progress
	if c.held.IsZero() {
		c.held = s.ticked
	}
	return len(c.awaited) < p.rebuilt && s.ticked.Sub(p.copied) < holdIdle && s.ticked.Sub(c.held) < holdMax
}

// confirmed reports whether a position that the hosts report as filled needs no check, or has
// had one. If not, it asks for one.
func (s *Machine) confirmed(key health.Filled, f *topology.Fill) bool {
	c, m := &s.check, s.Map()
	if c.unable || m.Live(f.From) && m.Disks[f.From].Doubt == 0 || c.filled[key] && c.last.GroupBits == m.Settings.GroupBits {
		return true
	}
	c.awaited = append(c.awaited, key)
	return false
}

// routineRepairMax is how long a busy host may have pieces queued that arrived late, or are being deleted.
const routineRepairMax = time.Minute

// repairsAreRoutine reports whether a host's repair queue is young, and follows no fault.
func (s *Machine) repairsAreRoutine(mem *heard) bool {
	return mem.survives == nil || mem.at.Sub(mem.repairingSince) < routineRepairMax && mem.repairingSince.Sub(s.faulted) > routineRepairMax
}

// repairsWait reports whether a host has had pieces queued for longer than routine repairs take.
func (mem *heard) repairsWait() bool {
	return mem != nil && mem.repairPieces > 0 && mem.at.Sub(mem.repairingSince) >= routineRepairMax
}

// repairFacts adds what waits for repair and what cannot be read. Only hosts that are up
// count, and a stripe that several of them report counts once.
func (s *Machine) repairFacts(f *health.Facts) {
	stripes := map[uint64]bool{}
	f.RoutineRepairs = s.check.bound == nil
	for _, h := range s.Map().Hosts {
		mem := s.heard[h.ID]
		if mem == nil || h.State != topology.HostUp {
			continue
		}
		f.RepairPieces += mem.repairPieces
		f.RoutineRepairs = f.RoutineRepairs && s.repairsAreRoutine(mem)
		f.RepairSurvives = worst(f.RepairSurvives, mem.survives)
		f.Unreadable = max(f.Unreadable, mem.unreadable)
		f.UnreadableObjects = append(f.UnreadableObjects, mem.objects...)
		for _, id := range mem.stripes {
			stripes[id] = true
		}
	}
	c := &s.check
	if c.last != nil {
		f.Unreadable, f.Check.Error = max(f.Unreadable, c.last.Unreadable), c.last.Error
		f.UnreadableObjects = append(f.UnreadableObjects, c.last.Objects...)
		f.Check.Counted = c.last.Began
		f.Stored = c.last.Stored
	}
	if !c.unable && s.Map().Formed() {
		f.Check.Pending, f.Check.Awaited = c.pending() || !c.acksEnd.IsZero(), len(c.awaited)
		f.Check.KeepsReplaced = health.KeepsReplaced(s.Map())
		f.Check.LostShard = s.lostShardIsListed() || s.Map().PartitionClosed
		f.RepairSurvives = worst(f.RepairSurvives, c.bound)
	}
	s.stallFacts(&f.Check)
	f.Inconclusive = s.stalledHosts(func(mem *heard) hostStall { return mem.consistency })
	f.Uncompared = s.stalledHosts(func(mem *heard) hostStall { return mem.comparison })
	slices.Sort(f.UnreadableObjects)
	f.UnreadableObjects = slices.Compact(f.UnreadableObjects)
	f.Unreadable = max(f.Unreadable, uint64(len(stripes)), uint64(len(f.UnreadableObjects)))
}
