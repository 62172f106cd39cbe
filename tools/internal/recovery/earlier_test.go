package recovery

// What a run takes over from the files of an interrupted one.

import (
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
)

func TestAReportIncludesEarlierSteps(t *testing.T) {
	early, late := time.Unix(100, 0), time.Unix(200, 0)
	earlier := &Report{Mended: []string{"a"}, Accounts: []string{"lab is back"}, Findings: Findings{
		DisksFound: 2, DisksMissing: []string{"d3"}, Warnings: []string{"warned"}, MapWritten: early,
		Losses: []string{"both", "old", acceptedEarlier + "older"},
		Shards: []Shard{{Shard: 0, Until: early}, {Shard: 1, Until: early, Exact: true}, {Shard: 2, Until: early, Damaged: true, Doubt: "some"}, {Shard: 3, Until: late}},
	}}
	got := &Report{Mended: []string{"b"}, Findings: Findings{
		Losses: []string{"both"},
		Shards: []Shard{{Shard: 1, Until: late, Exact: true}, {Shard: 2, Until: late, Exact: true}, {Shard: 3, Until: early}},
	}}
	want := &Report{Mended: []string{"a", "b"}, Accounts: earlier.Accounts, Findings: earlier.Findings}
	want.Losses = []string{"both", acceptedEarlier + "old", acceptedEarlier + "older"}
	want.Shards = []Shard{earlier.Shards[0], {Shard: 1, Until: late, Exact: true}, earlier.Shards[2], {Shard: 3, Until: early}}
	got.include(earlier)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the report is\n%+v, want\n%+v", got, want)
	}

	got = &Report{Findings: Findings{DisksFound: 3, MapWritten: late}}
	got.include(earlier)
	if got.DisksFound != 3 || got.DisksMissing != nil || got.Warnings != nil || got.MapWritten != late {
		t.Errorf("a run that has read the disks reports %+v", got)
	}
}

func TestANewerMapKeepsTheLossesThatNoExaminationRepeats(t *testing.T) {
	f := &Findings{Losses: []string{"of the disks", "of a journal", "of a comparison", "of a replica", missingJournalLoss(2)}, Shards: []Shard{
		{losses: []string{"of a journal", "of a comparison"}, fork: &fork{Losses: []string{"of a comparison"}}}, {losses: []string{"of a replica"}},
		{Shard: 2, losses: []string{missingJournalLoss(2)}},
	}}
	f.forgetShards()
	expectLines(t, "losses", f.Losses, "of the disks", "of a comparison", "not on these disks. Bring back any offline disks first.")
	if f.Shards != nil {
		t.Errorf("it keeps %+v", f.Shards)
	}
}

func TestWhatWasDoneIsReportedBesideWhatWasPlanned(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		r := &Run{WorkDir: c.workDir}
		must(c.T, r.keepDone(c.m, &Report{}))
		expectLines(c.T, "files", c.files("*"))
		must(c.T, r.keepDone(c.m, &Report{Findings: Findings{Losses: []string{"done"}}}))
		planned := &Findings{ID: ashlar.NewID(), Map: c.m, Losses: []string{"of the disks", "of shard 0", "of shard 1"},
			Shards: []Shard{{losses: []string{"of shard 0"}}, {Shard: 1, losses: []string{"of shard 1"}}}}
		must(c.T, r.keepPlanned(planned))
		expectLines(c.T, "losses before a change", r.earlier(c.m).Losses, "done")
		c.edit().Shards[1].Overridden = c.m.Epoch + 1
		expectLines(c.T, "losses after one", r.earlier(c.m).Losses, "of the disks", "of shard 1", "done")
	})
}

func TestTheLossesOfASavedComparisonAreListedOnce(t *testing.T) {
	for name, test := range map[string]struct {
		saved  []string
		now    *fork
		listed []string
	}{
		"it has found none":     {},
		"the fork is gone":      {[]string{"users", "tags"}, nil, []string{"users", "tags"}},
		"one is found again":    {[]string{"users", "tags"}, &fork{Losses: []string{"users"}}, []string{"tags"}},
		"all are found again":   {[]string{"users"}, &fork{Losses: []string{"users"}}, nil},
		"another fork has none": {[]string{"users"}, &fork{}, []string{"users"}},
	} {
		withCluster(t, name, func(c *cluster) {
			r, f := &Run{WorkDir: c.workDir}, &Findings{Shards: []Shard{{}, {Shard: 1, Exact: true, fork: test.now}}}
			must(c.T, r.saveFork(c.m, 1, &fork{Losses: test.saved}))
			r.noteCompared(c.m, f)
			sh := f.Shards[1]
			expectLines(c.T, "losses", f.Losses, test.listed...)
			expectLines(c.T, "losses of the shard", sh.losses, test.listed...)
			if test.now != nil {
				expectLines(c.T, "losses that the fork saves", test.now.Losses, test.saved...)
			}
			if sh.Exact != (test.listed == nil) || (sh.Doubt == otherDoubt) == sh.Exact {
				c.Errorf("the shard is %+v", sh)
			}
		})
	}
}

// The saved rows are of shard 1, whose histories have diverged in second 100. It is complete up to second 200.
func TestWhenSavedRowsAreListedAsALoss(t *testing.T) {
	forked, until := time.Unix(100, 0), time.Unix(200, 0)
	at, rows := journal.Handover{To: 2, Time: forked}, listedRows(nil)
	examined := func(k *fork) []Shard { return []Shard{{Shard: 1, Exact: true, Until: until, fork: k}} }
	for name, test := range map[string]struct {
		// compared says that the saved fork is not swapped, and unfinished that only its rows were written.
		compared, unfinished bool
		now, earlier         []Shard
		earlierLosses        []string
		listed, doubted      bool
	}{
		"the shard is not examined":         {listed: true},
		"it shows no fork":                  {now: examined(nil), listed: true, doubted: true},
		"it shows a fork without rows":      {now: examined(&fork{At: at}), listed: true, doubted: true},
		"its fork has listed them":          {now: examined(&fork{At: at, Uncompared: forked}), doubted: true},
		"its fork is swapped too":           {now: examined(&fork{At: at, Swapped: true, added: rows}), doubted: true},
		"they were compared":                {compared: true, now: examined(nil)},
		"an earlier run has recovered it":   {earlier: examined(nil), listed: true, doubted: true},
		"and has listed them":               {earlier: examined(nil), earlierLosses: []string{uncomparedLoss(1)}, doubted: true},
		"and has listed those of another":   {earlier: examined(nil), earlierLosses: []string{uncomparedLoss(0)}, listed: true, doubted: true},
		"they do not count yet":             {unfinished: true, now: examined(nil)},
		"other rows will replace them":      {unfinished: true, now: examined(&fork{At: at, added: rows})},
		"a fork without rows makes them so": {unfinished: true, now: examined(&fork{At: at}), listed: true, doubted: true},
	} {
		withCluster(t, name, func(c *cluster) {
			r := &Run{WorkDir: c.workDir}
			must(c.T, r.saveFork(c.m, 1, &fork{At: at, Swapped: !test.compared, added: rows}))
			if test.unfinished {
				must(c.T, os.Remove(c.path(forkName)))
			}
			must(c.T, r.keepDone(c.m, &Report{Findings: Findings{Shards: test.earlier, Losses: test.earlierLosses}}))
			f := &Findings{Shards: test.now}
			r.noteSavedRows(c.m, f)
			if (len(f.Losses) > 0) != test.listed {
				c.Errorf("the losses are %q", f.Losses)
			}
			for _, sh := range r.newReport(c.m, f).Shards {
				if sh.Exact == test.doubted || (sh.Doubt == otherDoubt) != test.doubted || sh.Until.After(forked) == test.doubted {
					c.Errorf("the shard is %+v", sh)
				}
			}
		})
	}
}

func TestOnlyRowsOfAnEarlierRunAreLate(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		var out strings.Builder
		r, rep := &Run{WorkDir: c.workDir, Out: &out, forksSaved: map[ashlar.ShardID]bool{1: true}}, &Report{}
		must(c.T, errors.Join(r.saveFork(c.m, 0, &fork{}), r.saveFork(c.m, 1, &fork{added: listedRows(nil)})))
		r.warnOfLateRows(c.m, rep)
		expectLines(c.T, "warnings of the run that has saved them", rep.Warnings)
		r.forksSaved = nil
		r.warnOfLateRows(c.m, rep)
		r.warnOfLateRows(c.m, rep)
		expectLines(c.T, "warnings", rep.Warnings, "shard 1 has served since")
		if strings.Count(out.String(), "Warning: shard 1 has served since") != 1 {
			c.Errorf("it prints %q", &out)
		}
	})
}

func TestASavedBucketGivesWayUnlessItIsBetterProtected(t *testing.T) {
	const never, suspended, enabled, locked = row.Bucket_NEVER, row.Bucket_SUSPENDED, row.Bucket_ENABLED, row.Bucket_LOCKED
	for _, test := range []struct {
		saved, now row.Bucket_Versioning
		want       string
	}{
		{never, never, "b/ a"}, {enabled, suspended, "b/ a"}, {enabled, locked, "b/ a"}, {locked, locked, "b/ a"},
		{suspended, never, "a"}, {locked, enabled, "a"},
	} {
		withCluster(t, test.saved.String()+" "+test.now.String(), func(c *cluster) {
			saved := c.directory.put("a").setVersioning(firstBucket, test.saved).sortedRows()
			now := adoptable(listedRows(c.directory.setVersioning(firstBucket, test.now).sortedRows()))
			if got := c.namesOf(withoutWeakerBuckets(now, listedRows(saved))); got != test.want {
				c.Errorf("the rows are %q, want %q", got, test.want)
			}
		})
	}
}

// Rows that are saved without a part of their source would pass for all of it.
func TestRowsAreSavedCompletelyOrNotAtAll(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		rows := c.objects.put("a").editObject("a", func(m *row.Object) { m.Manifest = []byte("lacking") }).sortedRows()
		sound, failing := sourceOf(rows, nil), sourceOf(rows, errInjected)
		failsOnce := func() rowSource {
			failure := errInjected
			return func(fn func(meta.Row) error) error {
				defer func() { failure = nil }()
				return sourceOf(rows, failure)(fn)
			}
		}
		_, errOfComparison := compareSaved(1, sound, failing)
		for name, err := range map[string]error{
			"the search for manifests": withManifests(failsOnce(), sound)(discardRow),
			"the manifests":            withManifests(sound, failing)(discardRow),
			"the versions":             byVersion(failing, journal.Mark{}, nil)(discardRow),
			"the saved buckets":        withoutWeakerBuckets(sound, failing)(discardRow),
			"the saved rows":           union(sound, failing)(discardRow),
			"their comparison":         errOfComparison,
		} {
			if !errors.Is(err, errInjected) {
				c.Errorf("%s: %v", name, err)
			}
		}
	})
}

// The journal of the shard is of the session before the fork, unless the test says otherwise.
func TestWhenASavedForkIsResumed(t *testing.T) {
	type state struct {
		*cluster
		k        *fork
		replicas []replica
	}
	ownReplica := func(s *state) { s.replicas = append(s.replicas, replicaAt(s.k.At.To, 9)) }
	damaged := func(s *state) { s.objects.put("b").damageLast() }
	importing := func(s *state) { s.m.Shards[1].Import = ashlar.NewID() }
	led := func(s *state) { s.k.At.To = s.objects.lead().session }
	imported := func(s *state) { s.k.At.To = s.objects.reimport().session }
	type changes = []func(*state)
	for name, test := range map[string]struct {
		changes          changes
		ownFork, resumed bool
	}{
		"nothing has happened since":           {resumed: true},
		"it is swapped":                        {changes: changes{func(s *state) { s.k.Swapped = true }}},
		"the journal still shows the fork":     {changes: changes{led}, resumed: true},
		"the shard was imported and has run":   {changes: changes{imported}},
		"but this run has saved the fork":      {changes: changes{imported}, ownFork: true, resumed: true},
		"a replica may have served since":      {changes: changes{ownReplica}},
		"a replica is of an older release":     {changes: changes{func(s *state) { s.replicas = append(s.replicas, replicaAt(0, 9)) }}},
		"the journal may hide that it has run": {changes: changes{damaged}},
		"but its import has not ended":         {changes: changes{damaged, ownReplica, importing}, resumed: true},
	} {
		withCluster(t, name, func(c *cluster) {
			h := c.objects.put("a")
			rival := replicaAt(h.session, h.index+1)
			rival.Applied.Index = rival.Reach
			s := &state{c, &fork{At: journal.Handover{From: h.mark(), To: c.newSession()}}, []replica{rival}}
			for _, change := range test.changes {
				change(s)
			}
			r := &Run{WorkDir: c.workDir, forksSaved: map[ashlar.ShardID]bool{1: test.ownFork}}
			must(c.T, r.saveFork(c.m, 1, s.k))
			_, e := c.examine()
			if k := r.resumedFork(c.m, e.shard, s.replicas); (k != nil) != test.resumed || k != nil && !reflect.DeepEqual(k.rivals, []replica{rival}) {
				c.Errorf("the fork is %+v", k)
			}
		})
	}
}

// A shard may have returned by itself since its repair was saved.
func TestASavedRepairConcernsOnlyTheShardsThatAreStillDamaged(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		r, path := &Run{WorkDir: c.T.TempDir()}, repairPrefix(c.m)+"1"
		must(c.T, writeRows(r.file(path+".rows"), 0, listedRows(nil)))
		must(c.T, writeJSON(r.file(path+".json"), &repair{Damaged: []ashlar.ShardID{0, 1}, HasRows: true}))
		for _, damaged := range []bool{true, false} {
			rep := &Report{Findings: Findings{Shards: []Shard{{Shard: 1, Damaged: damaged}}}}
			all, _, err := r.loadRepairs(c.m, rep)
			must(c.T, err)
			if p := all[0]; p.HasRows != damaged || !slices.Equal(p.Damaged, rep.damagedShards()) {
				c.Errorf("with the damaged shards %v, the repair is %+v", rep.damagedShards(), p)
			}
		}
	})
}
