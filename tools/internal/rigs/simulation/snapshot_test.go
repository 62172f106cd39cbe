//go:build integration

package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

func TestSeedsHaveRealLogsAndEverySubsetOfParts(t *testing.T) {
	const seeds = 10000
	real, subsets := 0, map[Parts]bool{}
	for seed := range uint64(seeds) {
		s := Generate(seed + 1)
		if s.Shape.RealLogs {
			real++
		}
		for _, e := range s.Events {
			subsets[e.Parts] = true
		}
	}
	if 3*real < seeds {
		t.Errorf("only %d of %d seeds have real logs", real, seeds)
	}
	for parts := range partAllDevices {
		if !subsets[parts] {
			t.Errorf("no seed takes a snapshot of %v", parts)
		}
	}
}

// Each case changes a log behind the checker's back, as a wrong index would.
func TestCheckerComparesLogsWithDevices(t *testing.T) {
	for name, change := range map[string]func(*world, *segment.Log, segment.Record) error{
		"nothing": func(*world, *segment.Log, segment.Record) error { return nil },
		"hidden":  func(w *world, l *segment.Log, r segment.Record) error { return l.Delete(w.ctx, r.Key) },
		"invented": func(w *world, l *segment.Log, r segment.Record) error {
			r.Stripe[0]++
			return l.Append(w.ctx, &r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			shape := oneDisk
			shape.Groups, shape.Shards, shape.Objects, shape.Fill, shape.RealLogs = 2, 1, 3, 2, true
			r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
				w.populate()
				d := w.disks[0]
				w.mu.Lock()
				piece := *d.pieces[segment.Key{Stripe: w.model.objects[0].stripes[0].ID}]
				w.mu.Unlock()
				if err := change(w, d.log.real, piece); err != nil {
					t.Error(err)
				}
				w.power(d.host, 1)
				w.power(d.host, -1)
				time.Sleep(eventPace)
			})
			if noticed := r.Failure != nil && r.Failure.Property == Indexed; noticed != (name != "nothing") {
				t.Error(strings.Join(r.History, "\n"))
			}
		})
	}
}

// Positions may repeat only if no part is left that knows of the changes since the snapshot.
func TestAnyWitnessEndsTheExcuseForRepeatedPositions(t *testing.T) {
	shape := oneDisk
	shape.Groups, shape.Shards, shape.Objects, shape.Fill = 2, 1, 3, 2
	run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		w.mu.Lock()
		defer w.mu.Unlock()
		changed := w.model.committed[0]
		before, after := changed.Add(-time.Second), changed.Add(time.Second)
		for _, c := range []struct {
			name      string
			snapshot  snapshot
			journaled time.Time
			want      bool
		}{
			{"no witness", snapshot{parts: partsOfSystem, hosts: w.hosts, taken: before}, before, true},
			{"the journal", snapshot{parts: partsOfSystem, hosts: w.hosts, taken: before}, changed, false},
			{"the quorum", snapshot{parts: partsOfDaemon, hosts: w.hosts, taken: before}, before, false},
			{"a replica", snapshot{parts: partsOfSystem, hosts: w.hosts[1:], taken: before}, before, false},
			{"no change", snapshot{parts: partsOfSystem, hosts: w.hosts, taken: after}, changed, false},
		} {
			found := &recovery.Findings{Shards: []recovery.Shard{{Until: c.journaled}}}
			if got := w.leavesNoWitness(&c.snapshot, found); got != c.want {
				t.Errorf("%s: excused is %v", c.name, got)
			}
		}
	})
}

// The restore of a whole system disk after the data has moved, as seeds choose it.
func TestSnapshotFromBeforeNewDisks(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	mirror := ashlar.Code{K: 1, M: 1}
	for pick := range uint64(3) {
		s := Scenario{Seed: pick, Tail: time.Minute, Shape: Shape{
			Hosts: 1, Zones: 1, Disks: 2, Large: mirror, Small: mirror, Groups: 2, Shards: 1, Objects: 3, Fill: 2, DiskDelay: time.Millisecond, RealLogs: true,
		}}
		for _, kind := range []Kind{"snapshot", "renew-disks", "restore-snapshot"} {
			s.Events = append(s.Events, Event{Kind: kind, After: 10 * time.Second, Count: 1, Pick: pick, Parts: partsOfSystem})
		}
		r := Run(t, s, nil)
		excused := slices.ContainsFunc(r.History, func(line string) bool { return strings.Contains(line, "newer journal") })
		if r.Failure != nil || excused {
			t.Error(strings.Join(r.History, "\n"))
		}
	}
}

// A cluster that went back as a whole is HEALTHY until a host returns that joined it later.
func TestHostFromAfterSnapshotReturnsLate(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	mirror := ashlar.Code{K: 1, M: 1}
	shape := Shape{Hosts: 1, Zones: 1, Disks: 2, Large: mirror, Small: mirror, Groups: 2, Shards: 1, Objects: 3, Fill: 2, DiskDelay: time.Millisecond}
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		w.pass(time.Minute)
		w.apply(Event{Kind: "snapshot", Count: 1, Parts: partsOfSystem | partAllDevices})
		w.addHost(w.hosts[0].zone, shape.Disks)
		w.pass(noticeMax)
		w.spread()
		w.pass(step) // a part of the newer journal is still on the first host only, and is lost
		w.put(w.fork(), nil)
		w.power(w.hosts[1], 1)
		w.apply(Event{Kind: "restore-snapshot", Count: 1, Pick: 1})
		w.pass(2 * time.Minute)
		if w.status.Verdict != health.Healthy {
			t.Errorf("without the newer host, the status is %s", w.summary)
		}
		w.power(w.hosts[1], -1)
		w.disturb()
		w.pass(time.Minute)
		if !w.rolledBack() {
			t.Errorf("with the newer host, the status is %s", w.summary)
		}
	})
	if r.Failure != nil || t.Failed() {
		t.Error(strings.Join(r.History, "\n"))
	}
}

// The index has the second write of a piece, and the device only the first.
func TestAnOverwriteThatTheDeviceHasLost(t *testing.T) {
	shape := threeHosts
	shape.RealLogs = true
	runJournal(t, shape, func(j *journalRun) {
		j.pass(time.Minute)
		reported := false
		for _, d := range j.disks { // if the write opens a segment, the index is rebuilt instead
			var piece *segment.Record
			j.change(func() {
				for _, r := range d.pieces {
					if r.Owner.Offset == 0 && strings.Contains(r.Owner.Key, "/checkpoint-") { // the index syncs for these
						piece = r
					}
				}
			})
			if piece == nil || reported {
				continue
			}
			restore := j.imageDevices([]*host{d.host})
			must(d.log.Append(j.ctx, piece))
			time.Sleep(time.Second)
			restore()
			reported = d.serves() && slices.ContainsFunc(d.log.real.Lost(), func(i segment.Info) bool { return i.Key == piece.Key })
		}
		if !reported {
			t.Error("no log reports the piece")
		}
	})
}
