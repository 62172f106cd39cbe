package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
)

// disaster prepares a cluster, and returns what its recovery has to do.
type disaster func(c *cluster) outcome

type outcome struct {
	// shards are those of the report, without their number of rows.
	shards []Shard
	// These have a part of each line that is printed before the first change.
	plan, warnings, losses []string
	// laterLosses are found only with a newer map.
	laterLosses []string
	// says are further parts of the output.
	says []string
	// orders are the changes to the cluster, and rows the names of what the shards have in the end.
	orders, rows string
}

// Common parts of outcomes.
const (
	importOrders = "mark, import 1, imported 1, finish"
	writeStep    = "Write shard 1 from the journal into new replicas, and drop the previous ones."
	addStep      = "Add the buckets and objects that only the other history of shard 1 has."
	adoptStep    = "Give the placement quorum what it lacks of the cluster map on the disks."
)

func continueStep(host int) string {
	return fmt.Sprintf("Continue shard 1 from its replica on h%d, and drop the other replicas.", host)
}

// inJournal is the report of a shard whose journal has all of a history.
func (h *history) inJournal() Shard {
	return Shard{Shard: h.shard, Source: fromJournal, Index: h.index, Until: h.changed}
}

// inReplica is the report of a shard that continues from a replica, where the journal confirms nothing.
func (h *history) inReplica(host int) Shard {
	return Shard{Shard: h.shard, Source: fmt.Sprint("replica on h", host), Index: h.index}
}

// inBoth is inReplica with the time that the journal confirms.
func (h *history) inBoth(host int) Shard {
	sh := h.inReplica(host)
	sh.Until = h.changed
	return sh
}

func damagedShard(sh Shard) Shard {
	sh.Damaged = true
	return sh
}

var planLine = regexp.MustCompile(`(?m)^  \d+\. .*$`)

// testDisasters recovers from each as an operator would: with a dry run first, and with consent only if
// the command asks for it.
func testDisasters(t *testing.T, all map[string]disaster) {
	for name, prepare := range all {
		withCluster(t, name, func(c *cluster) {
			want := prepare(c)
			preview, err := c.run(command{dryRun: true, accept: true})
			if !errors.Is(err, ErrDryRun) || len(c.orders) > 0 || len(c.files("*")) > 0 {
				c.Fatalf("the dry run gives the orders %q, writes %q and ends with %v\n%s", c.orders, c.files("*"), err, c.out)
			}
			expectLines(c.T, "plan", planLine.FindAllString(c.out, -1), append(want.plan, "Compare the rows with the disks.")...)
			expectLines(c.T, "warnings", preview.Warnings, want.warnings...)
			expectLines(c.T, "losses", preview.Losses, want.losses...)
			if len(want.losses) > 0 {
				c.mustReject(command{}, want.losses[0])
			}

			seen := c.seen()
			report := c.mustRun(command{accept: len(want.losses) > 0})
			c.expectReport(report, want)
			expectLines(c.T, "losses of the report", report.Losses, slices.Concat(want.laterLosses, want.losses)...)
			if strings.Contains(c.out, "has served since") {
				c.Errorf("the rows that this run has saved are called late:\n%s", c.out)
			}
			c.expectOutput(want.says...)
			c.expectOrders(want.orders)
			c.expectRecovered(want)
			c.expectHorizons(seen)
			expectLines(c.T, "files", c.files("*"), slices.Repeat([]string{findingsFile}, min(len(want.shards), 1))...)
			if len(c.pins) > 0 || c.known.Epoch != c.m.Epoch {
				c.Errorf("it leaves %d snapshots pinned, and ends at epoch %d of %d", len(c.pins), c.known.Epoch, c.m.Epoch)
			}
		})
	}
}

func (c *cluster) expectReport(report *Report, want outcome) {
	c.Helper()
	var got []Shard
	for _, sh := range report.Shards {
		got = append(got, Shard{Shard: sh.Shard, Source: sh.Source, Index: sh.Index, Until: sh.Until, Exact: sh.Exact, Doubt: sh.Doubt, Damaged: sh.Damaged})
	}
	if !reflect.DeepEqual(got, want.shards) {
		c.Errorf("the report has\n%+v, want\n%+v", got, want.shards)
	}
}

// expectRecovered expects the rows, and that nothing is left to do. No history has opened the partition of
// the first bucket, so only a recovery that makes the shards agree does.
func (c *cluster) expectRecovered(want outcome) {
	c.Helper()
	c.expectRows(want.rows)
	if !c.hasRow(slotOf(firstBucket).Header(row.KindOpen)) {
		c.Errorf("the bucket is not mended\n%s", c.out)
	}
	if files := c.files("recovered-history-*"); len(files) > 0 || !c.m.Restore.Unfinished.ID.IsZero() {
		c.Errorf("the recovery is unfinished: %+v, %q", c.m.Restore.Unfinished, files)
	}
}

// seen returns how far each session is, on the disks and in the replicas that say so. It leaves out
// entries that only a deposed leader has.
func (c *cluster) seen() map[uint64]uint64 {
	all := map[uint64]uint64{}
	for _, s := range c.stripes {
		if !s.damaged && s.stream.Kind != journal.Map {
			all[s.stream.Session] = max(all[s.stream.Session], s.to)
		}
	}
	for _, v := range c.replicas {
		current := slices.ContainsFunc(c.histories, func(h *history) bool { return h.session == v.Applied.Session })
		if current {
			all[v.Applied.Session] = max(all[v.Applied.Session], v.Reach)
		}
	}
	return all
}

// expectHorizons expects that each recovery has abandoned what it has seen, and nothing beyond that.
func (c *cluster) expectHorizons(seen map[uint64]uint64) {
	c.Helper()
	for _, h := range c.histories {
		index, isSeen := seen[h.session]
		lineage, isRecovered := c.lineages[h.shard]
		if !isSeen || !isRecovered {
			continue
		}
		if _, stops := lineage.Open().Fork(journal.Mark{Session: h.session, Index: index}); stops {
			c.Errorf("entry %d of session %d was seen, and stops the shard again: %+v", index, h.session, lineage)
		}
		if _, stops := lineage.Open().Fork(journal.Mark{Session: h.session, Index: index + 1}); !stops {
			c.Errorf("entry %d of session %d was not seen, and is abandoned: %+v", index+1, h.session, lineage)
		}
	}
}

// testInterruptions disturbs in turn each call of a recovery whose beginning matches a pattern: the call fails, or
// the command is cancelled during it. The recovery must say so, and its repetition must have the same result.
func testInterruptions(t *testing.T, prepare disaster, pattern string) {
	counts, selected := map[string]int{}, regexp.MustCompile("^("+pattern+")")
	var losses []string
	withCluster(t, "undisturbed", func(c *cluster) {
		prepare(c)
		losses = c.mustRun(command{accept: true}).Losses
		for _, call := range c.calls {
			if selected.MatchString(call) {
				counts[call]++
			}
		}
		if len(counts) == 0 {
			c.Fatalf("none of the calls is selected: %q", c.calls)
		}
	})
	for _, call := range slices.Sorted(maps.Keys(counts)) {
		for n := range min(counts[call], 3) { // further ones only poll
			withCluster(t, fmt.Sprintf("%s fails after %d", call, n), func(c *cluster) { c.disturb(prepare(c), losses, call, n, false) })
			if !isRowAccess.MatchString(call) {
				withCluster(t, fmt.Sprintf("%s is cancelled after %d", call, n), func(c *cluster) { c.disturb(prepare(c), losses, call, n, true) })
			}
		}
	}
}

var (
	// isRowAccess matches the calls whose cancellation other packages handle.
	isRowAccess = regexp.MustCompile(`^(get|scan|export|release) `)
	// isDispensable matches the calls that a recovery repeats, or can do without. The rows of kind s are the data check's.
	isDispensable = regexp.MustCompile(`^(status|release |discard |(get|scan) \d s)`)
)

// disturb expects a last report with the shards and the losses of an undisturbed recovery.
func (c *cluster) disturb(want outcome, losses []string, call string, skip int, cancels bool) {
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	calls := 0
	c.before = func(name string) error {
		if name == call {
			calls++
		}
		switch {
		case name != call || calls != skip+1:
		case cancels:
			cancel()
		default:
			return errInjected
		}
		return nil
	}
	report, err := c.runUntil(ctx, command{accept: true})
	if len(want.losses) == 0 && strings.Contains(c.out, "Loss:") {
		c.Errorf("the disturbance is taken for damage:\n%s", c.out)
	}
	c.before = nil
	switch {
	case err == nil && calls > skip && !cancels && !isDispensable.MatchString(call):
		c.Errorf("the failure is not reported:\n%s", c.out)
	case err == nil:
	case cancels && !strings.Contains(err.Error(), context.Canceled.Error()), !cancels && !strings.Contains(err.Error(), errInjected.Error()):
		c.Errorf("the error does not name its cause: %v", err)
	default:
		report = c.mustRun(command{accept: len(want.losses) > 0})
	}
	c.expectRecovered(want)
	if c.Failed() {
		return
	}
	c.expectReport(report, want)
	for _, loss := range losses {
		if !slices.Contains(report.Losses, loss) && !slices.Contains(report.Losses, acceptedEarlier+loss) {
			c.Errorf("the losses %q lack %q", report.Losses, loss)
		}
	}
	if len(losses) == 0 && len(report.Losses) > 0 {
		c.Errorf("it reports the losses %q", report.Losses)
	}
}
