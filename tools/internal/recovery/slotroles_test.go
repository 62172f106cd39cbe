package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// describeVersions returns what clients see of the bucket "m".
func (c *cluster) describeVersions() (all []string) {
	c.onGateway(func(s *store.Store, _ ashlar.BucketID) error {
		page, err := s.ListVersions(c.Context(), store.VersionsRequest{Bucket: "m", Max: store.ListMax})
		for _, v := range page.Objects {
			o, err := s.HeadObject(c.Context(), "m", v.Key, "")
			all = append(all, fmt.Sprintln(v.Key, v.Modified.UnixNano(), o.Tags, o.Lock, err != nil))
		}
		return err
	})
	return all
}

// changeVersions changes each key that the script has written in the way that it names.
func (c *cluster) changeVersions(versioned bool) {
	c.onGateway(func(s *store.Store, _ ashlar.BucketID) error {
		ctx := c.Context()
		_, err := s.SetTags(ctx, "m", "tags", "", map[string]string{"a": "b"})
		must(c.T, err)
		_, err = s.PutObject(ctx, &store.PutRequest{Bucket: "m", Key: "overwrite"}, emptyBody{strings.NewReader("")})
		if err != nil || !versioned {
			return err
		}
		_, err = s.DeleteObject(ctx, "m", "marker", "", "me", store.Conditions{})
		err = errors.Join(err, s.SetObjectLock(ctx, "m", nil))
		for _, key := range []string{"lock", "tags"} {
			err = errors.Join(err, s.SetLegalHold(ctx, "m", key, "", true),
				s.SetRetention(ctx, "m", key, "", store.Compliance, time.Now().Add(1000*time.Hour), false))
		}
		return err
	})
}

// takeServedRows writes what gateways have changed in the shard.
func (h *history) takeServedRows() {
	gone := maps.Clone(h.rows)
	for r, err := range meta.Shard(h.c, h.shard).Rows(h.c.Context(), meta.ScanRequest{Start: []byte{1}, End: []byte{0xff}}) {
		must(h.c.T, err)
		delete(gone, string(r.Key))
		if !bytes.Equal(r.Value, h.rows[string(r.Key)].Value) {
			h.apply(meta.Put{Key: r.Key, Value: r.Value})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(gone)) {
		h.apply(meta.Put{Key: []byte(key)})
	}
}

// hasCopies reports whether the commits leave an object key in two slots.
func hasCopies(commits []recordedCommit) bool {
	names := map[string]string{} // by shard and row
	for _, commit := range commits {
		for _, change := range commit.changes {
			at := fmt.Sprint(commit.shard, change.Key)
			if change.Value == nil {
				delete(names, at)
			} else if change.Key[0] == row.KindObject {
				names[at], _, _ = row.UserKey(change.Key)
			}
		}
	}
	return len(slices.Compact(slices.Sorted(maps.Values(names)))) < len(names)
}

// splitFork says how the two histories of both shards diverge.
type splitFork struct {
	script string
	// common counts the writes of the script that both histories have.
	common int
	// idle says that no client has changed the forgotten history of shard 1, which thus continues with its own.
	idle bool
	// swapped says that the split is in the forgotten histories, which only replaced replicas or journals have.
	swapped, inJournal bool
	// rewritten says that the version with the tags gets other pieces too.
	rewritten bool
}

// divergeInSplit gives the own histories the commits, and then the changes of a gateway. It returns what that sees.
func (c *cluster) divergeInSplit(test splitFork, commits []recordedCommit) (want []string) {
	forgotten := []*history{c.directory, c.objects}
	play := func(histories []*history, commits []recordedCommit) {
		for _, commit := range commits {
			for _, change := range commit.changes {
				histories[commit.shard].apply(change)
			}
		}
	}
	forked := test.common + slices.IndexFunc(commits, func(commit recordedCommit) bool { return strings.HasPrefix(commit.step, "+") })
	if test.common > 0 {
		c.now = time.Now().Add(time.Minute)
	}
	play(forgotten, commits[:forked])
	own := []*history{c.directory.snapshot(), c.objects.snapshot()}
	for i, h := range forgotten {
		h.put("#1")
		if i == 0 || !test.idle {
			h.put("@bob")
		}
		own[i].lead()
	}
	splitting := own
	if test.swapped {
		splitting = forgotten
	}
	journaled := len(c.stripes)
	play(splitting, commits[forked:])
	if test.swapped && !test.inJournal {
		c.stripes = c.stripes[:journaled]
	}
	c.m.PartitionsMoved = true
	for _, h := range splitting {
		h.serve()
	}
	time.Sleep(time.Hour) // the script has run in another virtual time
	c.changeVersions(strings.HasPrefix(test.script, "versions"))
	if test.rewritten {
		c.rewriteTagged()
	}
	want = c.describeVersions()
	for i, h := range splitting {
		switch {
		case test.inJournal:
			h.takeServedRows()
			continue
		case test.swapped:
			h.unjournaled(h.takeServedRows).unlistedOn(3, replacedID-ashlar.ReplicaID(i))
		default:
			h.takeServedRows()
		}
		own[i].replicaOn(1)
	}
	clear(c.stores)
	return want
}

// run stops the split after some of the steps at which two slots have a key, and recovers. Every other recovery is interrupted.
func (test splitFork) run(t *testing.T, stride int, check func(c *cluster, got, want, losses []string)) {
	commits, steps := record(t, test.script), 0
	if test.rewritten {
		withOriginalWrites(t, commits)
	}
	for end := len(commits); !strings.HasPrefix(commits[end-1].step, "+"); end-- {
		if !hasCopies(commits[:end]) {
			continue
		}
		steps++
		if steps%stride != 0 {
			continue
		}
		withCluster(t, fmt.Sprint(test, " up to ", end), func(c *cluster) {
			want := c.divergeInSplit(test, commits[:end])
			if steps/stride%2 == 0 && !test.idle { // a failure does not stop the adoption of strays
				c.failAfterFirstObject()
				c.mustFail(command{accept: true}, errInjected.Error())
			}
			losses := c.mustRun(command{accept: true}).Losses
			check(c, c.describeVersions(), want, losses)
		})
	}
	if steps < 2*stride {
		t.Errorf("%q has only %d steps with copies", test.script, steps)
	}
}

const (
	splitWrites   = " +tags +overwrite +marker +lock "
	differingLoss = "have other tags, ACLs or pieces in their bucket"
)

// A tag stands for what a rewrite changes, because one row decides both.
func TestAVersionThatTwoSlotsHaveGetsItsLatestRow(t *testing.T) {
	for _, test := range []splitFork{
		{script: "versions" + splitWrites + ">1"},
		{script: ">1" + splitWrites + ">0"},
		{script: "versions" + splitWrites + "split"},
		{script: "versions" + splitWrites + ">1", swapped: true},
		{script: ">1" + splitWrites + ">0", swapped: true, inJournal: true},
	} {
		test.run(t, 2, func(c *cluster, got, want, losses []string) {
			if !slices.Equal(got, want) || strings.Contains(fmt.Sprint(losses), differingLoss) {
				c.Errorf("the bucket has\n%s, want\n%s. The losses are %q", got, want, losses)
			}
		})
	}
}

// The history that continues has the version too, so that row stays.
func TestALatestRowThatIsNotTakenIsNamedAndKept(t *testing.T) {
	for _, test := range []splitFork{
		{script: "versions" + splitWrites + ">1", common: 1},
		{script: "versions" + splitWrites + ">1", idle: true},
		{script: ">1" + splitWrites + ">0", idle: true},
	} {
		test.run(t, 3, func(c *cluster, got, want, losses []string) {
			last := len(want) - 1 // the version with the tags
			if len(got) != len(want) || !slices.Equal(got[:last], want[:last]) {
				c.Fatalf("the bucket has\n%s, want\n%s", got, want)
			}
			if untagged := strings.NewReplacer("a:b", ""); untagged.Replace(got[last]) != untagged.Replace(want[last]) {
				c.Errorf("the bucket has %q, which lacks more than the tags of %q", got[last], want[last])
			}
			kept := c.files("recovered-history-*")
			named := len(kept) == 1 && strings.Contains(strings.Join(losses, "\n"), differingLoss+", and may be unreadable. Their rows are kept in "+kept[0]+`: "tags"`)
			if named != (got[last] != want[last]) {
				c.Errorf("the bucket has %q, and had %q. It keeps %q, and the losses are %q", got[last], want[last], kept, losses)
			}
		})
	}
}

// failAfterFirstObject makes a transaction fail after the recovery has begun to add objects.
func (c *cluster) failAfterFirstObject() {
	c.before = func(call string) error {
		if strings.HasPrefix(call, "get ") && strings.HasSuffix(call, " o") {
			c.failNext("commit")
		}
		return nil
	}
}
