// Package state is the placement quorum's mind: which hosts and disks there
// are, which of them live, and when the cluster is formed.
//
// It is a pure state machine: no clock, no network, no store. The scheduler
// feeds it heartbeats and ticks with their times; it keeps what it hears in
// memory and holds out the next map when something changed that everybody must
// know. The scheduler writes that map to the quorum and hands it back:
//
//	heartbeat ──► Heartbeat(now, …) ──► answer (after the write)
//	timer     ──► Tick(now)
//	                  │
//	                  ▼
//	              Pending() ── map with the next epoch ──► compare-and-set
//	                  ▲                                          │
//	                  └────────────── Written() ◄────────────────┘
//
// If the write fails the machine is thrown away: somebody else decides now.
// Pending holds back changes that can wait when many come; see pace.go.
//
// Spans of time are those between the times that it is fed, so these need a
// monotonic clock: what the map says of when something happened is for people.
//
// # What becomes of a host
//
//	        first heartbeat
//	            │ gets the next host id
//	            ▼     silent for DownAfter
//	┌────────► up ──────────────────────────► down
//	│           ▲                               │
//	│           └──── heartbeat ────────────────┤ down for OutAfter, and not
//	│                                           │ one of many lost at once
//	└─────────────── heartbeat ◄── out ◄────────┘
//
// A host is known again by the id that it was given, else by its name if one
// of its disks is on it or the old holder of the name is silent. Ids are never
// used twice. Silence counts from the moment this machine began to listen, and
// anew after it was itself asleep: a new leader, or one that was stopped for a
// while, has no right to call the others silent.
//
// # Partition
//
// If more than PartitionShare of the hosts (and at least two) fell silent
// within PartitionWindow of one another, that is taken for a cut network: they
// are down, so that callers avoid them, but never marked out. Health says so.
// When enough of them are back the rest get the whole grace anew. An operator overrules
// the suspicion by declaring hosts lost or draining them; see maintenance.go.
//
// # Metadata shards
//
// The replicas of a shard follow the hosts: one whose host is out, or whose data
// its host reports lost, is replaced by a new one with a new id, and a shard gets more
// until it has three. shards.go says
// how a change is ordered, when it is known to be done, and why it is safe.
//
// # Seats of groups
//
// A disk that failed is out after a grace, with its host or alone, and its seats go to
// other disks; reassign.go says how a seat is filled and when that is done. Disks that
// arrive after the cluster was formed get seats by a plan, or when others are out.
package state

import (
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// Bounds and shares.
const (
	// DisksPerHostMax bounds the disks that one host may report.
	DisksPerHostMax = 512
	// HostsMax bounds the hosts of a cluster.
	HostsMax = 4096
	// PartitionShare of the hosts lost within PartitionWindow is a partition.
	PartitionShare  = 0.25
	PartitionWindow = 10 * time.Second
	// sleepMax is the pause between ticks after which the machine takes itself
	// to have been asleep.
	sleepMax = time.Second
	// pausesMax is how many such pauses excuse the silence of a host. Slow writes cause them too, and
	// must not keep a dead host up.
	pausesMax = 10
)

// Config is what a new cluster is made with.
type Config struct {
	// Cluster and Name are used if there is no map yet.
	Cluster  ashlar.ClusterID
	Name     string
	Settings topology.Settings
	Shards   int
	// The cluster is formed when this many hosts and disks are up.
	ExpectHosts, ExpectDisks int
	// GroupsMax, unless it is zero, lets the number of placement groups follow the disks, from
	// that of Settings up to this one.
	GroupsMax int
	// DefaultSmallMax says that Settings.SmallMax is not configured, so a cluster of SSDs may lower it.
	DefaultSmallMax bool
	// PortionWork, unless it is zero, replaces the work after which a portion of the search for other
	// disks ends (pass.go). With 1, a tick searches one group.
	PortionWork int
}

// Heartbeat is what a host says of itself.
type Heartbeat struct {
	Cluster    ashlar.ClusterID // zero if its disks carry none yet
	Name       string
	Host       ashlar.HostID // 0 if it knows none
	Boot       ashlar.BootID
	Zone, Rack string
	Addr, RPC  string
	// Full says that Disks lists every disk; else it lists what changed.
	Full         bool
	Disks        []Disk
	RepairPieces uint64
	// RepairCheckEpoch is the least epoch with which a data check must begin to find the pieces that the full
	// repair queue has dropped, or zero.
	RepairCheckEpoch ashlar.Epoch
	// RepairSurvives is what the worst stripe on the host's repair list can still lose, nil
	// if none waits. Unreadable stripes cannot be read now; some of their objects are named.
	RepairSurvives    *health.Survival
	Unreadable        uint64
	UnreadableObjects []string
	// UnusedDevices of the host's configuration, each with its reason.
	UnusedDevices []string
	// StateDir is the volume that the host keeps its own files on; Ahead how far its clock
	// is before ours.
	StateDir health.Volume
	Ahead    time.Duration
	// Trash is the oldest backlog of the shards that it leads.
	Trash health.TrashBacklog
	// Lagging hosts did not answer most of this one's last calls in time.
	Lagging []ashlar.HostID
	// Unreachable hosts do not respond to it at all.
	Unreachable []ashlar.HostID
	// Checked is the epoch up to which the host's roll call owes nothing, 0
	// without one.
	Checked ashlar.Epoch
	// Seen is the epoch of the newest map that the host has.
	Seen ashlar.Epoch
	// Generation is that of the same map.
	Generation uint64
	// Shards are the metadata shards that the host leads; Lost its replicas whose
	// data is gone or cannot be trusted.
	Shards []ShardReport
	Lost   []ashlar.ReplicaID
	// Leaderless are its replicas that know of no leader; Outdated those of them that lack
	// entries which the map knows as committed.
	Leaderless, Outdated []ashlar.ReplicaID
	// KeepBefore, unless zero, asks that older pieces without a row are kept.
	KeepBefore time.Time
	// Comparing says that the journal on one of its disks has yet to be compared with the metadata shards.
	Comparing bool
	// StoreDamaged says that its metadata store is damaged.
	StoreDamaged bool
	// StoreSetAside says that a lost replica was set aside with an earlier, damaged store.
	StoreSetAside bool
	// ShardsHeld is one more than the highest shard that the host has state of.
	ShardsHeld int
	// ReplicasBelow is one more than the highest id of a replica that it has state of. It is 0
	// while the host opens its metadata store.
	ReplicasBelow ashlar.ReplicaID
	// Moves is nil from a host that knows of no seats that move.
	Moves *health.Moves
	// Service is what the host's daemon says of itself.
	Service health.Service
	// Number counts the heartbeats of a boot, 0 from a host that does not count.
	Number uint64
	// UnreadableIDs are digests of some unreadable stripes.
	UnreadableIDs []uint64
	// Check is nil from a host that takes no part in the data check.
	Check *health.Check
	// Certified is the name in the host's certificate, empty if it is not known.
	Certified string
	// Keys are the sealed keys on its disks. Stored is 0 until all working disks have been given them.
	Keys topology.DiskKeys
}

// Disk is the report of one disk.
type Disk struct {
	ID     ashlar.DiskID
	Name   string
	Failed bool
	Reason string
	Bytes  uint64 // capacity
	Used   uint64 // bytes
	Pieces uint64
	// Content is what the pieces are. Nobody changes it.
	Content []health.Held
	// Sequence is how far its log is, 0 if that is not said. Lost records were acknowledged
	// and not there when it was opened.
	Sequence, Lost uint64
	Room           health.DiskRoom
	Scrub          health.DiskScrub
	Smart          health.DiskSmart
	Latency        health.DiskLatency
	Drive          health.Drive
	Displaced      health.Displaced
	// Indexing: it is Failed only until its index is rebuilt.
	Indexing bool
	// Condition is what is wrong with the disk. Its counts are in Errors.
	Condition diskstate.Condition
	Errors    health.DiskErrors
	// FaultStamps identifies the faults in this report. Only the daemon interprets it.
	FaultStamps string
}

// Answer is what a host is told, once the pending map is written.
type Answer struct {
	Host ashlar.HostID
	// NeedFull asks for a full list of disks: none came yet, or one disk of it
	// still belongs to another host.
	NeedFull bool
	// Check is the data check that the host is to run, or nil.
	Check *health.CheckRequest
}

// Machine is the state. It belongs to one goroutine.
type Machine struct {
	cfg     Config
	written *topology.Map // as it is in the quorum; nil before the first
	next    *topology.Map // being edited; nil if there is nothing to write
	heard   map[ashlar.HostID]*heard
	reports map[ashlar.DiskID]Disk
	numbers map[ashlar.DiskID]int // position in the map's list of disks
	// listening is when silence began to count.
	listening time.Time
	ticked    time.Time
	// pauses counts how often listening began again.
	pauses int
	// suspectedAt is when a host that is down was last one of many lost at once.
	suspectedAt map[ashlar.HostID]time.Time
	// stirred is the epoch in which somebody last came or went, as far as this
	// machine knows.
	stirred  ashlar.Epoch
	forming  string // what is missing before the cluster can be formed
	shards   map[ashlar.ShardID]shardHeard
	tried    map[int]ashlar.BootID // by shard: the run of the host that got its newest replica
	unfit    map[ashlar.HostID]failedTries
	improved time.Time // when improve last looked
	recorded time.Time // when RecordCommitted last ran
	laid     time.Time // when this machine created the shards
	// least is the epoch that the next map has at least: after a restore, and when
	// hosts have seen newer ones.
	least ashlar.Epoch
	// downSince is when the hosts that are down went, on the clock of now.
	downSince map[ashlar.HostID]time.Time
	// drained is an epoch that has all drains and recoveries.
	drained  ashlar.Epoch
	pace     pace
	seats    seats
	failing  failing
	gateways gatewaySilence
	progress progress
	check    check
	levels   levels
	urgent   bool // next may not wait
	older    bool // than the map on the data disks
	compared comparison
	expected expected
	// strandedAt is when a running host of another cluster last called this empty quorum.
	strandedAt time.Time
	// faulted is when a host or disk last changed its state, or a disk showed a fault.
	faulted time.Time
}

// heard is what this machine heard of a host.
type heard struct {
	at           time.Time
	pauses       int // of the machine, at that time
	number       uint64
	restarted    bool                   // since this machine began
	full         bool                   // a full list arrived
	disks        map[ashlar.DiskID]bool // those of the last full list, and since
	repairPieces uint64
	survives     *health.Survival
	unreadable   uint64
	objects      []string
	stripes      []uint64 // digests of unreadable ones
	checks       bool     // it takes part in the data check
	devices      []string
	stateDir     health.Volume
	stateTrend   health.VolumeTrend
	trash        health.TrashBacklog
	ahead        time.Duration
	lagging      []ashlar.HostID
	unreachable  []ashlar.HostID
	checked      ashlar.Epoch
	comparing    bool
	// seen is the epoch in its last heartbeat. The reports of its disks are no older than reported.
	seen, reported ashlar.Epoch
	lost           []ashlar.ReplicaID
	outdated       []ashlar.ReplicaID
	leaderless     []ashlar.ReplicaID
	storeDamaged   bool
	storeSetAside  bool
	shardsHeld     int
	replicasBelow  ashlar.ReplicaID
	moves          *health.Moves
	service        health.Service
	keysHeld       uint64
	keysStored     uint64
	// repairingSince is when its repair queue last began to fill.
	repairingSince time.Time
	// checkSteps, consistency and comparison are from its last health.Check.
	checkSteps              uint64
	consistency, comparison hostStall
	// comparedSet indexes the comparisons of the report comparedOf.
	comparedOf  *health.Moves
	comparedSet map[health.Filled]bool
}

// New takes over at a time, from the map that is in the quorum or from nil.
func New(cfg Config, m *topology.Map, now time.Time) *Machine {
	s := &Machine{
		cfg: cfg, written: m, heard: map[ashlar.HostID]*heard{}, reports: map[ashlar.DiskID]Disk{},
		listening: now, ticked: now, suspectedAt: map[ashlar.HostID]time.Time{},
		shards: map[ashlar.ShardID]shardHeard{}, improved: now, recorded: now, pace: newPace(now),
		seats: seats{failedSince: map[ashlar.DiskID]time.Time{}}, progress: newProgress(),
		levels: levels{lowest: topology.CurrentLevel()},
	}
	if m != nil {
		s.stirred, s.drained, s.levels.rose = m.Epoch, m.Epoch, now
	} else {
		s.urgent, s.compared.done = true, true
		s.next = &topology.Map{
			Cluster: cfg.Cluster, Name: cfg.Name, Settings: cfg.Settings, NextHost: 1, NextReplica: 1,
			Level: topology.CurrentLevel(), LevelSince: 1, PartitionsMove: true,
		}
	}
	s.numbers = make(map[ashlar.DiskID]int, len(s.Map().Disks))
	for i, d := range s.Map().Disks {
		s.numbers[d.ID] = i
	}
	s.migrate(now)
	if s.Map().CheckDue {
		s.needBothChecks()
	}
	s.recallDown(now)
	s.form(now)
	return s
}

// recallDown takes from the map how long hosts have been down. Whoever wrote that
// may have had another clock, so it counts among those hosts only: their graces
// begin anew.
func (s *Machine) recallDown(now time.Time) {
	s.downSince = map[ashlar.HostID]time.Time{}
	for _, h := range s.Map().Hosts {
		if h.State == topology.HostDown {
			s.downSince[h.ID] = now.Add(-max(0, now.Round(0).Sub(h.Since)))
		}
	}
}

// Current returns the map that is in the quorum, nil before the first. It is
// never changed.
func (s *Machine) Current() *topology.Map { return s.written }

// Map returns the map as it will be once everything is written. It must not be
// changed or kept.
func (s *Machine) Map() *topology.Map {
	if s.next != nil {
		return s.next
	}
	return s.written
}

// Pending returns the map to write now, with its epoch, or nil. The caller may
// not change it; the machine must not be fed before Written is called.
func (s *Machine) Pending() *topology.Map {
	if s.next == nil || !s.urgent && s.pace.spare < 1 {
		return nil
	}
	s.migrate(s.ticked)
	s.next.Epoch = s.nextEpoch()
	s.revise()
	s.holdMark()
	return s.next
}

// Written says that the pending map is in the quorum.
func (s *Machine) Written() {
	s.written, s.next, s.urgent = s.next, nil, false
	s.pace.wrote(s.written)
}

func (s *Machine) nextEpoch() ashlar.Epoch {
	if s.written == nil {
		return max(1, s.least)
	}
	return max(s.written.Epoch+1, s.least)
}

// edit returns the map to be changed.
func (s *Machine) edit() *topology.Map {
	s.expected = expected{}
	if s.next == nil {
		s.next = s.written.Clone()
	}
	return s.next
}

// set changes one field of the map if it differs.
func set[T comparable](s *Machine, read func(*topology.Map) *T, v T) {
	if *read(s.Map()) != v {
		*read(s.edit()) = v
	}
}

// Tick lets time pass: silence becomes down, down becomes out, and a complete
// cluster is formed.
func (s *Machine) Tick(now time.Time) {
	if now.Sub(s.ticked) > max(sleepMax, s.Map().Settings.DownAfter/2) {
		s.listening = now
		s.pauses++
	}
	s.ticked = now
	s.pace.pass(now)
	for i := range s.Map().Hosts {
		h := s.Map().Hosts[i]
		if h.State == topology.HostUp && s.silent(now, h.ID) {
			s.setHostState(i, topology.HostDown, now)
		}
	}
	for i := range s.Map().Hosts {
		h := s.Map().Hosts[i]
		if s.suspected(h) {
			s.suspectedAt[h.ID] = now
		} else if h.State == topology.HostDown && !inMaintenance(&h, now) && now.Sub(s.graceFrom(h)) > s.Map().Settings.OutAfter {
			s.setHostState(i, topology.HostOut, now)
		}
	}
	s.endMaintenance(now)
	s.trust()
	s.form(now)
	s.boundRestore(now)
	s.tendCheck()
	s.tendCodes()
	s.reclaimForWrites()
	if s.mayMoveData(now) {
		s.tendSeats(now)
		s.growGroups()
	}
	s.tendShards(now)
	s.growShards(now)
	s.watch(now)
}

// graceFrom is when the grace of a host that is down began: when it went down,
// when this machine began to listen, or when it ceased to be one of many,
// whichever is last. So nobody is given up the moment a partition heals.
func (s *Machine) graceFrom(h topology.Host) time.Time {
	from := s.downSince[h.ID]
	for _, t := range []time.Time{s.listening, s.suspectedAt[h.ID]} {
		if t.After(from) {
			from = t
		}
	}
	return from
}

// silent reports whether a host has sent no heartbeat for too long.
func (s *Machine) silent(now time.Time, id ashlar.HostID) bool {
	pauses := s.pauses
	if h := s.heard[id]; h != nil {
		pauses -= h.pauses
	}
	return pauses > pausesMax || now.Sub(s.lastHeard(id)) > s.Map().Settings.DownAfter
}

// lastHeard is when the host was last known to live, as far as we may judge.
func (s *Machine) lastHeard(id ashlar.HostID) time.Time {
	if h := s.heard[id]; h != nil && h.at.After(s.listening) {
		return h.at
	}
	return s.listening
}

func (s *Machine) setHostState(i int, to topology.HostState, now time.Time) {
	s.stirred = s.nextEpoch()
	s.faulted = now
	h := &s.edit().Hosts[i]
	if h.State == topology.HostOut {
		s.markReturned(h.ID)
	}
	if h.State == topology.HostUp {
		s.forgetQueue(h.ID)
	}
	h.DownSince, h.Lost = time.Time{}, false
	if to == topology.HostOut {
		h.DownSince, h.Maintenance = h.Since, time.Time{}
		s.needCheck()
	}
	h.State, h.Since = to, now.Round(0)
	if to == topology.HostDown {
		s.downSince[h.ID] = now
	} else {
		delete(s.downSince, h.ID)
	}
	if to != topology.HostUp {
		s.remember(h.ID)
		s.RecordCommitted()
	}
}

// suspected reports whether the host went down together with so many others
// that the network is the likelier cause.
func (s *Machine) suspected(h topology.Host) bool {
	if h.State != topology.HostDown {
		return false
	}
	expected := s.expectedDown()
	if expected[h.ID] {
		return false
	}
	lost, all, since := 0, 0, s.downSince[h.ID]
	for _, other := range s.Map().Hosts {
		if other.State == topology.HostOut {
			continue
		}
		all++
		if other.State == topology.HostDown && !expected[other.ID] && s.downSince[other.ID].Sub(since).Abs() <= PartitionWindow {
			lost++
		}
	}
	return lost >= 2 && float64(lost) > PartitionShare*float64(all)
}

// Facts returns what health needs beyond the map.
func (s *Machine) Facts() health.Facts {
	f := health.Facts{Heard: true, Forming: s.forming, Disks: map[topology.DiskNum]health.DiskFacts{}}
	m := s.Map()
	for i, d := range m.Disks {
		if r, ok := s.reports[d.ID]; ok {
			if mem := s.heard[d.Host]; d.Drain && (mem == nil || mem.reported < s.drained) {
				r.Displaced = health.Displaced{} // nothing was displaced before the drain
			}
			f.Disks[topology.DiskNum(i)] = health.DiskFacts{UsedBytes: r.Used, Pieces: r.Pieces, Content: r.Content, Room: r.Room, Reason: r.Reason, Scrub: r.Scrub, Smart: r.Smart, Latency: r.Latency, Drive: r.Drive, Lost: r.Lost,
				Displaced: r.Displaced, Absent: r.Failed && r.Reason == notSeen, Condition: r.Condition, Errors: r.Errors, NotDrained: s.failing.disks[d.ID].why,
				RepairsWait: s.heard[d.Host].repairsWait()}
		}
	}
	s.repairFacts(&f)
	f.Journals = s.journalFacts(s.ticked)
	f.OldestReport = s.oldestReport()
	for _, h := range m.Hosts {
		if h.State == topology.HostUp && m.Formed() && s.unchecked(h.ID) {
			f.Unchecked++
		}
		if mem := s.heard[h.ID]; h.State == topology.HostUp && m.Formed() && mem != nil && mem.comparing {
			f.Comparing = append(f.Comparing, h.Name)
		}
	}
	for _, h := range m.Hosts {
		if s.suspected(h) {
			f.Suspected = append(f.Suspected, h.Name)
		}
	}
	slices.Sort(f.Suspected)
	f.Outdated, f.ForgotOnlyReplicas = s.forgotReplicas(), s.forgotOnlyReplicas()
	f.ShardsHeld = make(map[ashlar.HostID]int, len(s.heard))
	for id, mem := range s.heard {
		f.ShardsHeld[id] = mem.shardsHeld
	}
	lags := s.lagging()
	for _, h := range m.Hosts {
		if mem := s.heard[h.ID]; mem != nil && h.State == topology.HostUp {
			for _, d := range mem.devices {
				f.UnusedDevices = append(f.UnusedDevices, health.Device{Host: h.Name, Why: d})
			}
			f.Hosts = append(f.Hosts, health.HostFacts{
				Name: h.Name, StateDir: mem.stateDir, StateDirGrowth: mem.stateTrend.Growth(), Trash: mem.trash, Ahead: mem.ahead, Lags: lags[h.ID],
			})
			service := mem.service
			service.Role, service.Name = "storage", h.Name
			f.Services = append(f.Services, service)
			if len(mem.unreachable) > 0 {
				f.Links = append(f.Links, health.Link{From: service, To: mem.unreachable})
			}
		}
	}
	s.shardFacts(&f)
	f.Moves = s.moveFacts()
	return f
}

// unchecked reports whether the roll call of a host may still find what was lost
// when somebody came or went. One that was not heard yet may.
func (s *Machine) unchecked(id ashlar.HostID) bool {
	h := s.heard[id]
	return h == nil || h.checked != 0 && h.checked < s.stirred
}

func refuse(name string, kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("placement: heartbeat", name, kind, fmt.Errorf(format, args...))
}
