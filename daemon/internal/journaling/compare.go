package journaling

// All state directories can go back in time together, and then only the data disks show it. So a
// replica that has not just followed a serving leader compares its rows with them before it serves.
//
// A journal that continued after the rows has left one of three traces: a record of the last session
// whose log index the replica never reached, the stripe that shows a successor of that session, or a
// checkpoint that has been deleted. These stripes have known names, and every disk is asked for them.
// What has no known name is found by listing the disks (survey.go).
//
// A crash leaves stripes of the last session beyond the head, and a disk may show them at any moment.
// So their existence proves nothing: only their log index does, or that they have been deleted.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// window stripes of changes are looked for at once, and the first successorStripes of as many sessions.
	// Version 4 numbers its sessions consecutively.
	window           = journal.SuccessorOffset
	successorStripes = 3
	// A disk has compareCall to respond. At most comparedMax disks are asked at a time.
	compareCall = 2 * time.Second
	comparedMax = 64
	// A stripe counts as absent when most of its disks lack it. After minorityWait one is enough, because
	// the others may be lost.
	minorityWait = 5 * time.Second
	// The disks are listed for surveyShort if the names have shown no trace, and for surveyLong if
	// the head does not tell the names. If its checkpoint is not found, or a further restore marker is,
	// they are listed to the end. A new shard always lists them for surveyShort.
	surveyShort = 2 * time.Second
	surveyLong  = 30 * time.Second
	surveyAll   = time.Duration(math.MaxInt64)
)

// overridden reports whether an operator has told the shard to continue since the head was written.
func (s *session) overridden(old *head) bool { return mustContinue(s.shard(), old) }

// mustContinue reports whether a shard has a command to continue that is newer than its head, which may be nil.
// A command that the shard has obeyed does not count: a head without it has gone back in time.
func mustContinue(sh *topology.Shard, old *head) bool {
	var known ashlar.Epoch
	if old != nil {
		known = old.Overridden
	}
	return sh.Overridden > known && !sh.Obeyed
}

// errNoCheckpoint holds back a shard whose journal must have continued on disks that the map does not name.
var errNoCheckpoint = errors.New("its checkpoint is on no disk: the disks that have the journal may be missing from daemon.toml")

// compare returns nil when the shard may serve. Last is the newest session that its rows know.
// It repeats the comparison until that has a result. If the journal is newer, it waits for an operator.
func (s *session) compare(ctx context.Context, old *head, last uint64) error {
	restored := false // a backup is meant to be older
	if old == nil && !s.l.Forked() && !s.l.Confirmed() {
		var err error
		if restored, err = s.justRestored(ctx); err != nil {
			return err
		}
	}
	// A shard that the restore did not import is compared, but only with the journals since then.
	var abandoned uint64
	if m := s.w.cfg.Maps(); restored && !fromBackup(m, s.l.Shard()) {
		restored, abandoned = false, abandonedByRestore(m, uint64(max(time.Now().UnixNano(), 1)))
	}
	began, newer := time.Now(), false
	for !s.l.Confirmed() && !restored {
		mapChanged := s.w.cfg.MapChanged()
		if s.overridden(old) {
			break
		}
		var again <-chan time.Time
		switch {
		case newer: // only an operator's command, which changes the map, ends the wait
		case s.l.Forked():
			newer = true
			s.setState(health.JournalNewer, "")
		default:
			fresh, err := s.fresh(last)
			if err != nil {
				return err
			}
			c := &comparison{
				w: s.w, shard: s.l.Shard(), reach: s.l.Reach, notes: s.l.Tenure, slow: s.reportListing, m: s.w.cfg.Maps(), old: old, last: last,
				acceptMinority: time.Since(began) >= minorityWait, responds: map[ashlar.DiskID]bool{},
				fresh: fresh, imported: s.afterImport(last) != nil, abandoned: abandoned,
			}
			newer, err = c.run(ctx)
			// If another leader has begun a session meanwhile, its stripes would pass for a newer journal.
			if now, failure := lastSession(ctx, s.l.Get, s.l.Shard()); failure != nil || now.id != last {
				return errors.Join(failure, errors.New("the leadership has ended"))
			}
			switch {
			case newer:
				s.log.Error("journal: the state directory is older than the journal on the data disks, so the shard does not serve; run `ashlar recover`",
					"code", "meta-rolled-back")
				s.l.RolledBack()
				s.setState(health.JournalNewer, "")
			case err == nil:
				s.sawMarker = c.sawMarker
				s.l.Confirm()
				continue
			default:
				s.setState(health.JournalComparing, err.Error())
				again = time.After(ashlar.PollPause(ctx, pauseMax))
			}
		}
		select {
		case <-mapChanged:
		case <-again:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if s.overridden(old) {
		s.l.Overrule(s.shard().Blind)
	}
	s.serve()
	return nil
}

// fresh reports whether the shard has neither a session nor rows.
func (s *session) fresh(last uint64) (bool, error) {
	if last != 0 {
		return false, nil
	}
	view, err := s.l.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	first, err := view.All()(nil, 0)
	return len(first) == 0, err
}

// serve ends the comparison, and lets the shard accept requests.
func (s *session) serve() {
	s.l.Confirm()
	var held bool
	s.l.update(func() {
		held = s.l.status.State.Held()
		if held {
			s.l.since = time.Now()
		}
	})
	if held {
		s.setState(health.JournalStarting, "")
	}
}

func (s *session) setState(state health.JournalState, cause string) {
	var changed bool
	s.l.update(func() {
		changed = s.l.status.State != state
		s.l.status = health.Journal{State: state, Error: cause}
	})
	if changed {
		s.w.cfg.Changed()
	}
}

func (s *session) reportListing() {
	s.l.update(func() {
		if s.l.status.State == health.JournalComparing {
			s.l.status.Error = health.Listing
		}
	})
}

// comparison is one attempt to find out whether the journal is newer than the rows.
type comparison struct {
	w     *Writer
	shard ashlar.ShardID
	reach func() (uint64, error) // the highest log index that a journal of these rows can have
	notes notes
	slow  func() // called if the listing takes long
	m     *topology.Map
	old   *head  // nil if the rows have none
	last  uint64 // the newest session that the rows know

	// abandoned: sessions up to this number precede the restore of a backup, and prove nothing.
	abandoned uint64
	// fresh: the shard has neither a session nor rows.
	fresh bool
	// imported: a recovery has written the rows, and no session has followed.
	imported       bool
	acceptMinority bool
	// sawMarker: a disk has a restore marker that the head does not know.
	sawMarker bool
	// responds has the disks that were asked. One that has failed to respond is not asked again.
	responds map[ashlar.DiskID]bool
}

// holder is a disk that has a piece, or is asked for it.
type holder = peer.Query[struct{}]

// lastKnown returns the highest session number that is no sign of a newer journal.
func (c *comparison) lastKnown() uint64 { return max(c.last, c.abandoned) }

// run reports whether the journal is newer than the rows. An error says why that is not known.
func (c *comparison) run(ctx context.Context) (newer bool, err error) {
	// First look for a later session under the names that it can have.
	var successors []ashlar.Stripe
	for n := range uint64(window) {
		successors = append(successors, c.changes(c.last+1+n, 0, successorStripes)...)
	}
	if len(c.find(ctx, successors)) > 0 {
		return true, nil
	}
	later, marker, err := c.laterRestore(ctx)
	if later || err != nil {
		return later, err
	}

	// The listing below looks for anything after known. At first only a later session counts: without a head,
	// the last session may be that of a recovered journal, whose log indexes are of another log.
	known, limit := position{c.lastKnown(), math.MaxUint64}, surveyLong
	// A newer journal would have one of these stripes, so enough disks must confirm that they are absent.
	unwritten := []ashlar.Stripe{successors[0], successors[(window-1)*successorStripes]}
	if !c.acceptMinority { // its disks may still be opening, but most clusters have no marker to wait longer for
		unwritten = append(unwritten, marker)
	}
	var end uint32
	var reach, index uint64
	var trimmed bool  // the session may have deleted the stripes that follow the head
	var missing error // the checkpoint is on no disk
	if c.old != nil {
		if reach, err = c.reach(); err != nil {
			return false, err
		}
		if c.old.last().Session == c.last {
			end = c.old.last().End
		}
		// Then look for changes of the last session that the rows lack.
		end, index = c.tail(ctx, end)
		if index > reach {
			return true, nil
		}
		unwritten = append(unwritten, c.changes(c.last, end, 1)...)
		// If the head's checkpoint still exists, so do the changes after it, and tail has found their end.
		switch {
		case c.old.Checkpoint == nil:
			known.stripes, trimmed = uint64(end), true
		case !c.exists(ctx, c.old.Checkpoint):
			known.stripes, trimmed, limit = uint64(end), true, surveyAll
			missing = c.checkpointMissing(ctx)
		case c.old.Consecutive:
			limit = surveyShort
		}
		if missing == nil {
			missing = c.drained(ctx)
		}
		if missing == errNoCheckpoint && c.w.cfg.Copied && len(c.m.Hosts) == 1 {
			missing = nil // the disks were copied before it was written, unless the listing finds a newer one
		}
	}
	if c.sawMarker {
		limit = surveyAll
	}
	// Requests for a new shard fail until the listing ends. A journal that a short listing misses is found later,
	// when the hosts compare their disks with the lineage.
	if c.fresh {
		limit = surveyShort
	}

	// Last, list the disks. A finding that proves nothing becomes known, and the listing continues.
	defer time.AfterFunc(health.JournalLagMax, c.slow).Stop()
	for {
		newest, err := c.w.survey.after(ctx, c.shard, known, c.responds, limit)
		if newest.session > c.lastKnown() || c.old != nil && !trimmed && c.listedBeyond(ctx, end, reach) {
			return true, nil
		}
		if trimmed && (position{c.last, uint64(end)}).before(newest) {
			if newer, err := c.examine(ctx, end, uint32(newest.stripes), reach); newer || err != nil {
				return newer, err
			}
		}
		if err != nil {
			return false, err
		}
		if !known.before(newest) {
			if err := c.confirmAbsent(c.acceptMinority, unwritten...); err != nil {
				return false, err
			}
			return false, missing
		}
		known = newest
	}
}

// checkpointMissing fails if no disk has a piece of the checkpoint, unless the shard had noticed that itself.
func (c *comparison) checkpointMissing(ctx context.Context) error {
	first := c.old.Checkpoint.first()
	if c.old.Broken || len(c.find(ctx, []ashlar.Stripe{first})) > 0 {
		return nil
	}
	if _, silent := c.respondents(first); len(silent) > 0 {
		return fmt.Errorf("no response from disks %v", silent)
	}
	return errNoCheckpoint
}

// listedBeyond reports whether the survey has seen a record of the last session that the replica never
// reached. The head's checkpoint does not rule that out: its delete can fail, and the mover can bring it back.
func (c *comparison) listedBeyond(ctx context.Context, end uint32, reach uint64) bool {
	listed := c.w.survey.newestCopy(c.shard)
	if !(position{c.last, uint64(end)}).before(listed.position) {
		return false
	}
	header, ok := c.read(ctx, listed.holder)
	return ok && header.To > reach
}

// examine reports whether the last session continued beyond the rows. The survey has seen it with listed
// stripes, but the search by name has stopped at end. Either the stripes between were deleted, which proves
// a newer journal, or they were on disks that did not respond.
func (c *comparison) examine(ctx context.Context, end, listed uint32, reach uint64) (newer bool, err error) {
	// A silent disk may have opened since, so all are asked again. A copy of the comparison does that: such a
	// disk must not count as having responded to the earlier questions.
	again := *c
	again.responds = map[ashlar.DiskID]bool{}
	after, index := again.tail(ctx, listed-min(listed-end, window))
	if index > reach {
		return true, nil
	}
	if index > 0 {
		end = after
	}
	next := c.changes(c.last, end, 1)[0]
	if !(position{c.last, uint64(end)}).before(c.w.survey.checkpoint(c.shard)) { // no later checkpoint has replaced next
		return false, again.confirmAbsent(c.acceptMinority, next, c.changes(c.last, listed-1, 1)[0])
	}
	// The stripe next was written before the later checkpoint. It and the head's checkpoint are deleted only
	// after a commit that the rows lack. So if both are certainly gone, the journal is newer.
	deleted, checkpoint := []ashlar.Stripe{next}, c.old.Checkpoint
	if len(again.find(ctx, deleted)) > 0 || checkpoint != nil && again.exists(ctx, checkpoint) {
		return false, again.confirmAbsent(c.acceptMinority, next)
	}
	if checkpoint != nil {
		deleted = append(deleted, checkpoint.first())
	}
	err = again.confirmAbsent(false, deleted...)
	return err == nil, err
}

// confirmAbsent fails if too few disks of a stripe have responded to show that it is absent. That takes
// most of them, or with acceptMinority one.
func (c *comparison) confirmAbsent(acceptMinority bool, stripes ...ashlar.Stripe) error {
	for _, st := range stripes {
		if lack, silent := c.respondents(st); lack == 0 || lack <= len(silent) && !acceptMinority {
			return fmt.Errorf("no response from disks %v", silent)
		}
	}
	return nil
}

// changes returns n stripes of a session's changes, starting at the number from.
func (c *comparison) changes(session uint64, from, n uint32) (all []ashlar.Stripe) {
	key, of := journal.Stream{Shard: c.shard, Session: session}.Key(), span{Code: c.m.Settings.JournalCopies()}
	for i := range n {
		all = append(all, of.extent(from+i).Stripe(ashlar.JournalBucket(), key, 0))
	}
	return all
}

// tail returns the number after the last readable stripe of the last session's changes, and its log index.
// It looks only at the stripes that begin with the number from. Without any, it returns from and 0.
func (c *comparison) tail(ctx context.Context, from uint32) (end uint32, index uint64) {
	var tail [][]holder // by number, starting at from
	for more := true; more; {
		stripes := c.changes(c.last, from+uint32(len(tail)), window)
		found := c.find(ctx, stripes)
		for _, st := range stripes {
			tail = append(tail, found[st.ID])
		}
		more = len(found) > 0
	}
	for n, holders := range slices.Backward(tail) {
		for _, h := range holders {
			if header, ok := c.read(ctx, h); ok {
				return from + uint32(n) + 1, header.To
			}
		}
		if header, ok := c.salvage(ctx, holders); ok {
			return from + uint32(n) + 1, header.To
		}
	}
	return from, 0
}

// read returns the header of a copy. A disk that cannot show its copy counts as silent.
func (c *comparison) read(ctx context.Context, h holder) (header journal.Header, ok bool) {
	host, err := c.w.cfg.Dial(h.At.Host)
	if err != nil || !c.responds[h.At.Disk] {
		return header, false
	}
	ctx, cancel := context.WithTimeout(ctx, c.readLimit())
	defer cancel()
	at := wire.PieceRange{PieceID: h.PieceID, Disk: h.At.Disk, Epoch: c.m.Epoch}
	p, err := host.DescribePiece(ctx, at)
	b := make([]byte, p.StripeBytes)
	if err == nil {
		err = host.GetPiece(ctx, at, b)
	}
	if err == nil {
		header, err = journal.Verify(p.Owner, b)
	}
	c.responds[h.At.Disk] = err == nil || ashlar.Is(err, ashlar.Corrupt) || ashlar.Is(err, ashlar.NotFound)
	return header, err == nil
}

// readLimit bounds the read of a copy. A comparison that has not succeeded at once may need a slow disk.
func (c *comparison) readLimit() time.Duration {
	if c.acceptMinority {
		return 2 * callMax
	}
	return compareCall
}

// salvage is read for a stripe whose copies are all damaged.
func (c *comparison) salvage(ctx context.Context, copies []holder) (header journal.Header, ok bool) {
	var record wire.Piece
	var sources []ec.Source
	for _, h := range copies {
		if !c.responds[h.At.Disk] {
			continue
		}
		at := wire.PieceRange{PieceID: h.PieceID, Disk: h.At.Disk, Epoch: c.m.Epoch}
		if p, err := peer.Call(ctx, c.w.cfg.Dial, h.At.Host, callMax, wire.Pieces.DescribePiece, at); err == nil {
			record = p
		}
		sources = append(sources, ec.Source{Read: func(off int, dst []byte) error {
			at.Off = uint32(off)
			return peer.Get(ctx, c.w.cfg.Dial, h.At.Host, callMax, at, dst)
		}})
	}
	data := make([]byte, record.StripeBytes)
	coder, err := ec.For(record.Code) // fails if no record was readable
	if err == nil {
		err = coder.Salvage(sources, []ec.Part{{Data: data}})
	}
	if err == nil {
		header, err = journal.Verify(record.Owner, data)
	}
	return header, err == nil
}

func (x *extent) first() ashlar.Stripe {
	return x.Extent.Stripe(ashlar.JournalBucket(), x.Stream.Key(), 0)
}

// exists reports whether most disks have their piece of a checkpoint's first stripe. A few pieces are not
// enough, because a disk that was offline when the checkpoint was deleted still has its own. For the same
// reason handoff disks do not count. False proves nothing unless confirmAbsent agrees.
func (c *comparison) exists(ctx context.Context, x *extent) bool {
	first := x.first()
	have := 0
	for _, h := range c.find(ctx, []ashlar.Stripe{first})[first.ID] {
		before, _ := c.m.Before(first.ID, int(h.Index))
		if h.At.Disk == c.m.Seat(first.ID, int(h.Index)).Disk || h.At.Disk == before.Disk {
			have++
		}
	}
	asked, _ := c.respondents(first)
	return 2*have > asked
}

// respondents counts the positions of a stripe whose disks have responded or are marked out, and names the
// disks of the others.
func (c *comparison) respondents(st ashlar.Stripe) (n int, silent []string) {
	for i := range st.Code.Pieces() {
		places := []topology.Seat{c.m.Seat(st.ID, i)}
		if before, ok := c.m.Before(st.ID, i); ok {
			places = append(places, before)
		}
		n++
		for _, at := range places {
			d, _ := c.m.DiskByID(at.Disk)
			if d == nil || c.responds[at.Disk] || d.State == topology.DiskOut {
				continue
			}
			if h := c.m.Host(d.Host); h != nil && h.State != topology.HostOut { // a replaced disk has no host
				n--
				silent = append(silent, d.Name)
				break
			}
		}
	}
	return n, silent
}

// find asks all disks for some stripes: the map may have gone back too, and name the wrong ones.
func (c *comparison) find(ctx context.Context, stripes []ashlar.Stripe) map[ashlar.StripeID][]holder {
	var pieces []wire.PieceID
	for _, st := range stripes {
		for i := range st.Code.Pieces() {
			pieces = append(pieces, wire.PieceID{Stripe: st.ID, Index: uint8(i)})
		}
	}
	queries := make([]holder, 0, len(c.m.Disks)*len(pieces))
	for n, d := range c.m.Disks {
		responds, asked := c.responds[d.ID]
		if h := c.m.Host(d.Host); asked && !responds || h == nil || h.State != topology.HostUp {
			continue
		}
		at := locate.Disk(c.m, topology.DiskNum(n))
		for _, id := range pieces {
			queries = append(queries, holder{PieceID: id, At: at})
		}
	}
	found := map[ashlar.StripeID][]holder{}
	silent := peer.Ask(ctx, c.w.cfg.Dial, comparedMax, compareCall, queries, func(q holder, has bool) {
		c.responds[q.At.Disk] = true
		if has {
			found[q.Stripe] = append(found[q.Stripe], q)
		}
	})
	for _, disk := range silent {
		c.responds[disk] = false
	}
	return found
}
