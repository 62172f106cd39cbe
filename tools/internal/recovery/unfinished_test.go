package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// The files of a recovery of shard 1.
const (
	forkRowsName   = "recovered-history-ID-1.rows"
	forkName       = "recovered-history-ID-1.json"
	unfinishedName = "recovered-history-ID.json"
)

const (
	// beforeAdding is a call that follows the import, and precedes the addition of objects.
	beforeAdding = "scan 0 b"
	abandonLoss  = "an unfinished recovery may have saved buckets and objects"
)

func TestTheMapNamesTheWorkDirectoryUntilItsRowsAreAdded(t *testing.T) {
	t.Chdir(t.TempDir())
	withCluster(t, "", func(c *cluster) {
		want := forgottenJournal(c)
		c.workDir = "work\xff"
		c.interruptAt("import 1")
		here, err := os.Getwd()
		must(c.T, err)
		server, err := os.Hostname()
		must(c.T, err)
		named := c.m.Restore.Unfinished
		if named.Server != server || named.WorkDir != filepath.Join(here, "work?") {
			c.Errorf("the map names %+v", named)
		}
		c.interruptAt(beforeAdding)
		if c.m.Restore.Unfinished != named {
			c.Errorf("after a second run the map names %+v, want %+v", c.m.Restore.Unfinished, named)
		}

		c.mustFail(command{dryRun: true}, ErrDryRun.Error())
		c.expectOrders("")
		report := c.mustRun(command{})
		c.expectOutput(`Continuing the interrupted recovery of cluster "main".`)
		c.expectReport(report, want)
		c.expectRecovered(want)
		if !slices.Equal(report.Mended, []string{"b"}) {
			c.Errorf("it reports the mended buckets %q", report.Mended)
		}
	})
}

func TestAnotherWorkDirectoryAbandonsSavedRowsOnlyWithConsent(t *testing.T) {
	for name, test := range map[string]struct{ interruptAt, orders, rows string }{
		"the shard serves":         {beforeAdding, "finish", "a b"},
		"the shard is not changed": {"import 1", "finish, " + importOrders, "a b c"},
	} {
		withCluster(t, name, func(c *cluster) {
			forgottenJournal(c)
			c.interruptAt(test.interruptAt)
			first := c.workDir
			c.workDir += "2"
			c.mustReject(command{}, abandonLoss+" of a shard's second history in "+first)
			c.on("finish", func() error { return errInjected })
			c.mustFail(command{accept: true}, errInjected.Error())
			c.before = nil

			losses := c.mustRun(command{accept: true}).Losses
			expectLines(c.T, "losses", losses, abandonLoss)
			c.expectOutput("Loss: " + abandonLoss)
			c.expectOrders(test.orders)
			c.expectRecovered(outcome{rows: test.rows})
		})
	}
}

func TestAnotherWorkDirectoryFinishesARecoveryWithoutRows(t *testing.T) {
	for name, test := range map[string]struct {
		interruptAt, orders string
		accept              bool
	}{
		"the shard is not changed": {"import 1", importOrders, false},
		"the shard serves":         {beforeAdding, "mark, finish", false},
		"losses are accepted":      {beforeAdding, "mark, finish", true},
	} {
		withCluster(t, name, func(c *cluster) {
			c.objects.put("a")
			c.interruptAt(test.interruptAt)
			if u := c.m.Restore.Unfinished; !u.NoRows || u.WorkDir != c.workDir {
				c.Errorf("the map names %+v", u)
			}
			warning := "takes over a recovery that began in " + c.workDir + " on "
			c.workDir += "2"
			c.orders = nil
			report := c.mustRun(command{accept: test.accept})
			expectLines(c.T, "losses", report.Losses)
			expectLines(c.T, "warnings", report.Warnings, warning)
			c.expectOutput(warning)
			c.expectOrders(test.orders)
			c.expectRecovered(outcome{rows: "a"})
		})
	}
}

// The report is made from a second examination, when the map names the other recovery no longer.
func TestAnAbandonedRecoveryIsReportedOnce(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.m.Restore.Unfinished = topology.Unfinished{ID: ashlar.NewID(), Server: "s", WorkDir: "/w"}
		newer := c.m.Clone()
		newer.Epoch, newer.NextReplica = 11, 30
		c.directory.saveMap(newer)
		c.objects.put("a")
		preview, _ := c.run(command{dryRun: true, accept: true})
		expectLines(c.T, "losses of the dry run", preview.Losses, abandonLoss)
		expectLines(c.T, "losses", c.mustRun(command{accept: true}).Losses, abandonLoss)
		c.expectOrders("finish, adopt, " + importOrders)
	})
}

func TestSavedRowsMayBeUnreadableAfterARelease(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := forgottenJournal(c)
		c.interruptAt(beforeAdding)
		c.m.Restore.Created, c.m.Restore.Unfinished = time.Time{}, topology.Unfinished{}
		c.mustReject(command{}, "`ashlar gc release` has run since")
		c.mustRun(command{accept: true})
		c.expectOrders("mark, finish")
		c.expectRecovered(want)
	})
}

func TestARecoveryWithoutSavedRowsIsFinishedAfterARelease(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := gapAndReplica(c)
		c.interruptAt(beforeAdding)
		c.m.Restore.Created = time.Time{}
		c.mustRun(command{})
		c.expectRecovered(want)
	})
}

func TestFilesThatAreLostBetweenTwoRuns(t *testing.T) {
	remove := func(c *cluster) { must(c.T, os.Remove(c.path(forkRowsName))) }
	spoil := func(c *cluster) { must(c.T, os.Truncate(c.path(forkName), 3)) }
	for name, test := range map[string]struct {
		changes []func(*cluster)
		lost    bool
	}{
		"the rows":              {[]func(*cluster){remove}, true},
		"the fork":              {[]func(*cluster){spoil}, false},
		"the rows and the fork": {[]func(*cluster){remove, spoil}, true},
	} {
		withCluster(t, name, func(c *cluster) {
			want := forgottenJournal(c)
			c.interruptAt(beforeAdding)
			for _, change := range test.changes {
				change(c)
			}
			if test.lost {
				want.rows, want.losses = "a b", []string{c.path(forkRowsName) + " is missing"}
				c.mustReject(command{}, want.losses[0])
			}
			expectLines(c.T, "losses", c.mustRun(command{accept: test.lost}).Losses, want.losses...)
			c.expectRecovered(want)
		})
	}
	withCluster(t, "the end of the rows", func(c *cluster) {
		forgottenJournal(c)
		c.interruptAt(beforeAdding)
		must(c.T, os.Truncate(c.path(forkRowsName), 20))
		c.mustFail(command{accept: true}, "cut off")
		if c.m.Restore.Unfinished.ID.IsZero() || len(c.files("*.rows")) == 0 {
			c.Error("the rows are given up")
		}
	})
}

func TestNoShardIsChangedUnlessItsRowsAreSaved(t *testing.T) {
	for name, prepare := range map[string]disaster{
		forkRowsName: forgottenJournal, forkName: forgottenJournal, unfinishedName: forgottenJournal,
		"recovered-replica-ID-1.rows": gapAndReplica, "recovered-replica-ID-1.json": gapAndReplica,
	} {
		withCluster(t, name, func(c *cluster) {
			want := prepare(c)
			must(c.T, obstruct(c.path(name)))
			c.mustFail(command{accept: true}, c.path(name))
			c.expectOrders("")
			must(c.T, os.RemoveAll(c.path(name)))
			c.mustRun(command{})
			c.expectRecovered(want)
		})
	}
	for name, prepare := range map[string]disaster{"no work directory": forgottenReplica, "no work directory before a newer map": forgottenRival} {
		withCluster(t, name, func(c *cluster) {
			prepare(c)
			must(c.T, os.Symlink("nowhere/work", c.workDir))
			c.mustFail(command{}, "mkdir "+c.workDir)
			c.expectOrders("")
		})
	}
}

// A file is removed only when the next run does not miss it.
func TestAFileThatCannotBeChangedLeavesTheRecoveryUnfinished(t *testing.T) {
	for name, left := range map[string]int{findingsFile: 3, forkName: 3, forkRowsName: 2} {
		withCluster(t, name, func(c *cluster) {
			want := forgottenJournal(c)
			when := "get 1 o" // an object is added
			if name == findingsFile {
				when = "imported 1"
			}
			c.on(when, func() error { return obstruct(c.path(name)) })
			c.mustFail(command{}, c.path(name))
			if files := c.files("recovered-history-*"); len(files) != left || c.m.Restore.Unfinished.ID.IsZero() {
				c.Errorf("it leaves %q, and the map names %+v", files, c.m.Restore.Unfinished)
			}
			c.before = nil
			must(c.T, os.RemoveAll(c.path(name)))
			c.mustRun(command{})
			c.expectRows(want.rows)
		})
	}
}

func TestRowsThatAreAddedAreNotMissed(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgottenJournal(c)
		c.interruptAt(beforeAdding)
		r := &Run{WorkDir: c.workDir}
		must(c.T, r.noteAdded(c.m, 1))
		must(c.T, os.Remove(c.path(forkRowsName))) // as a run leaves it that ends before it removes the fork
		expectLines(c.T, "losses", c.mustRun(command{}).Losses)
	})
}

func TestAnUnavailableShardPostponesTheLastSteps(t *testing.T) {
	onlySecond := command{shards: []ashlar.ShardID{1}}
	prepare := func(c *cluster) {
		c.objects.put("a")
		delete(c.stores, 0)
	}
	withCluster(t, "until it returns", func(c *cluster) {
		prepare(c)
		if report := c.mustRun(onlySecond); !strings.Contains(report.Check.RowsError, "shard 0 is unavailable too") || c.m.Restore.Unfinished.WorkDir != c.workDir {
			c.Errorf("the report says %q, and the map names %+v", report.Check.RowsError, c.m.Restore.Unfinished)
		}
		c.directory.serve()
		c.mustRun(command{})
		c.expectOrders(importOrders)
		c.expectRecovered(outcome{rows: "a"})
	})
	withCluster(t, "to another recovery that has begun", func(c *cluster) {
		prepare(c)
		c.on("imported 1", func() error {
			c.edit().Restore.Unfinished = topology.Unfinished{ID: ashlar.NewID()}
			return nil
		})
		c.mustRun(onlySecond)
		c.expectOrders("mark, import 1, imported 1")
	})
	withCluster(t, "only if the next run will know its own mark", func(c *cluster) {
		prepare(c)
		c.on("imported 1", func() error {
			c.edit().Restore.Unfinished = topology.Unfinished{} // as a leader of version 4 does
			return obstruct(c.path(unfinishedName))
		})
		c.mustFail(onlySecond, c.path(unfinishedName))
		c.expectOrders("mark, import 1, imported 1")
	})
}

func TestAnOrderThatTheQuorumDeniesIsARefusal(t *testing.T) {
	for call, test := range map[string]struct {
		prepare disaster
		before  string // the orders
	}{"mark": {forgottenJournal, ""}, "import": {gapAndReplica, "mark"}, "continue": {forgottenReplica, "mark"}, "adopt": {forgottenShard, ""}} {
		withCluster(t, call, func(c *cluster) {
			want := test.prepare(c)
			c.on(call, func() error { return denied("not now") })
			if err := c.mustFail(command{}, "not now"); !errors.As(err, new(Refusal)) {
				c.Errorf("%v is no refusal", err)
			}
			c.expectOrders(test.before)
			c.before = nil
			c.mustRun(command{})
			c.expectRecovered(want)
		})
	}
}

func TestARunWithoutAnUnavailableShardChangesNothing(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := gapAndReplica(c)
		first, second := command{shards: []ashlar.ShardID{0}}, command{shards: []ashlar.ShardID{1}}
		c.mustReject(first, "nothing needs recovery")
		if err := c.mustFail(command{shards: []ashlar.ShardID{1, 2}}, "there are 2 shards"); !ashlar.Is(err, ashlar.Invalid) {
			c.Error(err)
		}
		c.mustRun(second)

		c.mustReject(first, "nothing needs recovery")
		c.calls = nil
		c.mustFail(command{dryRun: true}, ErrDryRun.Error())
		scans := slices.DeleteFunc(slices.Clone(c.calls), func(call string) bool { return call != beforeAdding })
		if len(scans) > 2 { // one looks for misplaced partitions, and one for closed ones
			c.Error("the dry run mends buckets")
		}
		c.expectReport(c.mustRun(second), want)
		c.expectOutput("The metadata has been recovered already.")
		c.expectOrders("")
	})
}

func TestTheMapNamesARecoveryThatCannotCheckTheBuckets(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		withCluster(t, fmt.Sprint("interrupted: ", interrupted), func(c *cluster) {
			c.objects.put("a")
			ctx, cancel := context.WithCancel(c.Context())
			defer cancel()
			c.on("imported 1", func() error {
				c.on(beforeAdding, func() error {
					if interrupted {
						cancel()
					}
					return errInjected
				})
				return nil
			})
			if _, err := c.runUntil(ctx, command{}); err == nil || c.m.Restore.Unfinished.WorkDir != c.workDir {
				c.Errorf("the run ends with %v, and the map names %+v", err, c.m.Restore.Unfinished)
			}
			c.before = nil
			c.mustRun(command{})
			c.expectOrders(importOrders)
			c.expectRecovered(outcome{rows: "a"})
		})
	}
}

// Backups and splits wait for an unfinished recovery, so an error that lasts must not stop them permanently.
func TestAFailingCheckOfTheBucketsCanBeAbandoned(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a")
		c.on("imported 1", func() error {
			c.on("get 1", func() error { return errInjected })
			return nil
		})
		c.mustFail(command{}, "the buckets were not checked")
		c.workDir += "-other"
		c.mustFail(command{}, "the buckets were not checked")
		if c.m.Restore.Unfinished.WorkDir != c.workDir {
			c.Errorf("without consent, the map names %+v", c.m.Restore.Unfinished)
		}
		c.workDir += "2"
		c.mustFail(command{accept: true}, "the buckets were not checked")
		if !c.m.Restore.Unfinished.ID.IsZero() {
			c.Errorf("the map names %+v", c.m.Restore.Unfinished)
		}
	})
}

// A killed command cannot tell the quorum afterwards.
func TestTheMapNamesARecoveryAtEveryCallFromItsFirstChange(t *testing.T) {
	for name, prepare := range map[string]disaster{"import": gapAndReplica, "continue": forgottenReplica, "two histories": forgottenJournal} {
		withCluster(t, name, func(c *cluster) {
			want := prepare(c)
			var scanned atomic.Bool
			c.before = func(call string) error {
				replaces := func(order string) bool {
					return strings.HasPrefix(order, "import") || strings.HasPrefix(order, "continue")
				}
				if !replaces(call) && !slices.ContainsFunc(c.orders, replaces) || slices.Contains(c.orders, "finish") {
					return nil
				}
				if strings.HasPrefix(call, beforeAdding) {
					scanned.Store(true)
				}
				if c.m.Restore.Unfinished.WorkDir != c.workDir {
					c.Errorf("before %q, the map names %+v", call, c.m.Restore.Unfinished)
				}
				return nil
			}
			c.mustRun(command{})
			if !scanned.Load() {
				c.Error("the buckets were not read meanwhile")
			}
			c.expectRecovered(want)
		})
	}
}
