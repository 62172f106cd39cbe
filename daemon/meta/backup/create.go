package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/namekey"
	"ashlar/placement/topology"
)

const (
	// freezeHold is how long a shard waits at most for the others.
	freezeHold = 3 * time.Second
	// pinRounds is how often the moment is tried for; between two rounds leaders
	// have time to settle.
	pinRounds = 10
	pinPause  = 500 * time.Millisecond
	// callMax bounds one call to one host.
	callMax = 10 * time.Second
	// renewEvery is well below the two minutes for which hosts keep a pinned state that nobody reads.
	renewEvery = 20 * time.Second
)

// Cluster is how the shards are reached.
type Cluster struct {
	// Maps returns the newest map, Dial the Shards of a host.
	Maps func() *topology.Map
	Dial func(ashlar.HostID) (wire.Shards, error)
}

// Create writes a backup of all shards as of one moment. It is encrypted if the cluster has a names key.
func Create(ctx context.Context, c Cluster, out io.Writer) (Info, error) {
	return create(ctx, c, out, func(*taking, Info) error { return nil })
}

// create calls pinned before it writes anything.
func create(ctx context.Context, c Cluster, out io.Writer, pinned func(*taking, Info) error) (Info, error) {
	m := c.Maps()
	if !m.Formed() {
		return Info{}, ashlar.E("backup: create", "", ashlar.Unavailable, errors.New("the cluster is not formed"))
	}
	t := &taking{c: c, m: m, token: ashlar.RequestID(ashlar.NewID())}
	defer t.release()
	err := t.moment(ctx)
	info := Info{ID: ashlar.NewID(), Shards: len(t.m.Shards), Map: t.m.Clone(), Created: t.created}
	info.Map.Restore = topology.Restore{}
	if info.Map.Alerts != "" { // not every backup is encrypted
		info.Map.Alerts = topology.AlertsWithheld
	}
	if !t.m.Restore.Created.IsZero() { // what is kept now stays so after a restore
		info.Map.Restore.Created = topology.KeepAll
	}
	if err != nil {
		return info, ashlar.E("backup: create", "", ashlar.KindOf(err), err)
	}
	if info.Lock, err = lockOf(t.m); err != nil {
		return info, err
	}
	defer t.keepPinned(ctx)()
	if err := pinned(t, info); err != nil {
		return info, err
	}
	info.Rows, err = t.write(ctx, t.newWriter(out, info.ID), info)
	return info, err
}

// newWriter returns a writer that encrypts if the cluster has a names key.
func (t *taking) newWriter(out io.Writer, backup ashlar.ID) *writer {
	w := newWriter(out)
	w.crypter = crypter{namekey.New(t.m.NamesKey()), backup}
	return w
}

// taking is a backup in the making.
type taking struct {
	c         Cluster
	m         *topology.Map
	token     ashlar.RequestID
	at        []ashlar.HostID // who leads each shard
	index     []uint64        // as of which its state is kept
	followers [][]follower    // that were asked to keep it too
	created   time.Time
	marker    *marker // only for an Upload
}

// moment freezes all shards, keeps their states, and thaws them.
func (t *taking) moment(ctx context.Context) error {
	var last error
	for range pinRounds {
		if added := len(t.m.Shards) - len(t.at); added > 0 {
			t.at, t.index = append(t.at, make([]ashlar.HostID, added)...), append(t.index, make([]uint64, added)...)
			t.followers = append(t.followers, make([][]follower, added)...)
		}
		err := t.each(ctx, t.freeze)
		if err == nil {
			t.created = time.Now().UTC().Round(0)
			err = t.each(ctx, t.pin)
		}
		thaw, cancel := context.WithTimeout(context.WithoutCancel(ctx), callMax)
		_ = t.each(thaw, t.step(wire.BackupThaw)) // those that it does not reach thaw by themselves
		cancel()
		if err == nil && len(t.c.Maps().Shards) > len(t.at) {
			err = ashlar.E("backup", "", ashlar.Busy, errors.New("shards are being added"))
		}
		if err == nil {
			return nil
		}
		last = err
		if ashlar.Sleep(ctx, pinPause) != nil {
			return errors.Join(ctx.Err(), last)
		}
		t.m = t.c.Maps()
	}
	return last
}

// each runs do for all shards at once.
func (t *taking) each(ctx context.Context, do func(context.Context, ashlar.ShardID) error) error {
	errs := make([]error, len(t.at))
	var wg sync.WaitGroup
	for i := range t.at {
		wg.Go(func() { errs[i] = do(ctx, ashlar.ShardID(i)) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (t *taking) call(ctx context.Context, host ashlar.HostID, req wire.BackupRequest) (wire.BackupReply, error) {
	s, err := t.c.Dial(host)
	if err != nil {
		return wire.BackupReply{}, err
	}
	req.Token = t.token
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	return s.Backup(ctx, req)
}

// freeze asks the replicas of a shard until its leader has frozen it.
func (t *taking) freeze(ctx context.Context, shard ashlar.ShardID) error {
	var last error
	for _, r := range t.m.Shards[shard].All() {
		_, err := t.call(ctx, r.Host, wire.BackupRequest{Shard: shard, Step: wire.BackupFreeze, Hold: freezeHold})
		if err == nil {
			t.at[shard] = r.Host
			return nil
		}
		last = err
	}
	return fmt.Errorf("shard %d: %w", shard, last)
}

func (t *taking) pin(ctx context.Context, shard ashlar.ShardID) error {
	for try := 1; ; try++ {
		reply, err := t.call(ctx, t.at[shard], wire.BackupRequest{Shard: shard, Step: wire.BackupPin})
		t.index[shard] = reply.Index
		if err != nil || !t.pinFollowers(ctx, shard) || try == pinTries {
			return err
		}
	}
}

// step is a call to the host that was frozen, if one was.
func (t *taking) step(s wire.BackupStep) func(context.Context, ashlar.ShardID) error {
	return func(ctx context.Context, shard ashlar.ShardID) error {
		if t.at[shard] == 0 {
			return nil
		}
		_, err := t.call(ctx, t.at[shard], wire.BackupRequest{Shard: shard, Step: s})
		return err
	}
}

func (t *taking) keepPinned(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() { t.renew(ctx) })
	return func() { cancel(); renewer.Wait() }
}

// behindAll is the start of an empty page.
var behindAll = bytes.Repeat([]byte{0xff}, 8)

// renew keeps the pinned states until ctx ends, however slow other shards or the destination are.
// It reads an empty page of each, which hosts of every release count as use.
func (t *taking) renew(ctx context.Context) {
	tick := ashlar.PollTicker(ctx, renewEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		_ = t.each(ctx, func(ctx context.Context, shard ashlar.ShardID) error { // export reports a state that is gone
			t.tellHolders(ctx, wire.BackupRequest{Shard: shard, Step: wire.BackupExport, Start: behindAll})
			return nil
		})
	}
}

func (t *taking) release() {
	ctx, cancel := context.WithTimeout(context.Background(), callMax)
	defer cancel()
	_ = t.each(ctx, func(ctx context.Context, shard ashlar.ShardID) error { // what is not reached is forgotten after a while
		t.tellHolders(ctx, wire.BackupRequest{Shard: shard, Step: wire.BackupRelease})
		return nil
	})
}
