package journaling

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/internal/race/racetest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

var complete = health.Journal{State: health.JournalComplete}

// Faults and crashes come at random, and the orphan search deletes whatever Needed lets it.
func TestTheDisksHaveEveryAcknowledgedRow(t *testing.T) {
	calls := []string{
		"write changes", "write checkpoint", "write map", "write successor", "write witness", "commit head", "commit claim", "get claim",
		"delete changes", "delete checkpoint", "has",
	}
	for seed := range racetest.Scaled[uint64](2, 1) {
		withJournal(t, ashlar.ShardID(seed), 1, func(r *rig) {
			random := rand.New(rand.NewPCG(seed, 0))
			for step := range 40 {
				name, until := calls[random.IntN(len(calls))], time.Now().Add(time.Duration(random.IntN(3000))*ms)
				err := []error{errFault, errNoReply}[random.IntN(2)]
				if random.IntN(5) == 0 {
					r.stop()
					until = until.Add(time.Minute) // the election
				}
				r.heal()
				r.inject(name, func(context.Context, call) error {
					if time.Now().Before(until) {
						return err
					}
					return nil
				})
				if r.host == nil {
					r.start()
					sleep(5 * sec)
				}
				key := fmt.Sprint("k", random.IntN(5))
				if random.IntN(4) == 0 {
					r.remove(key)
				} else {
					r.put(key, strings.Repeat(fmt.Sprint(step%10), 1<<(2*random.IntN(10))))
				}
				for _, p := range r.stored("") {
					needed, err := Needed(r.Context(), r.host, r.current(), p.Owner)
					r.must(err)
					if !needed {
						r.lose(p.Stripe)
					}
				}
				r.wantRecovery()
				sleep(time.Duration(random.IntN(4)) * 2 * sec)
			}
			if r.logged("invariant")+r.logged("a stripe has too few pieces") > 0 {
				r.Errorf("seed %d logged %s", seed, &r.log)
			}
		})
	}
}

func TestANewJournalCompletesAndThenRests(t *testing.T) {
	for shard := range ashlar.ShardID(2) {
		withRig(t, shard, 1, func(r *rig) {
			r.start()
			want := complete
			if shard == 0 {
				want.MapEpoch = r.current().Epoch
			}
			r.wantStatus(want)
			if h, now := r.head(), uint64(time.Now().UnixNano()); !h.usable() || !h.Consecutive || h.Root != r.session() || h.Root < now {
				r.Errorf("head %+v at %d", h, now)
			}
			r.put("a", "1")
			r.wantRecovery()
			for _, c := range r.called("write changes", "write checkpoint") {
				if !c.header.Time.Equal(time.Now()) || !c.header.Witnessed || c.header.Parent != 0 {
					r.Errorf("%s with the header %+v", c.name, c.header)
				}
			}
			sleep(time.Minute)
			r.watch()
			loop.Wake(r.w.begun) // as for another shard
			sleep(time.Hour)
			r.stop()
			if calls := r.called(""); len(calls) > 0 || r.logged("level=") > 0 {
				r.Errorf("an idle shard made the calls %v, and logged %q", calls, &r.log)
			}
			if n := len(r.stored("changes")); n != 1 {
				r.Errorf("%d stripes of changes are kept, want only the one after the checkpoint", n)
			}
		})
	}
}

func TestChangesAreGatheredUnlessSomebodyWaits(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.change("a")
		sleep(100 * ms)
		r.change("b")
		sleep(400 * ms)
		r.change("c")
		r.wantStatus(health.Journal{State: health.JournalComplete, Lag: 400 * ms})
		sleep(sec)
		r.wantStatus(complete)
		r.put("d", "awaited")
		r.change("a2")
		sleep(1100 * ms)
		r.change("a3")
		r.w.Flush(r.Context())
		r.wantRecovery()
		sleep(time.Minute)
		r.wantAt("write", 0, sec, 1500*ms, 2500*ms, 2600*ms)
		r.wantAt("commit", commitEvery)
		if h := r.head(); h.Index != r.term.Changed() || h.Weight != 6*stripeWeight {
			r.Errorf("head %+v, want index %d and six light stripes", h, r.term.Changed())
		}
	})
}

func TestTheLagIsThatOfTheOldestRecordInFlight(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.delay("write changes", 2*sec)
		r.change("a")
		sleep(sec)
		r.change("b")
		sleep(2 * sec)
		r.change("c") // the second record has the state of a second ago
		sleep(2 * sec)
		r.wantStatus(health.Journal{State: health.JournalComplete, Lag: 3 * sec})
		r.w.Flush(r.Context())
		r.wantStatus(complete)
		r.wantRecovery()
	})
}

func TestManyChangesCommitTheHeadEarly(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.delay("write checkpoint", time.Hour)
		for len(r.called("write changes")) < commitWeight/stripeWeight-1 {
			r.put("a", "1")
		}
		r.wantAt("commit")
		r.put("a", "2")
		r.wantAt("commit", 0)
		r.put("a", "3")
		r.wantOrder("commit head")
	})
}

func TestAFailedWriteIsRetriedAndReported(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		for outage := 1; outage <= 2; outage++ {
			r.watch()
			r.fail("write changes", errFault)
			r.change("a")
			sleep(health.JournalLagMax)
			r.wantStatus(health.Journal{State: health.JournalComplete, Lag: health.JournalLagMax})
			sleep(500 * ms)
			r.wantStatus(health.Journal{State: health.JournalUnconfirmed, Lag: 5500 * ms, Error: errFault.Error()})
			r.editMap(func(*topology.Map) {}) // ends the pause
			r.heal()
			r.put("b", "1") // halves it
			r.wantAt("write", 0, 20*ms, 60*ms, 140*ms, 300*ms, 620*ms, 1260*ms, 3260*ms, 5260*ms, 5500*ms, 6500*ms)
			r.wantStatus(complete)
			r.wantRecovery()
			if n := r.logged("changes are not written"); n != outage {
				r.Errorf("%d warnings for %d outages", n, outage)
			}
			sleep(time.Minute)
		}
	})
}

func TestAWriteThatNeverSucceedsIsNotDurable(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"the host stops":  func(r *rig) { r.stopWriter() },
		"the term ends":   func(r *rig) { r.must(r.host.Close(r.Context())) },
		"another history": func(r *rig) { r.must(r.commit(meta.Txn{Puts: []meta.Put{journal.ForkRow()}})) },
	} {
		withJournal(t, 1, 3, func(r *rig) {
			r.fail("write changes", errFault)
			r.change("a")
			end(r)
			sleep(time.Minute)
			if n := len(r.called("write", "commit")); n > 2 || r.term.Durable() >= r.term.Changed() {
				r.Errorf("%s: %d calls, and index %d of %d is durable", name, n, r.term.Durable(), r.term.Changed())
			}
		})
	}
}

func TestResponsesWaitBrieflyForTheFirstCheckpoint(t *testing.T) {
	for _, c := range []struct {
		shard ashlar.ShardID
		fails string
	}{{0, "write checkpoint"}, {0, "write map"}, {1, "write checkpoint"}} {
		withRig(t, c.shard, 1, func(r *rig) {
			r.fail(c.fails, errFull)
			r.start()
			began := time.Now()
			r.put("a", "1")
			if time.Since(began) != firstWait || r.status().Error != "" {
				r.Errorf("%+v: a response after %v with the status %+v", c, time.Since(began), r.status())
			}
			sleep(time.Minute)
			if st := r.status(); st.State != health.JournalStarting || st.Error != errFull.Error() {
				r.Errorf("%+v: status %+v", c, st)
			}
			r.heal()
			sleep(retryMax)
			r.wantState(health.JournalComplete)
			r.wantRecovery()
		})
	}
}

func TestNothingIsDeletedBeforeTheHeadIsCommitted(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.fail("commit head", errFault)
		r.put("a", strings.Repeat("x", weightMin))
		sleep(2500 * ms)
		r.wantAt("write checkpoint", 0)
		r.delay("commit head", time.Hour) // it times out after a second
		sleep(2 * sec)
		r.heal()
		sleep(time.Minute)
		r.wantAt("commit", 0, sec, 2*sec, 3*sec, 5*sec, 5*sec+commitEvery)
		r.wantAt("delete checkpoint", 5*sec)
		if n := len(r.stored("changes")); n > 0 {
			r.Errorf("%d stripes of changes are left", n)
		}
		r.wantRecovery()
	})
}

// fence gives the session's row another version, as the claim of another leader does.
func (r *rig) fence() {
	r.must(r.commit(meta.Txn{Puts: []meta.Put{journal.SessionRow(r.session())}}))
	r.watch()
	r.change("fenced")
}

func TestAFencedSessionEndsWithItsTasks(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		before := r.head()
		r.inject("write checkpoint", func(ctx context.Context, _ call) error {
			<-ctx.Done()
			time.Sleep(sec)
			return ctx.Err()
		})
		r.fence()
		r.put("a", strings.Repeat("x", weightMin))
		r.heal()
		sleep(commitEvery)
		if h := r.head(); h.Index != before.Index {
			r.Errorf("a fenced session has committed %+v", h)
		}
		sleep(time.Minute)
		r.wantAt("commit claim", commitEvery+sec+callBackoff.Min)
		r.wantRecovery()
		// The same leader has continued, so no log entry of the session before can be of another history.
		if l := r.term.Lineage(); len(l) != 2 || l[1].From.Session != before.Root || l[1].From.Index != math.MaxUint64 || l[1].To != r.session() {
			r.Errorf("lineage %+v", l)
		}
	})
}

func TestSessionsThatFailBackOff(t *testing.T) {
	withRig(t, 1, 3, func(r *rig) {
		r.fail("commit claim", errFault)
		r.start()
		sleep(6 * sec)
		r.wantAt("commit", 0, 20*ms, 60*ms, 140*ms, 300*ms, 620*ms, 1260*ms, 3260*ms, 5260*ms)
		r.wantAt("write")
		r.wantAt("get claim")
		if r.logged("level=WARN") > 0 {
			r.Errorf("a session that has not begun logged %q", &r.log)
		}
		r.heal()
		sleep(30 * sec)
		r.fence()
		sleep(2 * time.Minute)
		r.wantAt("commit claim", commitEvery+2*pauseMax)
		r.fence() // a session that has lasted ends the series
		sleep(time.Minute)
		r.wantAt("commit claim", commitEvery+callBackoff.Min)
	})
}

func TestASessionThatCannotBeginIsReported(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.fail("commit claim", errFault)
		r.fence()
		sleep(commitEvery + 6*sec)
		r.wantStatus(health.Journal{State: health.JournalUnconfirmed, Lag: 6 * sec, Error: errFault.Error()})
	})
}

func TestNewErasureCodesBeginAnotherSession(t *testing.T) {
	widen := func(m *topology.Map) { m.Settings.Small.M = 3 }
	wantWidened := func(r *rig) {
		sleep(time.Minute)
		for _, p := range r.stored("") {
			if p.Code.M != 3 {
				r.Errorf("%s is kept with the erasure code %v", p.Owner.Key, p.Code)
			}
		}
		r.wantStatus(complete)
	}
	withJournal(t, 1, 3, func(r *rig) {
		r.fail("commit head", errFault)
		r.change("a")
		r.editMap(widen)
		sleep(2500 * ms)
		r.wantAt("commit", 0, sec, 2*sec)
		r.heal()
		wantWidened(r)
		r.wantAt("commit claim", 3*sec)
		r.wantRecovery()
	})
	withJournal(t, 1, 3, func(r *rig) {
		release := r.hold("write checkpoint")
		r.put("a", strings.Repeat("x", weightMin))
		r.editMap(widen)
		sleep(10 * sec)
		release()
		wantWidened(r)
		r.wantAt("commit claim", 10*sec)
	})
	withJournal(t, 1, 3, func(r *rig) {
		r.fence()
		r.editMap(widen)
		r.wantAt("commit claim", 0)
	})
}

// Otherwise a state directory from before that map would pass the comparison, and replace the map.
func TestAMapWithAnotherLayoutIsFollowedByARecord(t *testing.T) {
	withJournal(t, 0, 3, func(r *rig) {
		r.delay("delete map", time.Minute)
		r.editMap(func(*topology.Map) {})
		r.wantAt("write changes")
		sleep(2 * time.Minute)
		r.watch()
		r.editMap(func(m *topology.Map) { m.NextReplica++ })
		sleep(sec)
		r.wantOrder("write map", "commit head", "write changes")
		r.wantAt("write", 0)
		r.wantStatus(health.Journal{State: health.JournalComplete, MapEpoch: r.current().Epoch})
		sleep(time.Minute)
		r.wantOrder("write changes")
	})
}

func TestTheJournalWaitsForItsShardInTheMap(t *testing.T) {
	for name, edit := range map[string]func(*topology.Map){
		"starting":  func(m *topology.Map) { m.Shards[1].Starting = true },
		"missing":   func(m *topology.Map) { m.Shards = m.Shards[:1] },
		"importing": func(m *topology.Map) { m.Restore.Importing = true },
	} {
		t.Run(name, func(t *testing.T) {
			withJournal(t, 1, 3, func(r *rig) {
				ready := r.current()
				r.stop()
				r.editMap(edit)
				r.start()
				r.editMap(func(*topology.Map) {})
				sleep(time.Minute)
				r.wantAt("")
				r.wantState(health.JournalStarting)
				release := r.hold("write changes")
				r.editMap(func(m *topology.Map) { m.Shards, m.Restore = ready.Shards, ready.Restore })
				r.wantStatus(health.Journal{State: health.JournalStarting})
				release()
				r.wantStatus(complete)
			})
		})
	}
}

func TestOnlyCurrentLeadersInTheMapAreReported(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"the term ends": func(r *rig) { r.must(r.host.Close(r.Context())) },
		"the map lacks the shard": func(r *rig) {
			r.host.Update(&topology.Map{Epoch: 2, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)})
		},
	} {
		withJournal(t, 1, 3, func(r *rig) {
			end(r)
			if all := r.w.Status(); len(all) > 0 {
				r.Errorf("%s: %+v", name, all)
			}
		})
	}
}

func TestRunReturnsAfterItsWrites(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.inject("write changes", func(context.Context, call) error {
			time.Sleep(sec)
			return errFault
		})
		r.change("a")
		began := time.Now()
		r.stopWriter()
		if time.Since(began) != sec {
			r.Errorf("Run has returned after %v", time.Since(began))
		}
	})
}

func TestTheHostComparesItsDisksWhileItRuns(t *testing.T) {
	withJournal(t, 0, 3, func(r *rig) {
		if r.w.Listed(diskID(5)) {
			r.Error("a disk of another host counts as listed")
		}
		r.self = 6
		r.restart()
		if !r.w.Listed(diskID(5)) {
			r.Error("the host has not listed its disk")
		}
	})
}

// The disks are not listed again when a shard is added.
func TestAJournalThatTheMapLacksIsComparedWithAnAddedShard(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		ready := r.current()
		disowned := journal.Lineage{origin(ready, r.session()+1)}
		r.must(r.commit(meta.Txn{Puts: []meta.Put{disowned.Row()}}))
		r.stop()
		r.editMap(func(m *topology.Map) { m.Shards = m.Shards[:1] })
		r.self = 1
		r.start()
		sleep(time.Minute)
		r.editMap(func(m *topology.Map) { m.Shards = ready.Shards })
		sleep(time.Minute)
		r.wantState(health.JournalNewer)
	})
}

func TestAnotherHistoryIsReportedWhileAWriteHangs(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.delay("write changes", time.Hour)
		r.change("a")
		r.must(r.commit(meta.Txn{Puts: []meta.Put{journal.ForkRow()}}))
		r.wantStatus(health.Journal{State: health.JournalNewer})
	})
}

// A replica keeps only so many states open, for the journal and for backups.
func TestTheJournalClosesItsViewsAndWaitsForOne(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		openAll := func() (views []*replica.View) {
			for v, err := r.term.View(); err == nil; v, err = r.term.View() {
				views = append(views, v)
			}
			return views
		}
		views := openAll()
		r.change("a")
		r.wantAt("write")
		for _, v := range views {
			v.Close()
		}
		r.put("a", strings.Repeat("x", weightMin))
		r.wantRecovery()
		if n := len(openAll()); n != len(views) {
			r.Errorf("%d views can be opened, and %d before", n, len(views))
		}
	})
}
