package striperefs_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// history is a key with a null version, and versions with ids on top of that.
type history struct {
	*Rig
	versions []store.Object // oldest first
}

func newHistory(t testing.TB, versions int) *history {
	h := &history{Rig: BareRig(t.Context())}
	t.Cleanup(h.Close)
	Want(t, h.CreateBucket(h.Ctx, "me", "b", ""), nil)
	h.versions = append(h.versions, h.Put(t, "b", "k", "null"))
	Want(t, h.SetVersioning(h.Ctx, "b", store.VersioningEnabled), nil)
	for n := range versions {
		h.versions = append(h.versions, h.Put(t, "b", "k", Numbered(n)))
	}
	return h
}

// remove deletes a version, and returns its trash entry.
func (h *history) remove(t testing.TB, n int) (entries []trash.Entry) {
	_, err := h.DeleteObject(h.Ctx, "b", "k", h.versions[n].Version, "me", store.Conditions{})
	Want(t, err, nil)
	Want(t, trash.Each(h.Ctx, h.Meta, h.StoredBucket(t, "b").PartitionOf("k").Shard, func(e trash.Entry) {
		if slices.Equal(e.Extents, h.versions[n].Extents) {
			entries = append(entries, e)
		}
	}), nil)
	return entries
}

// readCounter counts the rows that are scanned or asked for, and calls afterScan once.
type readCounter struct {
	meta.Store
	rows      int
	afterScan func()
}

func (c *readCounter) Get(ctx context.Context, id ashlar.ShardID, key []byte) (meta.Row, error) {
	c.rows++
	return c.Store.Get(ctx, id, key)
}

func (c *readCounter) Scan(ctx context.Context, id ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := c.Store.Scan(ctx, id, req)
	c.rows += len(page.Rows)
	if then := c.afterScan; then != nil && req.Start[0] == row.KindObject {
		c.afterScan = nil
		then()
	}
	return page, err
}

func TestCheckingTrashDoesNotReadTheHistory(t *testing.T) {
	var rows, extents []int
	for _, versions := range []int{30, 1000} {
		h := newHistory(t, versions)
		counter := &readCounter{Store: h.Meta}
		around, ok := striperefs.New(counter).VersionsAround(h.Ctx, h.remove(t, 2), time.Time{})
		if !ok || !slices.Contains(around, h.versions[0].Extents[0]) || !slices.Contains(around, h.versions[versions].Extents[0]) {
			t.Errorf("beside %d versions: cleared %t, but the null version and the current one must be among %v", versions, ok, around)
		}
		rows, extents = append(rows, counter.rows), append(extents, len(around))
	}
	if rows[0] != rows[1] || extents[0] != extents[1] {
		t.Errorf("beside 30 and 1,000 versions: %v rows read, %v extents to look up", rows, extents)
	}
}

func TestTrashThatMayBeReferencedIsNotCleared(t *testing.T) {
	h := newHistory(t, 30)
	refs, dead := striperefs.New(h.Meta), h.remove(t, 2)[0]
	upload := h.Upload(t, "k", store.Upload{})
	h.Part(t, "k", upload, 1, "a part", nil)
	var part []ashlar.Extent
	Want(t, refs.Each(h.Ctx, dead.Bucket, "k", nil, func(ref striperefs.Reference) {
		if ref.Upload != "" {
			part = ref.Extents
		}
	}), nil)
	with := func(version []byte, extents []ashlar.Extent) trash.Entry {
		return trash.Entry{Bucket: dead.Bucket, Key: "k", Version: version, Extents: extents}
	}
	old, _ := row.ParseVersionID(h.versions[3].Version)
	written, deadParts := row.VersionID(dead.Version).Time(), []ashlar.Extent{{Write: 1 << 60, Part: 1, Bytes: 1}}
	for name, c := range map[string]struct {
		entry     trash.Entry
		recovered time.Time
		cleared   bool
	}{
		"dead":                           {entry: dead, cleared: true},
		"dead parts":                     {entry: with(dead.Version, deadParts), cleared: true},
		"written long after a recovery":  {dead, written.Add(-24 * time.Hour), true},
		"written around a recovery":      {dead, written.Add(-time.Minute), false},
		"parts, after any recovery":      {with(dead.Version, deadParts), written.Add(-24 * time.Hour), false},
		"of an older release":            {entry: with(nil, dead.Extents)},
		"its version is back":            {entry: with(old[:], h.versions[3].Extents)},
		"the null version has the write": {entry: with(dead.Version, h.versions[0].Extents)},
		"a new version has the write":    {entry: with(dead.Version, h.versions[29].Extents)},
		"a part has the write":           {entry: with(dead.Version, part)},
	} {
		if _, cleared := refs.VersionsAround(h.Ctx, []trash.Entry{c.entry}, c.recovered); cleared != c.cleared {
			t.Errorf("%s: cleared %t", name, cleared)
		}
	}
}

// After a rewrite, the entry may have the last copy of its version.
func TestTheVersionOfAnEntryIsAroundIt(t *testing.T) {
	h := newHistory(t, 30)
	e := h.remove(t, 2)[0]
	id, _ := row.ParseVersionID(h.versions[3].Version)
	e.Version = id[:]
	if around, ok := striperefs.New(h.Meta).VersionsAround(h.Ctx, []trash.Entry{e}, time.Time{}); !ok || !slices.Contains(around, h.versions[3].Extents[0]) {
		t.Errorf("cleared %t, with %v", ok, around)
	}
}

func TestAVersionThatBecomesCurrentDuringTheCheckIsNotMissed(t *testing.T) {
	h := newHistory(t, 30)
	id, _ := row.ParseVersionID(h.versions[3].Version)
	e := trash.Entry{Bucket: h.versions[3].Bucket, Key: "k", Version: id[:], Extents: h.versions[3].Extents}
	racing := &readCounter{Store: h.Meta, afterScan: func() {
		for n := 4; n <= 30; n++ {
			h.remove(t, n)
		}
	}}
	if _, cleared := striperefs.New(racing).VersionsAround(h.Ctx, []trash.Entry{e}, time.Time{}); cleared || racing.afterScan != nil {
		t.Errorf("cleared %t", cleared)
	}
}

// BenchmarkCheckingTrash measures what comes before a version is freed. The daemon looks up the extents on the disks.
func BenchmarkCheckingTrash(b *testing.B) {
	for _, versions := range []int{30, 30_000} {
		b.Run(fmt.Sprintf("versions=%d", versions), func(b *testing.B) {
			h := newHistory(b, versions)
			refs, entries := striperefs.New(h.Meta.Store), h.remove(b, 2)
			runtime.GC()
			before := cpuTime(b)
			for b.Loop() {
				around, ok := refs.VersionsAround(h.Ctx, entries, time.Time{})
				if !ok {
					b.Fatal("the entry is not cleared")
				}
				b.ReportMetric(float64(len(around)), "extents/op")
			}
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	Want(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used), nil)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
