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
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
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
	r.rows[shard] = after
	if len(c.changes) > 0 {
		r.commits = append(r.commits, c)
	}
	return nil
}

type emptyBody struct{ *strings.Reader }

func (emptyBody) Bytes() int64                      { return 0 }
func (emptyBody) Algorithm() string                 { return "" }
func (emptyBody) Sums() ([16]byte, *store.Checksum) { return [16]byte{}, nil }

// record plays a script on the bucket "m", which begins on shard 0. "+k" writes a key and "-k" deletes it. "~k" changes
// the row of its version as a rewrite does, here by a tag. ">1" moves the first partition to a shard, "split" splits it,
// "split1" splits the second, and "begin" only begins a split. "versions" enables those. "#" changes shard 1 apart from
// the bucket, and "!" gives its journal a checkpoint. "range" splits the first partition by range, "gather" moves both
// halves to shard 1, and "merge" merges an empty one.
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
			r.step = word
			switch word[0] {
			case '+':
				_, err = s.PutObject(ctx, &store.PutRequest{Bucket: "m", Key: word[1:]}, emptyBody{strings.NewReader("")})
			case '-':
				_, err = s.DeleteObject(ctx, "m", word[1:], "", "me", store.Conditions{})
			case '~':
				_, err = s.SetTags(ctx, "m", word[1:], "", map[string]string{"changed": "~"})
			case 'b':
				err = s.SplitPartition(ctx, "m", 0)
			case '!':
				r.commits = append(r.commits, recordedCommit{shard: 1, step: word})
			case '>':
				err = errors.Join(s.MovePartition(ctx, "m", 0, ashlar.ShardID(word[1]-'0')), s.Relocate(ctx, b.ID))
			case 's':
				err = errors.Join(s.SplitPartition(ctx, "m", strings.Count(word, "1")), s.Relocate(ctx, b.ID))
			case 'r':
				err = errors.Join(s.SplitPartitionByRange(ctx, "m", 0), s.Relocate(ctx, b.ID))
			case 'g':
				err = errors.Join(s.MovePartition(ctx, "m", 0, 1), s.Relocate(ctx, b.ID), s.MovePartition(ctx, "m", 1, 1), s.Relocate(ctx, b.ID))
			case 'm':
				_, err = s.Spread(ctx, 1<<40)
				err = errors.Join(err, s.Relocate(ctx, b.ID))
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
	c.replayLosing(1, commits, lost)
}

// replayLosing is replayCommits with either shard as the one that does not serve.
func (c *cluster) replayLosing(shard ashlar.ShardID, commits []recordedCommit, lost func(i int) bool) {
	c.now, c.m.PartitionsMoved = time.Now().Add(time.Hour), true
	for i, commit := range commits {
		h := c.histories[commit.shard]
		apply := func() {
			for _, change := range commit.changes {
				h.apply(change)
			}
		}
		switch {
		case commit.step == "!":
			h.trim().checkpoint()
		case commit.shard == shard && lost(i):
			h.unjournaled(apply)
		default:
			apply()
		}
	}
	delete(c.stores, shard)
	c.histories[1-shard].serve()
}

// ofSteps returns the numbers of the commits with which some words of a script change a shard.
func ofSteps(t *testing.T, commits []recordedCommit, shard ashlar.ShardID, words string) (numbers []int) {
	for i, commit := range commits {
		if commit.shard == shard && slices.Contains(strings.Fields(words), commit.step) {
			numbers = append(numbers, i)
		}
	}
	if len(numbers) == 0 {
		t.Fatalf("%q does not change shard %d", words, shard)
	}
	return numbers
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

// onGateway calls fn with a gateway that does not wait for a recovery, and with the id of the bucket "m".
func (c *cluster) onGateway(fn func(s *store.Store, id ashlar.BucketID) error) {
	c.Helper()
	m := c.m.Clone()
	m.PartitionsMove, m.Restore.Unfinished = true, topology.Unfinished{}
	s := store.New(c, nil, func() *topology.Map { return m }, store.Options{})
	defer s.Close()
	b, err := s.HeadBucket(c.Context(), "m")
	must(c.T, err)
	must(c.T, fn(s, b.ID))
}

// listedVersions returns the key of each version that a gateway lists and finds in the bucket "m", and "~" after
// that of a changed one.
func (c *cluster) listedVersions() (keys []string) {
	c.onGateway(func(s *store.Store, _ ashlar.BucketID) error {
		page, err := s.ListVersions(c.Context(), store.VersionsRequest{Bucket: "m", Max: store.ListMax})
		must(c.T, err)
		for _, v := range page.Objects {
			o, err := s.HeadObject(c.Context(), "m", v.Key, "")
			must(c.T, err)
			keys = append(keys, v.Key+o.Tags["changed"])
		}
		return nil
	})
	return keys
}

func (c *cluster) completeSplits() {
	c.Helper()
	c.onGateway(func(s *store.Store, id ashlar.BucketID) error { return s.Relocate(c.Context(), id) })
}

func (c *cluster) expectVersions(want string, report *Report) {
	c.Helper()
	if got := strings.Join(c.listedVersions(), " "); got != want {
		c.Errorf("the bucket has %q, want %q. The losses are %q", got, want, report.Losses)
	}
}

// gapTest is a script whose steps get a gap. All others are kept, so the bucket must be as the script left it.
type gapTest struct{ name, script, steps, want string }

// run tries the gaps at the beginning of the steps, at their end, and of one commit, for each stride-th commit.
func (test gapTest) run(t *testing.T, stride int) {
	commits := record(t, test.script)
	ofStep := ofSteps(t, commits, 1, test.steps)
	for n := 0; n < len(ofStep); n += stride {
		gaps := [][]int{ofStep[:n+1], ofStep[n:], {ofStep[n]}}
		for _, gap := range slices.CompactFunc(gaps, slices.Equal) {
			withCluster(t, fmt.Sprint(test.name, gap), func(c *cluster) {
				c.replayCommits(commits, func(i int) bool { return slices.Contains(gap, i) })
				report := c.mustRun(command{accept: true})
				c.expectVersions(test.want, report)
				if report.Shards[0].Exact {
					c.Error("the recovery is called exact")
				}
			})
		}
	}
}

const sixKeys = "+a +b +c +d +e +f "

func TestAGapInASplitLosesNoObject(t *testing.T) {
	for _, test := range []gapTest{
		{"from a shard that serves", "+a +b +c >1 -b +c +d", ">1", "a c d"},
		{"to a shard that serves", ">1 +a +b >0 -b +d #", ">0", "a d"},
		{"within the shard", ">1 " + sixKeys + "split -b -e +g #", "split", "a c d f g"},
		{"with versions", "versions +a +a +b >1 +a", ">1", "a a a b"},
		{"at the end of the journal", "+a +b >1", ">1", "a b"},
		{"before another split", "+a +b +c +d >1 -b split -c #", ">1", "a d"},
	} {
		test.run(t, integrationtest.Scaled(t, 1, 6))
	}
}

func TestAGapInALaterSplitLeavesTheLatestVersions(t *testing.T) {
	for _, test := range []gapTest{
		{"after a rewrite", sixKeys + ">1 ~a ~b ~c ~d ~e ~f split #", "split", "a~ b~ c~ d~ e~ f~"},
		{"around a rewrite", sixKeys + ">1 ~a ~b ~c ~d ~e ~f split #", ">1 split", "a~ b~ c~ d~ e~ f~"},
		{"after a delete", sixKeys + ">1 -a -b -c -d split #", "split", "e f"},
		{"beside a slot that has deleted the keys", sixKeys + "-a -b -c -d -e -f >1 " + sixKeys + "split #", "split", "a b c d e f"},
		{"from a slot that is used again", ">1 " + sixKeys + "split split1 #", "split", "a b c d e f"},
		{"back to a slot", ">1 +a +b >0 ~a >1again +c", ">0 >1again", "a~ b c"},
		{"before a split has begun", "+a +b >1 -b ! # begin +c", "#", "a c"},
	} {
		test.run(t, 6)
	}
}

// A copy reads a row, and the gap has the replay that gives it its last value.
func TestAGapInAReplayLeavesTheLatestVersion(t *testing.T) {
	commits := record(t, "+a ~a >1 #")
	isObject := func(p meta.Put) bool { return p.Key[0] == row.KindObject }
	objectOf := func(i int) meta.Put { return commits[i].changes[slices.IndexFunc(commits[i].changes, isObject)] }
	copied := slices.IndexFunc(commits, func(c recordedCommit) bool { return c.shard == 1 && slices.ContainsFunc(c.changes, isObject) })
	latest := objectOf(copied)
	for name, earlier := range map[string][]byte{"delete": nil, "row": objectOf(ofSteps(t, commits, 0, "+a")[0]).Value} {
		commits := slices.Insert(slices.Clone(commits), copied+1,
			recordedCommit{1, "earlier", []meta.Put{{Key: latest.Key, Value: earlier}}}, recordedCommit{1, "latest", []meta.Put{latest}})
		withCluster(t, "after an earlier "+name, func(c *cluster) {
			c.replayCommits(commits, func(i int) bool { return commits[i].step == "latest" })
			c.expectVersions("a~", c.mustRun(command{accept: true}))
		})
	}
}

// The second run finds only the row from before the rewrite, because shard 1 has a new journal by then.
func TestARepeatedRecoveryTakesTheLatestRowOfAMovedVersion(t *testing.T) {
	commits := record(t, "+a +b +c +d >1 ~a ~b ~c ~d split #")
	for _, name := range []string{"0", "z"} { // its files sort before and after those of the first run
		withCluster(t, name, func(c *cluster) {
			c.replayCommits(commits, func(i int) bool { return commits[i].step == "split" })
			c.interruptAt(beforeAdding)
			first, err := readRepair(c.files("*-repair-*.json")[0])
			must(c.T, err)
			second := c.path(repairPrefix(c.m) + strings.Repeat(name, 40))
			must(c.T, writeJSON(second+".json", first))
			must(c.T, writeRows(second+".rows", 0, func(fn func(meta.Row) error) error {
				return first.rows(func(r meta.Row) error {
					if len(object(r).GetAttributes().GetTags()) > 0 {
						return nil
					}
					return fn(r)
				})
			}))
			c.expectVersions("a~ b~ c~ d~", c.mustRun(command{}))
		})
	}
}

// The partition returns to its first slot after the journals were read.
func TestASoundMoveDuringARecoveryRestoresNoDeletedObject(t *testing.T) {
	commits := record(t, "+a +b >1 -b ! # +c")
	withCluster(t, "", func(c *cluster) {
		c.replayCommits(commits, func(i int) bool { return commits[i].step == "#" })
		c.interruptAt(beforeAdding)
		c.onGateway(func(s *store.Store, _ ashlar.BucketID) error { return s.MovePartition(c.Context(), "m", 0, 0) })
		c.completeSplits()
		c.expectVersions("a c", c.mustRun(command{}))
	})
}

// The directory is about to purge the source, and the journal of the target ends in the copy. Only the split
// points to the source, which may have rows that no journal shows. And if the partition could move again,
// a later recovery would take the objects that were deleted since from that source.
func TestASplitKeepsItsSourceIfItsCopyIsLost(t *testing.T) {
	commits := record(t, "+a +b >1")
	copying := ofSteps(t, commits, 1, ">1")
	closing := copying[len(copying)-1]
	withCluster(t, "", func(c *cluster) {
		c.replayCommits(commits[:closing+2], func(i int) bool { return i == closing })
		report := c.mustRun(command{accept: true})
		expectLines(c.T, "losses", report.Losses, "its end is lost", "2 object versions were taken from the source", "cannot end")
		c.onGateway(func(s *store.Store, id ashlar.BucketID) error {
			if err := s.Relocate(c.Context(), id); !ashlar.Is(err, ashlar.Corrupt) {
				c.Errorf("the move ends with %v", err)
			}
			if s.MovePartition(c.Context(), "m", 0, 0) == nil {
				c.Error("the partition moves again")
			}
			return nil
		})
		c.expectVersions("a b", report)
	})
}

// The journal of the directory ends anywhere in a split, and shows no gap.
func TestALostEndOfTheDirectoryLosesNoObject(t *testing.T) {
	for _, test := range []struct{ script, step, want string }{
		{"+a >1 +b", ">1", "a b z"},
		{">1 +a +b >0", ">0", "a b z"},
		{">1 +a +b +c +d split", "split", "a b c d z"},
	} {
		commits := record(t, test.script)
		for _, end := range ofSteps(t, commits, 0, test.step) {
			withCluster(t, fmt.Sprint(test.script, " ", end), func(c *cluster) {
				c.replayLosing(0, commits, func(i int) bool { return i >= end })
				report := c.mustRun(command{accept: true})
				c.onGateway(func(s *store.Store, _ ashlar.BucketID) error {
					_, err := s.PutObject(c.Context(), &store.PutRequest{Bucket: "m", Key: "z"}, emptyBody{strings.NewReader("")})
					return err
				})
				c.completeSplits()
				c.expectVersions(test.want, report)
			})
		}
	}
}

func TestAnIntactDirectoryShowsNoLossAtAnyStepOfASplit(t *testing.T) {
	commits := record(t, "+a +b >1 split")
	for end := range commits {
		withCluster(t, fmt.Sprint(end), func(c *cluster) {
			c.replayLosing(0, commits[:end+1], func(int) bool { return false })
			expectLines(c.T, "losses", c.mustRun(command{}).Losses)
		})
	}
}

// Shard 1 serves, and its journal ends in a move. A source looks like that for ever once a gap has had its fence.
func TestAnIntactDirectoryIsNotBlamedForAnotherJournal(t *testing.T) {
	try := func(name string, commits []recordedCommit, end int) {
		withCluster(t, fmt.Sprint(name, " ", end), func(c *cluster) {
			c.replayCommits(commits, func(i int) bool { return i >= end })
			c.objects.serve()
			delete(c.stores, 0)
			expectLines(c.T, "losses", c.mustRun(command{accept: true}).Losses)
		})
	}
	commits := record(t, "+a +b >1")
	for _, end := range ofSteps(t, commits, 1, ">1") {
		try("of the target", commits, end)
	}
	commits = record(t, ">1 +a +b >0")
	ofSource := ofSteps(t, commits, 1, ">0")
	for _, end := range ofSource {
		try("of the source", commits, end)
	}
	try("of a source that is being copied", commits[:ofSource[1]], ofSource[0])
}

// The checkpoint of the purged source does not show its former guards, and the target is lost with the directory.
func TestALostEndOfTheDirectoryIsFoundAfterACheckpoint(t *testing.T) {
	commits := record(t, ">1 +a +b >0 !")
	for _, end := range ofSteps(t, commits, 0, ">0")[:3] {
		withCluster(t, fmt.Sprint(end), func(c *cluster) {
			c.replayLosing(0, commits, func(i int) bool { return i >= end })
			c.mustReject(command{}, "")
			c.expectOutput("its end is lost")
		})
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
	dir := t.TempDir() + "/sort" // the first run creates it
	s := byKey{journalread.NewSorter(journalread.Options{TempDir: dir})}
	defer s.Close()
	const keys, changes = 10, 200
	for n := range changes {
		key := row.Slot{Slot: uint8(n % 3)}.Object(fmt.Sprint(n % keys))
		must(t, s.add(rowChange{Row: meta.Row{Key: key, Value: make([]byte, 100*ashlar.KiB)}, number: n}))
	}
	if _, err := os.Stat(dir); err != nil {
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
