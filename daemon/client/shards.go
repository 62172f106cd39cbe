package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// metaBackoff is the pause between rounds.
var metaBackoff = ashlar.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond, Jitter: true}

const (
	// metaCallMax bounds a call whose context allows it more.
	metaCallMax = 30 * time.Second
	// metaAttemptMax bounds one attempt at one replica in the first round, so
	// that a silent host does not eat the whole deadline. It doubles with each
	// round: a cluster that is just slow must come to an end, too.
	metaAttemptMax = 2 * time.Second
)

// Meta is the meta.Store that everybody uses: it finds the replicas of a shard
// in the map, remembers who led it, follows hints, and tries again within the
// caller's deadline. Trying again is safe: reads change nothing and a
// transaction is idempotent by its id (see Commit). When the deadline passes, the error is of
// kind Unavailable. A leader that it cannot reach is called through another host.
// It holds no connections and starts no goroutines.
type Meta struct {
	meta.Plain
	maps  func() *topology.Map
	dial  func(ashlar.HostID) (wire.Shards, error)
	hosts *Hosts // nil: nobody knows which links are down

	mu struct {
		sync.Mutex
		leaders map[ashlar.ShardID]ashlar.HostID
		avoided map[replicaAt]time.Time // until when; see nearby.go
	}
}

var _ meta.Direct = (*Meta)(nil)

// calls is a Meta whose methods take their options as an argument.
type calls struct{ *Meta }

// Calls implements meta.Direct.
func (m *Meta) Calls() (meta.Store, meta.Calls) { return m, calls{m} }

// NewMeta returns a Store over the shards of the newest map, which maps
// returns (nil while there is none). Dial returns the Shards of a host: the
// host's own value within one process, else a connection that dial keeps and
// shares. It is called for every attempt.
func NewMeta(maps func() *topology.Map, dial func(ashlar.HostID) (wire.Shards, error)) *Meta {
	m := &Meta{maps: maps, dial: dial}
	m.Plain = meta.PlainOf(calls{m})
	m.mu.leaders = map[ashlar.ShardID]ashlar.HostID{}
	m.mu.avoided = map[replicaAt]time.Time{}
	return m
}

// Over makes it tell hosts of calls that fail, and go around the links that hosts finds down
// without trying them first. Reads then prefer the zone of hosts. Call it before any other.
func (m *Meta) Over(hosts *Hosts) *Meta {
	m.hosts = hosts
	return m
}

func (m *Meta) unreachable(host ashlar.HostID) bool {
	return m.hosts != nil && m.hosts.links.isDown(host, portShards)
}

// detour returns a host through which to call one that is unreachable, or that one itself.
func (m *Meta) detour(to ashlar.HostID) ashlar.HostID {
	if !m.unreachable(to) {
		return to
	}
	all := m.maps().Hosts
	for i, first := 0, rand.IntN(max(1, len(all))); i < len(all); i++ {
		if h := &all[(first+i)%len(all)]; h.State == topology.HostUp && !m.unreachable(h.ID) {
			return h.ID
		}
	}
	return to
}

// Get implements meta.Calls.
func (m calls) Get(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte) (row meta.Row, err error) {
	const op = "meta: get"
	if err := meta.CheckKey(op, key); err != nil {
		return row, err
	}
	err = m.read(ctx, op, opts, wire.Step{Kind: wire.StepGet, Shard: shard}, func(ctx context.Context, s meta.Calls, opts meta.Options) (err error) {
		row, err = s.Get(ctx, opts, shard, key)
		return err
	})
	return row, err
}

// Scan implements meta.Calls.
func (m calls) Scan(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest) (page meta.ScanPage, err error) {
	if err := req.Check(); err != nil {
		return page, err
	}
	err = m.read(ctx, "meta: scan", opts, wire.Step{Kind: wire.StepScan, Shard: shard}, func(ctx context.Context, s meta.Calls, opts meta.Options) (err error) {
		page, err = s.Scan(ctx, opts, shard, req)
		return err
	})
	return page, err
}

// do calls the leader of the shard that the step names until it gives a final answer.
func (m *Meta) do(ctx context.Context, op string, step wire.Step, call func(context.Context, meta.Calls) error) error {
	if end, ok := ctx.Deadline(); !ok || time.Until(end) > metaCallMax {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, metaCallMax)
		defer cancel()
	}
	var last error
	patience := metaAttemptMax
	for n := 0; ctx.Err() == nil; n++ {
		hosts, err := m.candidates(op, step.Shard)
		if err == nil {
			var final bool
			begin := time.Now()
			if final, err = m.round(ctx, step, hosts, patience, call); final {
				return err
			}
			if time.Since(begin) >= patience {
				patience *= 2
			}
		}
		if err != nil {
			last = err
		}
		_ = ashlar.Sleep(ctx, ashlar.PollPause(ctx, metaBackoff.Pause(n)))
	}
	if last == nil || errors.Is(last, context.DeadlineExceeded) {
		last = ctx.Err()
	}
	return ashlar.E(op, fmt.Sprintf("shard=%d", step.Shard), ashlar.Unavailable, last)
}

// round asks each candidate once, and whom they hint at first. One that did not respond is
// asked once more through the replica that hints at it. It reports whether the answer is final.
func (m *Meta) round(ctx context.Context, step wire.Step, hosts []ashlar.HostID, patience time.Duration, call func(context.Context, meta.Calls) error) (final bool, last error) {
	asked := map[ashlar.HostID]bool{}
	var silent []ashlar.HostID
	for len(hosts) > 0 && ctx.Err() == nil {
		host := hosts[0]
		hosts = hosts[1:]
		if asked[host] {
			continue
		}
		asked[host] = true
		via := m.detour(host)
		err := m.attempt(ctx, step, host, via, patience, call)
		hint, again := retryable(err)
		if i := slices.Index(silent, hint); i >= 0 && isUp(m.maps(), hint) {
			silent, host = slices.Delete(silent, i, i+1), hint
			err = m.attempt(ctx, step, host, via, patience, call)
			hint, again = retryable(err)
		} else if ashlar.Is(err, ashlar.Unavailable) {
			silent = append(silent, host)
		}
		if !again {
			m.remember(step.Shard, host)
			return true, err
		}
		last = err
		if hint != 0 {
			hosts = append([]ashlar.HostID{hint}, hosts...)
		}
	}
	m.forget(step.Shard)
	return false, last
}

// attempt calls host, through via if that is another one.
func (m *Meta) attempt(ctx context.Context, step wire.Step, host, via ashlar.HostID, patience time.Duration, call func(context.Context, meta.Calls) error) error {
	s, err := m.dial(via)
	if err != nil {
		return ashlar.E("meta: dial", "host="+via.String(), ashlar.Unavailable, err)
	}
	if via != host {
		s = wire.BindRelay(s, host)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	step.Host = host
	tell := wire.RecorderOf(ctx).Begin(step)
	err = call(ctx, meta.CallsOf(s))
	if m.hosts != nil && ashlar.Is(err, ashlar.Unavailable) && !errors.Is(ctx.Err(), context.Canceled) {
		m.hosts.suspect(via)
	}
	if _, again := retryable(err); again {
		tell.End(err)
	} else { // an answer, if not always the one that was hoped for
		tell.End(nil)
	}
	return err
}

// retryable reports whether another attempt may help, and who is said to lead.
func retryable(err error) (hint ashlar.HostID, again bool) {
	if err == nil {
		return 0, false
	}
	var leader *wire.NotLeader
	if errors.As(err, &leader) {
		return leader.Hint, true
	}
	var none *wire.NoReplica
	if errors.As(err, &none) {
		return 0, true
	}
	kind := ashlar.KindOf(err)
	return 0, kind == ashlar.Unavailable || kind == ashlar.Busy
}

// checkMapped fails with Unavailable unless the map has the shard. Rows can name a shard that the map
// lacks: the map may lag, or the placement quorum may have been restored from an older copy.
func checkMapped(op string, tm *topology.Map, shard ashlar.ShardID) error {
	if !tm.Formed() {
		return ashlar.E(op, "", ashlar.Unavailable, errors.New("the cluster is not formed yet"))
	}
	if int(shard) >= len(tm.Shards) {
		return ashlar.E(op, "", ashlar.Unavailable, fmt.Errorf("the cluster map has no shard %d: see ashlar status", shard))
	}
	return nil
}

// candidates lists the hosts to ask: who led last, then the replicas on hosts
// that are up in the map's order, then the others.
func (m *Meta) candidates(op string, shard ashlar.ShardID) ([]ashlar.HostID, error) {
	tm := m.maps()
	if err := checkMapped(op, tm, shard); err != nil {
		return nil, err
	}
	var first, up, rest []ashlar.HostID
	m.mu.Lock()
	if leader, ok := m.mu.leaders[shard]; ok {
		first = append(first, leader)
	}
	m.mu.Unlock()
	for _, r := range tm.Shards[shard].All() {
		if h := tm.Host(r.Host); h != nil && h.State == topology.HostUp {
			up = append(up, r.Host)
		} else {
			rest = append(rest, r.Host)
		}
	}
	return append(append(first, up...), rest...), nil
}

func (m *Meta) remember(shard ashlar.ShardID, host ashlar.HostID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.leaders[shard] = host
}

func (m *Meta) forget(shard ashlar.ShardID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.mu.leaders, shard)
}
