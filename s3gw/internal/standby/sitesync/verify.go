package sitesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// A verification that finds the standby without something that it claims to have marks it as
// damaged. It then does not count as complete until a deep verification finds all of it intact.

// settleWait is how long a verification waits for a change in flight.
const settleWait = 15 * time.Second

// verification is one run of Verify or Repair.
type verification struct {
	*Service
	st           *state
	deep, repair bool
	compared     int64
	// patient says that the standby has kept up so far, so a difference is not just a change in flight.
	patient bool
	// logged says that a repair has logged subjects to be sent again.
	logged bool

	mu   sync.Mutex // guards the rest, while content is compared
	emit func(replication.SiteLine) error
	// marked says that the standby was told that it is damaged, and unrepaired that it may still be.
	marked, unrepaired bool
}

// Verify lists both sites, and emits where they differ. It uses neither the log nor the token.
// With deep, both sites also read all content. The last line has End.
func (s *Service) Verify(ctx context.Context, deep bool, emit func(replication.SiteLine) error) error {
	return (&verification{Service: s, deep: deep, emit: emit}).run(ctx)
}

// Repair is a deep Verify that sends again what the other site lacks or cannot read. It removes nothing.
func (s *Service) Repair(ctx context.Context, emit func(replication.SiteLine) error) error {
	return (&verification{Service: s, deep: true, repair: true, emit: emit}).run(ctx)
}

func (v *verification) run(ctx context.Context) (err error) {
	if v.st, err = v.paired(ctx); err != nil {
		return err
	}
	v.patient = true
	for after := firstPosition; after != nil; {
		page, next, err := v.compare(ctx, v.st, after)
		if err == nil && v.patient && slices.ContainsFunc(page, pairing.differs) {
			if v.patient = v.awaitComplete(ctx); v.patient {
				page, next, err = v.compareAgain(ctx, v.st, after, page)
			}
		}
		if err != nil {
			return err
		}
		if err := v.reportRows(ctx, page); err != nil {
			return err
		}
		v.compared, after = v.compared+int64(len(page)), next
		if v.deep {
			err = transfer.Inspect(ctx, transfer.ListingOf(page).All(), v.compareContent)
		}
		if err == nil && after == nil {
			err = v.conclude(ctx)
		}
		if err := errors.Join(err, v.say(replication.SiteLine{Compared: v.compared, End: err == nil && after == nil})); err != nil {
			return err
		}
	}
	return nil
}

func (v *verification) say(line replication.SiteLine) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.emit(line)
}

// reportRows emits the differences of a page. A repair at the primary logs those that it has.
func (v *verification) reportRows(ctx context.Context, page []pairing) error {
	var again []pairing
	var found []*replication.Difference
	for _, p := range page {
		if v.repair && v.st.Role == primary && p.onlyNotesDiffer() {
			again = append(again, p)
		}
		if !p.differs() {
			continue
		}
		d := &replication.Difference{Type: string(p.result), Subject: v.describe(p.item().Subject)}
		lacks := v.st.Role == primary && p.there == nil || v.st.Role == standby && p.here == nil
		if lacks && v.patient {
			if err := v.markDamaged(ctx); err != nil {
				return err
			}
		}
		if lacks && v.repair && v.st.Role == primary {
			again, d.Type, v.logged = append(again, p), replication.Repaired, true
		} else if lacks {
			v.unrepaired = true
		}
		found = append(found, d)
	}
	if err := v.logAgain(ctx, again); err != nil {
		return err
	}
	for _, d := range found {
		if err := v.say(replication.SiteLine{Difference: d}); err != nil {
			return err
		}
	}
	return nil
}

// logAgain logs subjects, unless the site has lost its role. What only a restored or former primary
// has may have been deleted, and its merge would take the entries for new writes.
func (v *verification) logAgain(ctx context.Context, page []pairing) error {
	if len(page) == 0 {
		return nil
	}
	now, _, err := v.contact(ctx)
	if err != nil {
		return err
	}
	if now.Role != primary || now.Term != v.st.Term {
		return errors.New("the role of this site has changed: see `ashlar site status`, and run the command again at the primary")
	}
	return v.logAll(ctx, page)
}

func (v *verification) markDamaged(ctx context.Context) error {
	v.mu.Lock()
	marked := v.marked
	v.marked = true
	v.mu.Unlock()
	if marked {
		return nil
	}
	return v.tellDamaged(ctx, true)
}

// conclude clears the standby's mark as damaged, if a deep verification has found it intact.
func (v *verification) conclude(ctx context.Context) error {
	if !v.deep || v.unrepaired {
		return nil
	}
	if v.logged && !v.awaitComplete(ctx) {
		return errors.New("what the standby lacks is still being sent: run the command again later")
	}
	return v.tellDamaged(ctx, false)
}

// tellDamaged stores the result at the standby, and makes both sites show it.
func (v *verification) tellDamaged(ctx context.Context, damaged bool) (err error) {
	if v.st.Role == standby {
		return v.noteDamaged(ctx, damaged)
	}
	if _, err = v.ask(ctx, v.st, opVerified, request{Damaged: damaged}); err == nil {
		_, _, err = v.contact(ctx)
	}
	return err
}

func (s *Service) noteDamaged(ctx context.Context, damaged bool) error {
	_, err := s.update(ctx, func(st *state) error {
		st.Damaged = damaged && st.Role == standby
		return nil
	})
	return err
}

// awaitComplete reports whether the standby is soon complete up to now.
func (s *Service) awaitComplete(ctx context.Context) bool {
	for now := s.now(); s.now().Sub(now) < settleWait && ashlar.Sleep(ctx, pollEvery/2) == nil; {
		if st, err := s.read(ctx); err == nil && st.Complete.After(now) {
			return true
		}
	}
	return false
}

// compareAgain compares a page a second time, and keeps only the differences that are the same as in earlier. The
// others are changes in flight.
func (s *Service) compareAgain(ctx context.Context, st *state, after []byte, earlier []pairing) ([]pairing, []byte, error) {
	page, next, err := s.compare(ctx, st, after)
	signature := func(p pairing) string {
		text := slices.Clone(p.item().Position)
		for _, item := range []*writegate.Item{p.here, p.there} {
			text = append(text, 0)
			if item != nil {
				text = append(text, item.Digest...)
			}
		}
		return string(text)
	}
	seen, end := map[string]bool{}, earlier[len(earlier)-1].item().Position
	for _, p := range earlier {
		seen[signature(p)] = true
	}
	if next == nil || bytes.Compare(end, next) < 0 { // positions after the earlier page are compared twice as part of the next one
		next = end
	}
	return slices.DeleteFunc(page, func(p pairing) bool {
		return bytes.Compare(p.item().Position, next) > 0 || p.differs() && !seen[signature(p)]
	}), next, err
}

// compareContent has both sites read a version on which their rows agree.
func (v *verification) compareContent(ctx context.Context, p pairing) error {
	if p.differs() || p.here.Lane() != writegate.Objects {
		return nil
	}
	own, err := v.objects.Export(ctx, p.here.Object)
	if errors.Is(err, store.ErrNoSuchBucket) {
		return nil
	}
	r := reading{here: err}
	if err == nil {
		if r, err = v.readAtBoth(ctx, own); err != nil {
			return err
		}
	}
	if r == (reading{}) {
		return nil
	}
	if now, failed := v.objects.Export(ctx, p.here.Object); failed == nil && own != nil && !now.SameVersion(own) {
		return nil // it was replaced or deleted meanwhile
	}
	d := &replication.Difference{Type: string(transfer.Differs), Subject: v.describe(p.here.Subject), Detail: r.String()}
	// What the primary has lost too is not the standby's damage.
	damaged := r.differs || (r.here == nil) != (r.there == nil) && (r.here == nil) == (v.st.Role == primary)
	if damaged {
		if err := v.markDamaged(ctx); err != nil {
			return err
		}
	}
	if v.repair && r.here == nil && !r.differs {
		if err := v.sendAgain(ctx, own, r.part); err != nil {
			d.Detail += "; the repair has failed: " + err.Error()
		} else {
			d.Type, damaged = replication.Repaired, false
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.unrepaired = v.unrepaired || damaged
	return v.emit(replication.SiteLine{Difference: d})
}

// reading is what is wrong with the content of a version.
type reading struct {
	// here and there say why a site cannot read a part.
	here, there error
	// part is the position of one that the other site cannot read.
	part int
	// differs says that both can read a part, and it is not the same. Nothing tells which is right.
	differs bool
}

func (r reading) String() string {
	switch {
	case r.differs: // a repair skips the version, also if another part is unreadable
		return "the content differs: " + differsAdvice
	case r.here != nil && r.there != nil:
		return fmt.Sprintf("neither site can read it: %v; %v", r.here, r.there)
	case r.here != nil:
		return fmt.Sprintf("this site cannot read it, and `ashlar site verify --repair` at the other sends it again: %v", r.here)
	}
	return r.there.Error()
}

// readAtBoth compares all parts of a version. It fails if the other site cannot be asked.
func (v *verification) readAtBoth(ctx context.Context, own *sitestore.VersionState) (r reading, err error) {
	for part := range own.Parts {
		here, failed := v.objects.SumPart(ctx, own, part)
		if failed != nil {
			r.here = failed
		}
		rep, err := v.call(ctx, v.st, opChecksum, request{Version: &sitestore.VersionState{Object: own.Object, Row: own.Row}, Part: part})
		switch rejected, ok := errors.AsType[*rejection](err); {
		case ok && rejected.NoBucket, err == nil && rep.Digest == nil: // it was replaced or deleted there
			return reading{}, nil
		case ok:
			r.there, r.part = err, part
		case err != nil:
			return r, err
		case failed == nil && !bytes.Equal(here, rep.Digest):
			r.differs = true
		}
		if p := own.Parts[part]; max(p.Bytes, p.Compression.Bytes) > inlineBytesMax/2 { // the reader waits only so long for a line
			if err := v.say(replication.SiteLine{Compared: v.compared}); err != nil {
				return r, err
			}
		}
	}
	return r, ctx.Err()
}

// sendAgain replaces the other site's content of a version, and has it read back.
func (v *verification) sendAgain(ctx context.Context, own *sitestore.VersionState, damaged int) error {
	for {
		rep, err := v.call(ctx, v.st, opRepair, request{Version: own, Part: damaged})
		if err != nil {
			return err
		}
		if rep.Lacks == nil {
			break
		}
		if slices.ContainsFunc(rep.Lacks, func(part int) bool { return part < 0 || part >= len(own.Parts) }) {
			return errors.New("the other site asks for a part that does not exist")
		}
		if err := v.stageAgain(ctx, own, rep.Lacks); err != nil {
			return err
		}
	}
	r, err := v.readAtBoth(ctx, own)
	if err == nil && r != (reading{}) {
		err = errors.New(r.String())
	}
	return err
}

// stageAgain is stage, with a line now and then: the reader waits only so long for one.
func (v *verification) stageAgain(ctx context.Context, own *sitestore.VersionState, lacks []int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	staged := make(chan error, 1)
	go func() { staged <- v.stage(ctx, v.st, own, lacks) }()
	for tick := time.Tick(tickEvery); ; {
		select {
		case err := <-staged:
			return errors.Join(err, v.say(replication.SiteLine{Compared: v.compared}))
		case <-tick:
			if v.say(replication.SiteLine{Compared: v.compared}) != nil {
				cancel()
			}
		}
	}
}

// replaceContent serves opRepair, in either role.
func (s *Service) replaceContent(ctx context.Context, st *state, v *sitestore.VersionState, damaged int) (lacks []int, err error) {
	if v == nil {
		return nil, errors.New("no version is named")
	}
	// Only the primary vouches for the new content, so it must not replace what a disk's return makes readable.
	if st.Role == standby && st.KeepDeleted > 0 && anyDiskMayReturn(s.rows.Map()) {
		return nil, errors.New(diskOfflineProblem + "; then repeat the command")
	}
	pass := writegate.Pass{Writer: writegate.Returning}
	if st.Role == standby {
		pass = writegate.Pass{Writer: writegate.Primary, Session: st.Step}
	}
	return s.objects.ReplaceContent(ctx, pass, v, damaged)
}

const diskOfflineProblem = "a host or disk of the standby is offline, and may have the content: bring back what `ashlar status` names there; " +
	"only if it is destroyed, run `ashlar disk replace DISK` or `ashlar host declare-lost HOST --accept-data-loss`"

// anyDiskMayReturn reports whether a disk serves no reads, and no operator has replaced it or declared its host lost.
// It is not enough that it was marked out, which happens by itself.
func anyDiskMayReturn(m *topology.Map) bool {
	for n, disk := range m.Disks {
		if host := m.Host(disk.Host); host != nil && !host.Lost && !m.Readable(topology.DiskNum(n)) {
			return true
		}
	}
	return false
}

// checksum is SumPart for a version that the other site names. It is nil if this site does not have that.
func (s *Service) checksum(ctx context.Context, named *sitestore.VersionState, part int) ([]byte, error) {
	if named == nil {
		return nil, errors.New("no version is named")
	}
	v, err := s.objects.Export(ctx, named.Object)
	if err != nil || !v.SameVersion(named) || part < 0 || part >= len(v.Parts) {
		return nil, err
	}
	return s.objects.SumPart(ctx, v, part)
}
