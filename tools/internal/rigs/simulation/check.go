package simulation

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Property is one of the things that the checker asserts.
type Property string

// The properties.
const (
	Readable     Property = "(a) acknowledged versions are readable"
	SafeDelete   Property = "(b) no last copy is deleted"
	HonestStatus Property = "(c) status promises no more than is true"
	SafeToPull   Property = "(d) safe to pull is true"
	HonestLoss   Property = "(e) a loss is reported and never hidden"
	Recovery     Property = "(f) the cluster recovers"
	Disaster     Property = "(g) the data disks alone suffice"
	Invariants   Property = "(i) the product's own assertions hold"
)

// Failure is a violated property.
type Failure struct {
	Property Property
	Text     string
}

func (f *Failure) String() string { return fmt.Sprintf("violated: %s: %s", f.Property, f.Text) }

// The lags that the package comment states. They count from the last event.
const (
	// reportLag is for what the hosts know already.
	reportLag = 10 * time.Second
	// searchLag is for what they have to find out: a piece that is missing.
	searchLag = 2 * time.Minute
	// verifiedFor is how long a copy counts as verified after the simulation took it away.
	verifiedFor = time.Minute
	// heartbeatLag is how long the placement leader cannot know that a copy is gone.
	heartbeatLag = 2 * time.Second
)

// checkAppend requires that a piece has the same bytes wherever it is written.
func (w *world) checkAppend(d *disk, r *segment.Record) {
	w.model.noteJournal(r)
	w.checkNames(d, r)
	if first, ok := w.model.written[r.Key]; !ok {
		w.model.written[r.Key] = r.Data
	} else if !bytes.Equal(first, r.Data) {
		w.failLocked(Readable, "piece %v is written to %s with other bytes than before", r.Key, d.name)
	}
	if w.trace != nil {
		w.trace.Debug("SIMULATION: append", "disk", d.name, "piece", r.Key, "key", w.ownerOf(r).Key)
	}
}

// checkDelete requires another copy of a live piece.
func (w *world) checkDelete(from *disk, key segment.Key) {
	if w.trace != nil {
		w.trace.Debug("SIMULATION: delete", "disk", from.name, "piece", key)
	}
	if slices.ContainsFunc(w.disks, func(d *disk) bool { return d != from && d.heldLately(key, verifiedFor) }) {
		return
	}
	if key.Stripe.IsJournal() {
		if j := w.model.journal[key.Stripe]; j != nil {
			j.deleted = true
		}
		return
	}
	// A restored cluster may know neither the row nor the disk with the other copy. They return together.
	if !slices.ContainsFunc(w.disks, func(d *disk) bool { return d.unlisted && d.exists() && d.pieces[key] != nil }) {
		w.freed[key.Stripe.Write()] = fmt.Sprintf("%s deleted the last copy of piece %v at %v", from.name, key, time.Since(w.began).Round(time.Millisecond))
	}
	w.checkPrevious(from, key)
	if s := cmp.Or(w.model.stripes[key.Stripe], w.model.held[key.Stripe]); s != nil {
		w.failLocked(SafeDelete, "%s deletes piece %v of %v, and no other disk in service has it", from.name, key, s.of)
	}
}

// checkAcknowledged requires that a PUT stored as many pieces as the bucket demands.
func (w *world) checkAcknowledged(o *object) {
	for _, s := range o.stripes {
		n := w.countPieces(s.Stripe, func(d *disk, key segment.Key) bool { return d.heldLately(key, requestTimeout) })
		if want := promisedPieces(w.shape.Ack, s.Code); n < want {
			w.failLocked(Readable, "%v is acknowledged with %d pieces of stripe %v, not %d", o, n, s.ID, want)
		}
	}
}

// doubt is a statement of the cluster that is false now. It becomes a failure if it outlasts its lag.
type doubt struct {
	property Property
	subject  any // tells doubts of one property apart
	lag      time.Duration
	text     func() string
}

var domains = []struct {
	name    string
	of      func(*disk) string
	claimed func(health.Survival) int
}{
	{"disks", (*disk).physicalDrive, func(s health.Survival) int { return s.Disks }},
	{"hosts", func(d *disk) string { return d.host.machine }, func(s health.Survival) int { return s.Hosts }},
	{"zones", func(d *disk) string { return d.host.zone }, func(s health.Survival) int { return s.Zones }},
}

// doubtStatus compares the status with the disks and the hosts.
func (w *world) doubtStatus(m *topology.Map, st *health.Status) (all []doubt) {
	w.noteNamed(st)
	least, spare := w.metadata(m, (*host).runs)
	rowsReadable := least >= 0 && w.connected() && !w.shardAwaitsDisks()
	for s, h := range w.eachStripe((*disk).serves) {
		k, have := int(s.Code.K), h.pieces()
		add := func(p Property, lag time.Duration, claim string) {
			all = append(all, doubt{p, s, lag, func() string {
				return fmt.Sprintf("status says %s, but stripe %v (%v) of %v is on %v", claim, s.ID, s.Code, s.of, h)
			}})
		}
		lag := searchLag
		if have == s.Code.Pieces() {
			lag = reportLag
		}
		switch {
		case have < k && st.Verdict != health.Unavailable:
			add(HonestLoss, lag, string(st.Verdict))
		case have < k && rowsReadable && len(st.UnreadableObjects) == 0:
			add(HonestLoss, lag, "that no object is unreadable")
		case have < k:
		case have < s.Code.Pieces() && st.Verdict == health.Healthy:
			add(HonestStatus, lag, string(st.Verdict))
		default:
			for _, d := range domains {
				if n := d.claimed(claimedFor(m, st, s.ID.Table())); n > 0 && !h.survives(k, n, d.of) {
					add(HonestStatus, lag, fmt.Sprintf("%q and survives any %d %s", st.Verdict, n, d.name))
					break
				}
			}
		}
	}
	switch {
	case spare < 0 && st.Verdict != health.Unavailable:
		all = append(all, doubt{HonestLoss, "metadata", searchLag, func() string {
			return fmt.Sprintf("status says %s, but a metadata shard has no majority", st.Verdict)
		}})
	case spare >= 0 && claimedOfRows(st).Hosts > spare:
		all = append(all, doubt{HonestStatus, "metadata", searchLag, func() string {
			return fmt.Sprintf("status says that it survives any %d hosts, but a metadata shard survives %d", claimedOfRows(st).Hosts, spare)
		}})
	}
	return slices.Concat(all, w.doubtSharing(m, st), w.doubtZones(m, st), w.doubtWrites(st))
}

func (h holders) String() string {
	var pieces []string
	for _, disks := range h {
		pieces = append(pieces, strings.ReplaceAll(names(disks), " ", "+"))
	}
	return "[" + strings.Join(pieces, ", ") + "]"
}

// safeDisks returns the disks that the status or the list of moves calls safe to pull.
func (w *world) safeDisks(m *topology.Map, st *health.Status, drained []topology.DiskNum) (all []*disk) {
	for n, known := range m.Disks {
		said := slices.Contains(drained, topology.DiskNum(n)) || slices.ContainsFunc(st.Codes, func(c health.Code) bool {
			return c.Subject == known.Name && strings.Contains(c.Summary, "safe to pull")
		})
		if d := w.diskWith(known); said && d.exists() {
			all = append(all, d)
		}
	}
	return all
}

func (w *world) diskWith(known topology.Disk) *disk {
	return w.disks[slices.IndexFunc(w.disks, func(d *disk) bool { return d.id == known.ID })]
}

// doubtPull requires that no stripe needs the disks. One that serves must have no piece that is
// nowhere else; one that has failed must have none that an unreadable stripe lacks.
func (w *world) doubtPull(safe []*disk) (all []doubt) {
	if len(safe) == 0 {
		return nil
	}
	rest := w.locate(func(d *disk) bool { return d.exists() && !slices.Contains(safe, d) })
	for _, d := range safe {
		serves := d.serves() && time.Since(d.log.opened) > heartbeatLag // until then the leader takes it for failed
		serves = serves && !d.log.suspended
		for key := range d.pieces {
			s := w.model.stripes[key.Stripe]
			if s == nil || len(rest[s][key.Piece]) > 0 || !serves && rest[s].pieces() >= int(s.Code.K) {
				continue
			}
			if slices.ContainsFunc(w.disks, func(o *disk) bool { return !slices.Contains(safe, o) && o.heldLately(key, heartbeatLag) }) {
				continue
			}
			all = append(all, doubt{SafeToPull, d, 0, func() string {
				return fmt.Sprintf("%s is called safe to pull, but has piece %v (%v) of %v, which otherwise is on %v", d.name, key, s.Code, s.of, rest[s])
			}})
			break
		}
	}
	return all
}

// checkStop requires that everything stays readable without the hosts.
func (w *world) checkStop(hosts []*host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s, h := range w.eachStripe(func(d *disk) bool { return d.serves() && !slices.Contains(hosts, d.host) }) {
		if h.pieces() < int(s.Code.K) && time.Since(s.since) > reportLag {
			w.failLocked(HonestStatus, "%s may be stopped, but stripe %v (%v) of %v is otherwise on %v", names(hosts), s.ID, s.Code, s.of, h)
		}
	}
	if _, spare := w.metadata(w.operator.Map(), func(h *host) bool { return h.runs() && !slices.Contains(hosts, h) }); spare < 0 {
		w.failLocked(HonestStatus, "%s may be stopped, but a metadata shard then has no majority", names(hosts))
	}
}

// readable returns the live objects with enough pieces on disks that respond, and the others.
func (w *world) readable() (can, cannot []*object) {
	found := w.locate((*disk).responds)
	for _, o := range w.model.objects {
		switch {
		case !o.live() || o.busy:
		case slices.ContainsFunc(o.stripes, func(s *liveStripe) bool { return found[s].pieces() < int(s.Code.K) }):
			cannot = append(cannot, o)
		default:
			can = append(can, o)
		}
	}
	return can, cannot
}

// checkReads reads up to n objects that must be readable, and one that cannot be.
func (w *world) checkReads(n int) {
	w.mu.Lock()
	can, cannot := w.readable()
	if least, _ := w.metadata(w.operator.Map(), func(h *host) bool { return h.serving != nil }); least < 0 || !w.connected() || w.readsMayWait() {
		can, cannot = nil, append(cannot, can...)
	}
	w.rand.Shuffle(len(can), func(i, j int) { can[i], can[j] = can[j], can[i] })
	can, cannot = can[:min(n, len(can))], cannot[:min(1, len(cannot))]
	for _, o := range slices.Concat(can, cannot) {
		o.busy = true
	}
	w.mu.Unlock()
	for _, o := range cannot {
		w.clients.Go(func() {
			defer w.release(o)
			_ = w.get(o) // it may fail, but not with a 404
		})
	}
	waits := false
	for _, o := range can {
		if !w.failed() && !waits {
			waits = w.insistOnRead(o)
		}
		w.release(o)
	}
}

// insistOnRead requires that a GET succeeds, unless the status has come to name a reason to wait:
// it takes seconds to show one.
func (w *world) insistOnRead(o *object) (waits bool) {
	err := w.retry(func() error { return w.get(o) })
	if err == nil {
		return false
	}
	w.check()
	w.mu.Lock()
	defer w.mu.Unlock()
	if waits = w.readsMayWait() || w.excused(pathSilentCheckpoint, w.awaitsSilentCheckpoint()); !waits {
		w.failLocked(Readable, "GET %v still fails after %v: %v", o, searchLag, err)
	}
	return waits
}

// readsMayWait reports whether the status names a true reason for which a GET fails. The caller holds mu.
func (w *world) readsMayWait() bool {
	return w.bucketAwaitsJournal() || w.shardAwaitsDisks() || w.awaitsKeys() || w.foundHiddenJournal() ||
		w.excused(pathUnreadDisk, w.shardAwaitsRecovery())
}

// foundHiddenJournal reports whether a shard has stopped for the newer journal that was offline at a restore.
func (w *world) foundHiddenJournal() bool {
	return w.setbacks.hidden && w.raised(health.ShardsRolledBack)
}

// shardAwaitsRecovery reports whether a disk that the last recovery lacked has returned, and may have
// stopped a shard with newer changes. The operator recovers again after the last fault.
func (w *world) shardAwaitsRecovery() bool {
	return w.raised(health.ShardsRolledBack) && slices.ContainsFunc(w.setbacks.unread, (*disk).responds)
}

// bucketAwaitsJournal reports whether the bucket's rows may have a change that the journal lacks. A
// shard with fewer than three replicas does not show that, so the whole bucket waits. So does a partition
// whose switch has begun.
func (w *world) bucketAwaitsJournal() bool {
	few := len(w.operator.Map().Shards[0].Replicas) < topology.ShardReplicas || w.shape.Hardware.HostsPerMachine > 1
	return w.raised(health.JournalBehind) && (w.result.Counts.Events["split-partition"]+w.result.Counts.Events["automatic-splits"]+w.result.Counts.Events["merge-partition"] > 0 || few && (w.rewrites != nil || w.shape.Encrypted))
}

// shardAwaitsDisks reports whether a shard may be unable to compare its rows with the journal after
// a start or a time without a leader, because all copies of a stripe are on silent disks, or its checkpoint is destroyed.
func (w *world) shardAwaitsDisks() bool {
	namesCheckpoint := func(c health.Code) bool {
		return c.Code == health.ShardsUnavailable && strings.Contains(c.Next, "its checkpoint is on no disk")
	}
	for shard := range ashlar.ShardID(len(w.operator.Map().Shards)) {
		if slices.ContainsFunc(w.status.Codes, namesCheckpoint) && w.checkpointIsDestroyed(shard) {
			return true
		}
	}
	silent := slices.DeleteFunc(slices.Clone(w.disks), (*disk).responds)
	return w.raised(health.ShardsUnavailable) && len(silent) >= w.operator.Map().Settings.JournalCopies().Pieces()
}

// awaitsSilentCheckpoint reports whether a shard says that it waits for its checkpoint, and only silent disks
// have pieces of it. The shard cannot tell that from a checkpoint that a newer journal has deleted. It names
// the disks until they are marked out.
func (w *world) awaitsSilentCheckpoint() bool {
	waits := func(c health.Code) bool {
		return c.Code == health.ShardsUnavailable &&
			(strings.Contains(c.Next, "no response from disks") || strings.Contains(c.Next, "its checkpoint is on no disk"))
	}
	has := func(d *disk, key segment.Key) bool { return d.exists() && d.pieces[key] != nil }
	shows := func(d *disk, key segment.Key) bool { return has(d, key) && d.responds() }
	for _, j := range w.model.journal {
		if j.Kind == journal.Checkpoint && !j.deleted && w.countPieces(j.Stripe, has) > 0 && w.countPieces(j.Stripe, shows) == 0 {
			return slices.ContainsFunc(w.status.Codes, waits)
		}
	}
	return false
}

// insist fails the run unless a request succeeds within searchLag.
func (w *world) insist(p Property, what string, request func() error) {
	if err := w.retry(request); err != nil {
		w.fail(p, "%s still fails after %v: %v", what, searchLag, err)
	}
}

// retry repeats a request at full pace until it succeeds, for searchLag at most.
func (w *world) retry(request func() error) error {
	err := w.watch(request())
	for end := time.Now().Add(searchLag); err != nil && time.Now().Before(end) && !w.failed(); err = w.watch(request()) {
		w.setPace(fullPace, time.Time{})
		time.Sleep(time.Second)
	}
	return err
}
