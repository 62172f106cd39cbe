package journaling

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// override is an operator's command to continue, whatever the disks hold.
func (r *rig) override(blind bool) {
	r.editMap(func(m *topology.Map) { m.Shards[r.shard].Overridden, m.Shards[r.shard].Blind = m.Epoch, blind })
}

// obeyed is the status of a complete journal that has followed the last override.
func (r *rig) obeyed() health.Journal {
	return health.Journal{State: health.JournalComplete, Overridden: r.current().Shards[r.shard].Overridden}
}

// editHead stops the Writer, and changes the stored head.
func (r *rig) editHead(edit func(*head)) {
	r.stopWriter()
	h := r.head()
	edit(h)
	value, err := json.Marshal(h)
	r.must(err)
	r.must(r.commit(putOf(string(headKey), string(value))))
}

// wantStopped checks that the shard waits for an operator.
func (r *rig) wantStopped() {
	r.Helper()
	r.wantState(health.JournalNewer)
	r.wantOrder("report")
	r.watch()
	r.editMap(func(*topology.Map) {})
	sleep(time.Minute)
	r.wantAt("")
	if err := r.commit(putOf("a", "1")); !ashlar.Is(err, ashlar.Stale) {
		r.Errorf("a write to a stopped shard: %v", err)
	}
}

func TestANewLeaderContinuesTheJournal(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		before := r.head()
		r.change("uncommitted")
		r.change("unwritten")
		reach := r.term.Changed()
		r.restart()
		r.wantOrder("commit claim", "write successor", "write changes", "commit head")
		r.wantAt("write checkpoint")
		r.wantStatus(complete)
		r.wantRecovery()
		if h := r.called("write changes")[0].header; h.Parent != before.Root || h.ParentEnd != before.last().End || h.From != before.Index {
			r.Errorf("the record %+v continues the head %+v", h, before)
		}
		copies := r.current().Settings.JournalCopies()
		want := append(before.Changes, span{before.Root + journal.SuccessorOffset, 0, 1, copies}, span{r.session(), 0, 1, copies})
		if h := r.head(); h.Root != before.Root || !slices.Equal(h.Changes, want) {
			r.Errorf("head %+v, want the changes %+v", h, want)
		}
		if l := r.term.Lineage(); len(l) != 2 || l[1].From.Session != before.Root || l[1].From.Index != reach || l[1].To != r.session() || l[1].Accepted {
			r.Errorf("lineage %+v, want a handover from %d at %d", l, before.Root, reach)
		}
	})
}

func TestARunningShardRecordsACommandToContinueAtOnce(t *testing.T) {
	for _, blind := range []bool{false, true} {
		withJournal(t, 0, 3, func(r *rig) {
			before := r.session()
			r.change("before")
			r.override(blind)
			sleep(time.Minute)
			began := r.session()
			if h, want := r.head(), r.current().Shards[0].Overridden; h.Overridden != want || h.Root != began || began == before {
				r.Errorf("blind %t: session %d has the head %+v, want a history that begins at epoch %d", blind, began, h, want)
			}
			if l := r.term.Lineage(); l[len(l)-1].Accepted == blind {
				r.Errorf("blind %t: lineage %+v", blind, l)
			}
			r.change("after")
			sleep(time.Minute)
			if r.session() != began {
				r.Errorf("blind %t: one command has begun several sessions", blind)
			}
			r.wantRecovery()
		})
	}
}

func TestReadsAfterAnElectionWaitOnlyForUnwrittenChanges(t *testing.T) {
	for _, unwritten := range []bool{false, true} {
		withJournal(t, 1, 1, func(r *rig) {
			r.delay("write changes", time.Hour)
			if unwritten {
				r.change("a")
			}
			r.restart()
			if _, err := r.host.Get(r.Context(), r.shard, []byte("absent")); ashlar.Is(err, ashlar.NotFound) == unwritten {
				r.Errorf("unwritten changes %t: %v", unwritten, err)
			}
		})
	}
}

func TestNoRecordPrecedesTheStripesThatShowItsSession(t *testing.T) {
	for name, edit := range map[string]func(*topology.Map){
		"write successor": func(*topology.Map) {},
		"write restores":  func(m *topology.Map) { m.Restore.Run = ashlar.ID{1} },
	} {
		withJournal(t, 1, 1, func(r *rig) {
			r.stop()
			r.editMap(edit)
			r.fail(name, errFault)
			r.start()
			sleep(sec)
			r.stop()
			if calls := r.called("write"); len(calls) == 0 || len(r.called(name)) != len(calls) {
				r.Errorf("calls while %q fails: %v", name, calls)
			}
		})
	}
}

func TestASessionThatOnlyClaimedGetsASuccessorToo(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.restart() // the session before that has its successor already
		parent := r.session()
		r.fail("get claim", errFault)
		r.restart()
		claimed := r.session()
		r.heal()
		sleep(sec)
		var got []string
		for _, c := range r.called("write successor", "write changes") {
			got = append(got, c.owner.Key)
		}
		want := []string{r.changesOf(parent + journal.SuccessorOffset), r.changesOf(claimed + journal.SuccessorOffset), r.changesOf(r.session())}
		if !slices.Equal(got, want) {
			r.Errorf("wrote %q, want %q", got, want)
		}
		r.wantRecovery()
	})
}

func TestAClaimThatIsOvertakenWritesNothing(t *testing.T) {
	withRig(t, 1, 3, func(r *rig) {
		release := r.hold("get claim")
		r.start()
		rival := r.session() + uint64(time.Hour) // its clock is ahead
		r.must(r.commit(meta.Txn{Puts: []meta.Put{journal.SessionRow(rival)}}))
		release()
		r.wantAt("write")
		sleep(sec)
		r.wantRecovery()
		if r.session() <= rival+window {
			r.Errorf("session %d follows %d", r.session(), rival)
		}
	})
}

func TestSessionNumbersDifferAtTheSameTime(t *testing.T) {
	numbers := map[uint64]bool{}
	for range 4 { // all are equal once in 2^60 runs
		withRig(t, 1, 3, func(r *rig) {
			r.start()
			numbers[r.session()] = true
		})
	}
	if len(numbers) == 1 {
		t.Errorf("four histories have the same number: %v", numbers)
	}
}

func TestRowsThatWentBackStopTheShard(t *testing.T) {
	for name, forget := range map[string]func(r *rig, last uint64){
		"a later session": func(r *rig, _ uint64) {
			r.start()
			r.put("forgotten", "1")
		},
		"a later checkpoint": func(r *rig, _ uint64) {
			r.start()
			r.put("forgotten", strings.Repeat("x", weightMin))
		},
		"a later record":        func(r *rig, last uint64) { r.plant(r.changesOf(last), 3, 1000) },
		"a clock that is ahead": func(r *rig, last uint64) { r.plant(r.changesOf(last+uint64(time.Hour)), 0, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			withJournal(t, 1, 1, func(r *rig) {
				last := r.session()
				restore := r.snapshot()
				forget(r, last)
				restore()
				r.wantStopped()
				if r.logged("meta-rolled-back") != 1 {
					r.Errorf("logged %q", &r.log)
				}
				r.override(false)
				r.wantOrder("report")
				r.put("new", "1")
				sleep(time.Minute)
				r.wantRecovery()
				root := r.session()
				if root <= r.w.survey.found(r.shard).session {
					r.Errorf("session %d is not above the history that it abandons", root)
				}
				r.restart() // the command has had its effect
				r.wantStatus(r.obeyed())
				if h, l := r.head(), r.term.Lineage(); h.Root != root || len(l) != 3 || !l[0].Accepted || !l[1].Accepted || l[2].Accepted {
					r.Errorf("head %+v and lineage %+v after session %d", h, l, root)
				}
			})
		})
	}
}

func TestRowsThatHaveOnlyClaimedASessionAreCompared(t *testing.T) {
	withRig(t, 1, 1, func(r *rig) {
		r.editMap(func(m *topology.Map) { m.Restore.Run = ashlar.ID{1} }) // rows without a head would pass for a backup's
		r.fail("write changes", errFault)
		r.start()
		first := r.session()
		restore := r.snapshot()
		r.heal()
		r.start()
		r.put("a", "1")
		if l := r.term.Lineage(); len(l) != 2 || l[1].From.Session != first {
			r.Errorf("lineage %+v after session %d", l, first)
		}
		restore()
		r.wantStopped()
	})
}

// The rig's map never shows the shard as starting, as for a host that has restarted since it created the replica.
func TestTheFirstSessionDisownsEarlierOnesUnlessTheShardIsRestored(t *testing.T) {
	for shardsInBackup, want := range []bool{true, true, false} {
		withRig(t, 1, 1, func(r *rig) {
			r.editMap(func(m *topology.Map) { m.Restore.Shards = uint32(shardsInBackup) })
			r.start()
			earlier := journal.Mark{Session: r.session() - uint64(time.Hour)}
			if _, forked := r.term.Lineage().Open().Fork(earlier); forked != want {
				r.Errorf("%d shards in the backup: lineage %+v", shardsInBackup, r.term.Lineage())
			}
		})
	}
}

// Version 3 writes a journal, but its restore sets no generation.
func TestANewShardIgnoresNoJournalAfterARestoreByVersion3(t *testing.T) {
	m := &topology.Map{Restore: topology.Restore{Run: ashlar.NewID(), Shards: 1}}
	first := uint64(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano())
	if h := origin(m, first); !h.Skips(journal.Mark{Session: first - uint64(time.Hour)}) {
		t.Errorf("origin %+v ignores a journal that may follow the restore", h)
	}
}

func TestANewShardIgnoresOnlyJournalsFromBeforeARestore(t *testing.T) {
	hour := func(n int) time.Time { return time.Date(2027, 1, 1, n, 0, 0, 0, time.UTC) }
	for name, c := range map[string]struct {
		restore   topology.Restore
		firstSeen int // the hour of the earliest journal that stops the shard
	}{
		"never restored":            {topology.Restore{}, 1},
		"recovered from the disks":  {topology.Restore{Run: ashlar.ID{1}, Dated: true}, 1},
		"restored":                  {topology.Restore{Run: ashlar.ID{1}, At: hour(2), Dated: true}, 3},
		"by version 5, pieces kept": {topology.Restore{Run: ashlar.ID{1}, Created: hour(0), Adopted: hour(2)}, 3},
		"by version 5, all kept":    {topology.Restore{Run: ashlar.ID{1}, Created: topology.KeepAllOfBackup, Adopted: hour(2)}, 3},
		"by version 5, released":    {topology.Restore{Run: ashlar.ID{1}}, 1},
		"by version 5, recovered":   {topology.Restore{Run: ashlar.ID{1}, Created: topology.KeepAll, Adopted: hour(4)}, 1},
		"only an upper bound":       {topology.Restore{Run: ashlar.ID{1}, At: hour(2)}, 1},
	} {
		for _, generation := range []int{2, 4, 6} { // after no, one and two recoveries
			m := &topology.Map{Restore: c.restore, Generation: uint64(hour(generation).UnixMicro())}
			h := origin(m, uint64(hour(8).UnixNano()))
			for _, began := range []int{1, 3, 5, 7} {
				stops := h.Skips(journal.Mark{Session: uint64(hour(began).UnixNano())})
				if stops != (began >= c.firstSeen) {
					t.Errorf("%s, generation of hour %d: a journal of hour %d stops the shard: %t", name, generation, began, stops)
				}
			}
		}
	}
}

// The run of the restore or recovery has left no marker for a shard that it did not import.
func TestANewShardIsComparedAfterARestore(t *testing.T) {
	traces := map[string]func(*rig){
		"changes": func(r *rig) { r.plant(r.changesOf(uint64(time.Now().UnixNano())), 0, 1000) },
		"marker":  func(r *rig) { r.plant(journal.RestoreKey(r.shard), 0, 0) },
	}
	for name, c := range map[string]struct {
		restored time.Duration // relative to the trace; 0 if there was only a recovery
		undated  bool
		stops    bool
	}{
		"recovered":                   {stops: true},
		"restored before":             {restored: -time.Minute, stops: true},
		"restored afterwards":         {restored: time.Minute},
		"restored at an unknown time": {undated: true, stops: true},
		"perhaps restored afterwards": {restored: time.Minute, undated: true, stops: true},
	} {
		for trace, plant := range traces {
			t.Run(name+", "+trace, func(t *testing.T) {
				withRig(t, 1, 1, func(r *rig) {
					restore := topology.Restore{Run: ashlar.ID{1}, Shards: 1, Dated: !c.undated}
					if c.restored != 0 {
						restore.At = time.Now().Add(c.restored)
					}
					plant(r)
					sleep(time.Hour)
					r.editMap(func(m *topology.Map) { m.Restore = restore })
					r.start()
					if c.stops {
						r.wantStopped()
					} else {
						r.put("a", "1")
					}
				})
			})
		}
	}
}

// A shard was added after one restore, and is added again after the next.
func TestAnAbandonedMarkerDoesNotDelayANewShard(t *testing.T) {
	withRig(t, 1, 1, func(r *rig) {
		r.plant(journal.RestoreKey(r.shard), 0, 0)
		sleep(time.Hour)
		r.editMap(func(m *topology.Map) {
			m.Restore = topology.Restore{Run: ashlar.ID{1}, Shards: 1, At: time.Now(), Dated: true}
		})
		for n := range uint32(200) {
			r.plant(journal.Stream{Shard: 0}.Key(), n, 0, 5)
		}
		r.listMax = 2
		r.delay("list", 900*ms)
		r.start()
		sleep(2 * surveyShort)
		if state := r.status().State; state.Held() {
			t.Errorf("the journal has state %v", state)
		}
	})
}

func TestAnotherHistoryStopsTheShardEachTime(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		for range 2 {
			r.watch()
			r.must(r.commit(meta.Txn{Puts: []meta.Put{journal.ForkRow()}}))
			r.wantStopped()
			r.wantStatus(health.Journal{State: health.JournalNewer})
			r.override(false)
			r.put("a", "1")
			r.wantStatus(r.obeyed())
			sleep(time.Minute)
		}
		if r.logged("level=") > 0 {
			r.Errorf("logged %q", &r.log)
		}
	})
}

func TestAnOperatorAbandonsOnlyWhatWasShown(t *testing.T) {
	for name, c := range map[string]struct {
		horizon       bool
		edit          func(*topology.Map)
		seen, further bool // these marks stop the shard afterwards
	}{
		"an accepted rollback":        {edit: func(*topology.Map) {}},
		"after an interrupted one":    {horizon: true, edit: func(*topology.Map) {}},
		"the end of a wait":           {edit: func(m *topology.Map) { m.Shards[1].Blind = true }, seen: true, further: true},
		"a recovery":                  {horizon: true, edit: func(m *topology.Map) { m.Shards[1].Blind = true }, further: true},
		"a recovery from one replica": {horizon: true, edit: func(m *topology.Map) { m.Shards[1].Survivor = 1 }, further: true},
	} {
		withJournal(t, 1, 3, func(r *rig) {
			seen := journal.Mark{Session: r.session() + 100, Index: 7}
			if c.horizon {
				r.keepHorizon(seen)
			}
			r.stop()
			r.editMap(c.edit)
			r.override(r.current().Shards[1].Blind)
			r.start()
			r.wantStatus(r.obeyed())
			_, stopsSeen := r.term.Lineage().Open().Fork(seen)
			_, stopsFurther := r.term.Lineage().Open().Fork(journal.Mark{Session: seen.Session, Index: seen.Index + 1})
			if left, err := r.term.Horizon(); stopsSeen != c.seen || stopsFurther != c.further || left != nil || err != nil {
				r.Errorf("%s: lineage %+v, horizon %+v: %v", name, r.term.Lineage(), left, err)
			}
		})
	}
}

// keepHorizon does what a recovery does before it changes the map.
func (r *rig) keepHorizon(marks ...journal.Mark) {
	horizon, err := json.Marshal(journal.Horizon{Marks: marks})
	r.must(err)
	_, err = r.host.Backup(r.Context(), wire.BackupRequest{Step: wire.BackupHorizon, Start: append(binary.LittleEndian.AppendUint64(nil, 1), horizon...)})
	r.must(err)
}

func TestTheFirstSessionCompletesOnlyTheLineageOfARecovery(t *testing.T) {
	for name, c := range map[string]struct {
		to, session  uint64 // the session is relative to that of the handover
		horizon      bool
		accept, kept bool
	}{
		"a recovery":                {session: journal.SuccessorOffset, kept: true},
		"an accepted rollback":      {session: journal.SuccessorOffset, accept: true},
		"a backup":                  {session: journal.SuccessorOffset, to: 1},
		"a backup of other rows":    {},
		"a horizon without lineage": {horizon: true},
	} {
		withJournal(t, 1, 3, func(r *rig) {
			r.stopWriter()
			from := journal.Mark{Session: r.session(), Index: 9}
			r.must(r.commit(meta.Txn{
				Deletes: [][]byte{headKey},
				Puts:    []meta.Put{journal.SessionRow(from.Session + c.session), journal.Lineage{{From: from, To: c.to, Imported: true}}.Row()},
			}))
			if c.horizon {
				r.keepHorizon(from)
			}
			if c.accept || c.horizon {
				r.override(c.horizon)
			}
			r.restart()
			r.wantRecovery()
			if l := r.term.Lineage(); (len(l) > 0) != c.kept || c.kept && (l[0].From != from || l[0].To != r.session()) {
				r.Errorf("%s: lineage %+v in session %d", name, l, r.session())
			}
		})
	}
}

func TestEachRestoreLeavesAMarker(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		restore := r.snapshot()
		for n := range uint32(2) {
			r.stop()
			r.plant(r.changesOf(uint64(time.Now().UnixNano())), 0, 1000) // a backup is meant to be older than this
			r.editMap(func(m *topology.Map) { m.Restore.Run, m.Restore.Shards = ashlar.ID{byte(n + 1)}, 2 })
			r.start()
			r.put("a", "1")
			if markers := r.called("write restores"); len(markers) != 1 || markers[0].owner.Part != n || r.head().Restores != n+1 {
				r.Errorf("restore %d wrote %v, and has the head %+v", n, markers, r.head())
			}
			r.wantRecovery()
		}
		r.plant(journal.RestoreKey(r.shard), 2, 0) // of a history that was abandoned
		sleep(sec)
		r.editHead(func(h *head) { h.Checkpoint.Written = time.Now() })
		r.restart()
		if r.head().Restores != 3 {
			r.Errorf("the head knows %d markers of 3", r.head().Restores)
		}
		r.wantAt("write restores")
		r.stop()
		r.editMap(func(m *topology.Map) { m.Restore.Run = ashlar.ID{} })
		restore()
		r.wantStopped()
	})
}

func TestASnapshotFromDuringARestoreStops(t *testing.T) {
	for _, opening := range []time.Duration{0, minorityWait / 2, time.Minute} {
		withJournal(t, 1, 1, func(r *rig) {
			restore := r.snapshot()
			r.editMap(func(m *topology.Map) { m.Restore.Run, m.Restore.Shards = ashlar.ID{1}, 2 })
			r.start()
			r.put("a", "1")
			r.stop()
			if opening > 0 {
				r.fail("has", errFault)
				time.AfterFunc(opening, func() { r.fail("has", nil) })
			}
			restore()
			sleep(opening + minorityWait)
			r.wantState(health.JournalNewer)
			r.override(false)
			sleep(sec)
			r.put("b", "1")
		})
	}
}

func TestARestoreWaitsForOneDiskOrAnOperator(t *testing.T) {
	ends := []func(*rig){func(r *rig) { r.override(false) }}
	for n := range 6 {
		others := slices.Delete([]int{0, 1, 2, 3, 4, 5}, n, n+1)
		ends = append(ends, func(r *rig) { r.fail("has", errFault, others...) })
	}
	for _, end := range ends {
		withJournal(t, 1, 1, func(r *rig) {
			r.stop()
			r.editMap(func(m *topology.Map) { m.Restore.Run, m.Restore.Shards = ashlar.ID{1}, 2 })
			r.fail("has", errFault)
			r.start()
			sleep(time.Minute)
			r.wantState(health.JournalComparing)
			end(r)
			sleep(minorityWait + pauseMax)
			r.put("a", "1")
		})
	}
}

func TestAnOverrideAbandonsALaterRestore(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.stop()
		sleep(sec)
		r.plant(journal.RestoreKey(r.shard), 0, 0)
		r.start()
		r.wantState(health.JournalNewer)
		r.override(false)
		sleep(sec)
		r.put("a", "1")
		if r.head().Restores != 1 {
			r.Errorf("the head knows %d markers of 1", r.head().Restores)
		}
	})
}

func TestAHeadOfANewerReleaseIsLeftAlone(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.editHead(func(h *head) { h.Version++ })
		r.restart()
		r.wantMode(replica.JournalOff)
		r.put("a", "1")
		sleep(time.Minute)
		r.wantAt("write")
		r.wantAt("commit")
		if st := r.status(); !strings.Contains(st.Error, "needs a newer release") {
			r.Errorf("status %+v", st)
		}
	})
}

func TestAJournalThatCannotBeContinuedIsWrittenAgain(t *testing.T) {
	for name, damage := range map[string]func(*rig){
		"the log lacks its end": func(r *rig) { r.editHead(func(h *head) { h.Index += 1000 }) },
		"a violated invariant":  func(r *rig) { r.editHead(func(h *head) { h.OldChanges = h.Changes }) },
		"no JSON":               func(r *rig) { r.must(r.commit(putOf(string(headKey), "{"))) },
	} {
		t.Run(name, func(t *testing.T) {
			withJournal(t, 1, 3, func(r *rig) {
				damage(r)
				release := r.hold("write checkpoint")
				r.restart()
				r.wantStatus(health.Journal{State: health.JournalStarting})
				if h := r.called("write changes")[0].header; h.Parent != 0 || h.ParentEnd != 0 || h.From != h.To || r.head().usable() {
					r.Errorf("the first record is %+v, and the head %+v", h, r.head())
				}
				sleep(firstWait)
				r.wantFreeable("first")
				release()
				r.wantStatus(complete)
				r.wantFreeable("first", "first")
				r.wantRecovery()
			})
		})
	}
}

func TestTheShardWaitsForDisksThatShowItsJournal(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.fail("has", errFault)
		r.restart()
		sleep(6500 * ms)
		r.wantStatus(health.Journal{State: health.JournalComparing, Lag: 6500 * ms, Error: "no response from disks [d0 d1 d2]"})
		r.wantAt("has", 0, sec, 2*sec, 3*sec, 4*sec, 5*sec, 6*sec)
		if err := r.commit(putOf("a", "1")); !ashlar.Is(err, ashlar.Busy) {
			r.Errorf("a write during the comparison: %v", err)
		}
		r.heal()
		r.delay("write changes", time.Hour)
		sleep(sec)
		r.wantAt("report", 7*sec)
		r.wantStatus(health.Journal{State: health.JournalStarting, Lag: 500 * ms})
	})
	withJournal(t, 1, 1, func(r *rig) {
		r.fail("has", errFault, 0, 1)
		r.restart()
		sleep(time.Minute)
		r.wantAt("commit claim", minorityWait)
	})
}

func TestASlowListingIsReported(t *testing.T) {
	withRig(t, 1, 1, func(r *rig) {
		r.fail("commit claim", errFault)
		r.start()
		r.change("a") // rows without a session: an empty shard would cut the listing short
		r.stop()
		r.heal()
		r.delay("list", 7*sec)
		r.start()
		r.wantStatus(health.Journal{State: health.JournalComparing})
		sleep(6 * sec)
		r.wantStatus(health.Journal{State: health.JournalComparing, Lag: 6 * sec, Error: health.Listing})
		sleep(sec)
		r.wantStatus(complete)
	})
}

func TestASessionOfAnotherLeaderIsNoNewerJournal(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		release := r.hold("has")
		r.restart()
		other := r.session() + 100
		r.term.Confirm()
		r.must(r.commit(meta.Txn{Puts: []meta.Put{journal.SessionRow(other)}}))
		r.plant(r.changesOf(other), 0, 1)
		release()
		sleep(sec)
		r.wantStatus(complete)
	})
}

func TestAComparisonThatIsCancelledDoesNotServe(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.delay("has", time.Hour)
		r.restart()
		r.stopWriter()
		if r.term.Confirmed() || len(r.called("commit", "write")) > 0 {
			r.Errorf("the shard serves after the calls %v", r.called("commit", "write"))
		}
	})
}

// The rows of a recovery have no head, which would count the markers.
func TestARestartBeforeTheFirstSessionOfARecoveredShard(t *testing.T) {
	for _, served := range []bool{false, true} {
		withRig(t, 1, 1, func(r *rig) {
			r.editMap(func(m *topology.Map) { m.Restore.Run, m.Restore.Shards = ashlar.ID{1}, 2 })
			r.delay("write restores", sec) // the marker is later than the number of its session
			r.start()
			sleep(time.Minute)
			r.stopWriter()
			r.editMap(func(m *topology.Map) { m.Restore.Adopted = time.Now() })
			imported := journal.Handover{From: journal.Mark{Session: r.session(), Index: r.term.Changed()}, Imported: true}
			r.term.SetMode(replica.JournalOff)
			r.must(r.commit(meta.Txn{
				Deletes: [][]byte{headKey},
				Puts:    []meta.Put{journal.SessionRow(imported.ImportedSession()), journal.Lineage{imported}.Row()},
			}))
			restore := r.snapshot()
			want := health.JournalComplete
			if served { // then these rows have gone back, and only the next marker shows it
				r.start()
				sleep(time.Minute)
				r.fail("list", errFault)
				want = health.JournalNewer
			}
			restore()
			sleep(time.Minute)
			r.wantState(want)
		})
	}
}
