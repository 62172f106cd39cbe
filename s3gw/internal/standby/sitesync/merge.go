package sitesync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar/internal/parallel"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// clockMargin is how wrong the clock of a site that was restored can be: clients' signatures are
// rejected beyond it.
const clockMargin = 15 * time.Minute

// errUnfinished keeps a site returning. As a standby it would never offer the rows that are added later.
var errUnfinished = errors.New("a recovery of the former primary is unfinished: follow `ashlar status` there")

// merger gives the primary what a returning site has.
type merger struct {
	*Service
	st  *state
	how writegate.Merge
	// attempt is the id that the primary knows this merge by.
	attempt string
	// all says that the log may not name all that the primary lacks. absences says that what only
	// the primary has may have been deleted here.
	all, absences bool
	// skipBefore is the time before which changes are not offered: the primary has heard of them, and has a later
	// state.
	skipBefore time.Time
	// damaged says that the primary has lost something, so a version that it lacks may not be deleted.
	damaged bool

	mu sync.Mutex
	// failure is the first subject that could not be merged. The others are, but the site keeps returning.
	failure error
	// gone has the buckets that the primary has deleted.
	gone map[string]bool
}

// merge offers the primary all that it may lack, and then lets it rebase this site.
func (s *Service) merge(ctx context.Context, st *state, primary standing) error {
	if err := s.setGates(ctx, st); err != nil { // the log must not grow behind the merge
		return err
	}
	attempt := request{Merging: newID()}
	if _, err := s.ask(ctx, st, opMerging, attempt); err != nil {
		return err
	}
	unfinished := incarnationOf(s.rows.Map()).Unfinished // read first: rows may be added behind the merge
	agree, older := st.Token.agrees(primary.Token), st.Token.older(primary.Token)
	m := &merger{Service: s, st: st, attempt: attempt.Merging, gone: map[string]bool{}, all: !agree && !older || st.Scan != nil || primary.Partial}
	m.damaged = primary.Damaged || primary.OnlyDamaged
	unfilled := primary.Partial && !primary.OnlyDamaged
	m.how = writegate.Merge{Term: st.Term.Number, Trusted: !st.Partial && (!older || unfilled), Known: primary.Horizon}
	m.absences = m.how.Trusted && !older
	if older {
		m.skipBefore = primary.Horizon.Add(-clockMargin)
	}
	for _, step := range []func(context.Context) error{m.mergeIdentities, m.mergeBuckets, m.mergeObjects} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if m.failure != nil {
		return m.failure
	}
	if unfinished {
		return errUnfinished
	}
	rep, err := s.ask(ctx, st, opMerged, attempt)
	if err != nil {
		return err
	}
	if rep.From == nil {
		return errors.New("the primary has sent no token")
	}
	_, err = s.update(ctx, func(now *state) error {
		if !now.Returning || now.Term != st.Term || now.Token != st.Token || now.Ending != "" {
			return errOtherTerm
		}
		next := rep.From.Token
		now.Token, now.Rebase, now.Scan = token{Number: next.Number, ID: next.ID}, next.Number, nil
		now.Returning, now.Abandons, now.Partial, now.action = false, false, true, "Return"
		return nil
	})
	return err
}

func (m *merger) fail(e *entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.err != nil && m.failure == nil {
		m.failure = fmt.Errorf("%s cannot be given to the primary: %w", m.describe(e.Subject), e.err)
	}
}

// subjects calls fn with pages of the subjects of a lane. scanned says that the log does not name them.
func (m *merger) subjects(ctx context.Context, l writegate.Lane, fn func(page []*entry, scanned bool) error) error {
	var page []*entry
	err := m.logOf(ctx, m.st, l, func(e *entry) (err error) {
		if !e.At.Before(m.skipBefore) {
			page = append(page, e)
		}
		if len(page) == pageRows {
			err, page = fn(page, false), nil
		}
		return err
	})
	if err = cmp.Or(err, ctx.Err()); err == nil {
		err = fn(page, false)
	}
	if err != nil || !m.all {
		return err
	}
	for _, section := range sectionsOf[l] {
		for after := []byte{section}; after != nil && after[0] == section; {
			pairings, next, err := m.compare(ctx, m.st, after)
			if err != nil {
				return err
			}
			page, after = nil, next
			for _, p := range pairings {
				if p.differs() && (l == writegate.Identities || m.offers(l, p)) {
					page = append(page, &entry{Entry: writegate.Entry{Subject: p.item().Subject}})
				}
			}
			if err := fn(page, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// offers reports whether the primary must hear of a bucket or version on which the sites differ. One that only the
// primary has is offered, as an absence, if it is so old that this site must once have had it.
func (m *merger) offers(l writegate.Lane, p pairing) bool {
	if p.here == nil {
		return m.absences && p.there.Modified.Before(m.st.Horizon)
	}
	lastCopy := m.damaged && l == writegate.Objects && p.there == nil
	return lastCopy || !p.here.Modified.Before(m.skipBefore)
}

// mergeIdentities comes first, because of the revocations. Identities refer to each other, so
// they are all read before the first is sent.
func (m *merger) mergeIdentities(ctx context.Context) error {
	type identity struct {
		*entry
		state *directory.RowState
	}
	var all []identity
	listed := map[string]bool{}
	err := m.subjects(ctx, writegate.Identities, func(page []*entry, scanned bool) error {
		for _, e := range page {
			if listed[string(e.Row)] {
				continue
			}
			listed[string(e.Row)] = true
			var state *directory.RowState
			if state, e.err = m.identities.ExportToMerge(ctx, e.Row); e.err != nil {
				m.fail(e)
				continue
			}
			state.Deleted = state.Value == nil && (state.Deleted || !scanned)
			if state.Value != nil || state.Deleted || m.absences {
				all = append(all, identity{e, state})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b identity) int { return directory.MergeOrder(a.state) - directory.MergeOrder(b.state) })
	for part := range slices.Chunk(all, pageRows) {
		page, states := make([]*entry, len(part)), make([]json.RawMessage, len(part))
		for i, id := range part {
			page[i] = id.entry
			if states[i], err = json.Marshal(id.state); err != nil {
				return err
			}
		}
		if err := m.offerRows(ctx, writegate.Identities, m.how, page, states); err != nil {
			return err
		}
	}
	return nil
}

func (m *merger) offerRows(ctx context.Context, l writegate.Lane, how writegate.Merge, page []*entry, states []json.RawMessage) error {
	err := m.offer(ctx, m.st, opMerge, request{Lane: l, Merge: how, Merging: m.attempt}, page, states)
	for _, e := range page {
		m.fail(e)
	}
	return err
}

func (m *merger) mergeBuckets(ctx context.Context) error {
	return m.subjects(ctx, writegate.Buckets, func(page []*entry, _ bool) error {
		return m.offerRows(ctx, writegate.Buckets, m.how, page, m.export(ctx, page))
	})
}

func (m *merger) mergeObjects(ctx context.Context) error {
	err := m.subjects(ctx, writegate.Objects, func(page []*entry, _ bool) error {
		// Only one version of a key is sent at a time. Otherwise they would look like conflicting writes.
		var keys [][]*entry
		at := map[writegate.Object]int{}
		for _, e := range page {
			key := writegate.Object{BucketID: e.Object.BucketID, Key: e.Object.Key}
			if _, known := at[key]; !known {
				at[key], keys = len(keys), append(keys, nil)
			}
			keys[at[key]] = append(keys[at[key]], e)
		}
		return parallel.Try(atOnce, len(keys), func(i int) error {
			for _, e := range keys[i] {
				if e.err = m.version(ctx, e.Object); e.err != nil && !affectsOne(e.err) {
					return e.err
				}
				e.err = m.abandon(ctx, e)
				m.fail(e)
			}
			return nil
		})
	})
	// The versions of those buckets stay in this site's copy, and a conflict says so.
	how := m.how
	how.Known = m.now().Add(clockMargin)
	for name := range m.gone {
		page := []*entry{{Entry: writegate.Entry{Subject: writegate.Subject{Row: row.BucketKey(name)}}}}
		if err == nil {
			err = m.offerRows(ctx, writegate.Buckets, how, page, m.export(ctx, page))
		}
	}
	return err
}

// version gives the primary a version, and whatever it asks for to merge that.
func (m *merger) version(ctx context.Context, o writegate.Object) error {
	v, err := m.objects.Export(ctx, o)
	if errors.Is(err, store.ErrNoSuchBucket) {
		return nil
	} else if err != nil {
		return sourceError{err}
	}
	return m.offerVersion(ctx, v)
}

func (m *merger) offerVersion(ctx context.Context, v *sitestore.VersionState) error {
	o, req := v.Object, request{Merge: m.how, Merging: m.attempt, Version: v}
	rep, err := m.call(ctx, m.st, opMerge, req)
	for err == nil {
		switch {
		case slices.ContainsFunc(rep.Lacks, func(part int) bool { return part < 0 || part >= len(v.Parts) }):
			return errors.New("the other site asks for a part that does not exist")
		case rep.Rivals != nil:
			if req.Witness, err = m.witness(ctx, o, rep.Rivals); err != nil {
				return sourceError{err}
			}
		case rep.Lacks == nil && rep.Named:
			return m.objects.Name(ctx, m.st.Step, v)
		case rep.Lacks == nil:
			return nil
		case m.inline(m.st, v):
			rep, err = m.newShipment(m.st, v, rep.Lacks).sendInline(ctx, opMergeContent, req)
			continue
		default:
			err = m.stage(ctx, m.st, v, rep.Lacks)
		}
		if err == nil {
			rep, err = m.call(ctx, m.st, opMerge, req)
		}
	}
	if r, ok := errors.AsType[*rejection](err); ok && r.NoBucket {
		m.mu.Lock()
		defer m.mu.Unlock()
		if v.Row != nil {
			m.gone[o.Bucket] = true
		}
		return nil
	}
	return err
}

func (m *merger) witness(ctx context.Context, o writegate.Object, rivals []store.VersionID) (*sitestore.Witness, error) {
	w := &sitestore.Witness{}
	for _, o.Version = range rivals {
		has, dropped, err := m.objects.Knows(ctx, o)
		switch {
		case err != nil:
			return nil, err
		case has:
			w.Has = append(w.Has, o.Version)
		case dropped:
			w.Dropped = append(w.Dropped, o.Version)
		}
	}
	return w, nil
}
