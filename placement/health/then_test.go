package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestEveryProblemHasItsRemedyInTheStatus(t *testing.T) {
	problems := []problem{waitingShard, lostObjects, {"enlarge the volume", stateVolume("a1", 0)},
		{"on b1", func(m *topology.Map, _ *Facts) { killDisk(m, 0) }},
		{"ashlar disk list --all on b2", func(_ *topology.Map, f *Facts) { f.UnusedDevices = []Device{{"b2", "/dev/sdx: it is foreign"}} }},
	}
	for subset := range 1 << len(problems) {
		m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
		f.Held = map[ashlar.ShardID]Journal{}
		var remedies []string
		for i, p := range problems {
			if subset>>i&1 == 1 {
				p.cause(m, &f)
				remedies = append(remedies, p.remedy)
			}
		}
		var text strings.Builder
		if err := Judge(m, f).Render(&text); err != nil {
			t.Fatal(err)
		}
		_, advice, _ := strings.Cut(text.String(), "\nNext:")
		for _, remedy := range remedies {
			if !strings.Contains(advice, remedy) {
				t.Errorf("the advice lacks %q:\n%s", remedy, &text)
			}
		}
	}
}

func TestFurtherStepsLeaveOutWhatNeedsNoPerson(t *testing.T) {
	full, failed := Code{Code: Full, Next: "delete"}, Code{Code: DiskFailed, Subject: "a1/d01", Next: "replace"}
	noDisk := Code{Code: GroupsNoDisk, Next: "add"}
	for name, c := range map[string]struct {
		codes []Code
		want  string
	}{
		"a consequence":       {[]Code{full, failed, noDisk}, "[DISK_FAILED a1/d01: replace]"},
		"without its cause":   {[]Code{full, noDisk}, "[GROUPS_NO_DISK: add]"},
		"its cause waits":     {[]Code{full, {Code: DiskFailed, Next: "wait"}, noDisk}, "[GROUPS_NO_DISK: add]"},
		"the same remedy":     {[]Code{full, {Code: RepairStalled, Next: "delete"}}, "[]"},
		"muted":               {[]Code{full, {Code: DiskSlow, Next: "check", Muted: true}}, "[]"},
		"a notice":            {[]Code{full, {Code: ScrubPaused, Next: "resume", Note: true}}, "[]"},
		"a notice that lasts": {[]Code{{Code: DiskUnused, Next: "plan", Note: true}, full}, "[DISK_UNUSED: plan]"},
		"an outdated map":     {[]Code{{Code: QuorumOutdated, Next: "recover"}, failed}, "[]"},
	} {
		if got := fmt.Sprint(Status{Codes: c.codes}.Then()); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestDamageOnAFullDiskIsReported(t *testing.T) {
	for _, c := range []struct {
		free            uint32
		damaged, queued uint64
		want            bool
	}{{0, 3, 3, true}, {5, 3, 3, false}, {0, 0, 3, false}, {0, 3, 0, false}} {
		m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
		f.RepairPieces = c.queued + 1 // another host has one
		f.Disks = map[topology.DiskNum]DiskFacts{0: {Room: DiskRoom{Segments: c.free, SegmentBytes: 1 << 26}, Scrub: DiskScrub{Waiting: c.damaged}, RepairsWait: c.queued > 0}}
		st := Judge(m, f)
		named := func(code Code) bool {
			return code.Code == RepairStalled && code.Subject == m.Disks[0].Name && strings.Contains(code.Summary, "3 damaged pieces")
		}
		if slices.ContainsFunc(st.Codes, named) != c.want {
			t.Errorf("%+v: %v", c, st.Codes)
		}
	}
}

func TestLatentErrorsAreOpenOnlyWhileARepairWaits(t *testing.T) {
	m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	f.Now = time.Unix(1e9, 0)
	f.Disks = map[topology.DiskNum]DiskFacts{0: {Scrub: DiskScrub{Period: time.Hour, Waiting: 19, Repaired: 24}}}
	for queued, want := range []string{"43 latent errors found, no repair is pending", "43 latent errors found, 24 repaired so far"} {
		f.RepairPieces = uint64(queued)
		if got := scrub(m, f).String(); !strings.Contains(got, want) {
			t.Errorf("with %d pieces queued: %s", queued, got)
		}
	}
}
