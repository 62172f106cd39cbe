package recovery

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

const identitiesHint = "Users, access keys and policies may be missing"

func (c *cluster) examineDisks() *Findings {
	c.Helper()
	f, err := Examine(c.Context(), c.set(), Options{})
	must(c.T, err)
	return f
}

func TestWhatTheDisksGiveWhenNoReplicaIsLeft(t *testing.T) {
	for name, prepare := range map[string]disaster{
		"intact journals": func(c *cluster) outcome {
			return outcome{shards: []Shard{c.directory.inJournal(), c.objects.put("a").inJournal()}}
		},
		"an unreadable map and checkpoint, and a shard that the map lacks": func(c *cluster) outcome {
			c.directory.saveMap(c.edit()).damageLast()
			c.objects.checkpoint().damageLast()
			return outcome{shards: []Shard{c.directory.inJournal(), c.objects.inJournal(), c.newHistory(2).inJournal()},
				warnings: []string{"the cluster map of epoch 11 cannot be read", "shard 2 is newer than the cluster map", "shard 1: a checkpoint is damaged"}}
		},
		"only changes": func(c *cluster) outcome {
			c.objects.trim().put("a")
			return outcome{shards: []Shard{c.directory.inJournal(), {Shard: 1, Source: fromJournal, Damaged: true}}, losses: []string{"its remaining changes"}}
		},
		"two histories": func(c *cluster) outcome {
			want := twoJournals(c)
			want.shards = slices.Insert(want.shards, 0, c.directory.inJournal())
			return want
		},
		"a gap in the shard with the users": func(c *cluster) outcome {
			sh := damagedShard(c.directory.inJournal())
			c.directory.putUnjournaled("@ann").put("@bob")
			return outcome{shards: []Shard{sh, c.objects.inJournal()}, losses: []string{identitiesHint}}
		},
	} {
		withCluster(t, name, func(c *cluster) {
			want := prepare(c)
			f := c.examineDisks()
			c.expectReport(&Report{Findings: *f}, want)
			expectLines(c.T, "warnings", f.Warnings, want.warnings...)
			expectLines(c.T, "losses", f.Losses, want.losses...)
			seen := c.seen()
			for _, sh := range f.Shards {
				sh.lineage[len(sh.lineage)-1].To = c.newSession()
				c.lineages[sh.Shard] = sh.lineage
			}
			c.expectHorizons(seen)
		})
	}
}

func TestDisksWithoutAUsableMapSayWhy(t *testing.T) {
	for want, prepare := range map[string]func(*cluster){
		"these disks hold no cluster map": func(c *cluster) { c.directory.trim() },
		"none of the 1 cluster maps":      func(c *cluster) { c.directory.damageLast() },
		"it is not formed": func(c *cluster) {
			c.m.Shards = nil
			c.directory.trim().saveMap(c.m)
		},
	} {
		withCluster(t, want, func(c *cluster) {
			prepare(c)
			if _, err := Examine(c.Context(), c.set(), Options{}); err == nil || !strings.Contains(err.Error(), want) {
				c.Error(err)
			}
		})
	}
}

func TestACancelledExaminationFindsNoDamage(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		ctx, cancel := context.WithCancelCause(c.Context())
		cancel(errInjected)
		_, errOfMap := Examine(ctx, c.set(), Options{})
		_, _, _, errOfShard := (&Findings{Map: c.m}).examineShard(ctx, c.set(), 2)
		if !errors.Is(errOfMap, errInjected) || !errors.Is(errOfShard, errInjected) {
			c.Errorf("%v; %v", errOfMap, errOfShard)
		}
	})
}

// A release that took such a stripe for damage would recover an older state.
func TestAJournalOfANewerFormatStopsTheRecovery(t *testing.T) {
	spoil := func(c *cluster) { c.stripes[len(c.stripes)-1].bytes[0] = 3 }
	withCluster(t, "one history", func(c *cluster) {
		c.objects.put("a")
		spoil(c)
		if f, err := Examine(c.Context(), c.set(), Options{}); !ashlar.Is(err, ashlar.Invalid) || len(f.Shards) > 0 {
			c.Errorf("%+v: %v", f, err)
		}
		c.mustFail(command{accept: true}, "needs a newer release")
		c.expectOrders("")
	})
	withCluster(t, "the forgotten history", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b").put("c")
		spoil(c)
		own.lead().checkpoint().replicaOn(1)
		c.mustFail(command{accept: true}, "needs a newer release")
		c.expectOrders("")
	})
}

func TestALossInShardZeroConcernsUsers(t *testing.T) {
	for _, test := range []struct {
		shard Shard
		hint  bool
	}{
		{Shard{}, true},
		{Shard{Shard: 1}, false},
		{Shard{fork: &fork{}}, false}, // the comparison has named them
		{Shard{fork: &fork{Swapped: true}}, true},
		{Shard{fork: &fork{}, Damaged: true}, true},
	} {
		if e := (examined{shard: test.shard, losses: []string{"a loss"}}).withIdentities(); strings.Contains(e.losses[0], identitiesHint) != test.hint {
			t.Errorf("%+v: %q", test.shard, e.losses)
		}
	}
}

func TestWhenTheJournalOfASingleReplicaIsExact(t *testing.T) {
	for name, test := range map[string]struct {
		change func(c *cluster, f *Findings)
		doubt  string
	}{
		"an older release":  {func(_ *cluster, f *Findings) { f.Map.Level = 3 }, "a host of an older release"},
		"this release":      {func(_ *cluster, f *Findings) { f.Map.Level = topology.Level6 }, ""},
		"no bypass markers": {func(_ *cluster, f *Findings) { f.Map.Level = 5 }, BypassDoubt},
		"a host that has not started since the upgrade": {func(_ *cluster, f *Findings) { f.Map.Hosts[0].Level = 5 }, BypassDoubt},
		"no bypass markers, and one disk": {func(_ *cluster, f *Findings) {
			f.Map.Level, f.Map.Disks = 4, f.Map.Disks[:1]
		}, ""},
		"no bypass markers, and a later object": {func(c *cluster, f *Findings) {
			f.Map.Level, f.lastWrite = 5, c.now.Add(time.Second)
		}, "objects were written until"},
		"an earlier recovery": {func(_ *cluster, f *Findings) {
			f.Map.Shards[1].Overridden, f.Map.Restore.Created = 5, topology.KeepAll
		}, "an earlier rollback"},
		"a recovery that was released":          {func(_ *cluster, f *Findings) { f.Map.Shards[1].Overridden = 5 }, ""},
		"an object just after the journals end": {func(c *cluster, f *Findings) { f.lastWrite = c.now.Add(time.Second - 1) }, ""},
		"an object a second after":              {func(c *cluster, f *Findings) { f.lastWrite = c.now.Add(time.Second) }, "objects were written until"},
	} {
		withCluster(t, name, func(c *cluster) {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			c.objects.keepWitness().put("a")
			f, done := &Findings{Map: c.m}, make(chan int, 2)
			test.change(c, f)
			must(c.T, f.examineShards(c.Context(), c.set(), func(n, _ int) { done <- n }))
			f.doubtBypass()
			if sh := f.Shards[1]; sh.Exact != (test.doubt == "") || (sh.Doubt == "") != sh.Exact || !strings.Contains(sh.Doubt, test.doubt) {
				c.Errorf("exact: %t, doubt: %q", sh.Exact, sh.Doubt)
			}
			if sh := f.Shards[0]; sh.Exact || sh.Doubt != "" || len(done) != 2 {
				c.Errorf("the shard with three replicas is %+v; %d shards are reported as verified", sh, len(done))
			}
		})
	}
}

func TestAViolatedInvariantIsALossAndNeverExact(t *testing.T) {
	f := &Findings{Map: &topology.Map{Shards: make([]topology.Shard, 1)}}
	sh, _, losses := f.describe(&journalread.Shard{Index: 7, Checkpoints: []journalread.Checkpoint{{Index: 6}}})
	expectLines(t, "losses", losses, "report this as a bug")
	if !sh.Damaged {
		t.Errorf("%+v", sh)
	}
	for problem, sh := range map[string]Shard{
		"shard 1 is repeated, or not in the cluster map": {Shard: 1, Source: fromNothing, Exact: true},
		"shard 0 would not be recovered from journal":    {Source: fromJournal, Exact: true},
		"shard 0 is called exact":                        {Source: fromNothing, Exact: true, Damaged: true},
		"shard 0 is damaged, but no loss is reported":    {Source: fromNothing, Damaged: true},
	} {
		f.Shards, f.Losses = []Shard{sh}, nil
		f.check()
		if f.Shards[0].Exact {
			t.Errorf("%s, and stays exact", problem)
		}
		expectLines(t, "losses", f.Losses, problem)
	}
}

func TestTheHorizonHasAllThatWasSeen(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		h := c.objects.put("a")
		first := h.mark()
		// Stripes without rows show that a session has had a successor. The second session itself is on no disk.
		const second = 5000e9
		for _, session := range []uint64{first.Session, second, 6000e9} {
			(&history{c: c, shard: 1, session: session + journal.SuccessorOffset}).write(journal.Stream{Shard: 1}, 0, 0, nil)
		}
		v := replicaAt(second, 9)
		v.Applied.Term, v.Lineage = 4, journal.Lineage{{From: first, To: second}}
		want := journal.Horizon{
			Lineages: []journal.Lineage{v.Lineage},
			Marks:    []journal.Mark{{Session: second, Term: 4, Index: 9}, first, {Session: 6000e9 + journal.SuccessorOffset}},
		}
		if got := horizonOf(c.Context(), c.set(), 1, []replica{replicaAt(0, 20), v}); !reflect.DeepEqual(got, want) {
			c.Errorf("the horizon is\n%+v, want\n%+v", got, want)
		}
	})
}

func TestAnImportedShardKeepsItsLineage(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		h := c.objects.put("a").lead().put("b")
		want := append(slices.Clone(h.lineage), journal.Handover{From: journal.Mark{Session: h.session, Term: math.MaxUint64, Index: h.index}, Time: h.changed})
		want[0].Imported, want[1].Imported = true, true
		if got := c.examineDisks().Shards[1].lineage; fmt.Sprint(got) != fmt.Sprint(want) {
			c.Errorf("the lineage is\n%+v, want\n%+v", got, want)
		}
	})
}
