package simulation

// A recovery must not report more loss than occurred.

import (
	"maps"
	"slices"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// NotOverstated is the property of a recovery's report.
const NotOverstated Property = "(g) a recovery reports no more loss than occurred"

// evidence is what a recovery can find at one moment.
type evidence struct {
	// disks respond, and the cluster map has them on hosts that are up. Pieces is what they hold.
	disks  map[*disk]*diskLog
	pieces map[*disk]map[segment.Key]*segment.Record
	names  []string // that the map has for them, and for no other disk
	// journal has the number of pieces that they hold of each stripe of a shard's journal.
	journal map[*journalStripe]int
	// connected: nothing hangs or is cut.
	connected bool
	// badBlocks: one of them lists a piece of the journal that it cannot read, and that no other makes up for.
	badBlocks bool
	// forked are the shards that may have two histories.
	forked []ashlar.ShardID
	// tolerated: no placement group lacks more disks than any erasure code allows.
	tolerated bool
	// complete: no host of the map is silent, and no placement group lacks a disk.
	complete bool
}

func (w *world) findEvidence() *evidence {
	m := w.operator.Map()
	w.mu.Lock()
	defer w.mu.Unlock()
	e := &evidence{
		disks: map[*disk]*diskLog{}, pieces: map[*disk]map[segment.Key]*segment.Record{}, journal: map[*journalStripe]int{},
		connected: w.hostsConnected(), complete: true,
	}
	up := map[*host]bool{}
	for _, known := range m.Hosts {
		h := w.hostNamed(known.Name)
		up[h] = known.State == topology.HostUp && h.serving != nil
		e.complete = e.complete && up[h]
	}
	for _, known := range m.Disks {
		if d := w.diskWith(known); up[d.host] && d.responds() {
			e.disks[d], e.pieces[d], e.names = d.log, maps.Clone(d.pieces), append(e.names, known.Name)
		}
	}
	for d := range e.disks {
		e.badBlocks = e.badBlocks || w.hasUnreadableJournal(d, e)
	}
	for shard := range ashlar.ShardID(len(m.Shards)) {
		if w.mayHaveTwoHistories(shard) {
			e.forked = append(e.forked, shard)
		}
	}
	for _, known := range m.Disks { // a dead disk and its replacement have the same name
		if e.disks[w.diskWith(known)] == nil {
			e.names = slices.DeleteFunc(e.names, func(name string) bool { return name == known.Name })
		}
	}
	lacking := mostLacking(m, func(n topology.DiskNum) bool { return e.disks[w.diskWith(m.Disks[n])] == nil })
	e.tolerated, e.complete = lacking <= leastParity(m) && !e.badBlocks, e.complete && lacking == 0
	for _, j := range w.model.journal {
		if n := w.countPieces(j.Stripe, e.has); n > 0 && j.Kind != journal.Map {
			e.journal[j] = n
		}
	}
	return e
}

// hostsConnected is connected, but for the cuts that affect only the requests of gateways. The caller holds mu.
func (w *world) hostsConnected() bool {
	cuts := w.cuts
	defer func() { w.cuts = cuts }()
	w.cuts = slices.DeleteFunc(slices.Clone(cuts), func(c *cut) bool { return slices.Equal(c.from, w.gatewayNodes()) })
	return w.connected()
}

func (e *evidence) has(d *disk, key segment.Key) bool { return e.pieces[d][key] != nil }

// mostLacking is an upper bound for the positions of one placement group whose pieces may be out of reach.
func mostLacking(m *topology.Map, silent func(topology.DiskNum) bool) (most int) {
	for _, g := range m.Groups {
		n := 0
		for _, d := range g.Disks {
			if silent(d) {
				n++
			}
		}
		for _, f := range g.Fills {
			if f.Gap || silent(f.From) {
				n++
			}
		}
		most = max(most, n)
	}
	return most
}

func leastParity(m *topology.Map) int {
	least := m.Settings.Large.M
	for t := range m.TableCount() {
		for _, code := range m.Table(t).Codes() {
			least = min(least, code.M)
		}
	}
	return int(least)
}

// checkReport compares a plan or a report with what the disks have shown both before and after it was made.
// Only a plan is compared with the journal, because the recovery replaces that.
func (w *world) checkReport(report *recovery.Report, isPlan bool, before *evidence) {
	after, m := w.findEvidence(), w.operator.Map()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !maps.Equal(before.disks, after.disks) || !before.connected || !after.connected {
		w.count("report of a recovery during which disks came or went", nil)
		return
	}
	if !isPlan {
		w.checkNamedObjects(&report.Check, before, after)
		return
	}
	for _, name := range report.DisksMissing {
		if slices.Contains(before.names, name) {
			w.failLocked(NotOverstated, "%s responds, but the recovery calls it missing", name)
		}
	}
	nothingLost := before.complete && after.complete && !before.badBlocks && w.setbacks.first.IsZero()
	mayHaveMoved := m.PartitionsMoved || report.Map != nil && report.Map.PartitionsMoved // a recovery assumes what it cannot rule out
	for _, sh := range report.Shards {
		p := before.prove(sh.Shard)
		if p != after.prove(sh.Shard) || p.until.Before(w.setbacks.backupRestored) { // the latter is of an abandoned history
			p = proof{}
		}
		nothingLost = nothingLost && p.whole
		p.whole = p.whole && before.tolerated && after.tolerated // otherwise its end may be on the silent disks
		if p.whole && sh.Damaged && mayHaveMoved && !(before.showsSplits(sh.Shard, m) && after.showsSplits(sh.Shard, m)) {
			w.count("recovery of a whole journal that no other one confirms", nil)
			p.whole = false
		}
		w.checkShard(sh, p, report.Losses)
	}
	if nothingLost && len(report.Losses) > 0 {
		w.failLocked(NotOverstated, "all disks respond and the journal is whole, but the recovery reports losses: %q", report.Losses)
	}
}

// showsSplits reports whether the journals are whole that would show a split at the lost end of a shard's.
// Those are all for shard 0, and otherwise that of shard 0.
func (e *evidence) showsSplits(shard ashlar.ShardID, m *topology.Map) bool {
	for other := range ashlar.ShardID(len(m.Shards)) {
		if (shard == 0 || other == 0) && !e.prove(other).whole {
			return false
		}
	}
	return true
}

// checkShard needs mu.
func (w *world) checkShard(sh recovery.Shard, p proof, losses []string) {
	endsEarly, falseDamage := sh.Until.Before(p.until), sh.Damaged && p.whole
	switch {
	case p.until.IsZero():
		w.count("recovery of a shard without a readable checkpoint", nil)
	case w.mayHaveTwoHistories(sh.Shard):
		w.count("recovery of a shard that may have two histories", nil)
	case (endsEarly || falseDamage) && slices.Contains(w.setbacks.outrun, sh.Shard): // that replica has a second history
		w.count(pathOutrun, nil)
	case endsEarly:
		w.failLocked(NotOverstated, "the journal of shard %d is readable up to %v, but the recovery from %s is complete only up to %v: %q",
			sh.Shard, p.until.UTC(), sh.Source, sh.Until, losses)
	case falseDamage:
		w.failLocked(NotOverstated, "the journal of shard %d is whole, but the recovery calls it damaged: %q", sh.Shard, losses)
	default:
		w.count("recovery of a shard whose report agrees with the journal", nil)
	}
}

// mayHaveTwoHistories reports whether a shard has written its journal since a setback. A recovery
// then may give the time of the older history, or none. The caller holds mu.
func (w *world) mayHaveTwoHistories(shard ashlar.ShardID) bool {
	for _, j := range w.model.journal {
		if j.Shard == shard && !w.setbacks.first.IsZero() && !j.written.Before(w.setbacks.first) {
			return true
		}
	}
	return false
}

// checkNamedObjects requires that what the data check calls unreadable is so. The caller holds mu.
func (w *world) checkNamedObjects(check *wire.Count, before, after *evidence) {
	if len(check.Silent) > 0 { // the report says that their pieces count as missing
		return
	}
	stayed := func(d *disk, key segment.Key) bool { return before.has(d, key) && after.has(d, key) }
	for _, pieces := range before.pieces {
		for _, r := range pieces {
			k := int(r.Code.K)
			named := func(o wire.CountObject) bool { return o.Pieces < k && o.Stripe == r.Stripe.String() }
			if i := slices.IndexFunc(check.Objects, named); i >= 0 && w.countPieces(ashlar.Stripe{ID: r.Stripe, Code: r.Code}, stayed) >= k {
				w.failLocked(NotOverstated, "the recovery calls %+v unreadable, but enough of its pieces are on disks that respond", check.Objects[i])
			}
		}
	}
}
