package client

import (
	"context"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// fullEvery makes every n-th heartbeat list all disks, so that whatever a
// delta lost is mended within a minute.
const fullEvery = 60

// Self is what a host says of itself. It does not change while it runs.
type Self struct {
	// Cluster is the one that the host's disks are labelled with, or zero.
	Cluster ashlar.ClusterID
	Name    string
	// Host is the id that was given before, or 0.
	Host       ashlar.HostID
	Boot       ashlar.BootID
	Zone, Rack string
	// Addr is the host:port of the HTTP listener for bytes, RPC that of the gRPC listener.
	Addr, RPC string
	// Learned, if set, is called when the quorum gave an id that differs from
	// Host; from the goroutine that runs Heartbeat.
	Learned func(ashlar.HostID, ashlar.ClusterID)
}

// Disk is the report of one disk.
type Disk struct {
	ID   ashlar.DiskID
	Name string // host/dNN
	// Failed: fenced; Reason says why, for people.
	Failed bool
	Reason string
	// CapacityBytes for records, and those in use.
	CapacityBytes, UsedBytes                uint64
	Pieces                                  uint64
	Content                                 []health.Held
	FreeSegments                            uint32
	Room                                    health.DiskRoom
	ReadErrors, WriteErrors, CorruptRecords uint64
	// Sequence is how far the disk's log is; LostRecords were acknowledged as flushed and
	// not there when it was opened.
	Sequence, LostRecords uint64
	// Indexing: it is Failed only until its index is rebuilt.
	Indexing bool
	// Scrub is zero for a disk that is not scrubbed.
	Scrub health.DiskScrub
	// Latency is how long its requests have lately taken.
	Latency health.DiskLatency
	// Smart is what the disk says of itself; zero if it was not asked lately.
	Smart health.DiskSmart
	// Drive is the device that the disk is on.
	Drive health.Drive
	// Displaced pieces lie on the disk and belong elsewhere.
	Displaced health.Displaced
	// Condition says what is wrong with the disk.
	Condition diskstate.Condition
	// FaultStamps identifies the faults in this report. Only the daemon interprets it.
	FaultStamps string
}

// Report is the state of a host at one moment.
type Report struct {
	Disks        []Disk
	RepairPieces uint64
	// RepairCheckEpoch is the least epoch with which a data check must begin to find the pieces that the full
	// repair queue has dropped, or zero.
	RepairCheckEpoch ashlar.Epoch
	// RepairSurvives is what the worst stripe that waits for repair can still lose; nil if
	// none waits. UnreadableStripes cannot be read now; UnreadableObjects names some.
	RepairSurvives    *health.Survival
	UnreadableStripes uint64
	UnreadableObjects []string
	// UnusedDevices of the host's configuration, each with its reason.
	UnusedDevices []string
	// StateDir is the volume that the host keeps its own files on.
	StateDir health.Volume
	// Trash is the oldest backlog of the shards that it leads.
	Trash health.TrashBacklog
	// Lagging hosts did not answer most of this one's last calls in time.
	Lagging []ashlar.HostID
	// Checked is the epoch up to which the roll call owes nothing; 0: there is none.
	Checked ashlar.Epoch
	// Shards are the metadata shards that the host leads; Lost its replicas whose
	// data is gone or cannot be trusted.
	Shards []Shard
	Lost   []ashlar.ReplicaID
	// Leaderless are its replicas that know of no leader; Outdated those of them that lack
	// entries which the map knows as committed.
	Leaderless, Outdated []ashlar.ReplicaID
	// Moves says how the pieces stand that belong on other disks.
	Moves health.Moves
	// UnreadableIDs are digests of some unreadable stripes.
	UnreadableIDs []uint64
	// Check is nil if the host takes no part in the data check.
	Check *health.Check
	// ShardsHeld is one more than the highest metadata shard that the host has state of.
	ShardsHeld int
	// ReplicasBelow is one more than the highest id of a replica that it has state of, or 0 if it cannot tell yet.
	ReplicasBelow ashlar.ReplicaID
	// KeepBefore, unless zero, asks that older pieces without a row are kept: a replaced replica may have their rows.
	KeepBefore time.Time
	// Comparing says that the journal on one of its disks has yet to be compared with the metadata shards.
	Comparing bool
	// StoreDamaged says that its metadata store is damaged.
	StoreDamaged bool
	// StoreSetAside says that a lost replica was set aside with an earlier, damaged store.
	StoreSetAside bool
	// Keys are the sealed keys on its disks. Stored is 0 until all working disks have been given them.
	Keys topology.DiskKeys
}

// Shard is the committed configuration of a metadata shard, as its leader knows it.
type Shard struct {
	Shard ashlar.ShardID
	// Index is its place in the shard's log.
	Index  uint64
	Leader ashlar.ReplicaID
	Voters []uint64
	// Learners do not vote yet, Outgoing will cease to.
	Learners, Outgoing []uint64
	// Lagging replicas do not respond, or lack entries that are seconds old.
	Lagging []uint64
	// Started: the first replicas have all started, or had the time for it.
	Started bool
	Journal health.Journal
	// Bytes is what its rows take on the leader's disk.
	Bytes uint64
}

// Heartbeat sends report() every so often until ctx ends, and then returns
// nil. It goes to the leader where that is known. A host that the quorum
// refuses (another cluster, a name in use) gets the refusal as an error of
// kind Invalid, Exists or Denied; everything else is tried again.
func (c *Client) Heartbeat(ctx context.Context, self Self, every time.Duration, report func() Report) error {
	b := &beat{c: c, self: self, needFull: true, at: rand.IntN(len(c.members()))}
	for n := 0; ctx.Err() == nil; n++ {
		pause := ashlar.PollPause(ctx, every)
		started := time.Now()
		r := report()
		if c.Map() != nil && c.isBehind() { // it follows no change of the map, so it must not count as online
			ashlar.Sleep(ctx, pause)
			continue
		}
		err := b.send(ctx, r, n%fullEvery == 0)
		if refused(err) {
			return err
		}
		wait := pause - time.Since(started)
		if err != nil {
			c.log.Debug("placement heartbeat failed", "error", err)
			wait = min(every, retrying.Pause(b.failures-1)) + max(0, pause-every) // a Pacer slows retries too
		}
		select {
		case <-time.After(max(wait, pauseMin)):
		case <-c.beatNow:
			ashlar.Sleep(ctx, pauseMin) // what else happens at this moment shares the heartbeat
		case <-ctx.Done():
		}
	}
	return nil
}

// BeatNow has the next heartbeat sent early. It does not block.
func (c *Client) BeatNow() {
	select {
	case c.beatNow <- struct{}{}:
	default:
	}
}

// CheckWanted returns the data check that the last heartbeat reply asked for, or nil.
func (c *Client) CheckWanted() *health.CheckRequest { return c.check.Load() }

// beat is the state of a heartbeat loop; its goroutine owns it.
type beat struct {
	c        *Client
	self     Self
	at       int // the member to ask next
	number   uint64
	needFull bool
	sent     map[ashlar.DiskID]Disk // as the scheduler knows them
	failures int                    // in a row
	behind   int                    // answers in a row that spoke of a newer map than we have
}

// behindMax answers that speak of a newer map mean that the watch is stuck.
const behindMax = 3

func (b *beat) send(ctx context.Context, r Report, full bool) error {
	b.number++
	req := b.request(r, full || b.needFull)
	const op = "placement: heartbeat"
	reply, at, err := hedge(ctx, b.c, op, b.at, member.Heartbeat, req)
	if err != nil {
		b.needFull = true // it may have been lost on the way
		b.failures++
		return err
	}
	b.at, b.failures = at, 0
	b.c.heard.Store(time.Now().UnixNano())
	b.c.check.Store(wire.ToCheckRequest(reply.GetCheck()))
	b.needFull = reply.GetNeedFull()
	b.sent = make(map[ashlar.DiskID]Disk, len(r.Disks))
	for _, d := range r.Disks {
		b.sent[d.ID] = d
	}
	for i, other := range b.c.members() {
		if other.addr == reply.GetLeader() {
			b.at = i
		}
	}
	if err := b.learn(reply); err != nil {
		return err
	}
	return b.catchUp(ctx, reply.GetEpoch())
}

// catchUp asks for the map if the watch does not bring it.
func (b *beat) catchUp(ctx context.Context, newest uint64) error {
	if newest <= b.c.epoch() {
		b.behind = 0
		return nil
	}
	if b.behind++; b.behind < behindMax {
		return nil
	}
	b.behind = 0
	return b.c.Refresh(ctx)
}

func (b *beat) learn(reply *wire.HeartbeatReply) error {
	cluster, err := wire.ID(reply.GetCluster())
	if err != nil {
		return err
	}
	host := ashlar.HostID(reply.GetHost())
	if host == 0 || host == b.self.Host && b.c.HostID() == host {
		return nil
	}
	told := host != b.self.Host
	b.self.Host, b.self.Cluster = host, ashlar.ClusterID(cluster)
	b.c.mu.Lock()
	b.c.mu.host = host
	b.c.mu.Unlock()
	if told && b.self.Learned != nil {
		b.self.Learned(host, ashlar.ClusterID(cluster))
	}
	return nil
}

func (b *beat) request(r Report, full bool) *wire.HeartbeatRequest {
	s := b.self                                // a copy: a call that lost the race may still read the request
	full = full || len(r.Disks) != len(b.sent) // a disk came or went
	req := &wire.HeartbeatRequest{
		Cluster: s.Cluster[:], Name: s.Name, Host: uint32(s.Host), Boot: s.Boot[:], Zone: s.Zone, Rack: s.Rack,
		Addr: s.Addr, Rpc: s.RPC, EpochSeen: b.c.epoch(), RepairPieces: r.RepairPieces, RepairCheckEpoch: uint64(r.RepairCheckEpoch),
		CheckedEpoch: uint64(r.Checked), RepairSurvives: wire.FromSurvival(r.RepairSurvives),
		UnreadableStripes: r.UnreadableStripes, UnreadableObjects: r.UnreadableObjects, UnusedDevices: r.UnusedDevices,
		StateSize: r.StateDir.Size, StateFree: r.StateDir.Free, StateReserve: r.StateDir.Reserve, ClockUnixNanos: time.Now().UnixNano(),
		TrashShard: uint32(r.Trash.Shard), TrashBacklogSeconds: uint32(r.Trash.For / time.Second), TrashError: r.Trash.Error,
		Moves: wire.FromMoves(r.Moves), Service: b.c.describe(), Number: b.number,
		UnreadableIds: r.UnreadableIDs, Check: wire.FromCheck(r.Check), ShardsHeld: uint32(r.ShardsHeld), ReplicasBelow: uint64(r.ReplicasBelow),
		Comparing: r.Comparing, Keys: wire.FromDiskKeys(r.Keys),
	}
	if !r.KeepBefore.IsZero() {
		req.KeepBeforeUnixNanos = r.KeepBefore.UnixNano()
	}
	if m := b.c.Map(); m != nil {
		req.GenerationSeen = m.Generation
	}
	for _, sh := range r.Shards {
		req.Shards = append(req.Shards, &wire.ShardReport{
			Shard: uint32(sh.Shard), Index: sh.Index, Leader: uint64(sh.Leader),
			Voters: sh.Voters, Learners: sh.Learners, Outgoing: sh.Outgoing, Lagging: sh.Lagging, Started: sh.Started,
			Journal: wire.FromJournal(sh.Journal), Bytes: sh.Bytes,
		})
	}
	req.LaggingHosts = wire.Numbers[uint32](r.Lagging)
	req.LostReplicas = wire.Numbers[uint64](r.Lost)
	req.StoreDamaged, req.StoreSetAside = r.StoreDamaged, r.StoreSetAside
	req.LeaderlessReplicas = wire.Numbers[uint64](r.Leaderless)
	req.OutdatedReplicas = wire.Numbers[uint64](r.Outdated)
	req.Full = full || slices.ContainsFunc(r.Disks, func(d Disk) bool { _, known := b.sent[d.ID]; return !known })
	for _, d := range r.Disks {
		if req.Full || !reflect.DeepEqual(b.sent[d.ID], d) {
			req.Disks = append(req.Disks, report(d))
		}
	}
	return req
}

func report(d Disk) *wire.DiskReport {
	w := &wire.DiskReport{
		Id: d.ID[:], Name: d.Name, Failed: d.Failed, Reason: d.Reason, Capacity: d.CapacityBytes, Used: d.UsedBytes, Pieces: d.Pieces,
		Content: wire.FromContent(d.Content), OpenRoom: d.Room.OpenBytes,
		FreeSegments: d.FreeSegments, WritableSegments: d.Room.Segments, SegmentRoom: d.Room.SegmentBytes, ReadErrors: d.ReadErrors, WriteErrors: d.WriteErrors, CorruptRecords: d.CorruptRecords,
		Sequence: d.Sequence, LostRecords: d.LostRecords, Indexing: d.Indexing,
		ReadLatencyNanos: int64(d.Latency.Read), WriteLatencyNanos: int64(d.Latency.Write), FlushLatencyNanos: int64(d.Latency.Flush),
		Scrub: wire.FromScrub(d.Scrub), Smart: wire.FromSmart(d.Smart),
		DriveSerial: d.Drive.Serial, DriveSlot: d.Drive.Slot, DrivePath: d.Drive.Path, Medium: uint32(d.Drive.Medium),
		SharesStateVolume: d.Drive.SharesStateVolume, Drives: string(d.Drive.Below),
		State: uint32(d.Condition.State), StateWhy: d.Condition.Why, Failing: d.Condition.Failing, Readable: d.Condition.Readable,
		BadBlocks: d.Condition.BadBlocks, Outages: d.Condition.Outages, FaultStamps: d.FaultStamps,
	}
	if d.Displaced.Known {
		w.DisplacedBytes = &d.Displaced.Bytes
	}
	return w
}
