package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

func TestDifferenceOfTwoHistories(t *testing.T) {
	const old, later = 5, 15 // versions of rows, around the fork
	type rows = []meta.Row
	one := func(key, value string, version uint64) rows {
		return rows{{Key: []byte(key), Value: []byte(value), Version: version}}
	}
	version := func(id byte, current, hold bool, written uint64) rows {
		m, key := &row.Object{Format: row.Format, Version: []byte{15: id}}, row.Slot{}.Object("k")
		if !current {
			key = row.Slot{}.OldObject("k", row.VersionID(m.Version))
		}
		if hold {
			m.Lock = &row.Lock{}
		}
		if id == 2 && written == later {
			m.ModifiedNs = 1e18
		}
		value, _ := row.Encode(m) // it has no field that can be invalid
		return one(string(key), string(value), written)
	}
	source := func(all rows) rowSource {
		return func(fn func(meta.Row) error) (err error) {
			for i := 0; err == nil && i < len(all); i++ {
				err = fn(all[i])
			}
			return err
		}
	}
	for name, test := range map[string]struct {
		own, other   rows
		otherChanged bool
		added        int
		loss         string
	}{
		"equal":               {own: one("ba", "1", later), other: one("ba", "1", 0)},
		"statistics":          {own: one("U1", "1", later), other: one("U2", "1", 0)},
		"keyring reports":     {own: one("iw", "1", later), other: one("iw", "2", 0)},
		"own bucket":          {own: one("bb", "1", later), other: one("ba", "1", later), otherChanged: true, added: 1},
		"own delete of a key": {other: one("ikANN", "1", old), otherChanged: true, loss: `"ANN"`},
		"own hold, covered by other": {
			own: version(1, true, true, later), other: slices.Concat(version(2, true, false, later), version(1, false, false, later)),
			otherChanged: true, added: 1, loss: "holds",
		},
		"own delete of a version": {
			own: version(1, true, false, later), other: slices.Concat(version(2, true, false, old), version(1, false, false, old)),
			otherChanged: true, added: 1, loss: `"k"`,
		},
		"deleted by other":   {own: one("ba", "1", old), otherChanged: true},
		"changed by other":   {own: one("ba", "1", old), other: one("ba", "2", 0), otherChanged: true},
		"own bucket setting": {own: one("ba", "1", later), other: one("ba", "2", 0), loss: "bucket settings"},
		"own user":           {own: one("iu", "1", later), other: one("ui", "1", 0), otherChanged: true, loss: "users"},
	} {
		d := &difference{at: journal.Handover{From: journal.Mark{Index: 10}}, own: source(test.own), other: source(test.other)}
		err := d.compare(func(meta.Row) error { return nil })
		losses := strings.Join(d.losses(0), "")
		if err != nil || d.otherChanged != test.otherChanged || d.added != test.added || (losses == "") != (test.loss == "") || !strings.Contains(losses, test.loss) {
			t.Errorf("%s: other changed %t, %d added, losses %q: %v", name, d.otherChanged, d.added, losses, err)
		}
	}
}

func TestElectionsDoNotMakeAReplicaNewer(t *testing.T) {
	at := func(id int, session, reach, last uint64) replica {
		return replica{hostName: string(rune('0' + id)), last: last, ReplicaPosition: wire.ReplicaPosition{Applied: journal.Mark{Session: session}, Reach: reach}}
	}
	all := []replica{at(3, 7, 50, 90), at(2, 7, 60, 60), at(1, 8, 55, 55)}
	slices.SortFunc(all, newerFirst)
	if all[0].hostName+all[1].hostName+all[2].hostName != "123" {
		t.Errorf("order %+v", all)
	}
	f := &Findings{Map: &topology.Map{}}
	fromDisks := examined{shard: Shard{Source: fromJournal, Index: 70, journal: &journalread.Shard{Index: 70}}}
	if e, _ := f.newest(fromDisks, all[2:], false); e.shard.Source != fromJournal {
		t.Errorf("the %s is preferred to a journal that is further", e.shard.Source)
	}
}

func TestAddedRowsLimitCompletenessToTheFork(t *testing.T) {
	forked, end := time.Unix(100, 0), time.Unix(200, 0)
	rows := rowSource(func(func(meta.Row) error) error { return nil })
	for name, c := range map[string]struct {
		fork        *fork
		until, want time.Time
	}{
		"one history":      {nil, end, end},
		"compared":         {&fork{At: journal.Handover{Time: forked}, added: rows}, end, end},
		"nothing is added": {&fork{At: journal.Handover{Time: forked}, Swapped: true}, end, end},
		"added":            {&fork{At: journal.Handover{Time: forked}, Swapped: true, added: rows}, end, forked},
		"no time":          {&fork{At: journal.Handover{To: uint64(forked.UnixNano())}, Swapped: true, added: rows}, end, forked},
		"no bound":         {&fork{At: journal.Handover{Time: forked}, Swapped: true, added: rows}, time.Time{}, time.Time{}},
	} {
		if got := (&Shard{Until: c.until, fork: c.fork}).completeUntil(); !got.Equal(c.want) {
			t.Errorf("%s: complete up to %v, want %v", name, got, c.want)
		}
	}
}

// The first run saves "x" from the forgotten journal. Then a replica returns that has deleted it.
func TestRowsSavedWithoutAComparisonStayALoss(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forked := own.changed
		forgotten.put("b", "x").loseCheckpoints()
		own.lead().put("c").checkpoint().replicaOn(1)
		c.interruptAt("horizon")
		forgotten.unjournaled(func() { forgotten.remove("x") }).replicaOn(2)
		c.mustReject(command{}, lostInSwap)
		c.interruptAt("horizon") // it saves a fork that is not swapped
		c.mustReject(command{}, lostInSwap)
		report := c.mustRun(command{accept: true})
		c.expectRecovered(outcome{rows: "a b c x"})
		expectLines(c.T, "losses", report.Losses, "an interrupted recovery has saved one of its histories")
		if sh := report.Shards[0]; sh.Exact || sh.Until.After(forked) {
			c.Errorf("the shard is exact: %t, and complete up to %v; it forked at %v", sh.Exact, sh.Until, forked)
		}
	})
}

func TestWhichSavedRowsAreUncompared(t *testing.T) {
	earlier, forked := time.Unix(50, 0), time.Unix(100, 0)
	at := journal.Handover{To: 2, Time: forked}
	for name, test := range map[string]struct {
		saved *fork
		want  time.Time
	}{
		"none":            {},
		"the same fork":   {saved: &fork{At: at, HasRows: true}},
		"no rows":         {saved: &fork{At: at, Swapped: true}},
		"swapped":         {&fork{At: at, Swapped: true, HasRows: true}, forked},
		"another fork":    {&fork{At: journal.Handover{To: 1, Time: earlier}, HasRows: true}, earlier},
		"of an older run": {&fork{At: at, Swapped: true, HasRows: true, Uncompared: earlier}, earlier},
	} {
		k := &fork{At: at}
		k.inherit(test.saved)
		e := k.attach(examined{shard: Shard{Exact: true, Until: time.Unix(200, 0)}})
		if lost := !test.want.IsZero(); e.shard.Exact == lost || (len(e.losses) > 0) != lost || lost && !e.shard.completeUntil().Equal(test.want) {
			t.Errorf("%s: exact %t, complete up to %v, losses %q", name, e.shard.Exact, e.shard.completeUntil(), e.losses)
		}
	}
}
