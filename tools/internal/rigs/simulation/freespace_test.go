//go:build integration

package simulation

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// falseStatus returns the model's doubts about the free space in a status that was edited.
func (w *world) falseStatus(edit func(*health.Status)) string {
	st, err := w.operator.Status(w.ctx)
	must(err)
	edit(&st)
	w.mu.Lock()
	defer w.mu.Unlock()
	var texts []string
	for _, d := range w.doubtFreeSpace(w.operator.Map(), &st) {
		texts = append(texts, d.text())
	}
	return strings.Join(texts, "\n")
}

func TestEachFigureOfFreeSpaceIsCompared(t *testing.T) {
	withTwoMedia(t, func(j *journalRun, _, _ []*disk) {
		if doubts := j.falseStatus(func(*health.Status) {}); doubts != "" {
			t.Error(doubts)
		}
		for of, line := range map[string]func(*health.Status) *health.Room{
			"the cluster":    func(st *health.Status) *health.Room { return st.Room },
			"class STANDARD": func(st *health.Status) *health.Room { return st.Classes[0].Room },
			"class OTHER":    func(st *health.Status) *health.Room { return st.Classes[1].Room },
		} {
			for _, c := range []struct {
				figure string
				edit   func(*health.Room)
			}{
				{"free bytes", func(r *health.Room) { r.WritableBytes *= 2 }},
				{"free bytes", func(r *health.Room) { r.DegradedBytes = r.WritableBytes / 2 }},
				{"writable bytes", func(r *health.Room) { r.DegradedBytes, r.WritableBytes = r.WritableBytes, 2*r.WritableBytes }},
				{"free bytes after compaction", func(r *health.Room) { r.ReclaimableBytes = r.WritableBytes }},
				{"free raw bytes", func(r *health.Room) { r.RawBytes *= 2 }},
				{"free raw bytes", func(r *health.Room) { r.RawBytes /= 2 }},
				{"percent used", func(r *health.Room) { r.UsedPercent += 40 }},
				{"percent used", func(r *health.Room) { r.UsedPercent -= 40 }},
			} {
				if doubts := j.falseStatus(func(st *health.Status) { c.edit(line(st)) }); !strings.Contains(doubts, c.figure+" of "+of) {
					t.Errorf("the model believes false %s of %s: %s", c.figure, of, doubts)
				}
			}
		}
	})
}

// Large objects stand in for what the content lacks to 1 % of the disks. That is a difference, so among tiny objects
// a few miscounted bytes in each piece would use up the margin of the comparison.
func TestTheModelAndTheReportsCountTheSameBytes(t *testing.T) {
	withTwoMedia(t, func(j *journalRun, _, _ []*disk) {
		j.writeToFullDisks(j.fork(), 24) // none is full
		st, err := j.operator.Status(j.ctx)
		must(err)
		m := j.operator.Map()
		class, _ := m.Class(otherClass) // it has no journal
		j.mu.Lock()
		defer j.mu.Unlock()
		got, want := st.Classes[1], j.freeSpace(m, class.Table, j.arriving(m)).rawPerByte.least
		if got.Capacity.StoredBytes == 0 || math.Abs(got.Room.RawPerByte/want-1) > 0.001 {
			t.Errorf("each of %d bytes takes %f raw bytes, and %f in the model", got.Capacity.StoredBytes, got.Room.RawPerByte, want)
		}
	})
}

// Half of the disks are drained, and the move is paused.
func TestFreeSpaceAndPlanOfADrain(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 2, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, Groups: 2, Shards: 1, Objects: 60, Fill: 40, Paused: true}
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		var leaving []*disk
		for _, h := range w.hosts {
			leaving = append(leaving, h.disks[0])
		}
		w.pass(time.Minute)
		before, _ := w.operator.Status(w.ctx)
		if epoch, err := w.startDrain(w.numbers(leaving), true); err != nil || epoch == 0 {
			t.Error("the drain is rejected: ", err)
			return
		}
		promise := w.plan
		w.disturb()
		w.pass(time.Minute)
		if counts := w.result.Counts.Requests; w.failed() || counts[pathFreeInMove] == 0 || counts[pathPlanCompared] != 1 {
			t.Error("the drain was not found true: ", counts)
			return
		}
		ignoresMove := func(st *health.Status) { st.Room.WritableBytes = before.Room.WritableBytes / 2 }
		if w.falseStatus(ignoresMove) == "" {
			t.Error("the model ignores the move")
		}
		promise.survives.After.Zones++
		w.plan = promise
		w.checkLastPlan(w.operator.Map())
	})
	if r.Failure == nil || !strings.Contains(r.Failure.Text, "any 2 zones after") {
		t.Errorf("want a false plan:\n%s", strings.Join(r.History, "\n"))
	}
}

// No rebuild writes the pieces of an unreadable stripe, so the status need not keep space for them.
func TestUnreadableStripesDoNotArrive(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 2, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, Groups: 2, Shards: 1, Objects: 20, Fill: 10}
	run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		m := w.operator.Map().Clone()
		g := &m.Groups[0]
		own := slices.Clone(g.Disks)
		g.Disks[0], g.Fills = m.Groups[1].Disks[0], []topology.Fill{{From: own[0], Lost: true}}
		least := func() float64 {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.arriving(m)[g.Disks[0]].least
		}
		w.destroyDisk(w.diskWith(m.Disks[own[0]]))
		if least() == 0 {
			t.Error("the model expects no rebuild of readable stripes")
		}
		for _, n := range own[1:] {
			w.destroyDisk(w.diskWith(m.Disks[n]))
		}
		if got := least(); got != 0 {
			t.Errorf("the model expects %.0f bytes of unreadable stripes", got)
		}
	})
}

func TestPercentUsedWhileTheSmallestDiskIsOffline(t *testing.T) {
	runJournal(t, Shape{Hosts: 4, Zones: 1, Disks: 1, Large: ashlar.Code{K: 2, M: 2}, Small: ashlar.Code{K: 1, M: 3}}, func(j *journalRun) {
		d := j.disks[0]
		j.change(func() { d.squeezed, d.left = 1, j.diskBytes/3 })
		j.disturb()
		j.pass(reportLag)
		j.takeOffline(d, 1)
		j.disturb()
		j.pass(reportLag)
		if doubts := j.falseStatus(func(*health.Status) {}); doubts != "" {
			t.Error(doubts)
		}
		if j.falseStatus(func(st *health.Status) { st.Room.UsedPercent = 40 }) == "" {
			t.Error("the model believes any figure")
		}
	})
}
