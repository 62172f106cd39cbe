package wire

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// FromMap encodes a map. The result shares nothing with m.
func FromMap(m *topology.Map) *Map {
	w := &Map{
		Cluster: bytes16(m.Cluster), Name: m.Name, Epoch: uint64(m.Epoch),
		Settings: fromSettings(m.Settings),
		NextHost: uint32(m.NextHost), NextReplica: uint64(m.NextReplica), Restore: fromRestore(m.Restore), Generation: m.Generation,
		HadGateway: m.HadGateway, GatewaysOffline: m.GatewaysOffline,
		Hosts: fromHosts(m), Revoked: fromRevoked(m.Revoked), PartitionsMove: m.PartitionsMove, PartitionsMoved: m.PartitionsMoved, Tables: fromTables(m),
		Level: uint32(m.Level), LevelSince: uint64(m.LevelSince), StoredFormats: uint32(m.Stored), Revised: uint64(m.Revised), CheckDue: m.CheckDue,
		LostShard: uint32(m.LostShard), PartitionClosed: m.PartitionClosed, Keys: FromDiskKeys(m.Keys),
		Disks:  make([]*Disk, len(m.Disks)),
		Alerts: []byte(m.Alerts),
		Groups: make([]*Group, len(m.Groups)),
		Shards: make([]*Shard, len(m.Shards)),
	}
	if c := m.Inherited; c != (topology.Counters{}) {
		w.Inherited = &MapCounters{Groups: uint32(c.Groups), NextReplica: uint64(c.NextReplica), Moved: uint64(c.Moved), Revised: uint64(c.Revised)}
	}
	for i, d := range m.Disks {
		w.Disks[i] = &Disk{
			Id: bytes16(d.ID), Host: uint32(d.Host), Name: d.Name, Bytes: d.Bytes,
			State: uint32(d.State), SinceUnixNanos: nanos(d.Since), Sequence: d.Sequence, Doubt: uint64(d.Doubt), Drain: d.Drain,
			Medium: uint32(d.Medium), MediumSet: d.MediumSet, LastResort: d.LastResort, ClearedUnixNanos: nanos(d.Cleared),
			AutoDrain: d.AutoDrain, NoAutoDrain: d.NoAutoDrain, LeftGap: d.LeftGap, Serial: d.Serial, Bay: d.Bay, MostlyLost: d.MostlyLost,
			ClearedStamps: d.ClearedStamps, ScrubRequestedUnixNanos: nanos(d.ScrubRequested), ScrubPausedUntilUnixNanos: nanos(d.ScrubPausedUntil),
			Returned: d.Returned, NearlyFull: d.NearlyFull, Full: d.Full, Indexing: d.Indexing, Drives: string(d.Drives),
		}
	}
	for i, g := range m.Groups {
		w.Groups[i] = &Group{Disks: Numbers[uint32](g.Disks), Moved: uint64(g.Moved), Fills: fromFills(g.Fills)}
	}
	for i, s := range m.Shards {
		w.Shards[i] = &Shard{
			Replicas: fromReplicas(s.Replicas), Leaving: fromReplicas(s.Leaving), Moved: uint64(s.Moved),
			Starting: s.Starting, Joining: uint64(s.Joining), Committed: s.Committed, Survivor: uint64(s.Survivor),
			Overridden: uint64(s.Overridden), Blind: s.Blind, Obeyed: s.Obeyed,
		}
		if !s.Import.IsZero() {
			w.Shards[i].Import = s.Import[:]
		}
	}
	return w
}

// Encode returns the map as it is stored and sent.
func Encode(m *topology.Map) ([]byte, error) {
	b, err := proto.Marshal(FromMap(m))
	if err != nil {
		return nil, ashlar.E("placement: encode map", fmt.Sprintf("epoch=%d", m.Epoch), ashlar.Internal, err)
	}
	return b, nil
}

// Decode reads what Encode made and checks it as ToMap does.
func Decode(encoded []byte) (*topology.Map, error) {
	w := &Map{}
	if err := proto.Unmarshal(encoded, w); err != nil {
		return nil, ashlar.E("placement: read map", "", ashlar.Corrupt, err)
	}
	return ToMap(w)
}

// ToMap decodes and checks a map: ids have their lengths, hosts are ascending,
// and groups and shards name only disks and hosts that exist. An error has
// kind Corrupt.
func ToMap(w *Map) (*topology.Map, error) {
	m, err := toMap(w)
	if err != nil {
		return nil, ashlar.E("placement: read map", fmt.Sprintf("epoch=%d", w.GetEpoch()), ashlar.Corrupt, err)
	}
	return m, nil
}

func toMap(w *Map) (*topology.Map, error) {
	m := &topology.Map{
		Name: w.GetName(), Epoch: ashlar.Epoch(w.GetEpoch()), Revised: ashlar.Epoch(w.GetRevised()), Revoked: toRevoked(w.GetRevoked()),
		NextHost: ashlar.HostID(w.GetNextHost()), NextReplica: ashlar.ReplicaID(w.GetNextReplica()), Generation: w.GetGeneration(),
		HadGateway: w.GetHadGateway(), GatewaysOffline: w.GetGatewaysOffline(),
		PartitionsMove: w.GetPartitionsMove(), PartitionsMoved: w.GetPartitionsMoved(), Level: topology.Level(w.GetLevel()),
		LevelSince: ashlar.Epoch(w.GetLevelSince()), Stored: topology.StoredFormats(w.GetStoredFormats()), CheckDue: w.GetCheckDue(),
		LostShard: ashlar.ShardID(w.GetLostShard()), PartitionClosed: w.GetPartitionClosed(), Keys: ToDiskKeys(w.GetKeys()),
	}
	m.Alerts = string(w.GetAlerts())
	if c := w.GetInherited(); c != nil {
		m.Inherited = topology.Counters{
			Groups: int(c.GetGroups()), NextReplica: ashlar.ReplicaID(c.GetNextReplica()), Moved: ashlar.Epoch(c.GetMoved()), Revised: ashlar.Epoch(c.GetRevised()),
		}
	}
	var err error
	if m.Settings, err = toSettings(w.GetSettings()); err != nil {
		return nil, err
	}
	if err := into16(m.Cluster[:], w.GetCluster()); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	if m.Restore, err = toRestore(w.GetRestore()); err != nil {
		return nil, err
	}
	if m.Tables, err = toClassTables(w.GetTables()); err != nil {
		return nil, err
	}
	if err := toTree(m, w); err != nil {
		return nil, err
	}
	return m, toTables(m, w)
}

func toTree(m *topology.Map, w *Map) error {
	listed := map[ashlar.HostID]bool{}
	last := ashlar.HostID(0)
	for _, h := range w.GetHosts() {
		next := topology.Host{
			ID: ashlar.HostID(h.GetId()), Name: h.GetName(), Zone: h.GetZone(), Rack: h.GetRack(), Certified: h.GetCertified(),
			Addr: h.GetAddr(), RPC: h.GetRpc(), State: topology.HostState(h.GetState()), Since: Time(h.GetSinceUnixNanos()),
			DownSince: Time(h.GetDownSinceUnixNanos()), Maintenance: Time(h.GetMaintenanceUnixNanos()), Lost: h.GetLost(),
			Level: topology.Level(h.GetLevel()), Machine: h.GetMachine(), Kernel: h.GetKernel(),
		}
		if err := into16(next.Boot[:], h.GetBoot()); err != nil {
			return fmt.Errorf("host %d: boot: %w", h.GetId(), err)
		}
		if next.ID <= last {
			return fmt.Errorf("host %d: ids are not ascending", h.GetId())
		}
		if last, listed[next.ID] = next.ID, true; !removed(h) {
			m.Hosts = append(m.Hosts, next)
		}
	}
	m.Disks = make([]topology.Disk, len(w.GetDisks()))
	for i, d := range w.GetDisks() {
		m.Disks[i] = topology.Disk{
			Host: ashlar.HostID(d.GetHost()), Name: d.GetName(), Bytes: d.GetBytes(),
			State: topology.DiskState(d.GetState()), Since: Time(d.GetSinceUnixNanos()),
			Sequence: d.GetSequence(), Doubt: ashlar.Epoch(d.GetDoubt()), Drain: d.GetDrain(),
			Medium: topology.Medium(d.GetMedium()), MediumSet: d.GetMediumSet(), LastResort: d.GetLastResort(), Cleared: Time(d.GetClearedUnixNanos()),
			AutoDrain: d.GetAutoDrain(), NoAutoDrain: d.GetNoAutoDrain(), LeftGap: d.GetLeftGap(), Serial: d.GetSerial(), Bay: d.GetBay(),
			MostlyLost: d.GetMostlyLost(), ClearedStamps: d.GetClearedStamps(), Returned: d.GetReturned(), NearlyFull: d.GetNearlyFull(), Full: d.GetFull(),
			ScrubRequested: Time(d.GetScrubRequestedUnixNanos()), ScrubPausedUntil: Time(d.GetScrubPausedUntilUnixNanos()), Drives: topology.Drives(d.GetDrives()),
			Indexing: d.GetIndexing(),
		}
		if err := into16(m.Disks[i].ID[:], d.GetId()); err != nil {
			return fmt.Errorf("disk %d: id: %w", i, err)
		}
		if !listed[m.Disks[i].Host] {
			return fmt.Errorf("disk %d: no host %d", i, d.GetHost())
		}
	}
	return nil
}

func toTables(m *topology.Map, w *Map) error {
	m.Groups = make([]topology.Group, len(w.GetGroups()))
	for i, g := range w.GetGroups() {
		disks := make([]topology.DiskNum, len(g.GetDisks()))
		for j, n := range g.GetDisks() {
			if int(n) >= len(m.Disks) {
				return fmt.Errorf("group %d: no disk %d", i, n)
			}
			disks[j] = topology.DiskNum(n)
		}
		fills, err := toFills(g.GetFills(), len(disks), len(m.Disks))
		if err != nil {
			return fmt.Errorf("group %d: %w", i, err)
		}
		m.Groups[i] = topology.Group{Disks: disks, Moved: ashlar.Epoch(g.GetMoved()), Fills: fills}
	}
	if n := len(m.Groups); n != 0 && n != m.TableCount()<<m.Settings.GroupBits {
		return fmt.Errorf("%d groups, want 2^%d in each of %d tables", n, m.Settings.GroupBits, m.TableCount())
	}
	m.Shards = make([]topology.Shard, len(w.GetShards()))
	for i, s := range w.GetShards() {
		m.Shards[i] = topology.Shard{
			Replicas: toReplicas(s.GetReplicas()), Leaving: toReplicas(s.GetLeaving()), Moved: ashlar.Epoch(s.GetMoved()),
			Starting: s.GetStarting(), Joining: ashlar.ReplicaID(s.GetJoining()), Committed: s.GetCommitted(),
			Survivor: ashlar.ReplicaID(s.GetSurvivor()), Overridden: ashlar.Epoch(s.GetOverridden()), Blind: s.GetBlind(), Obeyed: s.GetObeyed(),
		}
		if err := into16(m.Shards[i].Import[:], s.GetImport()); err != nil {
			return fmt.Errorf("shard %d: import: %w", i, err)
		}
		for _, r := range m.Shards[i].All() {
			if m.Host(r.Host) == nil {
				return fmt.Errorf("shard %d: no host %d", i, r.Host)
			}
		}
	}
	return nil
}

func fromReplicas(replicas []topology.Replica) []*Replica {
	out := make([]*Replica, len(replicas))
	for i, r := range replicas {
		out[i] = &Replica{Id: uint64(r.ID), Host: uint32(r.Host)}
	}
	return out
}

func toReplicas(replicas []*Replica) []topology.Replica {
	var out []topology.Replica
	for _, r := range replicas {
		out = append(out, topology.Replica{ID: ashlar.ReplicaID(r.GetId()), Host: ashlar.HostID(r.GetHost())})
	}
	return out
}

func fromRestore(r topology.Restore) *Restore {
	if r == (topology.Restore{}) {
		return nil
	}
	return &Restore{
		Backup: bytes16(r.Backup), Run: bytes16(r.Run), Shards: r.Shards, Importing: r.Importing,
		CreatedUnixNanos: nanos(r.Created), AdoptedUnixNanos: nanos(r.Adopted), Unfinished: FromUnfinished(r.Unfinished),
		AtUnixNanos: nanos(r.At), Dated: r.Dated,
	}
}

// FromUnfinished returns nil for the zero value.
func FromUnfinished(u topology.Unfinished) *Unfinished {
	if u.ID.IsZero() {
		return nil
	}
	return &Unfinished{Id: bytes16(u.ID), Server: u.Server, WorkDir: u.WorkDir, NoRows: u.NoRows}
}

// ToUnfinished is the inverse of FromUnfinished.
func ToUnfinished(w *Unfinished) (topology.Unfinished, error) {
	u := topology.Unfinished{Server: w.GetServer(), WorkDir: w.GetWorkDir(), NoRows: w.GetNoRows()}
	err := into16(u.ID[:], w.GetId())
	return u, err
}

func toRestore(w *Restore) (r topology.Restore, err error) {
	r.Shards, r.Importing = w.GetShards(), w.GetImporting()
	r.Created, r.Adopted = Time(w.GetCreatedUnixNanos()), Time(w.GetAdoptedUnixNanos())
	r.At, r.Dated = Time(w.GetAtUnixNanos()), w.GetDated()
	if err := into16(r.Backup[:], w.GetBackup()); err != nil {
		return r, fmt.Errorf("restore: %w", err)
	}
	if err := into16(r.Run[:], w.GetRun()); err != nil {
		return r, fmt.Errorf("restore: %w", err)
	}
	if r.Unfinished, err = ToUnfinished(w.GetUnfinished()); err != nil {
		return r, fmt.Errorf("restore: %w", err)
	}
	return r, nil
}

func fromSettings(s topology.Settings) *Settings {
	return &Settings{
		Large: s.Large.String(), Small: s.Small.String(), SmallMax: s.SmallMax, StripeBytes: s.StripeBytes,
		GroupBits: uint32(s.GroupBits), BucketShards: uint32(s.BucketShards),
		DownAfterNanos: int64(s.DownAfter), OutAfterNanos: int64(s.OutAfter),
		MoveBytes: s.MoveBytes, MovesPaused: s.MovesPaused, WideCells: s.WideCells,
	}
}

func toSettings(w *Settings) (topology.Settings, error) {
	large, err := ashlar.ParseCode(w.GetLarge())
	if err != nil {
		return topology.Settings{}, err
	}
	small, err := ashlar.ParseCode(w.GetSmall())
	if err != nil {
		return topology.Settings{}, err
	}
	if w.GetGroupBits() > groupBitsMax || w.GetBucketShards() > 255 {
		return topology.Settings{}, fmt.Errorf("settings: %d group bits, %d bucket shards", w.GetGroupBits(), w.GetBucketShards())
	}
	return topology.Settings{
		Large: large, Small: small, SmallMax: w.GetSmallMax(), StripeBytes: w.GetStripeBytes(),
		GroupBits: uint8(w.GetGroupBits()), BucketShards: uint8(w.GetBucketShards()),
		DownAfter: time.Duration(w.GetDownAfterNanos()), OutAfter: time.Duration(w.GetOutAfterNanos()),
		MoveBytes: w.GetMoveBytes(), MovesPaused: w.GetMovesPaused(), WideCells: w.GetWideCells(),
	}, nil
}

// FromScrub encodes how the scrub of a disk stands; nil for a disk without one.
func FromScrub(s health.DiskScrub) *ScrubReport {
	if s.Period == 0 {
		return nil
	}
	return &ScrubReport{
		PeriodNanos: int64(s.Period), LastUnixNanos: nanos(s.Last), DueUnixNanos: nanos(s.Due), OldestUnixNanos: nanos(s.Oldest),
		Bytes: s.Bytes, Waiting: s.Waiting, Repaired: s.Repaired, Unread: s.Unread, Hurried: s.Hurried, Percent: s.Percent,
		Verifying: s.Verifying, UnverifiedGroups: string(s.Unverified),
	}
}

// ToScrub is the inverse of FromScrub.
func ToScrub(w *ScrubReport) health.DiskScrub {
	return health.DiskScrub{
		Period: time.Duration(w.GetPeriodNanos()), Last: Time(w.GetLastUnixNanos()), Due: Time(w.GetDueUnixNanos()),
		Oldest: Time(w.GetOldestUnixNanos()), Bytes: w.GetBytes(), Waiting: w.GetWaiting(), Repaired: w.GetRepaired(),
		Unread: w.GetUnread(), Hurried: w.GetHurried(), Percent: w.GetPercent(),
		Verifying: w.GetVerifying(), Unverified: topology.GroupSet(w.GetUnverifiedGroups()),
	}
}

// FromSmart encodes what a disk says of itself; nil for one that was not asked.
// FromSurvival and ToSurvival carry what may still be lost; nil is not known.
func FromSurvival(s *health.Survival) *Survival {
	if s == nil {
		return nil
	}
	return &Survival{Disks: int32(s.Disks), Hosts: int32(s.Hosts), Zones: int32(s.Zones)}
}

// ToSurvival reads what FromSurvival made.
func ToSurvival(w *Survival) *health.Survival {
	if w == nil {
		return nil
	}
	return &health.Survival{Disks: int(w.GetDisks()), Hosts: int(w.GetHosts()), Zones: int(w.GetZones())}
}

func FromSmart(s health.DiskSmart) *SmartReport {
	if !s.Known {
		return nil
	}
	return &SmartReport{
		Serial: s.Serial, Failing: s.Failing, Concern: s.Concern, Reallocated: s.Reallocated, Pending: s.Pending,
		Uncorrectable: s.Uncorrectable, LinkCrc: s.LinkCRC, WearPercent: s.Wear, Temperature: s.Temperature,
	}
}

// ToSmart is the inverse of FromSmart.
func ToSmart(w *SmartReport) health.DiskSmart {
	return health.DiskSmart{
		Known: w != nil, Serial: w.GetSerial(), Failing: w.GetFailing(), Concern: w.GetConcern(), Reallocated: w.GetReallocated(),
		Pending: w.GetPending(), Uncorrectable: w.GetUncorrectable(), LinkCRC: w.GetLinkCrc(), Wear: w.GetWearPercent(),
		Temperature: w.GetTemperature(),
	}
}

// groupBitsMax bounds the group table at a million groups.
const groupBitsMax = 20

// Numbers converts a list of ids to or from its type on the wire. An empty list becomes nil.
func Numbers[To, From ~uint32 | ~uint64](from []From) []To {
	to := slices.Grow([]To(nil), len(from))
	for _, n := range from {
		to = append(to, To(n))
	}
	return to
}

func bytes16[T ~[16]byte](id T) []byte { b := [16]byte(id); return b[:] }

// ID reads an id of 16 bytes off the wire. Nothing is read as the zero id.
func ID(b []byte) (ashlar.ID, error) {
	var id ashlar.ID
	return id, into16(id[:], b)
}

func into16(dst, src []byte) error {
	if len(src) != 0 && len(src) != len(dst) {
		return fmt.Errorf("%d bytes, want %d", len(src), len(dst))
	}
	copy(dst, src)
	return nil
}

func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return int64(t.Sub(time.Unix(0, 0))) // saturates where UnixNano wraps, as for a scrub that is due in centuries
}

// Time reads nanoseconds since 1970 off the wire. 0 is read as the zero time.
func Time(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos).UTC()
}
