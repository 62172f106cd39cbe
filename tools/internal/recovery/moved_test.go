package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/journalread"
)

// recordedCommit is what a transaction has changed in a shard. Step is the word of the script that caused it.
type recordedCommit struct {
	shard   ashlar.ShardID
	step    string
	changes []meta.Put
}

// recorder is the metadata of a real gateway, whose transactions then become the histories of a cluster.
type recorder struct {
	meta.Store
	mu      sync.Mutex
	step    string
	rows    [2]map[string][]byte
	commits []recordedCommit
}

func (r *recorder) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.Store.Commit(ctx, shard, txn); err != nil {
		return err
	}
	before, after := r.rows[shard], map[string][]byte{}
	for stored, err := range meta.Shard(r.Store, shard).Rows(ctx, meta.ScanRequest{Start: []byte{1}, End: []byte{0xff}}) {
		if err != nil {
			return err
		}
		after[string(stored.Key)] = stored.Value
	}
	c := recordedCommit{shard: shard, step: r.step}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))))) {
		if !bytes.Equal(before[key], after[key]) {
			c.changes = append(c.changes, meta.Put{Key: []byte(key), Value: after[key]})
		}
	}
	if r.rows[shard] = after; len(c.changes) > 0 {
		r.commits = append(r.commits, c)
	}
	return nil
}

type emptyBody struct{ *strings.Reader }

func (emptyBody) Bytes() int64                      { return 0 }
func (emptyBody) Algorithm() string                 { return "" }
func (emptyBody) Sums() ([16]byte, *store.Checksum) { return [16]byte{}, nil }

// record plays a script on the bucket "m", which begins on shard 0. "+k" writes a key and "-k" deletes it, ">1" moves
// the first partition to a shard, "split" splits it, and "versions" enables those. "#" changes shard 1 apart from the bucket.
func record(t *testing.T, script string) (commits []recordedCommit) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m, r := t.Context(), newCluster(t).m, &recorder{Store: metatest.NewModel()}
		m.PartitionsMove, m.PartitionsMoved = true, true
		s := store.New(r, nil, func() *topology.Map { return m }, store.Options{})
		defer s.Close()
		shards := m.Shards
		m.Shards = shards[:1]
		must(t, s.CreateBucketWith(ctx, "me", "m", "", store.BucketOptions{Slots: 1}))
		m.Shards = shards
		b, err := s.HeadBucket(ctx, "m")
		must(t, err)
		for word := range strings.FieldsSeq(script) {
			time.Sleep(time.Second)
			switch r.step = word; word[0] {
			case '+':
				_, err = s.PutObject(ctx, &store.PutRequest{Bucket: "m", Key: word[1:]}, emptyBody{strings.NewReader("")})
			case '-':
				_, err = s.DeleteObject(ctx, "m", word[1:], "", "me", store.Conditions{})
			case '>':
				err = errors.Join(s.MovePartition(ctx, "m", 0, ashlar.ShardID(word[1]-'0')), s.Relocate(ctx, b.ID))
			case 's':
				err = errors.Join(s.SplitPartition(ctx, "m", 0), s.Relocate(ctx, b.ID))
			case '#':
				err = r.Commit(ctx, 1, &meta.Txn{ID: ashlar.RequestID{1}, Puts: []meta.Put{{Key: []byte("U#"), Value: []byte{1}}}})
			case 'v':
				err = s.SetVersioning(ctx, "m", store.VersioningEnabled)
			}
			must(t, err)
		}
		commits = r.commits
	})
	return commits
}

// replayCommits makes the commits the histories of the cluster. Shard 0 serves, and the journal of shard 1 lacks
// those for which lost is true.
func (c *cluster) replayCommits(commits []recordedCommit, lost func(i int) bool) {
	c.now, c.m.PartitionsMoved = time.Now().Add(time.Hour), true
	for i, commit := range commits {
		h := c.histories[commit.shard]
		apply := func() {
			for _, change := range commit.changes {
				h.apply(change)
			}
		}
		if commit.shard == 1 && lost(i) {
			h.unjournaled(apply)
		} else {
			apply()
		}
	}
	c.directory.serve()
}

func (c *cluster) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return c.stores[shard].Get(ctx, shard, key)
}

func (c *cluster) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return c.stores[shard].Scan(ctx, shard, req)
}

func (c *cluster) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return c.stores[shard].Commit(ctx, shard, txn)
}

// listedVersions returns the key of each version that a gateway finds in the bucket "m".
func (c *cluster) listedVersions() (keys []string) {
	s := store.New(c, nil, func() *topology.Map { return c.m }, store.Options{})
	defer s.Close()
	page, err := s.ListVersions(c.Context(), store.VersionsRequest{Bucket: "m", Max: store.ListMax})
	must(c.T, err)
	for _, v := range page.Objects {
		keys = append(keys, v.Key)
	}
	return keys
}

// A gap begins and ends anywhere in a step. All other steps are kept, so the bucket must be as the script left it.
func TestAGapInASplitLosesNoObject(t *testing.T) {
	for _, test := range []struct{ name, script, step, want string }{
		{"from a shard that serves", "+a +b +c >1 -b +c +d", ">1", "a c d"},
		{"to a shard that serves", ">1 +a +b >0 -b +d #", ">0", "a d"},
		{"within the shard", ">1 +a +b +c +d +e +f split -b -e +g #", "split", "a c d f g"},
		{"with versions", "versions +a +a +b >1 +a", ">1", "a a a b"},
		{"at the end of the journal", "+a +b >1", ">1", "a b"},
		{"before another split", "+a +b +c +d >1 -b split -c #", ">1", "a d"},
	} {
		commits := record(t, test.script)
		var ofStep []int
		for i, commit := range commits {
			if commit.shard == 1 && commit.step == test.step {
				ofStep = append(ofStep, i)
			}
		}
		if len(ofStep) == 0 {
			t.Errorf("%s: the step does not change shard 1", test.name)
		}
		// The gaps at its beginning, at its end, and of one commit.
		for n, i := range ofStep {
			gaps := [][]int{ofStep[:n+1], ofStep[n:], {i}}
			for _, gap := range slices.CompactFunc(gaps, slices.Equal) {
				withCluster(t, fmt.Sprint(test.name, gap), func(c *cluster) {
					c.replayCommits(commits, func(i int) bool { return slices.Contains(gap, i) })
					report := c.mustRun(command{accept: true})
					if got := strings.Join(c.listedVersions(), " "); got != test.want || report.Shards[0].Exact {
						c.Errorf("the bucket has %q, want %q. The losses are %q", got, test.want, report.Losses)
					}
				})
			}
		}
	}
}

// The shard serves, and the source's journal has a new checkpoint, when the recovery is repeated.
func TestAnInterruptedRecoveryKeepsMovedObjectsAndTheirLoss(t *testing.T) {
	commits := record(t, "+a +b >1 -b")
	for _, test := range []struct {
		name      string
		interrupt func(c *cluster)
	}{
		{"before its findings are saved", func(c *cluster) { must(c.T, obstruct(c.path(findingsFile))) }},
		{"before it adds them", func(c *cluster) { c.failAfter("imported 1", "get") }},
		{"after it has added them", func(c *cluster) { c.failNext("finish") }},
	} {
		withCluster(t, test.name, func(c *cluster) {
			c.replayCommits(commits, func(i int) bool { return commits[i].step == ">1" })
			test.interrupt(c)
			if _, err := c.run(command{accept: true}); err == nil || c.m.Restore.Unfinished.ID.IsZero() {
				c.Fatalf("the recovery ends with %v, and the map names %+v", err, c.m.Restore.Unfinished)
			}
			for _, obstacle := range c.files(findingsFile + "/obstacle") {
				must(c.T, os.RemoveAll(filepath.Dir(obstacle)))
			}
			c.directory.trim().checkpoint()
			report := c.mustRun(command{})
			expectLines(c.T, "losses", report.Losses, "the journal is damaged", "bucket m: 1 object versions were taken from the source")
			if got := c.listedVersions(); !slices.Equal(got, []string{"a"}) || len(c.files("recovered-history-*")) > 0 || !c.m.Restore.Unfinished.ID.IsZero() {
				c.Errorf("the bucket has %q, and %q are left", got, c.files("*"))
			}
		})
	}
}

func TestMovedObjectsAreGivenUpOnlyWithConsent(t *testing.T) {
	commits := record(t, "+a >1")
	withCluster(t, "", func(c *cluster) {
		c.replayCommits(commits, func(i int) bool { return commits[i].step == ">1" })
		c.interruptAt(beforeAdding)
		file := c.files("*-repair-*.rows")[0]
		must(c.T, os.Remove(file))
		c.mustReject(command{}, file+" is missing")
		losses := c.mustRun(command{accept: true}).Losses
		expectLines(c.T, "losses", losses[:1], file+" is missing")
	})
}

// The fork is saved before the quorum gets a newer map, which can drop the replica that shows it.
func TestSplitsAreRepairedOnceAForkOfTheDirectoryIsSaved(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		delete(c.stores, 0)
		own := c.directory.put("@ann").snapshot()
		c.directory.put("@bob")
		own.lead().remove("@ann").replicaOn(1)
		c.objects.serve()
		c.m.PartitionsMoved = true
		c.saveNewerMap()
		c.interruptAt("adopt")
		_, damage, err := (&Run{WorkDir: c.workDir}).loadRepairs(c.m, &Report{})
		if err != nil || !damage.Forked || c.m.Restore.Unfinished.ID.IsZero() {
			c.Errorf("the damage is %+v, and the map names %+v: %v", damage, c.m.Restore.Unfinished, err)
		}
	})
}

func TestChangesOfAKeyAreGroupedOnDisk(t *testing.T) {
	dir := t.TempDir()
	s := byKey{journalread.NewSorter(journalread.Options{TempDir: dir})}
	defer s.Close()
	const keys, changes = 10, 200
	for n := range changes {
		key := row.Slot{Slot: uint8(n % 3)}.Object(fmt.Sprint(n % keys))
		must(t, s.add(rowChange{Row: meta.Row{Key: key, Value: make([]byte, 100*ashlar.KiB)}, number: n}))
	}
	if files, err := os.ReadDir(dir); len(files) == 0 {
		t.Errorf("all changes are in memory: %v", err)
	}
	group := 0
	must(t, s.each(func(all []rowChange) error {
		for i, c := range all {
			if c.number != group+i*keys || len(all) != changes/keys {
				t.Fatalf("of %d changes of key %d, change %d has the number %d", len(all), group, i, c.number)
			}
		}
		group++
		return nil
	}))
	if group != keys {
		t.Errorf("%d keys, want %d", group, keys)
	}
}
