package placement

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// forwardTimeout bounds a call that is passed on to the leader, forwardMapTimeout
// one with a whole map in it.
const (
	forwardTimeout    = 1500 * time.Millisecond
	forwardMapTimeout = 25 * time.Second
)

var (
	errNotLeading = wire.ErrNotLeading
	errNoLeader   = wire.ErrNoLeader
	errStopping   = errors.New("the member stops")
)

// service answers the calls of package wire.
type service struct {
	wire.UnimplementedPlacementServer
	wire.UnimplementedMaintenanceServer
	wire.UnimplementedMembershipServer
	wire.UnimplementedFormatsServer
	wire.UnimplementedDisksServer
	wire.UnimplementedAlertsServer
	m *Member
	// record is the audit record of the one call that this value serves. It is nil if that is not audited.
	record *command
}

// Heartbeat answers as the scheduler does, or passes the call on to the leader.
func (s *service) Heartbeat(ctx context.Context, req *wire.HeartbeatRequest) (*wire.HeartbeatReply, error) {
	noteCertificate(ctx, req)
	return atLeader(ctx, s, "placement: heartbeat", wire.Placement_Heartbeat_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HeartbeatReply, error) {
		hb, err := fromWire(req)
		if err != nil {
			return nil, err
		}
		who := hb.Service
		who.Role, who.Name = string(wire.RoleStorage), hb.Name
		if err := s.m.admit("placement: heartbeat", who, s.m.Map()); err != nil {
			return nil, err
		}
		r, err := sched.offer(ctx, hb)
		if err != nil {
			return nil, err
		}
		return &wire.HeartbeatReply{
			Host: uint32(r.answer.Host), NeedFull: r.answer.NeedFull, Epoch: uint64(r.m.Epoch),
			Cluster: r.m.Cluster[:], Leader: s.m.cfg.RPC[s.m.cfg.Name], Check: wire.FromCheckRequest(r.answer.Check),
		}, nil
	})
}

// leader returns the leader's door, unless the call came from a member already.
func (s *service) leader(op string, forwarded bool) (*grpc.ClientConn, error) {
	name, err := s.m.Leader(), errNotLeading
	if name == "" {
		err = errNoLeader
	} else if !forwarded && name != s.m.cfg.Name {
		var leader *grpc.ClientConn
		if leader, err = s.m.peerConn(name); err == nil {
			return leader, nil
		}
	}
	return nil, ashlar.E(op, s.m.cfg.Name, ashlar.Unavailable, err)
}

// Watch sends maps until the caller, the member or the quorum goes away; in the
// last case the caller has this member's map and does well to ask another.
func (s *service) Watch(req *wire.WatchRequest, stream wire.Placement_WatchServer) error {
	if err := stream.SendHeader(metadata.MD{}); err != nil {
		return err
	}
	seen, sum, greet := req.GetEpoch(), req.GetSum(), req.GetChanges()
	away := s.m.away.notice()
	alive := ashlar.PollTicker(stream.Context(), wire.AliveEvery)
	defer alive.Stop()
	if err := s.m.admitWatcher(stream.Context(), req.GetService(), s.m.Map()); err != nil { // before it counts as running
		return wire.Status(err)
	}
	defer s.m.watchers.add(s.m.describeWatcher(req))()
	for {
		m, changed := s.m.maps.get()
		if err := s.m.admitWatcher(stream.Context(), req.GetService(), m); err != nil {
			return wire.Status(err)
		}
		if newer := m != nil && uint64(m.Epoch) > seen; newer || greet {
			reply := &wire.WatchReply{ClockUnixNanos: time.Now().UnixNano(), Members: s.m.announced()}
			switch {
			case newer && req.GetChanges():
				var now edition
				reply.Change, now = s.m.maps.since(sum)
				seen, sum = now.epoch, now.sum
			case newer:
				reply.Map = s.m.maps.all()
				seen = reply.GetMap().GetEpoch()
			}
			if err := stream.Send(reply); err != nil {
				return err
			}
			greet = false
		}
		select {
		case <-changed:
		case <-alive.C:
			alive.Reset(ashlar.PollPause(stream.Context(), wire.AliveEvery))
			if err := stream.Send(&wire.WatchReply{ClockUnixNanos: time.Now().UnixNano(), Members: s.m.announced()}); err != nil {
				return err
			}
		case <-stream.Context().Done():
			return nil
		case <-away:
			return wire.Status(ashlar.E("placement: watch", s.m.cfg.Name, ashlar.Unavailable, errNoLeader))
		case <-s.m.ctx.Done():
			return wire.Status(ashlar.E("placement: watch", s.m.cfg.Name, ashlar.Unavailable, errStopping))
		}
	}
}

// Ping says whom this member follows.
func (s *service) Ping(context.Context, *wire.PingRequest) (*wire.PingReply, error) {
	reply := &wire.PingReply{Name: s.m.cfg.Name, Leader: s.m.Leader(), ClockUnixNanos: time.Now().UnixNano(), Secure: s.m.cfg.identity != nil}
	reply.Changes = true // version 6 takes a member without it for version 1
	if s.m.engine() != nil {
		file, _ := s.m.store()
		reply.StoreBytes, reply.StoreBytesMax = uint64(file), uint64(s.m.cfg.storeBytesMax())
	}
	reply.Service, reply.Watchers = wire.FromService(s.m.self()), s.m.watchers.list()
	reply.Rejected = s.m.rejected.list()
	return reply, nil
}

// Status is the leader's view; without one it is that of the last map.
func (s *service) Status(ctx context.Context, req *wire.StatusRequest) (*wire.StatusReply, error) {
	if sched := s.m.sched.Load(); sched != nil {
		judge := sched.judge
		if req.GetRecent() {
			judge = func() (*judged, error) { return sched.verdict.recent(sched.judge) }
		}
		j, err := judge()
		if err != nil {
			return nil, err
		}
		return j.aged()
	}
	leader, err := s.leader("placement: status", req.GetForwarded())
	if err == nil {
		fctx, cancel := context.WithTimeout(ctx, forwardTimeout)
		defer cancel()
		var reply *wire.StatusReply
		if reply, err = wire.NewPlacementClient(leader).Status(fctx, &wire.StatusRequest{Forwarded: true, Recent: req.GetRecent()}); err == nil {
			return reply, nil
		}
	}
	if req.GetForwarded() {
		return nil, wire.Status(err)
	}
	return s.lastStatus(ctx, err)
}

// MoveReplica lets the scheduler judge the order, or passes it on to the leader.
func (s *service) MoveReplica(ctx context.Context, req *wire.MoveReplicaRequest) (*wire.MoveReplicaReply, error) {
	return atLeader(ctx, s, "placement: move replica", wire.Placement_MoveReplica_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.MoveReplicaReply, error) {
		var moved state.Moved
		text := fmt.Sprintf("a replica of metadata shard %d goes from %s to %s", req.GetShard(), req.GetFrom(), req.GetTo())
		epoch, err := sched.obeyOperator(ctx, s.record, "", text, func(m *state.Machine) (err error) {
			moved, err = m.Move(time.Now(), ashlar.ShardID(req.GetShard()), req.GetFrom(), req.GetTo())
			return err
		})
		return &wire.MoveReplicaReply{Epoch: uint64(epoch), Replica: uint64(moved.Replica), Done: moved.Done}, err
	})
}

// DoubleGroups lets the scheduler judge the order, or passes it on to the leader.
func (s *service) DoubleGroups(ctx context.Context, req *wire.DoubleGroupsRequest) (*wire.DoubleGroupsReply, error) {
	return atLeader(ctx, s, "placement: double groups", wire.Placement_DoubleGroups_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(sched *scheduler) (*wire.DoubleGroupsReply, error) {
		epoch, err := sched.obeyOperator(ctx, s.record, "", fmt.Sprintf("the groups are doubled: there are %d", req.GetGroups()), func(m *state.Machine) error {
			if err := groupsFit(m.Map(), int(req.GetGroups())/max(len(m.Map().Groups), 1)); err != nil {
				return err
			}
			return m.Double(int(req.GetGroups()))
		})
		return &wire.DoubleGroupsReply{Epoch: uint64(epoch)}, err
	})
}

// Restore lets the scheduler take a backup's map over, or passes it on to the leader.
func (s *service) Restore(ctx context.Context, req *wire.RestoreRequest) (*wire.RestoreReply, error) {
	return atLeader(ctx, s, "placement: restore", wire.Placement_Restore_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(sched *scheduler) (*wire.RestoreReply, error) {
		backup, err := wire.ID(req.GetBackup())
		if err != nil {
			return nil, ashlar.E("placement: restore", "", ashlar.Invalid, err)
		}
		text, do := "all rows of the backup are back", func(m *state.Machine) error { return m.Restored(backup) }
		if req.AcceptRollback != nil {
			shard := ashlar.ShardID(req.GetAcceptRollback())
			text = fmt.Sprintf("metadata shard %d continues from replicas that were rolled back", shard)
			do = func(m *state.Machine) error { return m.AcceptRollback(time.Now(), shard, ashlar.NewID()) }
		} else if req.GetRelease() {
			text = "what is newer than the backup, and has no row, may be freed"
			do = func(m *state.Machine) error { return m.Release(backup) }
		} else if w := req.GetMap(); w != nil {
			run, err := wire.ID(req.GetRun())
			if err != nil {
				return nil, ashlar.E("placement: restore", "", ashlar.Invalid, err)
			}
			created := wire.Time(req.GetCreatedUnixNanos())
			saved, err := wire.ToMap(w)
			if err != nil {
				return nil, err
			}
			text = "the map of a backup of " + created.UTC().Format(time.DateTime) + " UTC is restored"
			if created.Equal(topology.KeepAll) {
				text = "the cluster map is recovered from the data disks"
			}
			do = func(m *state.Machine) error { return m.Restore(time.Now(), created, backup, run, saved) }
		}
		epoch, err := sched.obeyOperator(ctx, s.record, "", text, do)
		return &wire.RestoreReply{Epoch: uint64(epoch)}, err
	})
}

// Shards lists the metadata shards as the leader sees them.
func (s *service) Shards(ctx context.Context, req *wire.ShardsRequest) (*wire.ShardsReply, error) {
	return atLeader(ctx, s, "placement: shards", wire.Placement_Shards_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.ShardsReply, error) {
		v := sched.view.Load()
		b, err := json.Marshal(health.Shards(v.m, v.facts))
		return &wire.ShardsReply{Shards: b}, err
	})
}

// Hosts lists the hosts and disks as the leader sees them.
func (s *service) Hosts(ctx context.Context, req *wire.HostsRequest) (*wire.HostsReply, error) {
	return atLeader(ctx, s, "placement: hosts", wire.Placement_Hosts_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostsReply, error) {
		v := sched.viewAt(time.Now())
		b, err := json.Marshal(health.Hosts(v.m, v.facts))
		return &wire.HostsReply{Hosts: b}, err
	})
}

// lastStatus judges the last map, because there is no leader to ask.
func (s *service) lastStatus(ctx context.Context, cause error) (*wire.StatusReply, error) {
	m := s.m.Map()
	facts := health.Facts{Members: make([]health.Member, 0, len(s.m.cfg.Peers)), Alerts: s.m.alerts.Facts()}
	if wait := s.m.spaceWait.Load(); wait != nil {
		m, facts.Services = wait.stored, []health.Service{s.m.self()}
	}
	if m == nil {
		return nil, wire.Status(s.m.explainNoMap(cause))
	}
	elected, level := s.m.electedLevel(ctx) // one that is too old for the map never begins to lead
	for _, name := range s.m.names() {
		member := health.Member{Name: name}
		if name == elected {
			member.Level = level
		}
		facts.Members = append(facts.Members, member)
	}
	st := health.Judge(m, facts)
	s.m.explainQuorum(&st)
	st.AsOf = fmt.Sprintf("the last map that %s holds, epoch %d: no leader responds to it", s.m.cfg.Name, m.Epoch)
	return encodeStatus(s.m.worded(st))
}

func encodeStatus(st health.Status) (*wire.StatusReply, error) {
	b, err := json.Marshal(st)
	if err != nil {
		return nil, wire.Status(err)
	}
	return &wire.StatusReply{Status: b}, nil
}

// fromWire reads a heartbeat. An error has kind Invalid.
func fromWire(req *wire.HeartbeatRequest) (state.Heartbeat, error) {
	hb := state.Heartbeat{
		Name: req.GetName(), Host: ashlar.HostID(req.GetHost()), Zone: req.GetZone(), Rack: req.GetRack(), Certified: req.GetCertified(),
		Addr: req.GetAddr(), RPC: req.GetRpc(), Full: req.GetFull(), RepairPieces: req.GetRepairPieces(),
		RepairCheckEpoch: ashlar.Epoch(req.GetRepairCheckEpoch()),
		Checked:          ashlar.Epoch(req.GetCheckedEpoch()), Seen: ashlar.Epoch(req.GetEpochSeen()), Generation: req.GetGenerationSeen(), RepairSurvives: wire.ToSurvival(req.GetRepairSurvives()),
		Unreadable: req.GetUnreadableStripes(), UnreadableObjects: req.GetUnreadableObjects(),
		UnusedDevices: req.GetUnusedDevices(),
		StateDir:      health.Volume{Size: req.GetStateSize(), Free: req.GetStateFree(), Reserve: req.GetStateReserve()},
		Trash:         health.TrashBacklog{Shard: ashlar.ShardID(req.GetTrashShard()), For: time.Duration(req.GetTrashBacklogSeconds()) * time.Second, Error: req.GetTrashError()},
		Ahead:         wire.Ahead(req.GetClockUnixNanos(), time.Now()),
		Moves:         wire.ToMoves(req.GetMoves()),
		Service:       wire.ToService(req.GetService()),
		Check:         wire.ToCheck(req.GetCheck()),
		UnreadableIDs: req.GetUnreadableIds(),
		Unreachable:   wire.ToUnreachable(req.GetService()),
		Number:        req.GetNumber(),
	}
	invalid := func(err error) (state.Heartbeat, error) {
		return hb, ashlar.E("placement: heartbeat", req.GetName(), ashlar.Invalid, err)
	}
	cluster, err := wire.ID(req.GetCluster())
	if err != nil {
		return invalid(err)
	}
	boot, err := wire.ID(req.GetBoot())
	if err != nil {
		return invalid(err)
	}
	hb.Cluster, hb.Boot = ashlar.ClusterID(cluster), ashlar.BootID(boot)
	for _, d := range req.GetDisks() {
		id, err := wire.ID(d.GetId())
		if err != nil {
			return invalid(err)
		}
		hb.Disks = append(hb.Disks, state.Disk{
			ID: ashlar.DiskID(id), Name: d.GetName(), Failed: d.GetFailed(), Reason: d.GetReason(), Indexing: d.GetIndexing(), FaultStamps: d.GetFaultStamps(),
			Bytes: d.GetCapacity(), Used: d.GetUsed(), Pieces: d.GetPieces(), Content: wire.ToContent(d.GetContent()), Sequence: d.GetSequence(), Lost: d.GetLostRecords(),
			Room: health.DiskRoom{Segments: d.GetWritableSegments(), SegmentBytes: d.GetSegmentRoom(), OpenBytes: d.GetOpenRoom()}, Scrub: wire.ToScrub(d.GetScrub()), Smart: wire.ToSmart(d.GetSmart()),
			Drive: health.Drive{Serial: d.GetDriveSerial(), Slot: d.GetDriveSlot(), Path: d.GetDrivePath(), Medium: topology.Medium(d.GetMedium()),
				SharesStateVolume: d.GetSharesStateVolume(), Below: topology.Drives(d.GetDrives())},
			Latency:   health.DiskLatency{Read: time.Duration(d.GetReadLatencyNanos()), Write: time.Duration(d.GetWriteLatencyNanos()), Flush: time.Duration(d.GetFlushLatencyNanos())},
			Displaced: health.Displaced{Known: d.DisplacedBytes != nil, Bytes: d.GetDisplacedBytes()},
			Condition: diskstate.Condition{State: diskstate.State(min(d.GetState(), 255)), Why: d.GetStateWhy(), Failing: d.GetFailing(), Readable: d.GetReadable()},
			Errors:    health.DiskErrors{Read: d.GetReadErrors(), Write: d.GetWriteErrors(), Checksum: d.GetCorruptRecords(), BadBlocks: d.GetBadBlocks(), Outages: d.GetOutages()},
		})
	}
	for _, r := range req.GetShards() {
		hb.Shards = append(hb.Shards, state.ShardReport{
			Shard: ashlar.ShardID(r.GetShard()), Index: r.GetIndex(), Leader: ashlar.ReplicaID(r.GetLeader()),
			Voters: wire.Numbers[ashlar.ReplicaID](r.GetVoters()), Learners: wire.Numbers[ashlar.ReplicaID](r.GetLearners()), Outgoing: wire.Numbers[ashlar.ReplicaID](r.GetOutgoing()),
			Lagging: wire.Numbers[ashlar.ReplicaID](r.GetLagging()), Started: r.GetStarted(), Journal: wire.ToJournal(r.GetJournal()), Bytes: r.GetBytes(),
		})
	}
	hb.Lagging = wire.Numbers[ashlar.HostID](req.GetLaggingHosts())
	hb.Outdated, hb.ShardsHeld = wire.Numbers[ashlar.ReplicaID](req.GetOutdatedReplicas()), int(req.GetShardsHeld())
	hb.ReplicasBelow, hb.KeepBefore = ashlar.ReplicaID(req.GetReplicasBelow()), wire.Time(req.GetKeepBeforeUnixNanos())
	hb.Comparing, hb.Keys = req.GetComparing(), wire.ToDiskKeys(req.GetKeys())
	hb.StoreDamaged, hb.StoreSetAside = req.GetStoreDamaged(), req.GetStoreSetAside()
	hb.Lost, hb.Leaderless = wire.Numbers[ashlar.ReplicaID](req.GetLostReplicas()), wire.Numbers[ashlar.ReplicaID](req.GetLeaderlessReplicas())
	return hb, nil
}
