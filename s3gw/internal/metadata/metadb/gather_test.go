package metadb

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
)

// slowShard notes how many rows each transaction writes.
type slowShard struct {
	meta.Store
	takes time.Duration

	mu    sync.Mutex
	sizes []int
}

func (s *slowShard) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	s.mu.Lock()
	s.sizes = append(s.sizes, len(txn.Puts)+len(txn.Deletes))
	s.mu.Unlock()
	time.Sleep(s.takes)
	return s.Store.Commit(ctx, shard, txn)
}

func TestWhichWritesShareATransaction(t *testing.T) {
	put := func(key string, valueBytes int) meta.Txn {
		return meta.Txn{Puts: []meta.Put{{Key: []byte(key), Value: make([]byte, valueBytes)}}}
	}
	large := put("a", sharedBytesMax-2)
	large.Deletes = [][]byte{[]byte("d")}
	reader := put("b", 0)
	reader.Conds = []meta.Cond{{Key: []byte("a"), Kind: meta.CondExists}}
	for name, c := range map[string]struct {
		writes []meta.Txn
		apart  time.Duration
		sizes  []int
	}{
		"those that come together":          {[]meta.Txn{put("a", 0), put("b", 0), put("c", 0)}, 1, []int{3}},
		"those that come during a commit":   {[]meta.Txn{put("a", 0), put("b", 0), put("c", 0)}, 3 * gatherFor, []int{1, 2}},
		"those that fit":                    {[]meta.Txn{put("a", sharedBytesMax-2), put("b", 0), put("c", 0)}, 1, []int{2, 1}},
		"deletions count for the size":      {[]meta.Txn{large, put("b", 0)}, 1, []int{2, 1}},
		"not two of one row":                {[]meta.Txn{put("a", 0), put("a", 0)}, 1, []int{1, 1}},
		"not one that depends on the other": {[]meta.Txn{put("a", 0), reader}, 1, []int{1, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &slowShard{Store: metatest.NewModel(), takes: time.Second}
			db, pt := New(s, nil, nil, nil), Partition{Shared: NewSharedCommits()}
			var writes sync.WaitGroup
			for _, txn := range c.writes {
				writes.Go(func() {
					if err := db.CommitIn(t.Context(), pt, &txn); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
				time.Sleep(c.apart)
			}
			writes.Wait()
			if !slices.Equal(s.sizes, c.sizes) {
				t.Errorf("%s: the transactions write %v rows, want %v", name, s.sizes, c.sizes)
			}
		})
	}
}

func TestWriteThatWasGivenUpJoinsNoTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowShard{Store: metatest.NewModel()}
		db, pt, first := New(s, nil, nil, nil), Partition{Shared: NewSharedCommits()}, make(chan error)
		go func() { first <- db.CommitIn(t.Context(), pt, &meta.Txn{Puts: []meta.Put{{Key: plainRows[0]}}}) }()
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		err := db.CommitIn(ctx, pt, &meta.Txn{Puts: []meta.Put{{Key: plainRows[1]}}})
		if failure := <-first; failure != nil || !errors.Is(err, context.Canceled) || !slices.Equal(s.sizes, []int{1}) {
			t.Errorf("the results are %v and %v, and the transactions write %v rows", failure, err, s.sizes)
		}
	})
}

func TestNothingIsSentBeforeItMayBe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowShard{Store: metatest.NewModel()}
		m := &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
		db, txn := New(s, func() *topology.Map { return m }, nil, nil), &meta.Txn{Puts: []meta.Put{{Key: plainRows[0]}}}
		if err := db.Commit(t.Context(), 1, txn); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("on a shard that the map lacks: %v", err)
		}
		rejection, ended := errors.New("rejected"), false
		db.BeforeDirectoryCommit = func(context.Context, *meta.Txn) (func(), error) { return func() { ended = true }, rejection }
		if err := db.Commit(t.Context(), DirectoryShard, txn); err != rejection || len(s.sizes) > 0 {
			t.Errorf("%d transactions were sent: %v", len(s.sizes), err)
		}
		rejection = nil
		if err := db.Commit(t.Context(), DirectoryShard, txn); err != nil || !ended {
			t.Errorf("the end of the commit is announced: %t, %v", ended, err)
		}
	})
}

type unreadableShard struct{ meta.Store }

func (unreadableShard) Get(context.Context, ashlar.ShardID, []byte) (meta.Row, error) {
	return meta.Row{}, ashlar.E("test", "", ashlar.Unavailable, nil)
}

// Only the row can tell whether the first attempt has written it.
func TestRejectedRepetitionIsUnknownWhileItsRowCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &troubledShard{Store: unreadableShard{metatest.NewModel()}, script: []incident{responseLost, idsForgotten}}
		err := New(s, nil, nil, nil).Commit(t.Context(), DirectoryShard, &meta.Txn{
			Conds: []meta.Cond{{Key: objectRow, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: objectRow}},
		})
		if _, unknown := errors.AsType[*UnknownError](err); !unknown {
			t.Error(err)
		}
	})
}
