package changefeed

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// IdleLook is how often the feeds of a shard are checked on behalf of their idle readers.
const IdleLook = time.Second

// idleReaders lets all idle readers of a shard share one scan.
type idleReaders struct {
	mu      sync.Mutex
	byShard map[ashlar.ShardID]*idleShard
	workers map[ashlar.ShardID]int // that run, idle or not
}

func (i *idleReaders) addWorkers(shard ashlar.ShardID, n int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.workers == nil {
		i.workers = map[ashlar.ShardID]int{}
	}
	i.workers[shard] += n
}

func (i *idleReaders) stretch(shard ashlar.ShardID, interval time.Duration) time.Duration {
	i.mu.Lock()
	defer i.mu.Unlock()
	return job.Stretch(interval, i.workers[shard])
}

// IdleInterval lengthens a worker's polling interval in a shard with very many subscriptions, so
// that their total cost is bounded. It may run beside Save.
func (u *Subscription) IdleInterval(normal time.Duration) time.Duration {
	return u.Feed.Service.idle.stretch(u.Feed.Bucket.Partition(u.Partition).Shard, normal)
}

type idleShard struct {
	readers map[*idleReader]bool // guarded by idleReaders.mu
	stop    context.CancelFunc
}

type idleReader struct {
	counter string // the key of the feed's counter
	version uint64
	wake    context.CancelFunc
}

// Await returns when the partition has changes after a cursor, the reader's setting or subscription
// has changed, or the limit has passed. It may return early. Waiting costs no request for each
// partition. Unlike the other methods it may run beside Save.
func (u *Subscription) Await(ctx context.Context, after Cursor, limit time.Duration) {
	s, pt, name := u.Feed.Service, u.Feed.Bucket.Partition(u.Partition), u.Reader.GetName()
	key := pt.Series(row.KindChange, s.restored(after.Epoch))
	r, err := s.DB.GetIn(ctx, pt, key)
	if err != nil || r == nil {
		return
	}
	if last, err := metadb.Counter(r); err != nil || uint64(last) != after.Seq {
		return
	}
	// These are read after the counter, because Wake touches the counter after they change.
	b, err := s.Catalog.LookupFresh(ctx, u.Feed.Bucket.Name)
	if err != nil || !bytes.Equal(b.Setting(name), u.Feed.Bucket.Setting(name)) {
		return
	}
	if m, _, err := s.readSubscription(ctx, pt, name); err != nil || m.Reader.GetId() != u.Reader.GetId() {
		return
	}
	ctx, wake := context.WithTimeout(ctx, limit)
	defer wake()
	w := &idleReader{string(key), r.Version, wake}
	s.addIdle(pt.Shard, w)
	defer s.removeIdle(pt.Shard, w)
	<-ctx.Done()
}

// WakeReaders ends Await for the readers of a bucket, on all gateways, by touching the counter of each feed.
func (s *Service) WakeReaders(ctx context.Context, b *catalog.Bucket) {
	_ = b.EachPartition(func(pt metadb.Partition) error {
		if rules, err := s.Catalog.ReadRules(ctx, pt); err == nil && rules.Feed != nil {
			key := pt.Series(row.KindChange, rules.Feed.Id)
			_ = s.DB.CommitIn(ctx, pt, &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondExists}}, Adds: []meta.Add{{Key: key}}})
		}
		return nil // a failure must not keep the other partitions' readers waiting
	})
}

// addIdle registers a reader, and starts the shard's poller if it is the first.
func (s *Service) addIdle(shard ashlar.ShardID, w *idleReader) {
	s.idle.mu.Lock()
	defer s.idle.mu.Unlock()
	if s.idle.byShard == nil {
		s.idle.byShard = map[ashlar.ShardID]*idleShard{}
	}
	if s.idle.byShard[shard] == nil {
		ctx, stop := context.WithCancel(context.Background())
		i := &idleShard{readers: map[*idleReader]bool{}, stop: stop}
		s.idle.byShard[shard] = i
		go s.pollIdle(ctx, shard, i)
	}
	s.idle.byShard[shard].readers[w] = true
}

// removeIdle stops the poller with the last reader.
func (s *Service) removeIdle(shard ashlar.ShardID, w *idleReader) {
	s.idle.mu.Lock()
	defer s.idle.mu.Unlock()
	i := s.idle.byShard[shard]
	delete(i.readers, w)
	if len(i.readers) == 0 {
		i.stop()
		delete(s.idle.byShard, shard)
	}
}

func (s *Service) pollIdle(ctx context.Context, shard ashlar.ShardID, i *idleShard) {
	for ashlar.Sleep(ctx, s.idle.stretch(shard, IdleLook)) == nil {
		s.idle.mu.Lock()
		readers := slices.Collect(maps.Keys(i.readers))
		s.idle.mu.Unlock()
		versions, err := s.counterVersions(ctx, shard)
		for _, w := range readers {
			if err == nil && versions[w.counter] != w.version {
				w.wake()
			}
		}
	}
}

// counterVersions returns the row versions of the counters of all feeds of a shard.
func (s *Service) counterVersions(ctx context.Context, shard ashlar.ShardID) (map[string]uint64, error) {
	versions := map[string]uint64{}
	// The number of every change begins with a zero byte, so one seek skips a feed's changes.
	req := meta.ScanRequest{
		Start: []byte{row.KindChange}, End: []byte{row.KindChange + 1}, KeysOnly: true,
		Collapse: []meta.Collapse{{Delim: []byte{0}, From: row.SeriesBytes}},
	}
	for r, err := range s.DB.On(shard).Rows(ctx, req) {
		if err != nil {
			return nil, err
		}
		if len(r.Key) == row.SeriesBytes {
			versions[string(r.Key)] = r.Version
		}
	}
	return versions, nil
}
