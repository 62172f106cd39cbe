package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestVersion3(t *testing.T) {
	_, info, rows := image(t)
	var parts []io.Reader
	for shard := range ashlar.ShardID(2) {
		part := &bytes.Buffer{}
		parts = append(parts, part)
		if err := WriteShard(part, shard, func(_ ashlar.ShardID, fn func(meta.Row) error) (err error) {
			for _, row := range rows[shard] {
				err = fn(row)
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	err := Join(t.Context(), &out, info, parts)
	if err == nil && *rewrite {
		err = os.WriteFile("testdata/v3.backup", out.Bytes(), 0o644)
	}
	golden, errGolden := os.ReadFile("testdata/v3.backup")
	if err != nil || errGolden != nil {
		t.Fatal(err, errGolden)
	}
	for _, stream := range [][]byte{golden, out.Bytes()} { // compressed bytes differ between platforms
		read := map[ashlar.ShardID][]meta.Row{}
		back, err := Read(bytes.NewReader(stream), Visitor{Rows: func(s ashlar.ShardID, r []meta.Row) error {
			read[s] = append(read[s], r...)
			return nil
		}})
		if err != nil || back.Rows != 3 || !reflect.DeepEqual(read, rows) {
			t.Errorf("%v: %v", read, err)
		}
	}
	for i := 0; i < len(golden); i += 3 {
		bad := bytes.Clone(golden)
		bad[i] ^= 1
		for _, stream := range [][]byte{bad, golden[:i]} {
			if _, err := Read(bytes.NewReader(stream), Visitor{}); err == nil {
				t.Errorf("damage at byte %d is not noticed", i)
			}
		}
	}
}

// Version 6 of Ashlar reads backups up to version 4.
func TestBackupHasTheVersionThatItsRowsNeed(t *testing.T) {
	for stored, want := range map[topology.StoredFormats]byte{0: 4, topology.StoresCompression: 4, topology.StoresRateLimits: 5} {
		_, info, _ := image(t)
		info.Map.Stored = stored
		var out bytes.Buffer
		var parts [2]bytes.Buffer
		for shard := range parts {
			if err := WriteShard(&parts[shard], ashlar.ShardID(shard), func(_ ashlar.ShardID, fn func(meta.Row) error) error {
				return fn(meta.Row{Key: []byte("a")})
			}); err != nil {
				t.Fatal(err)
			}
		}
		if err := Join(t.Context(), &out, info, []io.Reader{&parts[0], &parts[1]}); err != nil {
			t.Fatal(err)
		}
		_, rest, _ := bytes.Cut(out.Bytes(), []byte(magic))
		if back, err := Read(bytes.NewReader(out.Bytes()), Visitor{}); err != nil || rest[0] != want || back.Rows != 2 || back.Map.Stored != stored {
			t.Errorf("with %v: version %d, %+v, %v", stored, rest[0], back, err)
		}
	}
}

// paged is a host with ten pages in each shard, which take a second each.
type paged struct {
	wire.Shards
	index uint64
	fail  func(page byte) error
}

func (h paged) Backup(_ context.Context, req wire.BackupRequest) (wire.BackupReply, error) {
	reply, page := wire.BackupReply{Index: h.index}, append(bytes.Clone(req.Start), 0)[0]
	if req.Step != wire.BackupExport || page >= 10 {
		return reply, nil
	}
	time.Sleep(time.Second)
	reply.Page = meta.ScanPage{Rows: []meta.Row{{Key: []byte{page}}}, Next: []byte{page + 1}}
	return reply, h.fail(page)
}

func TestExportContinuesAfterAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		failure  ashlar.Kind
		follower uint64
		version  byte // 0: it fails
		seconds  int
	}{
		"a lost response":          {ashlar.Unavailable, 6, 4, 11},
		"a restart":                {ashlar.Stale, 7, 4, 11},
		"a follower that is ahead": {ashlar.Stale, 8, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, info, _ := image(t)
			m := info.Map
			m.Hosts = append(m.Hosts, topology.Host{ID: 2, Name: "a2", Zone: "a", State: topology.HostUp})
			m.NextHost, m.NextReplica = 3, 5
			for i := range m.Shards {
				m.Shards[i].Replicas = append(m.Shards[i].Replicas, topology.Replica{ID: ashlar.ReplicaID(3 + i), Host: 2})
			}
			var failed atomic.Bool
			hosts := []paged{1: {index: 7, fail: func(page byte) error {
				if page == 5 && !failed.Swap(true) {
					return ashlar.E("test", "", c.failure, nil)
				}
				return nil
			}}, 2: {index: c.follower, fail: func(byte) error { return nil }}}
			var out bytes.Buffer
			began := time.Now()
			_, err := Create(t.Context(), Cluster{func() *topology.Map { return m }, func(id ashlar.HostID) (wire.Shards, error) { return hosts[id], nil }}, &out)
			if (err != nil) != (c.version == 0) {
				t.Fatalf("%s: %v", name, err)
			} else if err != nil {
				return
			}
			version, took := out.Bytes()[5+len(magic)], time.Since(began)
			if got, err := Read(&out, Visitor{}); err != nil || got.Rows != 20 || version != c.version || int(took.Seconds()) != c.seconds {
				t.Errorf("%s: version %d, %d rows in %v: %v", name, version, got.Rows, took, err)
			}
		})
	}
}

func TestImportContinues(t *testing.T) {
	var rows []meta.Row
	for i := range 3 * importRows {
		rows = append(rows, meta.Row{Key: fmt.Appendf(nil, "%c%05d", eventKind, i), Value: []byte("v")})
	}
	store := metatest.NewModel()
	var versions []uint64
	for _, n := range []int{2 * importRows, len(rows)} {
		im := &importer{store: store, room: make(chan struct{}, importersMax)}
		im.ctx, im.cancel = context.WithCancelCause(t.Context())
		err := im.rows(0, rows[:n])
		im.wg.Wait()
		row, errGet := store.Get(im.ctx, 0, rows[importRows].Key)
		if errCount := im.count(im.ctx, 0, uint64(n)); err != nil || errGet != nil || errCount != nil {
			t.Fatal(err, errGet, errCount)
		}
		versions = append(versions, row.Version)
	}
	if versions[0] != versions[1] {
		t.Errorf("a row was written again: versions %v", versions)
	}
}

// emptyQuorum accepts a restore.
type emptyQuorum struct {
	Place
	m *topology.Map
}

func (q emptyQuorum) Map() *topology.Map { return q.m }

func (emptyQuorum) Restore(context.Context, ashlar.ID, ashlar.ID, time.Time, *topology.Map) error {
	return nil
}

func (q emptyQuorum) Wait(context.Context, func(*topology.Map) bool) (*topology.Map, error) {
	return q.m, nil
}

func TestAReplacedBackupReachesNoShard(t *testing.T) {
	_, info, _ := image(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := Restore(ctx, emptyQuorum{m: info.Map}, func(ashlar.HostID) (wire.Shards, error) {
		cancel()
		return nil, ctx.Err()
	}, func() (io.ReadCloser, error) {
		info.ID = ashlar.NewID()
		stream := &bytes.Buffer{}
		return io.NopCloser(stream), writeVersion1(stream, info, func(ashlar.ShardID, func(meta.Row) error) error { return nil })
	}, nil)
	if ctx.Err() != nil || !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("a shard was called: %v; %v", ctx.Err() != nil, err)
	}
}
