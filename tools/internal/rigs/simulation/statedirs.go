package simulation

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/placement/health"
)

// State directories that rot. The data disks keep everything.

// noticeMax is how long the hosts run before the operator acts.
const noticeMax = 15 * time.Second

// allDisksServe reports whether the journal is as complete for the daemons as it is on the disks.
func (w *world) allDisksServe() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(w.disks, func(d *disk) bool { return d.exists() && !d.responds() })
}

// serveUntilRecovered reads every object and sends other requests. The operator recovers the
// shards within seconds, or after the days in which the garbage is collected.
func (w *world) serveUntilRecovered(c choice) {
	w.setPace(fullPace, time.Time{})
	time.Sleep(eventPace)
	w.requests(c.Rand, 4, eventPace)
	w.readAll(0)
	time.Sleep(noticeMax - eventPace)
	w.napWhileStoresCompact(napMax * time.Duration(oneOf(c.Rand, 0, 0, 0, garbageNaps)))
	if !w.over() {
		w.recoverShards()
	}
}

// napWhileStoresCompact lets time pass, but ends early if a compaction meets the damage. Such a store stops writes
// after 24 flushes, and then only the end of its process closes it, which cannot be simulated. Each nap is twice as
// long as the last, so only a few flushes follow the first failure.
func (w *world) napWhileStoresCompact(left time.Duration) {
	errorsBefore := w.storeErrors.Load()
	for d := 5 * time.Minute; left > 0 && w.storeErrors.Load() == errorsBefore; d = min(2*d, napMax) {
		w.nap(d)
		w.setPace(slowPace, time.Time{})
		time.Sleep(afterNap)
		left -= d
	}
}

// readAll reads every object in the background, after a wait. That may fail, but not with a 404.
func (w *world) readAll(after time.Duration) {
	w.mu.Lock()
	objects := len(w.model.objects)
	w.mu.Unlock()
	for i := range objects {
		w.clients.Go(func() {
			_ = ashlar.Sleep(w.ctx, after)
			if o := w.acquire(uint32(i)); o != nil {
				defer w.release(o)
				_ = w.get(o)
			}
		})
	}
}

// stateRots damages a table of a host's metadata store. It may be read at once, or never.
func (w *world) stateRots(c choice) string {
	if !w.intact() {
		return ""
	}
	c.Count = 1
	h := w.chooseHosts(c)[0]
	w.crash(h, 100)
	w.start(h) // opening a store writes its log into a table
	time.Sleep(step)
	w.crash(h, 100)
	w.mu.Lock()
	name, size := largestTable(h.state)
	if name != "" {
		r := rot{name, c.Int64N(size * 3 / 4), nil}
		r.was = r.replace(h.state, nil, rotten)
		h.rots = append(h.rots, r)
	}
	w.mu.Unlock()
	w.start(h)
	if name == "" {
		return h.name + " restarts"
	}
	w.note("%s of %s is damaged", name, h.name)
	w.shardAtRisk = true
	w.serveUntilRecovered(c)
	return h.name
}

// restartDamaged restarts the daemons that have a damaged store and a lost replica.
func (w *world) restartDamaged() {
	shards, _ := w.operator.Shards(w.ctx) // the next round tries again
	for _, h := range w.hosts {
		lost := func(r health.Replica) bool { return r.Host == h.name && r.State == health.ReplicaLost }
		if len(h.rots) > 0 && slices.ContainsFunc(shards, func(s health.Shard) bool { return slices.ContainsFunc(s.Replicas, lost) }) {
			w.stop(h)
			w.start(h)
		}
	}
}

// restartAsAdvised restarts the daemons that the status names for a damaged store, which may have no replica left.
func (w *world) restartAsAdvised() {
	for _, h := range w.hosts {
		advises := func(c health.Code) bool {
			return c.Code == health.ReplicasLost && c.Subject == h.name && strings.Contains(c.Next, "restart")
		}
		if slices.ContainsFunc(w.status.Codes, advises) {
			w.stop(h)
			w.start(h)
		}
	}
}

// endRot repairs the files, so that no damage is first met after the last fault.
func (w *world) endRot() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		for _, r := range slices.Backward(h.rots) {
			r.replace(h.state, rotten, r.was)
		}
	}
}

// rot is a place in a file, and the bytes that belong there.
type rot struct {
	file   string
	offset int64
	was    []byte
}

var rotten = []byte("rotten bytes")

// replace writes to the place if it has the expected bytes, or nothing is expected. It returns what was there.
func (r rot) replace(fs vfs.FS, expected, with []byte) []byte {
	if _, err := fs.Stat(r.file); err != nil {
		return nil
	}
	f, err := fs.OpenReadWrite(r.file, vfs.WriteCategoryUnspecified)
	must(err) // the file is in memory
	defer f.Close()
	was := make([]byte, len(with))
	if _, err := f.ReadAt(was, r.offset); err == nil && (expected == nil || bytes.Equal(was, expected)) {
		_, err = f.WriteAt(bytes.Clone(with), r.offset)
		must(errors.Join(err, f.Sync()))
	}
	return was
}

// largestTable returns a file of the metadata store, or "".
func largestTable(fs vfs.FS) (name string, size int64) {
	dirs, _ := fs.List(stateDir) // a host that never started has none
	for _, dir := range slices.Sorted(slices.Values(dirs)) {
		if !strings.HasPrefix(dir, "meta") || strings.Contains(dir, "damaged") {
			continue
		}
		files, _ := fs.List(fs.PathJoin(stateDir, dir))
		for _, file := range slices.Sorted(slices.Values(files)) {
			path := fs.PathJoin(stateDir, dir, file)
			if info, err := fs.Stat(path); err == nil && strings.HasSuffix(file, ".sst") && info.Size() > size {
				name, size = path, info.Size()
			}
		}
	}
	return name, size
}
