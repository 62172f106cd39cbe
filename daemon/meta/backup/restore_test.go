package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// errRejected is of a kind that nobody retries.
var errRejected = ashlar.E("test", "", ashlar.Denied, errors.New("injected"))

// emptyCluster is the quorum, the only host and the backup file of a restore. It notes their steps, and fails
// one of them, counted from 1. Calls of the shards take a second.
type emptyCluster struct {
	wire.Shards
	t       *testing.T
	store   meta.Store
	stream  []byte
	failing int

	mu      sync.Mutex
	m       *topology.Map
	steps   []string
	txnRows []int
	open    int
}

func newEmptyCluster(t *testing.T) *emptyCluster {
	stream, info, _ := image(t)
	info.Map.Restore = topology.Restore{Run: ashlar.ID{3}}
	return &emptyCluster{t: t, store: metatest.NewModel(), stream: stream, m: info.Map}
}

func (c *emptyCluster) step(name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps = append(c.steps, name)
	if len(c.steps) == c.failing {
		return errRejected
	}
	return nil
}

func (c *emptyCluster) Map() *topology.Map { return c.m }

func (c *emptyCluster) Restore(_ context.Context, backup, run ashlar.ID, _ time.Time, m *topology.Map) error {
	c.m = m.Clone()
	c.m.Restore = topology.Restore{Backup: backup, Run: run, Importing: true}
	return c.step("restore")
}

func (c *emptyCluster) Wait(_ context.Context, ok func(*topology.Map) bool) (*topology.Map, error) {
	other := c.m.Clone()
	other.Restore.Backup = ashlar.ID{}
	if !ok(c.m) || ok(other) || ok(nil) {
		c.t.Error("the restore does not wait for the map of its backup")
	}
	return c.m, c.step("wait")
}

func (c *emptyCluster) Restored(context.Context, ashlar.ID) error { return c.step("restored") }

func (c *emptyCluster) dial(ashlar.HostID) (wire.Shards, error) { return c, nil }

func (c *emptyCluster) call(ctx context.Context, name string) error {
	if run := meta.OptionsOf(ctx).Import; run != c.m.Restore.Run {
		c.t.Errorf("a %s of run %v", name, run)
	}
	time.Sleep(time.Second)
	return c.step(name)
}

func (c *emptyCluster) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if err := c.call(ctx, "scan"); err != nil {
		return meta.ScanPage{}, err
	}
	return c.store.Scan(ctx, shard, req)
}

func (c *emptyCluster) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return c.store.Get(ctx, shard, key)
}

func (c *emptyCluster) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if err := c.call(ctx, "commit"); err != nil {
		return err
	}
	c.mu.Lock()
	c.txnRows = append(c.txnRows, len(txn.Puts))
	c.mu.Unlock()
	return c.store.Commit(ctx, shard, txn)
}

func (c *emptyCluster) Close() error { c.open--; return nil }

func (c *emptyCluster) restore() error {
	_, err := Restore(c.t.Context(), c, c.dial, func() (io.ReadCloser, error) {
		if err := c.step("open"); err != nil {
			return nil, err
		}
		c.open++
		return struct {
			io.Reader
			io.Closer
		}{bytes.NewReader(c.stream), c}, nil
	}, func() error { return c.step("adopted") })
	return err
}

func (c *emptyCluster) importShard(rows []meta.Row) error {
	return ImportShard(c.t.Context(), Cluster{c.Map, c.dial}, 0, c.m.Restore.Run, func(_ ashlar.ShardID, fn func(meta.Row) error) error {
		for _, row := range rows {
			if err := fn(row); err != nil {
				return err
			}
		}
		return c.step("source")
	})
}

func (c *emptyCluster) wantRows(shard ashlar.ShardID, want []meta.Row) {
	c.t.Helper()
	page, err := c.store.Scan(c.t.Context(), shard, meta.ScanRequest{})
	if err != nil || !slices.EqualFunc(page.Rows, want, func(a, b meta.Row) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }) {
		c.t.Errorf("shard %d has %v: %v", shard, page.Rows, err)
	}
}

func TestRestoreReportsEveryFailureAndCanBeRepeated(t *testing.T) {
	for failing, steps := 0, 0; failing <= steps; failing++ {
		synctest.Test(t, func(t *testing.T) {
			c := newEmptyCluster(t)
			c.failing = failing
			if failing > 0 {
				if err := c.restore(); !errors.Is(err, errRejected) || failing < steps && slices.Contains(c.steps, "restored") {
					t.Errorf("step %d of %v fails: %v", failing, c.steps, err)
				}
			}
			c.failing, c.steps = 0, nil
			if err := c.restore(); err != nil || c.open != 0 {
				t.Fatalf("after step %d has failed: %v, and %d files are open", failing, err, c.open)
			}
			if !slices.Equal(c.steps[:5], []string{"open", "restore", "adopted", "wait", "open"}) || slices.Index(c.steps, "restored") != len(c.steps)-1 {
				t.Errorf("steps %v", c.steps)
			}
			_, _, rows := image(t)
			for shard, want := range rows {
				c.wantRows(shard, want)
			}
			steps = max(steps, len(c.steps))
		})
	}
}

func TestImportOfAShardReportsEveryFailureAndCanBeRepeated(t *testing.T) {
	rows := []meta.Row{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte{eventKind}, Value: []byte("2")}}
	for failing := 1; failing <= 4; failing++ { // the source, the look for an earlier run, the commit, the count
		synctest.Test(t, func(t *testing.T) {
			c := newEmptyCluster(t)
			c.failing = failing
			if err := c.importShard(rows); !errors.Is(err, errRejected) {
				t.Errorf("step %d of %v fails: %v", failing, c.steps, err)
			}
			if err := c.importShard(rows); err != nil {
				t.Errorf("after step %d has failed: %v", failing, err)
			}
			c.wantRows(0, rows)
		})
	}
}

func TestAShardWithOtherRowsThanTheBackupDoesNotServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		if err := c.importShard([]meta.Row{{Key: []byte("stray")}}); err != nil {
			t.Fatal(err)
		}
		if err := c.restore(); !ashlar.Is(err, ashlar.Corrupt) || slices.Contains(c.steps, "restored") {
			t.Errorf("%v after %v", err, c.steps)
		}
	})
}

func TestADamagedBackupIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		intact := c.stream
		c.stream = intact[:len(intact)-1]
		if err := c.restore(); !ashlar.Is(err, ashlar.Corrupt) || len(c.steps) != 1 {
			t.Errorf("restore: %v after %v", err, c.steps)
		}
		if _, err := Import(t.Context(), Cluster{c.Map, c.dial}, bytes.NewReader(c.stream)); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("import: %v", err)
		}
		_, err := Restore(t.Context(), c, c.dial, func() (io.ReadCloser, error) {
			file := io.NopCloser(bytes.NewReader(intact))
			intact = nil
			return file, nil
		}, nil)
		if !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("the file is empty when it is read again: %v", err)
		}
	})
}

// A restore that continues skips transactions, so their bounds must never change.
func TestImportCutsTransactionsAtFixedSizes(t *testing.T) {
	const keyBytes = 6
	for _, tc := range []struct {
		rows, rowBytes int
		want           []int
	}{
		{2001, keyBytes, []int{1, 2000}},
		{3, ashlar.MiB / 2, []int{1, 2}},
		{4, ashlar.MiB/2 - 1, []int{1, 3}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newEmptyCluster(t)
			rows := make([]meta.Row, tc.rows)
			for i := range rows {
				rows[i] = meta.Row{Key: fmt.Appendf(nil, "%0*d", keyBytes, i), Value: make([]byte, tc.rowBytes-keyBytes)}
			}
			im := c.importer()
			err := im.rows(0, rows)
			im.wg.Wait()
			slices.Sort(c.txnRows)
			if err != nil || !slices.Equal(c.txnRows, tc.want) {
				t.Errorf("%d rows of %d bytes go in transactions of %v: %v", tc.rows, tc.rowBytes, c.txnRows, err)
			}
		})
	}
}

func (c *emptyCluster) importer() *importer {
	im := &importer{store: wire.BindImport(c, c.m.Restore.Run), room: make(chan struct{}, 2*importersMax)}
	im.ctx, im.cancel = context.WithCancelCause(c.t.Context())
	return im
}

// The first transactions look for an earlier run, which takes a second too. Later ones know that there was none.
func TestImportKeepsEightTransactionsOfAShardInFlight(t *testing.T) {
	for txns, want := range map[int]time.Duration{8: 2 * time.Second, 9: 3 * time.Second, 24: 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			im, began := newEmptyCluster(t).importer(), time.Now()
			for i := range txns {
				if err := im.rows(0, []meta.Row{{Key: []byte{byte(i)}}}); err != nil {
					t.Fatal(err)
				}
			}
			im.wg.Wait()
			if time.Since(began) != want {
				t.Errorf("%d transactions take %v", txns, time.Since(began))
			}
		})
	}
}

// A later event would get an earlier version than the one that the next run imports.
func TestImportStopsAtAnEventThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		c.failing = 2
		if err := c.importer().rows(0, []meta.Row{{Key: []byte{eventKind}}}); !errors.Is(err, errRejected) {
			t.Errorf("%v after %v", err, c.steps)
		}
		if err := c.importShard([]meta.Row{{}}); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("a row without a key: %v", err)
		}
	})
}

func TestFourShardsOfOneHostAreCountedAtOnce(t *testing.T) {
	for shards, want := range map[int]time.Duration{4: time.Second, 5: 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c, began := newEmptyCluster(t), time.Now()
			for c.m.Shards = nil; len(c.m.Shards) < shards; c.m.NextReplica++ {
				c.m.Shards = append(c.m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: c.m.NextReplica, Host: 1}}})
			}
			var stream bytes.Buffer
			errWrite := writeVersion1(&stream, Info{Shards: shards, Map: c.m}, func(ashlar.ShardID, func(meta.Row) error) error { return nil })
			if _, err := Import(t.Context(), Cluster{c.Map, c.dial}, &stream); errWrite != nil || err != nil || time.Since(began) != want {
				t.Errorf("%d empty shards take %v: %v, %v", shards, time.Since(began), errWrite, err)
			}
		})
	}
}

func TestTheWaitForALeaderEnds(t *testing.T) {
	for deadline, want := range map[time.Duration]time.Duration{leaderPause / 2: leaderPause / 2, time.Hour: leaderMax + leaderPause} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			began := time.Now()
			if err := atLeader(ctx, func() error { return errInjected }); !errors.Is(err, errInjected) || time.Since(began) != want {
				t.Errorf("with a deadline of %v: %v after %v", deadline, err, time.Since(began))
			}
		})
	}
}

// failingAmendment fails at its first call.
type failingAmendment struct {
	Amendment
	err error
}

func (a failingAmendment) Begun(context.Context, meta.Store, ashlar.ID) (bool, error) {
	return false, a.err
}

func TestOnlyAnUnavailableShardIsSaidNotToRespond(t *testing.T) {
	for _, kind := range []ashlar.Kind{ashlar.Unavailable, ashlar.Denied} {
		synctest.Test(t, func(t *testing.T) {
			c, failure := newEmptyCluster(t), ashlar.E("test", "", kind, errors.New("injected"))
			open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(c.stream)), nil }
			_, err := RestoreAmended(t.Context(), c, c.dial, open, nil, failingAmendment{err: failure}, nil)
			if !errors.Is(err, failure) || strings.Contains(err.Error(), "does not respond") != (kind == ashlar.Unavailable) {
				t.Errorf("%v: %v", kind, err)
			}
		})
	}
}
