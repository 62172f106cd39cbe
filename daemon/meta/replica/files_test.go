package replica

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar/internal/seedtest"
)

// countingStore has the keys from 0 to before next.
type countingStore struct {
	t    *testing.T
	fs   *vfs.MemFS
	db   *pebble.DB
	next uint64
}

func (s *countingStore) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *countingStore) open() (err error) {
	if err := checkFiles(s.fs, "db"); err != nil {
		return err
	}
	s.db, err = pebble.Open("db", &pebble.Options{
		FS: s.fs, Logger: quiet{}, FormatMajorVersion: pebble.FormatValueSeparation, DisableAutomaticCompactions: true,
	})
	return err
}

func (s *countingStore) work(r *rand.Rand) {
	s.check(s.db.Set(binary.BigEndian.AppendUint64(nil, s.next), nil, pebble.Sync))
	s.next++
	switch r.IntN(4) {
	case 0:
		s.check(s.db.Flush())
	case 1:
		s.check(s.db.Close())
		s.check(s.open())
	}
}

// Whatever is copied over a store, it opens without a gap or counts as damaged.
func TestFilesOfSeveralMoments(t *testing.T) {
	r := seedtest.Rand(t)
	s := &countingStore{t: t, fs: vfs.NewCrashableMem()}
	s.check(s.open())
	var images []*vfs.MemFS
	for range 16 {
		s.work(r)
		s.check(checkFiles(s.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: r}), "db"))
		images = append(images, s.fs.CrashClone(vfs.CrashCloneCfg{}))
	}
	s.check(s.db.Close())
	for later := range images {
		for earlier, archive := range images[:later] {
			mixed := &countingStore{t: t, fs: images[later].CrashClone(vfs.CrashCloneCfg{})}
			names, err := archive.List("db")
			s.check(err)
			for _, name := range slices.Sorted(slices.Values(names)) {
				s.check(vfs.CopyAcrossFS(archive, "db/"+name, mixed.fs, "db/"+name))
			}
			if err = mixed.open(); isDamage(err) {
				continue
			}
			s.check(err)
			it, err := mixed.db.NewIter(nil)
			s.check(err)
			for it.First(); it.Valid() && binary.BigEndian.Uint64(it.Key()) == mixed.next; it.Next() {
				mixed.next++
			}
			if it.Valid() || int(mixed.next) <= earlier {
				t.Errorf("image %d over %d lacks key %d", earlier, later, mixed.next)
			}
			s.check(it.Close())
			s.check(mixed.db.Close())
		}
	}
}
