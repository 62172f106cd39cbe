package recovery

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// splitSlot is the one in which a move has put the only partition of the bucket "m", on shard 1.
var splitSlot = row.Slot{Bucket: slotOf("m/").Bucket, Slot: 1}

// changeSlot writes rows of splitSlot: "g5" is guard 5 and "r5" its retirement. "c5" is a copy under that guard, "C5"
// its end, and "D5" its dismissal by a recovery. "m" is the marker, "o" an object and "n" a counter. "-" deletes the row.
func (h *history) changeSlot(words string) *history {
	for word := range strings.FieldsSeq(words) {
		switch word {
		case "gap":
			h.putUnjournaled("#1")
			continue
		case "damage":
			h.damageLast()
			continue
		}
		word, deleted := strings.CutPrefix(word, "-")
		guard := uint64(word[len(word)-1] - '0')
		keys := map[byte][]byte{'g': splitSlot.Guard(guard), 'r': splitSlot.Retired(guard), 'm': splitSlot.Header(row.KindOpen),
			'c': splitSlot.Copy(guard), 'C': splitSlot.Copy(guard), 'D': splitSlot.Copy(guard), 'o': splitSlot.Object("k"), 'n': splitSlot.Counter(1)}
		switch key := keys[word[0]]; {
		case deleted:
			h.apply(meta.Put{Key: key})
		case word[0] == 'o':
			h.apply(meta.Put{Key: key, Value: h.c.newRow("k").Value})
		case word[0] == 'C':
			h.putMessage(key, &row.Copy{Format: row.Format, Stage: row.Copy_CLOSED})
		case word[0] == 'D':
			h.putMessage(key, &row.Copy{Format: row.Format, Stage: row.Copy_CLOSED, Cursor: []byte{1}})
		case word[0] == 'c':
			h.putMessage(key, &row.Copy{Format: row.Format})
		default:
			h.putMessage(key, &row.Guard{Format: row.Format})
		}
	}
	return h
}

// movedBucket is a record whose only partition serves in splitSlot of a shard, under guard 5.
func movedBucket(shard uint32) *row.Bucket {
	return &row.Bucket{Format: row.Format, Id: splitSlot.Bucket[:], Slots: []uint32{0}, Layout: 5,
		Partitions: []*row.Partition{{Shard: shard, Slot: uint32(splitSlot.Slot), Guard: 5}}}
}

func (h *history) putBucket(name string, b *row.Bucket) *history {
	b.Format = row.FormatOf(b)
	return h.putMessage(row.BucketKey(name), b)
}

func (h *history) putSplit(op *row.Relocation) *history {
	op.Format, op.Bucket = row.FormatOf(op), "m"
	return h.putMessage(row.RelocationKey(splitSlot.Bucket), op)
}

func (h *history) journal() *journalread.Shard {
	j, err := h.c.set().Shard(h.c.Context(), h.shard)
	must(h.c.T, err)
	return j
}

// examineAfterMoves is examineDisks for a cluster whose map says that partitions have moved.
func (c *cluster) examineAfterMoves() *Findings {
	c.edit().PartitionsMoved = true
	c.directory.saveMap(c.m)
	return c.examineDisks()
}

func guardRows(guards ...uint64) map[uint64]bool {
	all := map[uint64]bool{}
	for _, guard := range guards {
		all[guard] = true
	}
	return all
}

func TestHowASlotEndsInItsJournal(t *testing.T) {
	for words, want := range map[string]slotEnd{
		"m o":       {},
		"g5 -g5":    {},
		"m o g0 g5": {guards: guardRows(0, 5), open: true, filled: true},
		"g5 m -m":   {guards: guardRows(5)},
		"g5 o -o":   {guards: guardRows(5), filled: true},
		"g5 -o n":   {guards: guardRows(5)},
		"g5 g6 -g5": {guards: guardRows(6)},
		"g0 r5":     {guards: guardRows(0)},
		"g0 c5":     {guards: guardRows(0), copying: 5},
		"g0 c5 C5":  {guards: guardRows(0)},
		"g0 c5 D5":  {guards: guardRows(0), dismissed: true},
		"g0 D5 c7":  {guards: guardRows(0), copying: 7},
	} {
		withCluster(t, words, func(c *cluster) {
			slots, err := readSlotEnds(c.Context(), c.objects.put("a").changeSlot(words).journal())
			if err != nil || len(slots) != min(len(want.guards), 1) || !reflect.DeepEqual(slots[splitSlot], want) {
				c.Errorf("the slots are %+v, want %+v: %v", slots, want, err)
			}
		})
	}
}

func TestASlotDoesNotPrecedeTheGuardThatItHolds(t *testing.T) {
	end := slotEnd{guards: guardRows(5), open: true}
	if end.precedes(4) || end.precedes(5) || !end.precedes(6) {
		t.Errorf("it precedes the guards 4 to 6: %t, %t, %t", end.precedes(4), end.precedes(5), end.precedes(6))
	}
}

// The record names a slot with guard 5. A split that runs has that as its source, and a target with guard 4.
func TestWhichSlotsShowThatARecordIsOutdated(t *testing.T) {
	named, target := place{1, splitSlot}, place{1, row.Slot{Bucket: splitSlot.Bucket, Slot: 2}}
	serving := func(guard uint64) slotEnd { return slotEnd{guards: guardRows(guard), open: true, filled: true} }
	fenced, purged := slotEnd{guards: guardRows(0), open: true}, slotEnd{guards: guardRows(0)}
	split := func(phase row.Relocation_Phase) []*row.Relocation {
		return []*row.Relocation{{Phase: phase, Source: movedBucket(1).Partitions[0], LoggedGuard: 5, Targets: []*row.Partition{{Shard: 1, Slot: 2, Guard: 4}}}}
	}
	copying, switching := split(row.Relocation_COPYING), split(row.Relocation_SWITCHING)
	type slots = map[place]slotEnd
	for name, test := range map[string]struct {
		slots    slots
		running  []*row.Relocation
		outdated bool
	}{
		"the slot serves":                    {slots{named: serving(5)}, nil, false},
		"it serves under a later guard":      {slots{named: serving(6)}, nil, true},
		"it is purged":                       {slots{named: purged}, nil, true},
		"its journal ends in the copy":       {slots{named: {guards: guardRows(0), copying: 5}}, nil, false},
		"its journal ends before the guard":  {slots{named: serving(3)}, nil, false},
		"another serves under a later guard": {slots{target: serving(6)}, nil, true},
		"under the record's last guard":      {slots{target: serving(5)}, nil, false},
		"that one has no objects":            {slots{target: {guards: guardRows(6)}}, nil, false},
		"that one is dismissed":              {slots{target: {guards: guardRows(6), filled: true, dismissed: true}}, nil, false},
		"a target serves during the copy":    {slots{target: serving(4)}, copying, true},
		"a source is fenced during the copy": {slots{named: fenced}, copying, true},
		"a switch has fenced its source":     {slots{named: fenced, target: serving(4)}, switching, false},
		"its source is unknown":              {slots{target: serving(4)}, switching, false},
		"its source is purged":               {slots{named: purged}, switching, true},
		"its source is not fenced":           {slots{named: serving(5), target: serving(4)}, switching, true},
		"the slot is the target of a split that cleans up": {slots{named: serving(5)},
			[]*row.Relocation{{Phase: row.Relocation_CLEANING, Targets: movedBucket(1).Partitions}}, false},
	} {
		if got := isOutdated(movedBucket(1), test.running, test.slots); got != test.outdated {
			t.Errorf("%s: outdated: %t", name, got)
		}
	}
	merged := movedBucket(1)
	merged.Partitions[0].To = []byte("m")
	successor := &row.Partition{Shard: 1, Slot: 2, Guard: 2, From: []byte("m")}
	merged.Partitions = append(merged.Partitions, successor)
	for phase, outdated := range map[row.Relocation_Phase]bool{row.Relocation_COPYING: true, row.Relocation_SWITCHING: false} {
		merge := []*row.Relocation{{Phase: phase, Source: merged.Partitions[0], LoggedGuard: 5, Successor: successor, SuccessorGuard: 7}}
		if got := isOutdated(merged, merge, slots{named: fenced, target: serving(7)}); got != outdated {
			t.Errorf("a successor has its new guard in %v: outdated: %t", phase, got)
		}
	}
	senseless := movedBucket(1)
	senseless.Slots = nil
	if isOutdated(senseless, nil, slots{target: serving(6)}) {
		t.Error("a record that makes no sense is called outdated")
	}
}

func TestWhichJournalHasLostItsEnd(t *testing.T) {
	const ofDirectory, ofObjects = "shard 0: the journal lacks a split or move of bucket m, so its end is lost. " + identitiesHint,
		"shard 1: the journal lacks a split or move of bucket m, so its end is lost"
	const fenced = "m g0 g5 o -g5"
	switching := func(h *history) {
		h.putSplit(&row.Relocation{Phase: row.Relocation_SWITCHING, Source: movedBucket(1).Partitions[0], LoggedGuard: 5})
	}
	switched := func(h *history) {
		switching(h)
		h.apply(meta.Put{Key: row.RelocationKey(splitSlot.Bucket)})
	}
	closing := func(h *history) {
		b := movedBucket(1)
		b.State = row.Bucket_DELETING
		h.putBucket("m", b)
	}
	deleted := func(h *history) { h.remove("m/") }
	for name, test := range map[string]struct {
		slot      string
		directory func(*history)
		loss      string
	}{
		"the slot has the guard":         {slot: "g5"},
		"it has had an earlier one":      {slot: "m g4", loss: ofObjects},
		"it is in the copy":              {slot: "c5", loss: ofObjects},
		"it has only deleted the guard":  {slot: "-g5", loss: ofObjects},
		"the bucket is deleted":          {"c5", deleted, ""},
		"a second bucket is ahead too":   {"c5", func(h *history) { h.putBucket("n", movedBucket(1)) }, ofObjects},
		"the partition is elsewhere":     {"n", func(h *history) { h.putBucket("m", movedBucket(0)) }, ""},
		"the slot is fenced":             {slot: fenced, loss: ofDirectory},
		"by a switch":                    {fenced, switching, ""},
		"in a bucket that is deleted":    {fenced, deleted, ""},
		"by a switch that has ended":     {fenced, switched, ofDirectory},
		"and its journal has a gap":      {slot: "gap " + fenced, loss: "shard 1: the journal is damaged"},
		"and the directory's has a gap":  {fenced, func(h *history) { h.putUnjournaled("#1").put("#2") }, "shard 0: the journal is damaged"},
		"and the bucket is being closed": {fenced, closing, ""},
	} {
		withCluster(t, name, func(c *cluster) {
			c.objects.changeSlot(test.slot)
			c.directory.putBucket("m", movedBucket(1))
			if test.directory != nil {
				test.directory(c.directory)
			}
			f := c.examineAfterMoves()
			if test.loss == "" {
				expectLines(c.T, "losses", f.Losses)
				return
			}
			expectLines(c.T, "losses", f.Losses, test.loss)
			if damaged := f.damagedShards(); len(damaged) != 1 || damaged[0] != ashlar.ShardID(test.loss[len("shard ")]-'0') {
				c.Errorf("the damaged shards are %v", damaged)
			}
		})
	}
}

// A disk can fail after the journals were verified. Half a journal would look like one that has lost its end.
func TestAJournalThatFailsLaterIsNotTakenForAShorterOne(t *testing.T) {
	prepare := func(c *cluster, failing *history) *Findings {
		c.directory.putBucket("m", movedBucket(1))
		c.objects.changeSlot("m g0 g5")
		failing.put("#1")
		last, f := c.stripes[len(c.stripes)-1], c.examineAfterMoves()
		last.damaged = true
		return f
	}
	withCluster(t, "the directory's", func(c *cluster) {
		f := prepare(c, c.directory)
		if err := f.noteLostArrivals(c.Context()); !ashlar.Is(err, ashlar.Corrupt) {
			c.Errorf("with both shards: %v", err)
		}
		f.Shards = f.Shards[:1]
		if err := f.noteLostEnds(c.Context()); !ashlar.Is(err, ashlar.Corrupt) || len(f.Losses) > 0 {
			c.Errorf("with only the directory: %v, %q", err, f.Losses)
		}
	})
	withCluster(t, "that of the slot", func(c *cluster) {
		f := prepare(c, c.objects)
		if err := f.noteLostEnds(c.Context()); !ashlar.Is(err, ashlar.Corrupt) || len(f.Losses) > 0 {
			c.Errorf("%v, %q", err, f.Losses)
		}
		if slots, unread, err := f.slotEnds(c.Context()); err != nil || len(slots) > 0 || !slices.Equal(unread, []ashlar.ShardID{1}) {
			c.Errorf("the slots are %v, without the shards %v: %v", slots, unread, err)
		}
	})
	withCluster(t, "the command is cancelled", func(c *cluster) {
		c.directory.putBucket("m", movedBucket(1))
		c.objects.changeSlot("g5")
		f := c.examineAfterMoves()
		ctx, cancel := context.WithCancelCause(c.Context())
		cancel(errInjected)
		for i, sh := range f.Shards {
			only := &Findings{Map: f.Map, Shards: []Shard{sh}, set: f.set}
			if err := only.noteLostEnds(ctx); !errors.Is(err, errInjected) {
				c.Errorf("with shard %d: %v", i, err)
			}
		}
	})
}

// Only the journal of the other shard shows that an end is lost, so a host that fails to send it must not hide that.
func TestALostEndIsNotMissedBecauseAHostFails(t *testing.T) {
	withOtherJournal(t, func(c *cluster, d movedDisaster, other ashlar.ShardID) {
		c.failNext(fmt.Sprintf("read shard-%d/", other))
		c.mustFail(command{}, errInjected.Error())
		c.expectOrders("")
		c.mustReject(command{}, "its end is lost")
		c.expectRepaired(d, c.mustRun(command{accept: true}), nil)
	})
}

// withOtherJournal runs a test for each lost end. It is given the shard that serves, whose journal shows the loss.
func withOtherJournal(t *testing.T, test func(c *cluster, d movedDisaster, other ashlar.ShardID)) {
	disasters := movedDisasters(t)
	for name, other := range map[string]ashlar.ShardID{"the end of a copy is lost": 0, "the directory's end is lost": 1} {
		withCluster(t, name, func(c *cluster) {
			disasters[name].prepare(c)
			test(c, disasters[name], other)
		})
	}
}

// replaceJournal makes the pieces of a shard's journal vanish until they are listed again, which returns next.
func (c *cluster) replaceJournal(id ashlar.ShardID, next error) {
	read, vanished := fmt.Sprintf("read shard-%d/", id), false
	c.before = func(call string) error {
		switch {
		case strings.HasPrefix(call, read):
			vanished = true
			return hostError(ashlar.NotFound)
		case call == "list pieces" && vanished:
			c.before = nil
			return next
		}
		return nil
	}
}

func TestALostEndIsNotMissedBecauseAJournalIsReplaced(t *testing.T) {
	withOtherJournal(t, func(c *cluster, d movedDisaster, other ashlar.ShardID) {
		c.replaceJournal(other, errInjected)
		c.mustFail(command{accept: true}, errInjected.Error())
		c.expectOrders("")
		c.replaceJournal(other, nil)
		c.mustReject(command{}, "so its end is lost")
		c.replaceJournal(other, nil)
		c.expectRepaired(d, c.mustRun(command{accept: true}), nil)
	})
}

// A shard that was down at first can elect a leader, which replaces the journal that was listed.
func TestTheJournalOfAShardWithASurvivorIsListedAgain(t *testing.T) {
	withCluster(t, "the directory's", func(c *cluster) {
		f := &Findings{
			Map: c.m, Shards: []Shard{{Shard: 0, survivor: 1}}, set: &journalread.Set{},
			listAgain: func(context.Context) (*journalread.Set, error) { return c.set(), nil },
		}
		if unread, err := f.readEvidence(c.Context(), []ashlar.ShardID{0}, isWhole); err != nil || len(unread) > 0 {
			c.Errorf("the shards %v are unread: %v", unread, err)
		}
	})
}

func TestTheWaitForAnotherJournalCanBeCancelled(t *testing.T) {
	withCluster(t, "the directory's", func(c *cluster) {
		c.directory.loseCheckpoints()
		ctx, cancel := context.WithTimeoutCause(c.Context(), listAgainAfter/2, errInjected)
		defer cancel()
		f := &Findings{Map: c.m, set: c.set()}
		if _, err := f.readEvidence(ctx, []ashlar.ShardID{0}, isWhole); !errors.Is(err, errInjected) {
			c.Errorf("it ends with %v", err)
		}
	})
}

func TestAnEndThatCannotBeCheckedNeedsConsent(t *testing.T) {
	for name, damage := range map[string]func([]*storedStripe){
		"no checkpoint": func(all []*storedStripe) {
			for _, s := range all {
				s.damaged = true
			}
		},
		"a gap": func(all []*storedStripe) {
			for _, s := range all {
				s.damaged = s.stream.Kind == journal.Changes
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOtherJournal(t, func(c *cluster, d movedDisaster, other ashlar.ShardID) {
				damage(slices.DeleteFunc(slices.Clone(c.stripes), func(s *storedStripe) bool {
					return s.stream.Kind == journal.Map || s.stream.Shard != other
				}))
				loss := fmt.Sprintf("shard %d: the journal may lack a split or move at its end, and that of shard %d,", 1-other, other)
				c.mustReject(command{}, loss)
				report := c.mustRun(command{accept: true})
				unread := fmt.Sprintf("the journal of shard %d could not be read completely", other)
				if other == 0 { // only the damaged journal has shown what the copy lacks
					expectLines(c.T, "losses", report.Losses, loss, unread, "Shard 0 keeps the original rows")
					return
				}
				expectLines(c.T, "losses", report.Losses, loss, "1 object versions were found in the targets", unread)
				c.expectRepaired(d, report, nil)
			})
		})
	}
}

func TestAnotherJournalIsNotNeededBeforeAMove(t *testing.T) {
	withCluster(t, "the directory's is lost", func(c *cluster) {
		c.objects.put("a")
		c.directory.loseCheckpoints()
		c.mustRun(command{})
		c.expectRows("a")
	})
}

// Neither the rows of a replica nor a second history make a journal useless as evidence, or prove that its end is there.
func TestALostEndIsFoundBesideOtherRepairs(t *testing.T) {
	commits := record(t, "+a >1 +b +c")
	first := ofSteps(t, commits, 0, ">1")[0]
	fillGap := func(h *history) {
		h.putUnjournaled("#1").replicaOn(2)
		h.put("#2")
	}
	for _, other := range []string{"a replica fills a gap of the directory", "a replica fills a gap of the target", "the target has two histories"} {
		withCluster(t, other, func(c *cluster) {
			switch {
			case strings.HasSuffix(other, "of the directory"):
				fillGap(c.directory)
			case strings.HasSuffix(other, "of the target"):
				fillGap(c.objects)
			}
			c.replayLosing(0, commits, func(i int) bool { return i >= first })
			if strings.HasSuffix(other, "two histories") {
				own := c.objects.snapshot()
				c.objects.put("x")
				own.lead().put("y").replicaOn(1)
			}
			if strings.Contains(other, "target") {
				delete(c.stores, 1)
			}
			c.mustReject(command{}, "so its end is lost")
			c.expectVersions("a b c", c.mustRun(command{accept: true}))
		})
	}
}

func TestAnUnreadJournalIsNamedIfItsShardContinuesFromAReplica(t *testing.T) {
	commits := record(t, "+a +b >1 +c")
	withCluster(t, "", func(c *cluster) {
		c.replayCommits(commits, func(i int) bool { return commits[i].step == ">1" })
		c.directory.loseCheckpoints().replicaOn(1)
		delete(c.stores, 0)
		expectLines(c.T, "losses", c.mustRun(command{accept: true}).Losses,
			"shard 1: the journal is damaged", "the journal of shard 0 could not be read completely")
	})
}
