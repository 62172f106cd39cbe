package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// followerMax bounds how long a slow follower extends the freeze, in each of pinTries.
	followerMax = 200 * time.Millisecond
	pinTries    = 3
	// pageMax is how long a page is retried. Hosts keep an unread state for as long.
	pageMax = 2 * time.Minute
)

// parallelism is the number of shards that are worked on at once. Each needs about 15 MiB.
func parallelism(m *topology.Map) int {
	hosts := 0
	if m != nil {
		hosts = len(m.Hosts)
	}
	return min(max(2*hosts, 4), 64)
}

// follower is a host that may have pinned a shard's state.
type follower struct {
	host  ashlar.HostID
	index uint64 // of that state; 0 if unknown
}

// pinFollowers has the followers of a frozen shard pin the state that its leader has pinned.
// The backup does not depend on them. It reports whether one was ahead, by a transaction that was
// in flight at the freeze.
func (t *taking) pinFollowers(ctx context.Context, shard ashlar.ShardID) bool {
	ctx, cancel := context.WithTimeout(ctx, followerMax)
	defer cancel()
	replicas := t.m.Shards[shard].Replicas
	followers := make([]follower, 0, len(replicas))
	var wg sync.WaitGroup
	for _, r := range replicas {
		if h := t.m.Host(r.Host); r.Host == t.at[shard] || h == nil || h.State != topology.HostUp {
			continue
		}
		followers = append(followers, follower{host: r.Host})
		f := &followers[len(followers)-1]
		wg.Go(func() {
			req := wire.BackupRequest{Shard: shard, Step: wire.BackupPinFollower, Start: binary.LittleEndian.AppendUint64(nil, uint64(r.ID))}
			for range (ashlar.Backoff{Min: time.Millisecond, Max: followerMax / 8}).Attempts(ctx) {
				if reply, err := t.call(ctx, r.Host, req); err != nil || reply.Index >= t.index[shard] {
					f.index = reply.Index
					return
				}
			}
		})
	}
	wg.Wait()
	t.followers[shard] = followers
	return slices.ContainsFunc(followers, func(f follower) bool { return f.index > t.index[shard] })
}

// tellHolders sends a request to all hosts that may have pinned its shard, and ignores failures.
func (t *taking) tellHolders(ctx context.Context, req wire.BackupRequest) {
	var wg sync.WaitGroup
	for _, f := range append([]follower{{host: t.at[req.Shard]}}, t.followers[req.Shard]...) {
		if f.host != 0 {
			wg.Go(func() { _, _ = t.call(ctx, f.host, req) })
		}
	}
	wg.Wait()
}

// write exports the pinned states, and returns the number of rows.
func (t *taking) write(ctx context.Context, w *writer, info Info) (uint64, error) {
	if err := w.begin(info, versionFor(info.Map)); err != nil {
		return 0, err
	}
	return t.writeRest(ctx, w, newShardReaders(info.Shards))
}

// writeRest exports the rows that follow those in the stream, and ends it.
func (t *taking) writeRest(ctx context.Context, w *writer, written []shardReader) (uint64, error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelism(t.m))
	turn := make(chan struct{}, 1) // a lock; not a mutex, because a write to a remote destination can hold it for long
	emit := func(frame []byte, after shardReader) error {
		turn <- struct{}{}
		done, err := t.writeFrame(w, frame, after)
		<-turn
		for _, shard := range done {
			t.tellHolders(ctx, wire.BackupRequest{Shard: shard, Step: wire.BackupRelease}) // a pinned state holds disk space
		}
		return err
	}
	var rows atomic.Uint64
	for shard := range ashlar.ShardID(len(written)) {
		if written[shard].ended {
			rows.Add(written[shard].rows)
			continue
		}
		g.Go(func() error {
			n, err := t.export(ctx, written[shard], w.crypter, emit)
			if err != nil {
				return ashlar.E("backup: create", fmt.Sprintf("shard=%d", shard), ashlar.KindOf(err), err)
			}
			rows.Add(n)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	err := w.end(rows.Load())
	if err == nil && t.marker != nil {
		err = t.marker.upload.Flush() // while the states are still pinned
	}
	return rows.Load(), err
}

// writeFrame writes a frame of a shard, and returns the shards that no continuation will read again.
func (t *taking) writeFrame(w *writer, frame []byte, after shardReader) (done []ashlar.ShardID, err error) {
	switch err := w.write(frame); {
	case err != nil:
		return nil, err
	case t.marker != nil:
		return t.marker.advance(w, after)
	case after.ended:
		return []ashlar.ShardID{after.shard}, w.w.Flush()
	}
	return nil, nil
}

// export copies the rest of the pinned state of a shard.
func (t *taking) export(ctx context.Context, written shardReader, c crypter, emit func(frame []byte, after shardReader) error) (uint64, error) {
	shard, n, rest := written.shard, written.rows, meta.ScanRequest{}
	if n > 0 {
		rest.Start = append(written.last, 0)
	}
	encode := (&pageEncoder{crypter: c}).frame
	for page, err := range t.pinned(shard).Pages(ctx, rest) {
		if err == nil && len(page.Rows) > 0 {
			n += uint64(len(page.Rows))
			err = emit(encode(shard, page.Rows), shardReader{shard: shard, rows: n, last: bytes.Clone(page.Rows[len(page.Rows)-1].Key)})
		}
		if err != nil {
			return n, err
		}
	}
	return n, emit(encodeFrame(frameEnd, numbered(shard, n)), shardReader{shard: shard, rows: n, ended: true})
}

// holders returns the hosts that have pinned the same state of a shard, its leader first.
func (t *taking) holders(shard ashlar.ShardID) []ashlar.HostID {
	hosts := []ashlar.HostID{t.at[shard]}
	for _, f := range t.followers[shard] {
		if f.index != 0 && f.index == t.index[shard] {
			hosts = append(hosts, f.host)
		}
	}
	return hosts
}

// pinned reads the pinned state of a shard. A page that fails is requested from the next host that has it.
func (t *taking) pinned(shard ashlar.ShardID) meta.Scanner {
	hosts := t.holders(shard)
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		began := time.Now()
		for range (ashlar.Backoff{Min: 50 * time.Millisecond, Max: 5 * time.Second}).Attempts(ctx) {
			host := hosts[0]
			reply, err := t.call(ctx, host, wire.BackupRequest{Shard: shard, Step: wire.BackupExport, Start: req.Start})
			if err == nil && reply.Index != 0 && reply.Index != t.index[shard] {
				err = ashlar.E("backup", "", ashlar.Stale, fmt.Errorf("host %v has pinned another state: start the backup again", host))
			}
			if err == nil {
				return reply.Page, nil
			}
			hosts = hosts[1:]
			if ashlar.Is(err, ashlar.Unavailable) || ashlar.Is(err, ashlar.Busy) {
				hosts = append(hosts, host)
			}
			if len(hosts) == 0 || time.Since(began) > pageMax {
				return meta.ScanPage{}, err
			}
		}
		return meta.ScanPage{}, context.Cause(ctx)
	}
}
