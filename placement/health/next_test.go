package health

import (
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// problem changes a healthy cluster. Remedy is a part of the advice for it.
type problem struct {
	remedy string
	cause  func(*topology.Map, *Facts)
}

func holdShard(shard ashlar.ShardID, j Journal) func(*topology.Map, *Facts) {
	return func(_ *topology.Map, f *Facts) { f.Held[shard] = j }
}

func stateVolume(host string, free uint64) func(*topology.Map, *Facts) {
	return func(_ *topology.Map, f *Facts) {
		f.Hosts = append(f.Hosts, HostFacts{Name: host, StateDir: Volume{Size: 100 << 30, Free: free, Reserve: 1 << 30}})
	}
}

func nextWith(t *testing.T, problems ...problem) string {
	m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	f.Held = map[ashlar.ShardID]Journal{}
	for _, p := range problems {
		p.cause(m, &f)
	}
	return Judge(m, f).Next()
}

var (
	waitingShard = problem{"`ashlar shard accept-rollback 3`", holdShard(3, Journal{State: JournalComparing, Error: "its checkpoint is on no disk"})}
	lostObjects  = problem{"another copy", func(_ *topology.Map, f *Facts) { f.Unreadable = 1 }}
	failedDisk   = problem{"ashlar disk replace", func(m *topology.Map, _ *Facts) { killDisk(m, 0) }}
)

// The advice for lost objects may never end, so it must not hide a remedy that lets requests succeed again.
func TestLostObjectsHideNoRemedy(t *testing.T) {
	if next := nextWith(t, lostObjects, failedDisk); !strings.Contains(next, lostObjects.remedy) {
		t.Errorf("with a failed disk, the next step is %q", next)
	}
	for _, p := range []problem{
		waitingShard,
		{"`ashlar recover`", holdShard(3, Journal{State: JournalNewer})},
		{"`ashlar recover` brings", holdShard(3, Journal{State: JournalStoreDamaged})},
		{"ashlar recover", func(_ *topology.Map, f *Facts) { f.Outdated = true }},
		{"delete objects, or enlarge", stateVolume("a1", 0)},
	} {
		if alone, next := nextWith(t, p), nextWith(t, p, lostObjects); !strings.Contains(next, p.remedy) || next != alone {
			t.Errorf("the next step is %q alone, and %q beside lost objects; want %q", alone, next, p.remedy)
		}
	}
}

func TestMissingDisksComeBeforeFreeingSpace(t *testing.T) {
	st := Status{Codes: []Code{{Code: StripesUnreadable, Next: "bring them back"}, {Code: Full, Next: "delete objects"}}}
	if next := st.Next(); next != "bring them back" {
		t.Errorf("the next step is %q", next)
	}
}

func TestFailedDiskComesBeforeWarnings(t *testing.T) {
	nearlyFull := problem{"enlarge the volume", stateVolume("a1", 2<<30)}
	if next := nextWith(t, nearlyFull); !strings.Contains(next, nearlyFull.remedy) {
		t.Errorf("alone, the next step is %q", next)
	}
	if next := nextWith(t, nearlyFull, failedDisk); !strings.Contains(next, failedDisk.remedy) {
		t.Errorf("with a failed disk, the next step is %q", next)
	}
}

// A listing may still find a newer journal, which accept-rollback would give up.
func TestListingShardIsNotOfferedARollback(t *testing.T) {
	listing := problem{"wait until shard 1 ", holdShard(1, Journal{State: JournalComparing, Error: Listing})}
	if next := nextWith(t, listing); !strings.Contains(next, listing.remedy) || strings.Contains(next, "accept-rollback") {
		t.Errorf("the next step is %q", next)
	}
	if next := nextWith(t, listing, waitingShard); !strings.Contains(next, listing.remedy) || !strings.Contains(next, waitingShard.remedy) {
		t.Errorf("beside a shard that waits, the next step is %q", next)
	}
}
