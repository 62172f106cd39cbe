package placement_test

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/placement"
)

// rebuildPatience allows for several members that join one after the other.
const rebuildPatience = 2 * patience

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// slowTest runs a test with real members beside others.
func slowTest(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
}

// until waits for a condition, and meanwhile starts members again as Main does.
func (q *quorum) until(what string, ok func() bool) {
	q.t.Helper()
	for deadline := time.Now().Add(rebuildPatience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			q.t.Fatalf("timed out: %s", what)
		}
		for _, i := range q.running() {
			if q.members[i].Err() != nil {
				m, err := q.members[i].StartAgain(context.Background())
				check(q.t, err)
				q.members[i] = m
			}
		}
	}
}

func (q *quorum) running() (which []int) {
	for i, m := range q.members {
		if m != nil {
			which = append(which, i)
		}
	}
	return which
}

func (q *quorum) startTogether(which ...int) {
	q.t.Helper()
	errs := make([]error, len(q.members))
	var all sync.WaitGroup
	for _, i := range which {
		all.Go(func() { q.members[i], errs[i] = placement.Start(context.Background(), q.configs[i]) })
	}
	all.Wait()
	check(q.t, errors.Join(errs...))
}

// put stores one more key, and returns the index of an entry that is not earlier.
func (q *quorum) put() (index uint64) {
	q.t.Helper()
	key := rand.Text()
	q.until("a key is written", func() bool {
		ctx, cancel := context.WithTimeout(q.t.Context(), 2*time.Second)
		defer cancel()
		for _, i := range q.running() {
			if m := q.members[i]; m.Leads() && m.Put(ctx, key) == nil {
				index = m.Commit()
				return true
			}
		}
		return false
	})
	q.written = append(q.written, key)
	return index
}

// fill makes the members take a snapshot, and drop the beginning of their logs.
func (q *quorum) fill() {
	q.t.Helper()
	q.until("the log is filled", func() bool { return q.members[q.leader()].Fill(q.t.Context()) == nil })
	q.put()
}

// write stores a key, and waits until the running members remember that all of them have it.
func (q *quorum) write() {
	q.t.Helper()
	index := q.put()
	for _, i := range q.running() {
		for _, j := range q.running() {
			q.until("the members remember the write", func() bool { return q.members[i].Remembers(q.configs[j].Name, index) })
		}
	}
	q.converges()
}

// converges waits until all running members vote and have exactly the written keys.
func (q *quorum) converges() {
	q.t.Helper()
	q.until("all members vote and have the written keys", func() bool {
		return !slices.ContainsFunc(q.running(), func(i int) bool {
			return !q.members[i].Votes() || !slices.Equal(q.members[i].Keys(q.t.Context()), q.written)
		})
	})
}

// image copies the directories of members. A stopped image interrupts them.
func (q *quorum) image(stopped bool, which ...int) map[int]string {
	q.t.Helper()
	if stopped {
		for _, i := range which {
			q.members[i].Stop()
		}
	}
	images := map[int]string{}
	for _, i := range which {
		for err := fs.ErrNotExist; err != nil; { // a running member renames and removes files
			images[i] = q.t.TempDir()
			if err = os.CopyFS(images[i], os.DirFS(q.configs[i].Dir)); !errors.Is(err, fs.ErrNotExist) {
				check(q.t, err)
			}
		}
	}
	if stopped {
		q.startTogether(which...)
		q.converges()
	}
	return images
}

// restore replaces the directories of members, which stay stopped.
func (q *quorum) restore(images map[int]string) {
	q.t.Helper()
	q.kill(slices.DeleteFunc(q.running(), func(i int) bool { return images[i] == "" })...)
	for i, image := range images {
		q.lose(i)
		check(q.t, os.CopyFS(q.configs[i].Dir, os.DirFS(image)))
	}
}

// kept counts the directories and stores that a member has renamed.
func (q *quorum) kept(i int) int {
	found, err := filepath.Glob(filepath.Join(q.configs[i].Dir, "etcd", "*-replaced-*"))
	check(q.t, err)
	return len(found)
}

// rebuilt demands that exactly these members have renamed their directories.
func (q *quorum) rebuilt(which ...int) {
	q.t.Helper()
	for i, cfg := range q.configs {
		if kept := q.kept(i); kept > 0 != slices.Contains(which, i) {
			q.t.Errorf("%s has kept %d directories", cfg.Name, kept)
		}
	}
}
