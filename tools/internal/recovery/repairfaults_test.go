package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// movedDisaster is a damaged journal of a bucket that has moved, and the versions that its recovery must leave.
type movedDisaster struct {
	prepare  func(*cluster)
	versions string
}

func movedDisasters(t *testing.T) map[string]movedDisaster {
	moves, move := record(t, ">1 +a +b >0 ~a >1again"), record(t, "+a >1")
	copying := ofSteps(t, move, 1, ">1")
	closing := copying[len(copying)-1]
	ofDirectory := ofSteps(t, move, 0, ">1")
	return map[string]movedDisaster{
		"a gap has a purge and a copy": {func(c *cluster) {
			c.replayCommits(append(slices.Clip(moves), recordedCommit{1, "#", []meta.Put{{Key: []byte("U#"), Value: []byte{1}}}}),
				func(i int) bool { return i < len(moves) && (moves[i].step == ">0" || moves[i].step == ">1again") })
		}, "a~ b"},
		"the end of a copy is lost": {func(c *cluster) { c.replayCommits(move[:closing+2], func(i int) bool { return i == closing }) }, "a"},
		"the directory's end is lost": {func(c *cluster) {
			c.replayLosing(0, move, func(i int) bool { return i >= ofDirectory[0] })
		}, "a"},
	}
}

// expectRepaired expects the versions, the losses of an undisturbed recovery, and that nothing is left to do.
func (c *cluster) expectRepaired(d movedDisaster, report *Report, losses []string) {
	c.Helper()
	c.expectVersions(d.versions, report)
	for _, loss := range losses {
		if !report.hasLoss(loss) {
			c.Errorf("the losses %q lack %q", report.Losses, loss)
		}
	}
	if files := c.files("recovered-history-*"); len(files) > 0 || !c.m.Restore.Unfinished.ID.IsZero() {
		c.Errorf("the recovery is unfinished: %+v, %q", c.m.Restore.Unfinished, files)
	}
}

// addsVersions matches the calls that find a version's bucket, and those for objects and splits. The store's
// tests fail all others.
var addsVersions = regexp.MustCompile(`^(get|scan|commit) \d [boM]`)

// failOccurrence makes a call fail after it has succeeded some times, and returns where it notes that.
func (c *cluster) failOccurrence(name string, earlier int) (failed *bool) {
	failed = new(bool)
	c.before = func(call string) error {
		if call != name {
			return nil
		}
		earlier--
		if earlier >= 0 {
			return nil
		}
		c.before, *failed = nil, true
		return errInjected
	}
	return failed
}

// Each call fails in turn that follows the repair of the splits.
func TestAddingMovedVersionsCanBeRepeated(t *testing.T) {
	for name, d := range movedDisasters(t) {
		var calls, losses []string
		withCluster(t, name, func(c *cluster) {
			d.prepare(c)
			report := c.mustRun(command{accept: true})
			c.expectRepaired(d, report, nil)
			calls, losses = c.calls[:slices.Index(c.calls, "finish")], report.Losses
		})
		counts := map[string]int{}
		for _, call := range calls {
			counts[call]++
			if counts[beforeAdding] < 3 || !addsVersions.MatchString(call) {
				continue
			}
			withCluster(t, fmt.Sprint(name, ": ", call), func(c *cluster) {
				d.prepare(c)
				failed := c.failOccurrence(call, counts[call]-1) // versions are added at once, so it may not get that far
				report, err := c.run(command{accept: true})
				c.before = nil
				if *failed != (err != nil) || err != nil && !strings.Contains(err.Error(), errInjected.Error()) {
					c.Fatalf("the call has failed: %v, and the recovery ends with %v\n%s", *failed, err, c.out)
				}
				if err != nil {
					report = c.mustRun(command{})
				}
				c.expectRepaired(d, report, losses)
			})
		}
	}
}

// A loss that cannot be saved would be missing from the report of a repeated run.
func TestALossThatCannotBeSavedEndsTheRecovery(t *testing.T) {
	d := movedDisasters(t)["the end of a copy is lost"]
	const adding, listingSplits = "get 1 o", "scan 0 M"
	for when, after := range map[string]string{beforeAdding: "imported 1", adding: "imported 1", listingSplits: adding} {
		withCluster(t, when, func(c *cluster) {
			d.prepare(c)
			var saved []byte
			c.on(after, func() error {
				c.on(when, func() (err error) {
					c.before = nil
					saved, err = os.ReadFile(c.path(unfinishedName))
					return errors.Join(err, obstruct(c.path(unfinishedName)))
				})
				return nil
			})
			c.mustFail(command{accept: true}, c.path(unfinishedName))
			must(c.T, os.RemoveAll(c.path(unfinishedName)))
			must(c.T, os.WriteFile(c.path(unfinishedName), saved, 0o600))
			report := c.mustRun(command{})
			expectLines(c.T, "losses", slices.DeleteFunc(slices.Clone(report.Losses), func(loss string) bool { return !strings.Contains(loss, "bucket m: ") }),
				"were taken from the source", "cannot end")
			c.expectRepaired(d, report, nil)
		})
	}
}

func TestARepairIsNotGivenUpIfItsFilesAreDamaged(t *testing.T) {
	d := movedDisasters(t)["the end of a copy is lost"]
	cut := func(path string) error { return os.Truncate(path, 20) }
	for name, test := range map[string]struct {
		suffix, says string
		damage       func(path string) error
	}{
		"its slots are cut off":    {".json", "unexpected end of JSON", cut},
		"its slots cannot be read": {".json", "is a directory", obstruct},
		"its rows are cut off":     {".rows", "cut off", cut},
	} {
		withCluster(t, name, func(c *cluster) {
			d.prepare(c)
			c.interruptAt(beforeAdding)
			path := c.files("*-repair-*" + test.suffix)[0]
			sound, err := os.ReadFile(path)
			must(c.T, errors.Join(err, test.damage(path)))
			c.calls = nil
			c.mustFail(command{accept: true}, test.says)
			if slices.Contains(c.calls, beforeAdding) {
				c.Error("the splits are repaired without the saved rows")
			}
			must(c.T, errors.Join(os.RemoveAll(path), os.WriteFile(path, sound, 0o600)))
			c.expectRepaired(d, c.mustRun(command{}), nil)
		})
	}
	withCluster(t, "its rows cannot be removed", func(c *cluster) {
		d.prepare(c)
		path := c.path(repairPrefix(c.m) + "other.rows")
		c.on(beforeAdding, func() error { return obstruct(path) })
		c.mustFail(command{accept: true}, path)
		c.before = nil
		must(c.T, os.RemoveAll(path))
		c.expectRepaired(d, c.mustRun(command{}), nil)
	})
}

// Rows go to a file or to the metadata. If one of them is not taken, no later one may hide that.
func TestASourceOfRowsEndsAtTheFirstFailure(t *testing.T) {
	rowsOf := func(keys ...string) rowSource {
		var all []meta.Row
		for _, key := range keys {
			all = append(all, meta.Row{Key: row.Slot{}.Object(key), Value: []byte{0xff}})
		}
		return listedRows(all)
	}
	saved := &repair{HasRows: true, path: filepath.Join(t.TempDir(), "repair")}
	var moved []meta.Row
	for _, key := range []string{"a", "b", "c"} {
		value, err := row.Encode(&row.Object{Format: row.Format, Version: make([]byte, len(row.VersionID{}))})
		must(t, err)
		moved = append(moved, meta.Row{Key: movedRow{Row: meta.Row{Key: row.Slot{}.Object(key), Value: value}}.key(0), Value: value})
	}
	must(t, writeRows(saved.path+".rows", 0, listedRows(moved)))
	for name, source := range map[string]rowSource{
		"a list":     rowsOf("a", "b", "c"),
		"a union":    union(rowsOf("b"), rowsOf("a", "c")),
		"by version": byVersion(rowsOf("a", "b", "c"), journal.Mark{}, nil),
		"a file":     saved.rows,
		"moved versions": func(fn func(meta.Row) error) error {
			return eachMoved([]*repair{saved}, func(rows []movedRow, _ []*repair) error { return fn(rows[0].Row) })
		},
	} {
		for failing := 1; failing <= 3; failing++ {
			calls := 0
			err := source(func(meta.Row) error {
				calls++
				if calls == failing {
					return errInjected
				}
				return nil
			})
			if !errors.Is(err, errInjected) || calls != failing {
				t.Errorf("%s gives %d rows and %v if row %d fails", name, calls, err, failing)
			}
		}
	}
}

func TestWhichShardsHaveChangedSinceTheirLossWasAccepted(t *testing.T) {
	a := &accepted{Planned: Findings{ID: ashlar.NewID()}, Epoch: 10, NextReplica: 20}
	on := func(id ashlar.ReplicaID) []topology.Replica { return []topology.Replica{{ID: id, Host: 1}} }
	for name, test := range map[string]struct {
		shards []topology.Shard
		want   bool
	}{
		"the map lacks it":             {nil, false},
		"it has a replica from before": {[]topology.Shard{{Replicas: on(19)}}, false},
		"it has only a new replica":    {[]topology.Shard{{Replicas: on(20)}}, true},
		"it was continued before":      {[]topology.Shard{{Replicas: on(19), Overridden: 10}}, false},
		"it was continued since":       {[]topology.Shard{{Replicas: on(19), Overridden: 11}}, true},
	} {
		if got := a.changed(&topology.Map{Shards: test.shards}, 0); got != test.want {
			t.Errorf("if %s, it has changed: %v", name, got)
		}
	}
}

// The partition is whole under guard 5, on a shard that is not damaged unless the test says so.
func TestWhichMovedVersionsAPartitionMayLack(t *testing.T) {
	at, source := place{Shard: 1}, place{Shard: 2}
	for name, test := range map[string]struct {
		damaged          ashlar.ShardID
		purged           bool
		rowGuard, serves uint64
		want             bool
	}{
		"the record names the guard that was purged": {2, true, 1, 5, true},
		"a sound split has come after the purge":     {2, true, 1, 6, false},
		"the record has forgotten a later place":     {1, false, 6, 5, true},
		"the row is as late as the partition":        {1, false, 5, 5, false},
	} {
		p := &repair{Damaged: []ashlar.ShardID{test.damaged}, slots: map[place]repairSlot{at: {Whole: []uint64{5}, Guard: 5, Purged: test.purged}}}
		if got := p.needs(movedRow{from: source, guard: test.rowGuard, sure: true}, at, test.serves, false); got != test.want {
			t.Errorf("if %s, the version is needed: %v", name, got)
		}
	}
}
