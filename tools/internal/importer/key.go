package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

var errClientKey = errors.New("a client has written this key at the destination, and an import does not replace that")

// fail reports a version that was not imported.
func (b *bucket) fail(v *version, reason string) {
	b.failures.Add(1)
	b.failed.add(v.Key)
	b.tell(Failed, v, reason)
}

// tell reports a notice about a version.
func (b *bucket) tell(kind string, v *version, reason string) {
	n := Notice{Type: kind, Bucket: b.name, Key: v.Key, Version: v.ID, Reason: reason, Detail: v.state()}
	if !v.changed.IsZero() { // a file has no version
		n.Version = ""
	}
	b.notice(n)
}

// importKey is the first pass over a key.
func (b *bucket) importKey(ctx context.Context, k *key) error {
	m := b.match(k)
	notForeign := func(v *version) bool { return !v.foreign() }
	// A version that seems deleted may only be missing from this listing, so the key is looked up first.
	if !k.lookedUp && (slices.ContainsFunc(m.extra, notForeign) || b.opt.Final && k.source == nil) && !b.isAsPlanned(k) {
		if err := b.lookUp(ctx, k); err != nil {
			b.servesMore.Store(true)
			return err
		}
		m = b.match(k)
	}
	if !b.opt.Final { // a final run has counted in its plan
		b.tally.count(k, &m)
	}
	hasCurrent, err := b.importVersions(ctx, k, &m, true)
	if err != nil {
		return err
	}
	kept, err := b.handleExtra(ctx, k, &m, hasCurrent)
	if err == nil && b.opt.DryRun && hasCurrent {
		b.checkCurrent(&m, kept)
		b.access.sample(k)
	}
	return err
}

// importVersions copies the missing versions of a key, and reports whether the destination then has the
// current one. It begins with the newest and stops if that fails, so that an older one never appears as
// current. The first pass also updates the copies that exist, and leaves a version that vanishes to the check.
func (b *bucket) importVersions(ctx context.Context, k *key, m *matched, first bool) (hasCurrent bool, err error) {
	for i := range m.pairs {
		p := &m.pairs[i]
		if p.copy != nil && !first {
			continue
		}
		err := b.importVersion(ctx, k, m, p)
		switch {
		case ends(ctx, err):
			return false, errors.Join(err, ctx.Err())
		case err == nil:
			continue
		case !vanished(err) || b.opt.DryRun || b.opt.Final && p.copy != nil: // the check compares no tags or locks
			b.fail(p.version, err.Error())
		case !first:
			return false, err
		case i == 0:
			return false, nil
		}
		if i == 0 && p.copy == nil {
			for _, older := range m.pairs[1:] {
				if older.copy == nil {
					b.fail(older.version, "the current version was not imported")
				}
			}
			return false, nil
		}
	}
	return true, nil
}

// vanished reports whether the source no longer has a version that it has listed.
func vanished(err error) bool {
	r, ok := errors.AsType[*rejection](err)
	return errors.Is(err, errChanged) || ok && r.side == "source" && s3client.StatusOf(err) == http.StatusNotFound
}

// importVersion copies one version, or updates its copy. A null version replaces the earlier one, of which
// no history remains. So the source is confirmed before that, and the earlier one is kept if need be.
func (b *bucket) importVersion(ctx context.Context, k *key, m *matched, p *pair) error {
	old := m.null // what a null version replaces
	if p.copy != nil {
		if err := b.reconcile(ctx, p); err != errReplaced {
			b.Present.Add(1)
			if err != nil {
				b.access.mayLackTags.Store(true)
			}
			return err
		}
		// Only the metadata has changed, which gives the same id. The new copy needs a higher one.
		replaced := p.id
		old, p.copy = p.copy, nil
		p.id, p.ordinary = p.id.Above(replaced[:]), p.ordinary || b.addsVersions
		if p.ordinary && b.keepsHistory {
			p.id = idAbove(p.id, old)
		}
	}
	if err := b.keyConflict(k, m, p); err != nil {
		return err
	}
	if p.copyIsNull() && old != nil {
		if err := b.checkReplace(old, p, old == m.null); err != nil {
			return err
		} else if err := b.confirmListings(ctx); err != nil {
			return err
		}
	}
	if err := b.beforeCopy(ctx, p.version); err != nil {
		return err
	}
	if p.copyIsNull() && old != nil && b.keepsReplaced(old, p) {
		if err := b.keepVersion(ctx, old, &p.id); err != nil {
			return fmt.Errorf("its earlier copy was not replaced: %w", err)
		}
		p.replaces = new(old.storedID())
	}
	transfer := b.copyVersion
	if b.root != nil {
		transfer = b.copyFile
	} else if b.opt.DryRun {
		transfer = b.predictCopy
	}
	if len(m.pairs) <= batchedVersionsMax {
		p.batcher = k.batcher
	}
	err := transfer(ctx, p)
	if err == errSendAlone {
		p.batcher = nil
		err = transfer(ctx, p)
	}
	if r, ok := errors.AsType[*rejection](err); ok && r.cause.Code == "PreconditionFailed" && strings.HasPrefix(r.cause.Message, "Another import") {
		return errors.New("another import has written this key meanwhile: run the import again")
	} else if signed.HasCode(err, "PreconditionFailed") {
		return errClientKey
	} else if err != nil {
		return err
	}
	b.Copied.Add(1)
	if p.unlisted && b.versioned && (p.ID != store.NullVersion || !strings.HasSuffix(p.Key, "/")) { // a folder has no versions
		b.tell(Changed, p.version, "the source does not list this key, so its older versions were not imported")
	}
	if b.opt.Final && b.writtenDuringRun(p) && !b.written.Swap(true) {
		b.fail(p.version, "it was written at the source after this run began: stop the applications' writes, and run the import again")
	}
	return nil
}

// keepsReplaced reports whether a null version is kept for an undo before p replaces it. A run that is not
// final does so if p may be of another store, or of an outdated copy of the source.
func (b *bucket) keepsReplaced(old *version, p *pair) bool {
	return b.opt.Final || old.imported() && (old.Source == noMark || b.isInDoubt() || p.LastModified.Unix() < old.LastModified.Unix())
}

// keyConflict fails if the copy of p would replace or cover a client's version, or if another source has the key.
func (b *bucket) keyConflict(k *key, m *matched, p *pair) error {
	replacesClient := p.ID == store.NullVersion && m.null != nil && m.null.Author == store.AuthorClient
	coversClient := len(k.copies) > 0 && k.copies[0].Author == store.AuthorClient &&
		p.id == m.pairs[0].id && above(p.id, k.copies[0].storedID())
	if replacesClient || coversClient {
		return errClientKey
	}
	if at := slices.IndexFunc(k.copies, func(v version) bool { return v.Author == authorOther }); at >= 0 {
		return b.conflictWith(&k.copies[at])
	}
	return nil
}

// expectsCurrent predicts from the listings whether the destination will have the source's current version
// after the copy.
func (b *bucket) expectsCurrent(k *key, m *matched) bool {
	if len(m.pairs) == 0 || m.pairs[0].copy != nil {
		return true
	}
	p := &m.pairs[0]
	replacesEdited := p.ID == store.NullVersion && m.null != nil && m.null.Author == store.AuthorEdited
	return !replacesEdited && b.keyConflict(k, m, p) == nil
}

func (b *bucket) conflictWith(v *version) error {
	return fmt.Errorf("%s has brought this key, and an import does not replace that: import into another bucket (--rename, or --bucket for a directory)", b.describeSource(v))
}

// checkReplace fails if an imported null version must not be replaced by p. Listed says that the listings
// show the change, so that the plan of a final run has named it.
func (b *bucket) checkReplace(old *version, p *pair, listed bool) error {
	named := b.opt.Final && listed && !b.tally.incomplete.Load() && !b.writtenDuringRun(p)
	switch {
	case old.Author == store.AuthorEdited:
		return errors.New("it has changed at the source, but a client has changed the tags or lock of its copy: delete that version to import it again")
	case old.Source != noMark || !old.imported() || named: // its source is known, or the operator has seen it
	case b.unknownVersions() >= unknownLikely || !listed: // if it is not listed, only its metadata has changed
		b.tell(Remove, old, replacesUnknown)
	default:
		return errors.New("an older release imported the object that it would replace, perhaps from another source: --final names it, and replaces it if you accept that")
	}
	return nil
}

// writtenDuringRun reports whether the source got a version after the run began, by the source's clock.
func (b *bucket) writtenDuringRun(p *pair) bool {
	began := b.source.began
	return !began.IsZero() && !p.unlisted && cmp.Or(p.changed, p.LastModified).After(began.Add(time.Second))
}

// hiddenAtSource is a reason to keep a version that is not reported: the source may have it, and not list it.
const hiddenAtSource = "hidden"

// whyKept returns why even a final run keeps a version that only the destination has, or "".
func (b *bucket) whyKept(ctx context.Context, k *key, m *matched, v *version, hasCurrent bool) (string, error) {
	switch {
	case v.Author == authorOther:
		return b.describeSource(v) + " has brought it; it was kept", nil
	case v.Author == store.AuthorClient, v.Author == store.AuthorLifecycle && !k.isOwn():
		return "only the destination has it; it was kept", nil
	case m.mayHide(v):
		return hiddenAtSource, nil
	case b.hides(v):
		return "", nil
	case v.Author == store.AuthorEdited:
		return "the source has deleted it; it was kept, because a client has changed its tags or lock", nil
	case !hasCurrent:
		return "the source has deleted it; it was kept, because the current version was not imported", nil
	case !b.opt.Final:
		return "", nil
	}
	if locked, err := b.locked(ctx, v); err != nil || !locked {
		return "", err
	}
	return "the source has deleted it; it was kept, because a lock protects it", nil
}

// isOwn reports whether the delete markers of lifecycle rules can only cover this source's versions of the key.
func (k *key) isOwn() bool {
	return !slices.ContainsFunc(k.copies, func(v version) bool { return v.foreign() }) &&
		(len(k.source) > 0 || slices.ContainsFunc(k.copies, func(v version) bool { return v.imported() }))
}

// handleExtra reports the versions that only the destination has, and returns those that stay. A final run
// only counts the others, because it removes them later. Any other run removes just the delete markers of
// lifecycle rules that hide what the source serves.
func (b *bucket) handleExtra(ctx context.Context, k *key, m *matched, hasCurrent bool) (kept []*version, err error) {
	if slices.ContainsFunc(k.copies, func(v version) bool { return v.foreign() }) {
		b.noteOthers(k.name)
	}
	if (len(m.history) > 0 || slices.ContainsFunc(m.extra, b.hides)) && b.access.opensVersions(k.name) {
		b.servesMore.Store(true)
	}
	var markers []*version
	for _, v := range m.extra {
		reason, err := b.whyKept(ctx, k, m, v, hasCurrent)
		switch {
		case err != nil:
			return nil, err
		case reason == hiddenAtSource:
			continue
		case reason != "":
		case b.opt.Final:
			b.tally.removable.Add(1)
			continue
		case v.Author == store.AuthorLifecycle && len(kept) == 0 && served(k.source) != nil && m.covering([]*version{v}) != nil:
			b.tell(Remove, v, b.whyRemoved(v))
			markers = append(markers, v)
			continue
		default:
			reason = "the source has deleted it; --final removes it"
		}
		kept = append(kept, v)
		if !v.marker() && b.access.opensVersions(k.name) {
			b.servesMore.Store(true)
		}
		if v.imported() && len(m.pairs) > 0 && above(v.storedID(), m.pairs[len(m.pairs)-1].id) {
			b.rules.shifted.Store(true)
		}
		b.tell(Extra, v, reason)
	}
	outdated := !hasCurrent && m.pairs[0].copy == nil && served(k.copies) != nil
	if v := m.covering(kept); outdated || v != nil && !v.marker() && !v.foreign() { // noteOthers has the rest
		b.servesMore.Store(true)
	}
	return kept, b.removeVersions(ctx, markers)
}

// importNamed imports the keys of the operator's list that no listing has.
func (b *bucket) importNamed(ctx context.Context, name string) (err error) {
	k := &key{name: name}
	if k.copies, err = b.listCopies().only(ctx, name); err != nil || k.copies != nil || b.failed.has(name) {
		return err // the walk has met it
	}
	if err := b.lookUp(ctx, k); err != nil {
		return err
	}
	switch {
	case len(k.source) == 0:
		return errors.New("the list of keys names it, but the source has no such key: correct the list")
	case b.opt.DryRun && !k.source[0].unlisted:
		return nil
	}
	return b.importKey(ctx, k)
}
