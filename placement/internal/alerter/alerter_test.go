package alerter

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const minute = time.Minute

var (
	failed  = code(health.DiskFailed, "h1/d")
	rebuilt = health.Code{Code: health.DiskReplace, Subject: "h1/d", Note: true, Summary: "It is rebuilt; safe to pull."}
	smart   = code(health.DiskSmartCode, "h1/d")
)

func TestLifeOfADisk(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.raise(code(health.DiskSlow, "h1/d"))
		c.expect(minute)
		c.expect(2*minute, "NEW DISK_SLOW h1/d", "server h1, drive bay 7, serial ZL2A", "Survives now: any 1 disk", "Next: ashlar remedy")
		c.raise(failed)
		c.expect(3*minute, "CHANGED DISK_FAILED h1/d")
		c.raise(failed, code(health.GroupsNoDisk, ""), code(health.MovesStalled, ""))
		c.expect(15 * minute)
		c.raise(rebuilt)
		for range 2 {
			c.skip(23 * time.Hour)
			c.expect(3 * minute)
			c.skip(time.Hour)
			c.expect(3*minute, "] Reminder: DISK_REPLACE h1/d")
		}
		c.raise(code(health.HostDown, "h1")) // a reboot hides the disk
		c.expect(8 * minute)
		c.raise(rebuilt)
		c.expect(3 * minute)
		c.raise()
		c.expect(3*minute, "] Resolved: DISK_FAILED h1/d")
		c.skip(2 * day)
		c.expect(minute)
	})
}

func TestEveryCodeIsReportedAndResolved(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.set(alert.Settings{alert.Delay: "10s"})
		for _, name := range health.Names() {
			if name == health.DiskDraining || name == health.ZoneDown || slices.Contains(unfinishedWork, name) {
				continue
			}
			c.raise(code(name, "x"))
			c.expect(21*time.Second, "NEW "+name)
			c.raise()
			c.expect(11*time.Second, "RESOLVED "+name)
		}
	})
}

// It is only a note, but the audit log overflows while its job fails.
func TestAFailingJobIsReported(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.raise(health.Code{Code: health.JobFailing, Subject: "gateway g1", Note: true, Summary: "It keeps failing: audit: no space."})
		c.expect(15*minute, "NEW JOB_FAILING", "audit: no space")
	})
}

func TestDeadRackIsOneMessage(t *testing.T) {
	play(t, 1, func(c *cluster) {
		var down, out []health.Code
		c.locked(func() { c.hosts = 20 })
		for i := range 12 {
			down, out = append(down, code(health.HostDown, fmt.Sprint("h", i))), append(out, code(health.HostOut, fmt.Sprint("h", i)))
			c.raise(down...)
			c.expect(20 * time.Second)
		}
		c.expect(8*minute, "HOST_DOWN h0, HOST_DOWN h1 and 10 more", "4 more with HOST_DOWN: h8, h9, h10, h11")
		c.raise(append(out, code(health.ReplicasNoHost, ""), code(health.QuorumDegraded, "h0,h1"))...)
		c.expect(15 * minute)
		for i := range out {
			c.raise(out[i+1:]...)
			c.expect(minute)
		}
		c.expect(15*minute, "] Resolved: ", "RESOLVED HOST_DOWN h0", "RESOLVED HOST_DOWN h9")
	})
}

// TestConsequencesOfAnOutage varies the code, what is known of the offline host, and when the code begins.
func TestConsequencesOfAnOutage(t *testing.T) {
	down := code(health.HostDown, "h1")
	for _, name := range []string{atRisk, health.GroupsNoDisk, health.MovesStalled, health.LayoutBroken, health.JournalBehind, health.ReplicasLagging} {
		follows := code(name, "")
		t.Run(name, func(t *testing.T) {
			o := newObserver(t)
			for i := range 3 { // reboots
				o.expect(9, "", code(health.HostDown, fmt.Sprint("h", i)), follows)
				o.expect(1, "", follows)
			}
			o.expect(3, "")

			o.expect(10, "", down) // then it is marked out
			o.expect(60, "HOST_DOWN h1, "+name, down, follows)
			o.expect(60, "Resolved: HOST_DOWN h1, "+name)

			o.expect(60, "HOST_DOWN h1", down)
			o.expect(12, name, down, follows)

			o = newObserver(t)
			o.policy.Mutes = []mute{{Key: "HOST_DOWN h1", Rank: rankWarning}}
			o.expect(60, "", down)
			o.expect(12, name, down, follows)

			o = newObserver(t)
			o.maintenance = []string{"h1"}
			if name == health.JournalBehind { // it needs no particular host
				o.expect(12, name, down, follows)
				return
			}
			o.expect(60, "", down, follows)
			o.expect(12, "HOST_DOWN h2, "+name, down, code(health.HostDown, "h2"), follows)
		})
	}
}

func TestFaultyDiskEndangersAMaintenance(t *testing.T) {
	for _, name := range []string{health.DiskFailed, health.DiskSetBack, health.DiskLostData} {
		o := newObserver(t)
		o.maintenance = []string{"h2"}
		o.expect(3, name+" h1/d", code(name, "h1/d"))
		o.expect(5, atRisk, code(name, "h1/d"), code(health.HostDown, "h2"), code(atRisk, ""))
	}
}

func TestIntermittentProblemDelaysNoResolution(t *testing.T) {
	o, skew := newObserver(t), code(health.ClockSkew, "h2")
	o.expect(11, "DISK_FAILED h1/d, CLOCK_SKEW h2", failed, skew)
	o.expect(5, "", failed)
	o.expect(1, "", failed, skew)
	o.expect(2, "Resolved: DISK_FAILED h1/d")
}

func TestSmartWarningOutlastsItsData(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.locked(func() { c.smart, c.codes = &health.DiskSmart{Failing: true}, []health.Code{smart} })
		c.expect(3*minute, "NEW DISK_SMART")
		c.locked(func() { c.smart, c.codes = nil, nil })
		c.expect(3 * minute)
		c.skip(day)
		c.expect(minute, "] Reminder: DISK_SMART h1/d", "no current SMART data", "serial ZL2A")
		c.locked(func() { c.smart = &health.DiskSmart{} })
		c.expect(3*minute, "] Resolved: DISK_SMART h1/d")
	})
}

func TestPlannedWorkIsSilent(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.locked(func() { c.hosts = 8 })
		mixed, lagging := code(health.VersionsMixed, ""), code(health.ReplicasLagging, "")
		for i := range 8 {
			c.raise(mixed, lagging, code(health.HostDown, fmt.Sprint("h", i)))
			c.expect(8 * minute)
			c.raise(mixed, lagging)
			c.expect(2 * minute)
		}
		c.lead(-1) // the cluster is switched off for a weekend
		c.expect(2 * minute)
		c.skip(3 * day)
		c.expect(2 * minute)
		c.lead(0)
		c.locked(func() { c.maintenance = []string{"h3"} })
		c.raise(code(health.HostDown, "h3"), code(health.QuorumDegraded, "h3"))
		c.expect(30 * minute)
		c.locked(func() { c.maintenance = nil })
		c.expect(12*minute, "NEW HOST_DOWN h3")
	})
}

func TestUnfinishedWorkIsReportedAfterADay(t *testing.T) {
	v := View{Hosts: []health.Host{}, Status: health.Status{Codes: []health.Code{{Code: health.VersionsMixed, Note: true}}}}
	s, l := newSurvey(v, policy{}, ledger{}, nil), newLedger()
	for hour := 1; hour <= 24; hour++ {
		l.observe(s, time.Hour)
		l = l.durable()
		if due := l.newsFor(destination{}, s) != nil; due != (hour == 24) {
			t.Errorf("due after %d hours: %t", hour, due)
		}
	}
}

func TestCrashLoopIsOneMessage(t *testing.T) {
	play(t, 1, func(c *cluster) {
		for range 40 {
			c.raise(code(health.HostDown, "h1"))
			time.Sleep(30 * time.Second)
			c.raise()
			time.Sleep(30 * time.Second)
		}
		c.expect(0, "NEW HOST_DOWN h1")
	})
}

func TestRelapseIsReported(t *testing.T) {
	play(t, 1, func(c *cluster) {
		for _, label := range []string{"NEW", "CHANGED"} {
			c.raise(code(health.Full, ""))
			c.expect(6*minute, label+" FULL")
			c.raise(code(health.NearFull, ""))
			c.expect(11 * minute)
		}
	})
}

func TestClassesOnOtherDisksAreSeparateProblems(t *testing.T) {
	o, ssd, hdd := newObserver(t), &health.Room{UsedPercent: 85}, &health.Room{UsedPercent: 92}
	o.classes = []health.ClassStatus{
		{Class: topology.Class{Name: "STANDARD", Medium: topology.MediumSSD}, Room: ssd},
		{Class: topology.Class{Name: "ARCHIVE", Medium: topology.MediumHDD}, Room: hdd},
		{Class: topology.Class{Name: "COLD", Medium: topology.MediumHDD}, Room: hdd},
	}
	standard, archive := code(health.NearFull, "STANDARD"), code(health.NearFull, "ARCHIVE")
	o.expect(12, "NEARFULL ARCHIVE", archive)
	o.expect(12, "", code(health.NearFull, "COLD")) // the same disks
	m, err := newSurvey(o.viewLocked(), o.policy, o.ledger, nil).newMute(alert.Problem{Code: health.NearFull})
	if err != nil {
		t.Fatal(err)
	}
	o.policy.Mutes = []mute{m}
	o.expect(12, "NEARFULL STANDARD", archive, standard)
	ssd.UsedPercent = 90
	o.expect(12, "NEARFULL STANDARD", archive, standard)
	o.expect(12, "Resolved: NEARFULL STANDARD", archive)

	o.expect(12, "DISK_FULL h1/d", archive, code(health.DiskFull, "h1/d"))
	o.expect(6, "FULL ARCHIVE", code(health.Full, "ARCHIVE"))
	o.expect(12, "", code(health.Full, "ARCHIVE")) // the disk is still full
}

func TestOneMemberWithARouteIsEnough(t *testing.T) {
	play(t, 3, func(c *cluster) {
		c.locked(func() { c.members[0].noRoute, c.members[1].noRoute = true, true })
		c.raise(failed)
		c.expect(5*minute, "NEW DISK_FAILED")
	})
}

func TestRelayNeedsTheSameSettings(t *testing.T) {
	play(t, 2, func(c *cluster) {
		c.expect(time.Second) // between two rounds
		c.set(alert.Settings{alert.Delay: "20m"})
		d := delivery{to: destinations(c.first().policy().Settings)[0]}
		for _, same := range []bool{false, true} {
			if delivered := c.first().relay(c.t.Context(), d); delivered != same {
				c.t.Errorf("same settings: %t, delivered: %t", same, delivered)
			}
			time.Sleep(roundMax)
		}
	})
}

func TestGateways(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.locked(func() { c.gateways = []health.Gateway{{Name: "h0"}, {Name: "h1"}, {Name: "temporary"}} })
		c.expect(minute)
		c.locked(func() { c.gateways = c.gateways[:1] })
		c.expect(11*minute, "] GATEWAY_DOWN h1\n")
		c.locked(func() { c.gateways = nil })
		c.expect(6*minute, "NEW GATEWAY_DOWN h0", "No gateway serves S3")
	})
}

func TestLastGatewayIsOneMessage(t *testing.T) {
	play(t, 1, func(c *cluster) {
		online := func() { c.locked(func() { c.gateways, c.codes = []health.Gateway{{Name: "h0"}}, nil }) }
		c.raise(code(health.NoGateway, "")) // since before alerts were set
		c.expect(6*minute, "] NO_GATEWAY\n")
		online()
		c.expect(3*minute, "] Resolved: NO_GATEWAY\n")

		c.locked(func() { c.gateways = nil })
		c.expect(minute)
		c.raise(code(health.NoGateway, ""))
		c.expect(20*minute, "] GATEWAY_DOWN h0\n", "RELATED NO_GATEWAY")
		online()
		c.expect(20*minute, "] Resolved: GATEWAY_DOWN h0\n")

		c.locked(func() { c.gateways, c.maintenance = nil, []string{"h0"} })
		c.raise(code(health.NoGateway, ""))
		c.expect(20 * minute)
	})
}

func TestWithoutQuorum(t *testing.T) {
	play(t, 5, func(c *cluster) {
		c.raise(failed)
		c.expect(3*minute, "NEW DISK_FAILED")
		c.lead(-1)
		c.skip(minute) // they must do with their files
		for _, m := range c.members[:3] {
			m.stop()
		}
		c.expect(10*minute, "] QUORUM_LOST\n", "do not respond: p0, p1, p2.", "Sent by p3", "Survives now: unknown")
		c.members[0].start()
		c.lead(0)
		c.expect(5*minute, "] Resolved: QUORUM_LOST (1 still open)")
	})
}

func TestSettingsOutliveTheQuorum(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.locked(func() { c.stored = nil })
		c.expect(minute)
		c.members[0].loseFiles()
		c.skip(0)
		c.raise(failed)
		c.expect(3*minute, "NEW DISK_FAILED")
		c.must(c.first().Set(c.t.Context(), c.first().quorum, nil, true))
		c.skip(day)
		c.expect(3 * minute)
	})
}

func TestSettingsOutliveAllMembers(t *testing.T) {
	play(t, 1, func(c *cluster) {
		loseAll := func(inMap string) {
			c.members[0].stop()
			c.locked(func() { c.stored, c.inMap, c.members[0].dir = nil, inMap, t.TempDir() })
			c.members[0].start()
			c.expect(minute)
		}
		loseAll(c.Copy())
		c.raise(failed)
		c.expect(3*minute, "NEW DISK_FAILED")
		if failures := c.first().Facts().Failures; failures != nil {
			t.Errorf("with the copy in the map: %+v", failures)
		}

		loseAll(topology.AlertsWithheld)
		if failures := c.first().Facts().Failures; len(failures) != 1 || c.Copy() == "" {
			t.Errorf("without that copy: %+v, and the map has %q", failures, c.Copy())
		}
		c.must(c.first().Set(c.t.Context(), c.first().quorum, nil, true))
		if failures := c.first().Facts().Failures; failures != nil || c.Copy() != "" {
			t.Errorf("after `alert off`: %+v, and the map has %q", failures, c.Copy())
		}
	})
}

// TestEachChangeIsToldOnce varies faults, leaders, restarts, lost files and outages of the destination.
func TestEachChangeIsToldOnce(t *testing.T) {
	r := seedtest.Rand(t)
	paragraph := regexp.MustCompile(`(?m)^(NEW|RESOLVED) DISK_FAILED (\S+)`)
	play(t, 3, func(c *cluster) {
		var raised []health.Code
		for step := range 20 {
			fault := code(health.DiskFailed, fmt.Sprintf("h%d/d", r.IntN(3)))
			want := "NEW DISK_FAILED " + fault.Subject
			if i := slices.Index(raised, fault); i >= 0 {
				raised, want = slices.Delete(raised, i, i+1), "RESOLVED DISK_FAILED "+fault.Subject
			} else {
				raised = append(raised, fault)
			}
			c.raise(raised...)
			for range 4 {
				c.disturb(r)
			}
			c.locked(func() { c.broken = "" })
			time.Sleep(4 * minute)
			if got := paragraph.FindAllString(strings.Join(c.take("a"), "\n"), -1); !slices.Equal(got, []string{want}) {
				c.t.Fatalf("step %d: got %q, want %q", step, got, want)
			}
		}
	})
}

func (c *cluster) disturb(r *rand.Rand) {
	m, pause := c.members[r.IntN(3)], time.Duration(11+r.IntN(50))*time.Second
	switch r.IntN(6) {
	case 0:
		c.skip(pause)
	case 1:
		c.lead(-1)
	case 2:
		c.locked(func() { c.broken = "a" })
	case 3:
		c.lead(len(c.members)) // a leader without alerts
	default:
		c.lead((m.number + 1) % 3)
		m.stop()
		time.Sleep(pause)
		if r.IntN(2) == 0 {
			m.loseFiles()
		}
		m.start()
		pause = 11 * time.Second
	}
	time.Sleep(pause)
	c.lead(m.number)
}

func TestFailedDeliveryAndPing(t *testing.T) {
	play(t, 3, func(c *cluster) {
		pings := func(want int) {
			c.t.Helper()
			c.take("monitor")
			c.expect(2 * minute)
			if got := len(c.take("monitor")); got != want {
				c.t.Fatalf("%d pings in two minutes, want %d", got, want)
			}
		}
		c.set(alert.Settings{alert.Webhook: "http://b/secret", alert.Ping: "http://monitor/secret"})
		c.locked(func() { c.broken = "b" })
		c.raise(failed)
		c.expect(3*minute, "NEW DISK_FAILED")
		c.expect(11*minute, "NEW ALERT_FAILED webhook at b")
		pings(2)
		c.set(alert.Settings{alert.Ntfy: ""})
		pings(0)
		c.locked(func() { c.broken = "" })
		c.expect(retryMax + minute)
		if got := c.take("b"); len(got) != 1 || !strings.Contains(got[0], "NEW DISK_FAILED") || len(c.first().Facts().Failures) > 0 {
			c.t.Fatalf("after the outage: %q, %+v", got, c.first().Facts())
		}
		pings(2)
		c.lead(-1)
		pings(0)
	})
}

func TestMute(t *testing.T) {
	asked := alert.Problem{Code: health.DiskSmartCode}
	for name, test := range map[string]struct {
		duration time.Duration
		end      func(*cluster)
		want     string
	}{
		"time":          {3 * day, func(c *cluster) { c.skip(day) }, "NEW DISK_SMART h1/d"},
		"unmute":        {0, func(c *cluster) { c.must(c.first().Unmute(c.t.Context(), c.first().quorum, asked)) }, "NEW DISK_SMART h1/d"},
		"failure":       {9 * day, func(c *cluster) { c.raise(failed) }, "NEW DISK_FAILED"},
		"another fault": {0, func(c *cluster) { c.raise(smart, code(health.DiskSlow, "h1/d")) }, "] DISK_SLOW h1/d\n"},
		"another disk":  {0, func(c *cluster) { c.raise(smart, code(smart.Code, "h2/d")) }, "] DISK_SMART h2/d\n"},
		"more sectors":  {0, func(c *cluster) { c.locked(func() { c.smart = &health.DiskSmart{Pending: 8} }) }, "NEW DISK_SMART"},
		"failing":       {0, func(c *cluster) { c.locked(func() { c.smart = &health.DiskSmart{Failing: true} }) }, "on h1: ashlar disk replace h1/d"},
		"relapse": {0, func(c *cluster) {
			c.raise()
			c.expect(3 * minute)
			c.raise(smart)
		}, "NEW DISK_SMART"},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(c *cluster) {
				c.locked(func() { c.smart = &health.DiskSmart{Pending: 4} })
				c.raise(smart)
				c.expect(3*minute, "NEW DISK_SMART")
				c.must(c.first().Mute(c.t.Context(), c.first().quorum, asked, test.duration))
				c.lead(1)
				c.skip(2 * day)
				c.expect(3 * minute)
				if muted := c.first().Facts().Muted; !slices.Contains(muted[smart.Code], "h1/d") {
					c.t.Errorf("the status would show %v as muted", muted)
				}
				test.end(c)
				c.expect(3*minute, test.want)
			})
		})
	}
}

func TestMuteRejects(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.raise(failed, code(failed.Code, "h2/d"), code(health.Full, ""))
		for name, kind := range map[string]ashlar.Kind{failed.Code: ashlar.Invalid, "TYPO": ashlar.Invalid, health.Full: ashlar.Denied} {
			if _, err := c.first().Mute(c.t.Context(), c.first().quorum, alert.Problem{Code: name}, 0); !ashlar.Is(err, kind) {
				c.t.Errorf("%s: %v", name, err)
			}
		}
	})
}
