package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// tellEvery is how many failures there are for each that is logged as a warning.
const tellEvery = 100

// Run keeps the map up to date until ctx ends, then returns nil. A member that
// is lost, or has no leader, is replaced by the next.
func (c *Client) Run(ctx context.Context) error {
	rounds := 0 // in a row, in which no member served
	for i, n := rand.IntN(len(c.members())), 1; ctx.Err() == nil; i, n = i+1, n+1 {
		members := c.members()
		m := members[i%len(members)]
		started := time.Now()
		err := c.watch(ctx, m)
		if ctx.Err() != nil {
			break
		}
		if time.Since(started) > silenceTimeout {
			rounds = 0
		}
		if explained := c.identity.Explain(err); explained != err && n%tellEvery == 1 {
			c.log.Warn("a placement member does not accept calls", "member", m.addr, "error", explained)
		}
		c.log.Debug("placement member lost", "member", m.addr, "error", err)
		ashlar.Sleep(ctx, ashlar.PollPause(ctx, retrying.Pause(rounds)))
		if n%len(members) == 0 {
			rounds++
		}
	}
	return nil
}

// watch follows one member until that fails or falls silent.
func (c *Client) watch(ctx context.Context, m member) error {
	const op = "placement: watch"
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(silenceTimeout, func() {
		cancel(ashlar.E(op, m.addr, ashlar.Unavailable, context.DeadlineExceeded))
	})
	defer silence.Stop()
	defer c.noteContact(contact{})
	f, err := c.follow(ctx, m, c.HostID() == 0) // hosts do not use Disturbances
	if err != nil {
		return ashlar.E(op, m.addr, wire.Kind(err), err)
	}
	for {
		if err := f.next(); err != nil {
			return ashlar.E(op, m.addr, wire.Kind(err), err)
		}
		silence.Reset(silenceTimeout)
		c.noteContact(contact{at: time.Now(), cluster: f.cluster, epoch: f.epoch})
		if !proto.Equal(f.told, c.describe()) {
			return ashlar.E(op, m.addr, ashlar.Stale, errors.New("the certificate or a link has changed, and the quorum is to know"))
		}
	}
}

// feed is what one member sends of the map.
type feed struct {
	c      *Client
	from   member
	stream wire.Placement_WatchClient
	have   []byte        // the map that its changes belong to, encoded
	told   *wire.Service // who we said to be

	// cluster and epoch are those of the last change that it sent.
	cluster ashlar.ClusterID
	epoch   ashlar.Epoch
}

// follow asks a member for what is newer than the map that there is. With again, it asks for that
// map too, as an empty change: only that tells a member that has it from one with an older map.
func (c *Client) follow(ctx context.Context, m member, again bool) (*feed, error) {
	told := c.describe()
	c.mu.Lock()
	have, req := c.mu.encoded, &wire.WatchRequest{Changes: true, Service: told}
	if c.mu.current != nil {
		req.Epoch = uint64(c.mu.current.Epoch)
	}
	c.mu.Unlock()
	if again && have != nil && req.Epoch > 0 {
		req.Epoch--
	}
	req.Sum = wire.Sum(have)
	stream, err := m.Watch(ctx, req)
	return &feed{c: c, from: m, stream: stream, have: have, told: told}, err
}

// next takes one message in: a map, what changed in it, or a mere sign of life.
func (f *feed) next() error {
	reply, err := f.stream.Recv()
	if err != nil {
		return err
	}
	f.c.compareClock(f.from.addr, reply.GetClockUnixNanos())
	if addrs := reply.GetMembers(); len(addrs) > 0 {
		f.c.learnMembers(addrs)
	}
	switch {
	case reply.GetChange() != nil:
		err = f.change(reply.GetChange())
	case reply.GetMap() != nil:
		var m *topology.Map
		if m, err = wire.ToMap(reply.GetMap()); err == nil {
			f.c.take(m, nil)
		}
	}
	if err != nil {
		f.c.log.Error("placement map rejected", "member", f.from.addr, "error", err)
	}
	return err
}

func (f *feed) change(change *wire.MapChange) error {
	encoded, err := wire.Apply(change, f.have)
	if err == nil {
		var m *topology.Map
		if m, err = wire.Decode(encoded); err == nil {
			f.have, f.cluster, f.epoch = encoded, m.Cluster, m.Epoch
			f.c.take(m, encoded)
			return nil
		}
	}
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.c.mu.encoded = nil // the next member sends a whole map
	return err
}

// Refresh asks all members for their maps at once and takes the newest. It
// returns when a majority has answered, or all that can; the error is that of
// the last member if none did. It is for callers that were refused as stale
// and want to know at once rather than when Run hears of it.
func (c *Client) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel() // ends the calls that still run
	members := c.members()
	results := make(chan error, len(members))
	for _, m := range members {
		go func() { results <- c.fetch(ctx, m) }() // ends with ctx
	}
	answered := 0
	var last error
	for range members {
		if err := <-results; err != nil {
			last = err
		} else if answered++; answered > len(members)/2 {
			return nil
		}
	}
	if answered > 0 {
		return nil
	}
	return last
}

// fetch takes the map that one member holds if it is newer.
func (c *Client) fetch(ctx context.Context, m member) error {
	f, err := c.follow(ctx, m, false)
	if err == nil {
		err = f.next()
	}
	if err != nil {
		return ashlar.E("placement: refresh", m.addr, wire.Kind(err), err)
	}
	if c.isBehind() {
		return ashlar.E("placement: refresh", m.addr, ashlar.Unavailable, ErrUnmigrated)
	}
	return nil
}

func (c *Client) epoch() uint64 {
	if m := c.Map(); m != nil {
		return uint64(m.Epoch)
	}
	return 0
}
