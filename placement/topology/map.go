// Package topology is the cluster map as data: the failure tree (zone › rack ›
// host › disk), the group table, the metadata shards and the settings, all
// under one epoch.
//
// It is pure: no clock, no network, no store. The placement quorum makes maps;
// everybody else caches the newest one that they saw and only reads it. A Map
// that was handed out is never changed: to change one, Clone it, edit the copy
// and give the copy a higher epoch.
//
//	Map
//	 ├─ Settings        codes, stripe size, number of groups
//	 ├─ Hosts []Host    zone, rack, addresses, up / down / out
//	 ├─ Disks []Disk    append-only; a disk's position is its DiskNum
//	 ├─ Groups []Group  position = GroupID; the disks of a group, in order
//	 ├─ Tables []Table  which storage class each range of Groups belongs to (class.go)
//	 └─ Shards []Shard  position = ShardID; the replicas of a metadata shard
//
// The order of the disks inside a group alternates zones, so that the first
// three are in three zones and any prefix is spread as widely as the cluster
// allows. Piece i of a stripe lives on disk i of its group: that is its seat. A seat
// can be given to another disk; until that one has everything, Fills names the one before.
package topology

import (
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
)

// HostState is what the quorum believes of a host.
type HostState uint8

// The states of a host. The numbers travel: append only.
const (
	HostUp   HostState = iota // heartbeats arrive
	HostDown                  // heartbeats are missing; data is still counted on
	HostOut                   // given up; its groups get other disks
)

func (s HostState) String() string { return [...]string{"up", "down", "out"}[min(s, HostOut)] }

// DiskState is what the quorum believes of a disk on a host that is up.
type DiskState uint8

// The states of a disk. The numbers travel: append only.
const (
	DiskUp     DiskState = iota // reads and writes
	DiskFailed                  // fenced by its daemon: neither reads nor writes
	DiskOut                     // given up; its groups get other disks
)

func (s DiskState) String() string { return [...]string{"up", "failed", "out"}[min(s, DiskOut)] }

// DiskNum is the position of a disk in Map.Disks. It never changes.
type DiskNum uint32

// Host is one machine that runs a daemon.
type Host struct {
	ID   ashlar.HostID
	Name string // unique in the cluster, for people
	Zone string
	Rack string
	// Addr is the host:port of the HTTP/1.1 listener for bytes, RPC that of the gRPC listener.
	Addr, RPC string
	Boot      ashlar.BootID
	State     HostState
	// Since is when State was last changed.
	Since time.Time
	// Certified is the name in the host's certificate if that is not Name; otherwise empty.
	Certified string
	// DownSince is when a host that is out went down; zero if that is not known.
	DownSince time.Time
	// Maintenance is the time before which neither the host nor its disks are marked out.
	// It stays set afterwards while the host is down.
	Maintenance time.Time
	// Lost: the host is out because an operator declared it lost.
	Lost bool
	// Level is that of the run named by Boot. Versions 1 to 3 stored none.
	Level Level
	// Machine is the configured name of its machine, and Kernel the boot id of its kernel. Each may be empty.
	Machine, Kernel string
}

// Disk is one claimed device.
type Disk struct {
	ID    ashlar.DiskID
	Host  ashlar.HostID
	Name  string // host/dNN, for people
	Bytes uint64 // capacity for records, in bytes
	State DiskState
	Since time.Time
	// Sequence is how far the disk's log was when it or its host was last seen to go.
	Sequence uint64
	// Doubt is the epoch in which the disk came back with less than that: it was set back
	// in time, and nobody knows what it lacks. 0 once every piece of it was asked for.
	Doubt ashlar.Epoch
	// Drain: its pieces are wanted on other disks.
	Drain bool
	// Medium is what its host reports, unless MediumSet says that an operator has set it.
	Medium    Medium
	MediumSet bool
	// LastResort: readers ask it only if the other disks do not suffice. A disk that is up has this
	// while it is slow or failing, and any other while it still serves reads.
	LastResort bool
	// MostlyLost: it is a last resort that is not up, and most of what its index lists is overwritten or unreadable.
	MostlyLost bool
	// NearlyFull: it may reject a piece before a later map could say so. Writers wait for its response.
	NearlyFull bool
	// Full: it was out of space when it last reported. See Map.StaysFull.
	Full bool
	// Indexing: it has failed only until its index is rebuilt, or until a command returns it.
	Indexing bool
	// Cleared is when an operator last cleared its errors.
	Cleared time.Time
	// ClearedStamps identifies the faults that its host had reported by then. Later ones are not cleared.
	ClearedStamps string
	// ScrubRequested is when an operator last started a scrub of it, and ScrubPausedUntil the end of a pause.
	ScrubRequested, ScrubPausedUntil time.Time
	// AutoDrain: the leader has set Drain, and ends it if the cluster needs the disk.
	AutoDrain bool
	// NoAutoDrain: an operator has cancelled a drain of this faulty disk, and has not cleared its errors since.
	NoAutoDrain bool
	// LeftGap: it was lost while it was being filled. That lasts until no position has a Fill.Gap.
	LeftGap bool
	// Returned: it or its host was marked out and is back, and the leader has yet to restore the zone rule with it.
	Returned bool
	// Serial and Bay are the last that its host reported. They identify a drive that is missing.
	Serial, Bay string
	// Drives are those that it is on, as its host's kernel names them.
	Drives Drives
}

// ReplacedMark ends the name of a disk whose own name has gone to a new drive.
const ReplacedMark = " (replaced)"

// Replaced reports whether the disk's name has ReplacedMark.
func (d *Disk) Replaced() bool { return strings.HasSuffix(d.Name, ReplacedMark) }

// Predecessor returns an earlier disk of the same host that still has the name of a disk.
func (m *Map) Predecessor(n DiskNum) (_ DiskNum, found bool) {
	d := &m.Disks[n]
	for i := range n {
		if old := &m.Disks[i]; old.Host == d.Host && old.Name == d.Name && !old.Replaced() {
			return i, true
		}
	}
	return 0, false
}

// Group is a fixed set of disks; stripes of the group are laid on a prefix of it.
type Group struct {
	Disks []DiskNum
	// Moved is the epoch that last changed Disks. A host refuses a request about
	// this group that carries an older epoch.
	Moved ashlar.Epoch
	// Fills are the seats whose disk lacks pieces that the one before had, ascending
	// by position.
	Fills []Fill
}

// Fill is a seat that was given to another disk, which does not have everything yet.
type Fill struct {
	Position uint8
	// From had the seat before. Its pieces are read from there, if it lives, until the
	// successor has them.
	From DiskNum
	// Since is the epoch in which the successor got the seat.
	Since ashlar.Epoch
	// Lost: the disk before was given up. If it comes back, it gets the seat again.
	Lost bool
	// Gap: an earlier successor was lost with the pieces that were written to it. The position
	// counts as missing until those are found and rebuilt.
	Gap bool
}

// Replica is one member of a shard's raft group.
type Replica struct {
	ID   ashlar.ReplicaID
	Host ashlar.HostID
}

// Shard is one metadata shard.
type Shard struct {
	// Replicas are those that it should have, the preferred leader first.
	Replicas []Replica
	// Leaving are those that a change of the list took out and that may still
	// vote: they keep their data until the change is known to be done.
	Leaving []Replica
	// Moved orders the lists of a shard: it is the epoch at which a replica was last put
	// into the list. The first list has 0 until the shard has existed, and 1 from then on.
	// No release starts a shard empty whose Moved is not 0.
	Moved ashlar.Epoch
	// Starting is set from the creation of the shard until it has existed. Meanwhile it
	// accepts no write, so that no row is stored in a shard that could start empty again.
	Starting bool
	// Joining is the replica that was added to the list without replacing one, until it is
	// known to vote; otherwise 0.
	Joining ashlar.ReplicaID
	// Committed is a log index that is known to be committed. A replica with a shorter log does
	// not stand for election, so that old copies of all replicas do not pass for the shard.
	Committed uint64
	// Import names the recovery that is writing the shard's rows. Until it is zero again, the
	// shard serves nobody else.
	Import ashlar.ID
	// Survivor is the replica that an operator told to continue without the others, until it has.
	Survivor ashlar.ReplicaID
	// Overridden is the epoch at which an operator last told the replicas to continue, whatever the
	// journal on the data disks holds.
	Overridden ashlar.Epoch
	// Blind: that only ended a wait for disks or replicas. The operator was shown nothing newer, and has abandoned nothing.
	Blind bool
	// Obeyed: the shard has continued since, so the command does not apply any more.
	Obeyed bool
}

// ShardReplicas is the number of replicas that a shard has where there are as many hosts.
const ShardReplicas = 3

// ShardsMax bounds the number of metadata shards.
const ShardsMax = 4096

// Existed reports whether the shard may hold rows, so that it must never start empty.
func (s *Shard) Existed() bool { return s.Moved > 0 }

// All returns the replicas that may hold the shard's data: those of the list,
// then those that leave.
func (s *Shard) All() []Replica {
	return append(slices.Clone(s.Replicas), s.Leaving...)
}

// Voters returns how many replicas are known to vote, and the hosts that may have them. The hosts can be more:
// while a replica is replaced, the map does not tell whether the old or the new one votes.
func (s *Shard) Voters() (n int, hosts []ashlar.HostID) {
	n, candidates := len(s.Replicas), s.All()
	if s.Joining != 0 { // those that leave are earlier attempts to add it
		n, candidates = n-1, s.Replicas
	}
	for _, r := range candidates {
		if (s.Joining == 0 || r.ID != s.Joining) && !slices.Contains(hosts, r.Host) {
			hosts = append(hosts, r.Host)
		}
	}
	return n, hosts
}

// MayHaveOnlyVoterOn reports whether the only voter of any shard may be on the host.
func (m *Map) MayHaveOnlyVoterOn(host ashlar.HostID) bool {
	return slices.ContainsFunc(m.Shards, func(s Shard) bool {
		n, hosts := s.Voters()
		return n == 1 && slices.Contains(hosts, host)
	})
}

// Changing reports whether a change of the list is not known to be done.
func (s *Shard) Changing() bool { return len(s.Leaving) > 0 || s.Joining != 0 }

// Settings are the cluster-wide choices that everybody must share.
type Settings struct {
	// Large codes stripes longer than SmallMax bytes, Small the others.
	Large, Small ashlar.Code
	SmallMax     uint32
	// StripeBytes is the most user data that one stripe holds.
	StripeBytes uint32
	// GroupBits is the binary logarithm of the number of groups in a table.
	GroupBits uint8
	// BucketShards is the number of shards that a new bucket is spread over.
	BucketShards uint8
	// DownAfter is the silence after which a host is down, OutAfter after which
	// a host that is down is out.
	DownAfter, OutAfter time.Duration
	// MoveBytes is what a host may read and write in a second to bring pieces to their
	// disks. With 0, rebuilds and moves take what clients leave: see Map.MoveBudget.
	MoveBytes uint64
	// MovesPaused stops that, but for pieces that their stripe lacks.
	MovesPaused bool
	// WideCells allows extents of layout 2. A migration sets it in a cluster that version 1 or 2 created.
	WideCells bool
}

// Map is the replicated view of the cluster at one epoch.
type Map struct {
	Cluster  ashlar.ClusterID
	Name     string
	Epoch    ashlar.Epoch
	Settings Settings
	Hosts    []Host // ascending by ID
	Disks    []Disk
	Groups   []Group // empty until the cluster is formed
	Shards   []Shard
	// NextHost and NextReplica are the ids to give out next. They only grow, so
	// that an id is never used twice.
	NextHost    ashlar.HostID
	NextReplica ashlar.ReplicaID
	// Restore is zero unless the map came from a backup.
	Restore Restore
	// Generation grows whenever a shard may have lost rows, log indexes or request ids: with each
	// recovery, restore and accepted rollback. It is 0 before the first one.
	Generation uint64
	// Revised is the epoch of the last change of the settings, storage classes or revocations. Versions 1 to 4
	// stored none.
	Revised ashlar.Epoch
	// Inherited is zero, unless a leader has changed the map before it was compared with the one on the
	// data disks. It then has the counters from before those changes.
	Inherited Counters
	// CheckDue: a disk may have been set back and its two data checks have not ended, or the last check found
	// unreadable stripes. It tells the next leader, and keeps replaced data.
	CheckDue bool
	// LostShard is the highest shard that the buckets last needed while the map lacked it, or 0. It stays until that
	// shard has started, and a later data check is complete.
	LostShard ashlar.ShardID
	// PartitionClosed: a data check has met a partition that rejects requests, and none has read all partitions since.
	PartitionClosed bool
	// HadGateway is set when the first gateway follows the map of the formed cluster. GatewaysOffline is set once
	// none has done so for a while, and until one does.
	HadGateway, GatewaysOffline bool
	// Revoked are the certificates that no service accepts.
	Revoked []Revocation
	// PartitionsMove: partitions may split or move, so a recovery must expect that some have. A migration
	// sets it in a cluster that lacks it. A leader of version 6 may clear it.
	PartitionsMove bool
	// PartitionsMoved is set before the first split or move, and never cleared.
	PartitionsMoved bool
	// Tables is empty while Settings says all about the only one. Use Table and SetTable.
	Tables []Table
	// Level says which formats may be written. Use Supports.
	Level Level
	// LevelSince is the epoch in which Level last changed. It reveals a rollback that is over.
	LevelSince ashlar.Epoch
	// Stored are the formats in the metadata.
	Stored StoredFormats
	// Keys has a secret, and must not be printed.
	Keys DiskKeys `json:"-"`
	// Alerts is a copy of the settings of alerts, which reaches the data disks with the map. It has secrets too.
	// It is empty without settings, and AlertsWithheld where it would be stored unencrypted.
	Alerts string `json:"-"`
}

// AlertsWithheld as Map.Alerts says only that there are settings, so that their loss is noticed.
const AlertsWithheld = "withheld"

// Restore says how a map that came from a backup stands.
type Restore struct {
	// Backup names the backup, Run this restore of it: metadata is kept under the
	// name of the run, apart from whatever was there before.
	Backup, Run ashlar.ID
	// Shards is the number of shards that the backup holds. They get replicas when
	// enough hosts are up.
	Shards uint32
	// Importing: the rows are not all back. Until they are, the cluster counts as
	// not formed for everybody but who brings them.
	Importing bool
	// Created is as of when the backup is, Adopted when the quorum took its map.
	// Both are zero once an operator has released what was written in between.
	Created, Adopted time.Time
	// Unfinished is zero unless a recovery has yet to add rows, or to reconcile the shards.
	Unfinished Unfinished
	// At and Dated record the results of Map.RestoredAt, which is how to read them. Recoveries keep them, even
	// those that set a new Run. Versions 1 to 5 stored neither.
	At    time.Time
	Dated bool
}

// RestoredAt returns when a backup was last restored, or the zero time if none was. That restore has abandoned
// all earlier journals on purpose.
//
// Exact is false if a release up to version 5 has lost that time. There may then have been no restore at all, only
// a recovery from the data disks, so no journal is known to be abandoned. At is then the latest time at which a
// restore can have taken place, or zero if even that is unknown.
func (m *Map) RestoredAt() (at time.Time, exact bool) {
	switch r := m.Restore; {
	case r.Dated || r.Run.IsZero():
		return r.At, true
	case !r.Created.IsZero() && !r.Created.Equal(KeepAll): // neither a release nor a recovery has followed the restore
		return r.Adopted, true
	case !r.At.IsZero() || m.Generation == 0: // versions 1 to 3 set no generation
		return r.At, false
	}
	return time.UnixMicro(int64(m.Generation)).UTC(), false // restores and recoveries both advance it
}

// Unfinished names a recovery that has not reconciled the shards yet. Its work directory may have the only
// copy of the rows of a shard's second history.
type Unfinished struct {
	ID              ashlar.ID
	Server, WorkDir string
	// NoRows: WorkDir has no rows to add and no split to repair, so another recovery may take over without consent.
	NoRows bool
}

// KeepAll is Restore.Created after a recovery without a backup: every older piece is kept. A
// backup has it if pieces were kept when it was made.
var KeepAll = time.Unix(1, 0).UTC()

// KeepAllOfBackup is Restore.Created after the restore of such a backup. Every older piece is kept
// too, but the shards have begun another history than that of their journals.
var KeepAllOfBackup = time.Unix(2, 0).UTC()

// KeepsAll reports whether a Restore.Created is one of these two, and no time.
func KeepsAll(created time.Time) bool {
	return created.Equal(KeepAll) || created.Equal(KeepAllOfBackup)
}

// Unnamed reports whether what was written at a time may have had its row in the
// metadata that was lost: it is newer than the backup and older than the restore,
// by clocks that differ, and after uploads that take, no more than slack.
func (r Restore) Unnamed(written time.Time, slack time.Duration) bool {
	return !r.Created.IsZero() && written.After(r.Created.Add(-slack)) && written.Before(r.Adopted.Add(slack))
}

// Formed reports whether the group table and the shards exist, so that the
// cluster can store objects.
func (m *Map) Formed() bool { return m.Laid() && !m.Restore.Importing }

// Laid reports whether the group table and the shards exist, be they filled or not.
func (m *Map) Laid() bool { return m != nil && len(m.Groups) > 0 && len(m.Shards) > 0 }

// StartedShards returns how many shards, from the first on, can take new rows. It is at least 1.
func (m *Map) StartedShards() int {
	if m.Shards[0].Starting { // the cluster is new, and all start together
		return len(m.Shards)
	}
	for i := range m.Shards {
		if m.Shards[i].Starting && m.Shards[i].Import.IsZero() {
			return i
		}
	}
	return len(m.Shards)
}

// Host returns the host with the given id, or nil: disks may be left of a host that was
// removed.
func (m *Map) Host(id ashlar.HostID) *Host {
	// Ids are given out in turn, so that most hosts are found at once.
	if i := int(id) - 1; i >= 0 && i < len(m.Hosts) && m.Hosts[i].ID == id {
		return &m.Hosts[i]
	}
	i, ok := slices.BinarySearchFunc(m.Hosts, id, func(h Host, id ashlar.HostID) int {
		return int(int64(h.ID) - int64(id))
	})
	if !ok {
		return nil
	}
	return &m.Hosts[i]
}

// DiskByID returns the disk and its number, or nil.
func (m *Map) DiskByID(id ashlar.DiskID) (*Disk, DiskNum) {
	for i := range m.Disks {
		if m.Disks[i].ID == id {
			return &m.Disks[i], DiskNum(i)
		}
	}
	return nil, 0
}

// Live reports whether the disk can be asked: its host is up and it is up itself.
func (m *Map) Live(n DiskNum) bool {
	if int(n) >= len(m.Disks) {
		return false
	}
	d := &m.Disks[n]
	h := m.Host(d.Host)
	return d.State == DiskUp && h != nil && h.State == HostUp
}

// StaysFull reports whether a disk is expected to have no space when it next responds. That holds while its host
// is offline or it is indexing too, because nothing frees space meanwhile. It ends when the disk is marked out, or
// fails for another reason: a dead disk must not stop writes.
func (m *Map) StaysFull(n DiskNum) bool {
	d := &m.Disks[n]
	if !d.Full || d.State == DiskOut || d.State == DiskFailed && !d.Indexing {
		return false
	}
	h := m.Host(d.Host)
	return h != nil && h.State != HostOut
}

// Readable reports whether a disk serves reads: it is live, or a last resort on a host that is up.
func (m *Map) Readable(n DiskNum) bool {
	if int(n) >= len(m.Disks) {
		return false
	}
	d := &m.Disks[n]
	h := m.Host(d.Host)
	return (d.State == DiskUp || d.LastResort) && h != nil && h.State == HostUp
}

// Reliable reports whether a disk is readable, and can be expected to return the pieces that it lists. Readers
// try every readable disk, but a report that data is readable counts only these.
func (m *Map) Reliable(n DiskNum) bool { return m.Live(n) || m.Readable(n) && !m.Disks[n].MostlyLost }

// Group returns the group that the stripe is laid on. The map must be formed.
func (m *Map) Group(s ashlar.StripeID) (ashlar.GroupID, *Group) {
	id := s.Group(m.Settings.GroupBits)
	if len(m.Tables) > 1 {
		if t := s.Table(); int(t) < len(m.Tables) {
			id += ashlar.GroupID(t) << m.Settings.GroupBits
		}
	}
	return id, &m.Groups[id]
}

// Seat is where one piece of a stripe belongs.
type Seat struct {
	Disk ashlar.DiskID
	Host ashlar.HostID
	Live bool
}

// Seat returns the seat of piece i of a stripe. A group with too few disks has
// a dead seat there. The map must be formed.
func (m *Map) Seat(s ashlar.StripeID, i int) Seat {
	_, g := m.Group(s)
	if i >= len(g.Disks) || int(g.Disks[i]) >= len(m.Disks) {
		return Seat{}
	}
	d := &m.Disks[g.Disks[i]]
	return Seat{Disk: d.ID, Host: d.Host, Live: m.Live(g.Disks[i])}
}

// Before returns where piece i of a stripe was before its seat was given to the disk
// that has it now, false unless that one is still being filled. The map must be formed.
func (m *Map) Before(s ashlar.StripeID, i int) (Seat, bool) {
	_, g := m.Group(s)
	f := g.Fill(i)
	if f == nil || int(f.From) >= len(m.Disks) {
		return Seat{}, false
	}
	d := &m.Disks[f.From]
	return Seat{Disk: d.ID, Host: d.Host, Live: m.Live(f.From)}, true
}

// Fill returns how the seat at a position is being filled, nil if its disk has everything.
func (g *Group) Fill(position int) *Fill {
	for i := range g.Fills {
		if int(g.Fills[i].Position) == position {
			return &g.Fills[i]
		}
	}
	return nil
}

// Holders returns the disks of the group and those that its positions are filled from, each once.
func (g *Group) Holders() []DiskNum {
	all := slices.Clone(g.Disks)
	for _, f := range g.Fills {
		if !slices.Contains(all, f.From) {
			all = append(all, f.From)
		}
	}
	return all
}

// Emptied returns the disks that are being drained and that no placement group needs any more.
// They may be pulled at any moment.
func (m *Map) Emptied() map[DiskNum]bool {
	all := map[DiskNum]bool{}
	for n := range m.Disks {
		if m.Disks[n].Drain {
			all[DiskNum(n)] = true
		}
	}
	for g := 0; g < len(m.Groups) && len(all) > 0; g++ {
		for _, n := range m.Groups[g].Disks {
			delete(all, n)
		}
		for _, f := range m.Groups[g].Fills {
			delete(all, f.From)
		}
	}
	return all
}

// Zone returns the zone of a disk.
func (m *Map) Zone(n DiskNum) string {
	if h := m.Host(m.Disks[n].Host); h != nil {
		return h.Zone
	}
	return ""
}

// Zones returns the names of all zones, sorted.
func (m *Map) Zones() []string {
	set := map[string]bool{}
	for _, h := range m.Hosts {
		set[h.Zone] = true
	}
	return slices.Sorted(maps.Keys(set))
}

// Clone returns a deep copy.
func (m *Map) Clone() *Map {
	c := *m
	c.Hosts = slices.Clone(m.Hosts)
	c.Disks = slices.Clone(m.Disks)
	c.Revoked = slices.Clone(m.Revoked)
	c.Tables = slices.Clone(m.Tables)
	for i := range c.Tables {
		c.Tables[i].Former = slices.Clone(m.Tables[i].Former)
	}
	c.Groups = slices.Clone(m.Groups)
	for i := range c.Groups {
		c.Groups[i].Disks = slices.Clone(m.Groups[i].Disks)
		c.Groups[i].Fills = slices.Clone(m.Groups[i].Fills)
	}
	c.Shards = slices.Clone(m.Shards)
	for i := range c.Shards {
		c.Shards[i].Replicas = slices.Clone(m.Shards[i].Replicas)
		c.Shards[i].Leaving = slices.Clone(m.Shards[i].Leaving)
	}
	return &c
}

// DiskOutAfter is how long a single failed disk may be offline before it is marked out.
func (s Settings) DiskOutAfter() time.Duration { return s.OutAfter / 10 }

// Filling reports whether any position is being filled.
func (m *Map) Filling() bool {
	return slices.ContainsFunc(m.Groups, func(g Group) bool { return len(g.Fills) > 0 })
}
