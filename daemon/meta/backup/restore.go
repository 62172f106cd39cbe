package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/internal/journaling"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// importersMax bounds the transactions under way in a shard, importBytes and importRows
	// the size of one. A restore that continues relies on the same sizes.
	importersMax = 8
	importBytes  = 1 * ashlar.MiB
	importRows   = 2000

	// leaderMax bounds the wait for the quorum's leader, which is asked for every leaderPause.
	leaderMax   = 30 * time.Second
	leaderPause = 250 * time.Millisecond
	// replicasMax bounds the wait for the first leader of shard 0.
	replicasMax = 2 * time.Minute
	// eventKind begins the keys of queued events (s3gw/store/row.KindEvent). Their versions order
	// them, so they are imported in the order of their keys.
	eventKind = 'q'
)

// Import writes the rows of a stream into the shards of a cluster whose map was
// taken from it and that counts as importing. Writing the same stream again is
// safe, and skips what the shards have already. At the end it counts: every
// shard must hold as many rows as the stream.
// Rows get new versions: nobody knows the old ones any more.
// A shard that has served since an earlier import of this restore is left as it is.
func Import(ctx context.Context, c Cluster, in io.Reader) (Info, error) {
	return importAll(ctx, c, in, false)
}

// importing returns the shards of a cluster that is being restored.
func (c Cluster) importing() meta.Store {
	// For us, and nobody else, the cluster is formed.
	maps := func() *topology.Map {
		m := c.Maps()
		if m == nil || !m.Restore.Importing {
			return m
		}
		open := *m
		open.Restore.Importing = false
		return &open
	}
	var store meta.Store = client.NewMeta(maps, c.Dial)
	if m := c.Maps(); m != nil {
		store = wire.BindImport(store, m.Restore.Run)
	}
	return store
}

func importAll(ctx context.Context, c Cluster, in io.Reader, amended bool) (Info, error) {
	im := &importer{store: c.importing(), restoring: c.Maps(), amended: amended, room: make(chan struct{}, 2*parallelism(c.Maps()))}
	im.ctx, im.cancel = context.WithCancelCause(ctx)
	defer im.cancel(nil)
	counts := map[ashlar.ShardID]uint64{}
	info, err := Read(in, Visitor{Unlock: WithKey(c.Maps().NamesKey()), Rows: im.rows, End: func(shard ashlar.ShardID, n uint64) error {
		counts[shard] = n
		return nil
	}})
	im.wg.Wait()
	if cause := context.Cause(im.ctx); cause != nil {
		return info, cause
	}
	if err != nil {
		return info, err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelism(c.Maps()))
	for shard, want := range counts {
		g.Go(func() error { return im.count(ctx, shard, want) })
	}
	return info, g.Wait()
}

// ImportShard writes rows into a shard that the map has as being imported by run. Writing the
// same rows again is safe. At the end it counts them.
func ImportShard(ctx context.Context, c Cluster, shard ashlar.ShardID, run ashlar.ID, rows Source) error {
	im := &importer{store: wire.BindImport(client.NewMeta(c.Maps, c.Dial), run), room: make(chan struct{}, importersMax)}
	im.ctx, im.cancel = context.WithCancelCause(ctx)
	defer im.cancel(nil)
	n, err := rows.pages(shard, func(page []meta.Row) error { return im.rows(shard, page) })
	im.wg.Wait()
	if err = cmp.Or(context.Cause(im.ctx), err); err != nil {
		return err
	}
	return im.count(ctx, shard, n)
}

type importer struct {
	store  meta.Store
	ctx    context.Context
	cancel context.CancelCauseFunc
	room   chan struct{}
	wg     sync.WaitGroup
	shards map[ashlar.ShardID]*shardImport

	restoring *topology.Map // nil for the import of a single shard
	// amended says that an Amendment has changed shard 0, after an earlier import was complete.
	amended bool
}

type shardImport struct {
	slots chan struct{}
	wg    sync.WaitGroup
	// writing is set from the first transaction that no earlier run has committed.
	writing atomic.Bool
}

func (im *importer) shard(id ashlar.ShardID) *shardImport {
	if im.shards == nil {
		im.shards = map[ashlar.ShardID]*shardImport{}
	}
	if im.shards[id] == nil {
		im.shards[id] = &shardImport{slots: make(chan struct{}, importersMax)}
	}
	return im.shards[id]
}

// served reports whether a shard has rows that are newer than the backup, because the placement quorum
// has gone back to a time during the restore, or because of an amendment.
func (im *importer) served(ctx context.Context, shard ashlar.ShardID) (bool, error) {
	if im.amended && shard == 0 {
		return true, nil
	}
	if im.restoring == nil {
		return false, nil
	}
	return journaling.Begun(ctx, im.store, im.restoring, shard)
}

// commit skips a transaction whose last row the shard has. So the shards themselves hold the position
// of a restore, and it cannot outlive them.
func (im *importer) commit(shard ashlar.ShardID, s *shardImport, txn *meta.Txn) error {
	if !s.writing.Load() {
		last := txn.Puts[len(txn.Puts)-1]
		page, err := im.store.Scan(im.ctx, shard, meta.ScanRequest{Start: last.Key, Limit: 1})
		if err != nil || len(page.Rows) == 1 && bytes.Equal(page.Rows[0].Key, last.Key) && bytes.Equal(page.Rows[0].Value, last.Value) {
			return err
		}
		if served, err := im.served(im.ctx, shard); served || err != nil {
			return err
		}
		s.writing.Store(true)
	}
	return im.store.Commit(im.ctx, shard, txn)
}

// rows cuts rows into transactions, some of which are under way at a time.
func (im *importer) rows(shard ashlar.ShardID, rows []meta.Row) error {
	s := im.shard(shard)
	for len(rows) > 0 {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: make([]meta.Put, 0, min(len(rows), importRows))}
		sum, n := 0, 0
		for n < len(rows) && n < importRows && sum < importBytes {
			txn.Puts = append(txn.Puts, meta.Put{Key: rows[n].Key, Value: rows[n].Value})
			sum += len(rows[n].Key) + len(rows[n].Value)
			n++
		}
		rows = rows[n:]
		for _, slots := range []chan struct{}{s.slots, im.room} {
			select {
			case slots <- struct{}{}:
			case <-im.ctx.Done():
				return context.Cause(im.ctx)
			}
		}
		s.wg.Add(1)
		im.wg.Go(func() {
			defer func() { <-im.room; <-s.slots; s.wg.Done() }()
			if err := im.commit(shard, s, txn); err != nil {
				im.cancel(ashlar.E("backup: import", fmt.Sprintf("shard=%d", shard), ashlar.KindOf(err), err))
			}
		})
		if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return len(p.Key) > 0 && p.Key[0] == eventKind }) {
			if s.wg.Wait(); im.ctx.Err() != nil {
				return context.Cause(im.ctx)
			}
		}
	}
	return nil
}

func (im *importer) count(ctx context.Context, shard ashlar.ShardID, want uint64) error {
	var got uint64
	for page, err := range meta.Shard(im.store, shard).Pages(ctx, meta.ScanRequest{KeysOnly: true}) {
		if err != nil {
			return err
		}
		got += uint64(len(page.Rows))
	}
	if got != want {
		if served, err := im.served(ctx, shard); served || err != nil {
			return err
		}
		return ashlar.E("backup: import", fmt.Sprintf("shard=%d", shard), ashlar.Corrupt,
			fmt.Errorf("%d rows where the backup has %d", got, want))
	}
	return nil
}

// Place is what a restore needs of the placement quorum.
type Place interface {
	Restore(ctx context.Context, backup, run ashlar.ID, created time.Time, m *topology.Map) error
	Restored(ctx context.Context, backup ashlar.ID) error
	Wait(ctx context.Context, ok func(*topology.Map) bool) (*topology.Map, error)
	Map() *topology.Map
}

// Restore brings a backup back into a cluster that has nothing: it reads the
// stream once to the end to check it, gives the map to the quorum, waits until
// the expected hosts have joined on their disks and the shards have replicas,
// writes the rows, and lets the cluster serve. Adopted, if set, is called when the
// quorum has the map: from then on hosts can start. A restore that was broken off
// is done again with the same stream. Kind Denied: the cluster is not empty.
func Restore(ctx context.Context, place Place, dial func(ashlar.HostID) (wire.Shards, error),
	open func() (io.ReadCloser, error), adopted func() error) (Info, error) {
	return RestoreAmended(ctx, place, dial, open, adopted, nil, nil)
}

// Amendment changes rows of shard 0 after all rows are imported, and before the cluster serves.
type Amendment interface {
	// Begun reports whether Apply has changed any row in this run of the restore.
	Begun(ctx context.Context, rows meta.Store, run ashlar.ID) (bool, error)
	// Apply is called again if the restore is interrupted.
	Apply(ctx context.Context, rows meta.Store, run ashlar.ID, backup Info) error
}

// RestoreAmended is Restore with an amendment, and with the key of an encrypted backup. Both may be nil.
func RestoreAmended(ctx context.Context, place Place, dial func(ashlar.HostID) (wire.Shards, error),
	open func() (io.ReadCloser, error), adopted func() error, amendment Amendment, unlock Unlock) (Info, error) {
	info, err := readAll(open, func(r io.Reader) (Info, error) { return Read(r, Visitor{Unlock: unlock}) })
	if err != nil {
		return info, err
	}
	run := ashlar.NewID()
	if err := atLeader(ctx, func() error { return place.Restore(ctx, info.ID, run, info.Created, info.Map) }); err != nil {
		return info, err
	}
	if adopted != nil {
		if err := adopted(); err != nil {
			return info, err
		}
	}
	ours := func(m *topology.Map) bool { return m.Laid() && m.Restore.Backup == info.ID }
	m, err := place.Wait(ctx, ours)
	if err != nil {
		return info, err
	}
	cluster, amended := Cluster{Maps: place.Map, Dial: dial}, false
	if amendment != nil {
		// This is the first call to the new replicas, which may still have to start and elect a leader.
		for began := time.Now(); ; {
			amended, err = amendment.Begun(ctx, cluster.importing(), m.Restore.Run)
			if !ashlar.Is(err, ashlar.Unavailable) || time.Since(began) > replicasMax || ashlar.Sleep(ctx, leaderPause) != nil {
				break
			}
		}
		if ashlar.Is(err, ashlar.Unavailable) {
			err = fmt.Errorf("metadata shard 0 does not respond: check that the daemons run, and run the command again: %w", err)
		}
		if err != nil {
			return info, err
		}
	}
	if _, err := readAll(open, func(r io.Reader) (Info, error) {
		// Before the first row: a later run would take the rows of another backup for its own.
		var head bytes.Buffer
		again := newReader(io.TeeReader(r, &head))
		if err := again.head(unlock); err != nil {
			return info, err
		}
		if again.info.ID != info.ID {
			return info, corrupt("the backup was replaced during the restore: run it again with backup %v, or start over with an empty placement quorum", info.ID)
		}
		return importAll(ctx, cluster, io.MultiReader(&head, r), amended)
	}); err != nil {
		return info, err
	}
	if amendment != nil {
		if err := amendment.Apply(ctx, cluster.importing(), m.Restore.Run, info); err != nil {
			return info, err
		}
	}
	return info, atLeader(ctx, func() error { return place.Restored(ctx, info.ID) })
}

// atLeader repeats a call while the quorum is unavailable, as it is just after its members have started.
func atLeader(ctx context.Context, call func() error) error {
	for began := time.Now(); ; {
		err := call()
		if !ashlar.Is(err, ashlar.Unavailable) {
			return err
		}
		if time.Since(began) > leaderMax {
			return fmt.Errorf("the placement quorum has had no leader for %v: start its members, and run the command again: %w", leaderMax, err)
		}
		if ashlar.Sleep(ctx, ashlar.PollPause(ctx, leaderPause)) != nil {
			return err
		}
	}
}

func readAll(open func() (io.ReadCloser, error), read func(io.Reader) (Info, error)) (Info, error) {
	f, err := open()
	if err != nil {
		return Info{}, err
	}
	defer f.Close()
	return read(f)
}
