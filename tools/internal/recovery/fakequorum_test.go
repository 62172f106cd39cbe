package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
)

const (
	// mapEvery delays the maps, so that a recovery sees the result of an order only if it waits for that.
	mapEvery = 2 * time.Second
	// electionTakes is the time after which a surviving replica serves.
	electionTakes = 5 * time.Second
)

// errRestoring ends a recovery of everything where it would begin to change the quorum.
var errRestoring error = ashlar.E("quorum", "", ashlar.Full, errors.New("a restore was requested"))

// fakeQuorum is the connection to the placement quorum. It erases the replicas that it drops at once.
type fakeQuorum struct{ c *cluster }

func (q fakeQuorum) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return mapStream{c: q.c, ctx: ctx}, nil
}

type mapStream struct {
	grpc.ClientStream
	c   *cluster
	ctx context.Context
}

func (mapStream) SendMsg(any) error { return nil }
func (mapStream) CloseSend() error  { return nil }

func (s mapStream) RecvMsg(reply any) error {
	if err := ashlar.Sleep(s.ctx, mapEvery); err != nil {
		return err
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	reply.(*secure.WatchReply).Map = secure.FromMap(s.c.m)
	return nil
}

func (q fakeQuorum) Invoke(ctx context.Context, _ string, request, reply any, _ ...grpc.CallOption) (err error) {
	c := q.c
	c.mu.Lock()
	defer c.mu.Unlock()
	respond := func(call string, value func() any) ([]byte, error) {
		if err := c.enter(ctx, call); err != nil {
			return nil, err
		}
		return json.Marshal(value())
	}
	switch reply := reply.(type) {
	case *secure.StatusReply:
		reply.Status, err = respond("status", func() any {
			st := health.Status{Codes: c.codes}
			st.Placement.Leader = "p1"
			return st
		})
	case *secure.RestoreReply:
		err = cmp.Or(c.enter(ctx, "restore"), errRestoring)
	case *secure.HostsReply:
		reply.Hosts, err = respond("hosts", func() any { return c.hostStates })
	case *secure.ShardsReply:
		reply.Shards, err = respond("shards", func() any { return q.shards() })
	case *secure.HostOrderReply:
		name, do := q.order(request)
		if err = c.enter(ctx, name); err != nil {
			return err
		}
		before := c.m
		err = do()
		if c.m != before {
			c.orders = append(c.orders, name)
		}
		reply.Epoch = uint64(c.m.Epoch)
	default:
		err = fmt.Errorf("unexpected request %T", request)
	}
	return err
}

func (q fakeQuorum) shards() (all []health.Shard) {
	for i, entry := range q.c.m.Shards {
		id := ashlar.ShardID(i)
		sh := q.c.shardStates[id]
		sh.Shard = id
		switch {
		case sh.State != "":
		case q.c.stores[id] != nil && entry.Import.IsZero():
			sh.State, sh.Leader = "ok", "h1"
		default:
			sh.State = "unavailable"
		}
		all = append(all, sh)
	}
	return all
}

// order returns the name of an order, and what it does.
func (q fakeQuorum) order(request any) (name string, do func() error) {
	if req, ok := request.(*secure.AdoptMapRequest); ok {
		return "adopt", func() error { return q.adopt(req.Map) }
	}
	if _, ok := request.(*secure.BeginPartitionMovesRequest); ok {
		return "begin moves", func() error {
			q.c.edit().PartitionsMoved = true
			return nil
		}
	}
	req := request.(*secure.RecoverShardRequest)
	id := ashlar.ShardID(req.Shard)
	switch {
	case req.Finished:
		return "finish", func() error { return q.noteUnfinished(req) }
	case req.Unfinished != nil:
		return "mark", func() error { return q.noteUnfinished(req) }
	case req.Imported:
		return fmt.Sprintf("imported %d", id), func() error { return q.endImport(id) }
	case req.Survivor == 0:
		return fmt.Sprintf("import %d", id), func() error { return q.beginImport(id, ashlar.ID(req.Run)) }
	}
	name = fmt.Sprintf("continue %d from %d", id, req.Survivor)
	if req.SurvivorHost != 0 {
		name += fmt.Sprintf(" on h%d", req.SurvivorHost)
	}
	if !req.Blind {
		name += " and abandon all else"
	}
	return name, func() error { return q.continueFrom(id, ashlar.ReplicaID(req.Survivor)) }
}

func (q fakeQuorum) noteUnfinished(req *secure.RecoverShardRequest) error {
	u, err := secure.ToUnfinished(req.Unfinished)
	switch named := q.c.m.Restore.Unfinished.ID; {
	case err != nil || u.ID.IsZero():
		return errors.New("the recovery has no id")
	case req.Finished && named == u.ID:
		q.c.edit().Restore.Unfinished = topology.Unfinished{}
	case req.Finished:
	case !named.IsZero() && named != u.ID && !q.c.m.Restore.Unfinished.NoRows:
		return denied("another recovery is unfinished")
	default:
		q.c.edit().Restore.Unfinished = u
	}
	return nil
}

// restart gives a shard other replicas, and erases all that it had besides.
func (q fakeQuorum) restart(id ashlar.ShardID, sh topology.Shard) error {
	c := q.c
	if q.shards()[id].State != "unavailable" {
		return denied("the shard needs no recovery")
	}
	m := c.edit()
	m.Shards[id], m.Restore.Created = sh, topology.KeepAll
	if m.Restore.Backup.IsZero() {
		m.Restore.Backup = ashlar.NewID()
	}
	c.replicas = slices.DeleteFunc(c.replicas, func(v *heldReplica) bool { return v.shard == id && !c.lists(v) })
	delete(c.shardStates, id)
	return nil
}

func (q fakeQuorum) beginImport(id ashlar.ShardID, run ashlar.ID) error {
	c := q.c
	sh := topology.Shard{Import: run}
	for i := range c.m.Shards[id].Replicas {
		sh.Replicas = append(sh.Replicas, topology.Replica{ID: c.m.NextReplica + 100 + ashlar.ReplicaID(i), Host: c.m.Hosts[i].ID})
	}
	if err := q.restart(id, sh); err != nil {
		return err
	}
	c.m.NextReplica += 100 + ashlar.ReplicaID(len(sh.Replicas))
	c.serve(id, nil)
	return nil
}

func (q fakeQuorum) endImport(id ashlar.ShardID) error {
	c := q.c
	c.edit().Shards[id].Import = ashlar.ID{}
	if r, err := c.stores[id].Get(c.Context(), id, journal.LineageKey()); err == nil {
		lineage := journal.DecodeLineage(r.Value)
		lineage[len(lineage)-1].To = c.newSession()
		c.lineages[id] = lineage
	}
	return nil
}

func (q fakeQuorum) continueFrom(id ashlar.ShardID, survivor ashlar.ReplicaID) error {
	c := q.c
	v := c.replicas[slices.IndexFunc(c.replicas, func(v *heldReplica) bool { return v.ID == survivor })]
	sh := topology.Shard{Replicas: []topology.Replica{v.Replica}, Survivor: survivor, Moved: c.m.Epoch + 1}
	sh.Overridden = sh.Moved
	if err := q.restart(id, sh); err != nil {
		return err
	}
	first := c.newSession()
	if v.horizon != nil {
		c.lineages[id] = v.horizon.Continue(slices.Clone(v.Lineage), first)
	} else {
		c.lineages[id] = append(slices.Clone(v.Lineage), journal.Handover{From: journal.Mark{Session: v.Applied.Session, Index: v.Reach}, To: first})
	}
	c.later(electionTakes, func() {
		c.edit().Shards[id].Survivor = 0
		c.serve(id, v.logged)
	})
	return nil
}

// adopt takes over the shards, replicas and restore that the quorum lacks.
func (q fakeQuorum) adopt(encoded *secure.Map) error {
	saved, err := secure.ToMap(encoded)
	if err != nil {
		return err
	}
	c := q.c
	m := c.edit()
	m.Shards, m.NextReplica, c.codes = saved.Shards, saved.NextReplica, nil
	m.PartitionsMoved = m.PartitionsMoved || saved.PartitionsMoved
	if m.Restore.Run != saved.Restore.Run {
		m.Restore.Run = saved.Restore.Run
		for i, h := range m.Hosts {
			if h.State == topology.HostUp {
				q.restartHost(h.ID, time.Duration(i+1)*restartTakes)
			}
		}
	}
	return nil
}

// restartHost shows the new boot of a host before that is up.
func (q fakeQuorum) restartHost(id ashlar.HostID, after time.Duration) {
	q.c.later(after, func() {
		h := q.c.edit().Host(id)
		h.State, h.Boot = topology.HostDown, ashlar.BootID{1}
		q.c.later(restartTakes, func() { q.c.edit().Host(id).State = topology.HostUp })
	})
}

func denied(text string) error { return ashlar.E("quorum", "", ashlar.Denied, errors.New(text)) }
