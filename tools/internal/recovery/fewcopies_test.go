package recovery

import (
	"fmt"
	"math/bits"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

const offlineCondition = "unless other disks were offline at the failure, or the disks were full"

// Each subset of a group's disks is missing or damaged in turn. The journal's copies are on the first m+1.
func TestWhichDisksCanHideTheLastChange(t *testing.T) {
	for parity, acknowledgedCopies := range []int{1, 2, 2, 3, 3} {
		code := ashlar.Code{K: 2, M: uint8(parity)}
		m := &topology.Map{Settings: topology.Settings{Large: code, Small: ashlar.Code{K: 1}}, Groups: make([]topology.Group, 1)}
		for i := range code.Pieces() {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i + 1)}})
			m.Groups[0].Disks = append(m.Groups[0].Disks, topology.DiskNum(i))
		}
		for unread := range uint(1) << code.Pieces() {
			for _, problem := range []string{"", "1 segments cannot be read"} {
				var disks []Disk
				for i, d := range m.Disks {
					if unread>>i&1 == 0 {
						disks = append(disks, Disk{ID: d.ID})
					} else if problem != "" {
						disks = append(disks, Disk{ID: d.ID, Problem: problem})
					}
				}
				want := bits.OnesCount(unread&(1<<(parity+1)-1)) >= acknowledgedCopies
				if got := lacksJournalQuorum(m, disks); got != want {
					t.Errorf("%v, the disks %b with the problem %q: %t, want %t", code, unread, problem, got, want)
				}
			}
		}
	}
}

func TestAReportIsExactOnlyIfEveryQuorumWasRead(t *testing.T) {
	for offline, doubt := range []string{"", "", FewCopiesDoubt} {
		withCluster(t, fmt.Sprint(offline, " disks are missing"), func(c *cluster) {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			c.objects.keepWitness().put("a")
			var disks []Disk
			for host := range ashlar.HostID(3) {
				if int(host)+offline < 3 {
					disks = append(disks, Disk{ID: diskOf(host + 1)})
				} else {
					c.m.Host(host + 1).State = topology.HostDown
				}
			}
			stopped := &Findings{Map: c.m}
			stopped.countDisks(disks)
			must(c.T, stopped.examineShards(c.Context(), c.set(), func(int, int) {}))
			running, _ := c.run(command{dryRun: true})
			if running == nil {
				c.Fatalf("the dry run is rejected:\n%s", c.out)
			}
			for _, sh := range []*Shard{stopped.shard(1), running.shard(1)} {
				if sh.Doubt != doubt || sh.Exact != (doubt == "") {
					c.Errorf("exact: %t, doubt: %q", sh.Exact, sh.Doubt)
				}
			}
			if out := c.out; strings.Contains(out, offlineCondition) != (offline == 1) {
				c.Errorf("the report is\n%s", out)
			}
		})
	}
}

func TestTheDoubtBelowLevel6HidesNoOther(t *testing.T) {
	for offline, want := range []string{
		BypassDoubt + "\n", BypassDoubt + "; any later change, if other disks were offline at the failure\n", FewCopiesDoubt + "; " + BypassDoubt + "\n",
	} {
		withCluster(t, fmt.Sprint(offline, " disks are missing"), func(c *cluster) {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			c.objects.keepWitness().put("a")
			c.m.Hosts[0].Level = 5
			for i := range offline {
				c.m.Host(ashlar.HostID(3 - i)).State = topology.HostDown
			}
			report, _ := c.run(command{dryRun: true})
			if report == nil || report.shard(1).Exact || len(report.Losses) > 0 || !strings.Contains(c.out, want) {
				c.Errorf("the report is\n%s", c.out)
			}
		})
	}
	for want, copied := range map[string]bool{"changes from the time of the copy": true, otherHistoryDoubt: false} {
		withCluster(t, want, func(c *cluster) {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			c.objects.keepWitness().put("a")
			c.m.Hosts[0].Level = 5
			f, k := &Findings{Map: c.m}, &fork{others: !copied}
			j, err := c.set().Shard(c.Context(), 1)
			must(c.T, err)
			sh, _, _ := f.describe(j)
			sh.hasReplica = true
			f.Shards = []Shard{k.attach(examined{shard: sh}).shard}
			must(c.T, (&Run{Copied: copied}).doubtCopy(f))
			f.doubtBypass()
			if got := f.Shards[0].Doubt; got != want {
				c.Errorf("the doubt is %q", got)
			}
		})
	}
}

func TestARepeatedRunReportsTheGreaterDoubt(t *testing.T) {
	exact, bypass, few := Shard{Exact: true}, Shard{Doubt: BypassDoubt}, Shard{Doubt: FewCopiesDoubt}
	for _, pair := range [][2]Shard{
		{exact, few}, {few, few}, {few, {Doubt: otherHistoryDoubt}}, {few, {}},
		{exact, bypass}, {bypass, bypass}, {bypass, few}, {bypass, {Doubt: otherHistoryDoubt}}, {bypass, {}},
	} {
		want := pair[1].Doubt
		for first := range 2 {
			report := &Report{Findings: Findings{Shards: []Shard{pair[first]}}}
			report.include(&Report{Findings: Findings{Shards: []Shard{pair[1-first]}}})
			if sh := report.Shards[0]; sh.Exact || sh.Doubt != want {
				t.Errorf("%+v: exact: %t, doubt: %q", pair, sh.Exact, sh.Doubt)
			}
		}
	}
}

func TestCorruptHeadersAtRunningDaemonsAreALoss(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
		c.objects.keepWitness().put("a").put("b")
		c.m.Settings.Large.M, c.m.Settings.Small.M = 0, 0 // the fake has one copy of each change
		c.stripes[len(c.stripes)-1].headerCorrupt = true
		if report, _ := c.run(command{dryRun: true, accept: true}); report == nil || len(report.Losses) != 1 || !report.shard(1).Damaged || !report.shard(1).DisksUnread {
			c.Errorf("the report is\n%s", c.out)
		}
	})
}

func TestADamagedDiskLimitsThePromise(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		for _, problem := range []string{"", "1 segments cannot be read"} {
			first := Findings{Map: c.m, Shards: []Shard{{Source: fromJournal, Exact: true}}}
			first.countDisks([]Disk{{ID: diskOf(1), Problem: problem}, {ID: diskOf(2)}, {ID: diskOf(3)}})
			first.doubtFewCopies()
			for again := range ashlar.ShardID(2) { // a later run finds all disks, and recovers the same shard or another
				later := &Report{Findings: Findings{DisksFound: 3, Shards: []Shard{{Shard: again, Source: fromJournal, Exact: true}}}}
				later.include(&Report{Findings: first})
				var out strings.Builder
				later.render(&out)
				if strings.Contains(out.String(), offlineCondition) != (problem != "") {
					c.Errorf("with the problem %q, the report is\n%s", problem, &out)
				}
			}
		}
	})
}
