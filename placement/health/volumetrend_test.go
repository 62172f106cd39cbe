package health

import (
	"strings"
	"testing"
	"time"

	"ashlar/placement/topology"
)

const volumeBytes = 20 << 30

func volumeWith(used float64) Volume {
	return Volume{Size: volumeBytes, Free: uint64(volumeBytes * (1 - used)), Reserve: volumeBytes / 10}
}

// firstWarning measures a volume each minute, and returns when its growth first warns.
func firstWarning(trend *VolumeTrend, duration time.Duration, used func(time.Duration) float64) (time.Duration, bool) {
	for at := time.Duration(0); at < duration; at += time.Minute {
		trend.Measure(time.Unix(1e9, 0).Add(at), volumeWith(used(at)))
		if trend.Growth().BytesPerDay > 0 {
			return at, true
		}
	}
	return 0, false
}

func TestAGrowingVolumeWarnsInTime(t *testing.T) {
	for fullAfter, notice := range map[time.Duration]time.Duration{
		20 * time.Minute: 8 * time.Minute, 5 * time.Hour: 4 * time.Hour, 3 * day: 2 * day, 40 * day: 28 * day,
	} {
		at, warned := firstWarning(&VolumeTrend{}, fullAfter, func(at time.Duration) float64 { return 0.9 * float64(at) / float64(fullAfter) })
		if left := fullAfter - at; !warned || left < notice || left > volumeWarningMax+time.Hour {
			t.Errorf("full after %v: warned %t, after %v", fullAfter, warned, at)
		}
	}
}

func TestAVolumeThatWillNotFillDoesNotWarn(t *testing.T) {
	for name, used := range map[string]func(time.Duration) float64{
		"one large file":   func(at time.Duration) float64 { return 0.5 + 0.2*float64(min(at/day, 1)) },
		"logs at a start":  func(at time.Duration) float64 { return 0.1 * min(at.Minutes()/10, 1) },
		"full in one year": func(at time.Duration) float64 { return 0.5 + 0.4*float64(at)/float64(365*day) },
		"compactions":      func(at time.Duration) float64 { return 0.6 + 0.01*float64(at%time.Hour)/float64(time.Hour) },
	} {
		if at, warned := firstWarning(&VolumeTrend{}, 10*day, used); warned {
			t.Errorf("%s: a warning after %v", name, at)
		}
	}
}

func TestWhatEndsTheWarningOfGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		after  time.Duration
		volume Volume
		stands bool
	}{
		"a small compaction": {time.Minute, volumeWith(0.45), true},
		"no more growth":     {2 * day, volumeWith(0.5), false},
		"a larger volume":    {time.Second, Volume{Size: 2 * volumeBytes, Free: volumeBytes, Reserve: 1}, false},
	} {
		var trend VolumeTrend
		at, _ := firstWarning(&trend, time.Hour, func(at time.Duration) float64 { return at.Hours() * 2 })
		for _, after := range []time.Duration{c.after / 2, c.after} {
			trend.Measure(time.Unix(1e9, 0).Add(at+after), c.volume)
		}
		if stands := trend.Growth().BytesPerDay > 0; stands != c.stands {
			t.Errorf("%s: the warning stands: %t", name, stands)
		}
	}
}

func TestWhatAHostsVolumeAndTrashRaise(t *testing.T) {
	for name, c := range map[string]struct {
		host    HostFacts
		offline int
		want    string
	}{
		"85 % of what may be used": {host: HostFacts{StateDir: volumeWith(0.77)}, want: "new metadata is rejected."},
		"less":                     {host: HostFacts{StateDir: volumeWith(0.76)}},
		"growth": {host: HostFacts{StateDir: volumeWith(0.39), StateDirGrowth: Growth{24 << 30, time.Hour}},
			want: "It grew by 1.0 GiB an hour, and gets there in about 10 hours at that rate."},
		"a short backlog": {host: HostFacts{Trash: TrashBacklog{3, trashBacklogMax - time.Second, "no"}}},
		"a long one":      {host: HostFacts{Trash: TrashBacklog{3, 5 * time.Hour, ""}}, want: "shard 3 for 5 hours. More was deleted than it has been able to free."},
		"a failure":       {host: HostFacts{Trash: TrashBacklog{3, time.Hour, "it is kept"}}, want: "The last failure: it is kept."},
		"an offline disk": {host: HostFacts{Trash: TrashBacklog{3, time.Hour, "a disk is offline"}}, offline: 1},
	} {
		r := &raiser{m: &topology.Map{}, f: Facts{Hosts: []HostFacts{c.host}}, st: &Status{Worst: Worst{Missing: c.offline}}, linesMax: perCodeMax}
		r.nearlyFullVolumes()
		r.trash()
		if len(r.out) != one(c.want != "") || c.want != "" && !strings.HasSuffix(r.out[0].Summary, c.want) {
			t.Errorf("%s: %+v", name, r.out)
		}
	}
}
