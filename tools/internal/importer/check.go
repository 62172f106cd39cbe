package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar/s3gw/store"
)

// checkRounds bounds how often the check catches up with a key that keeps changing.
const checkRounds = 3

// A bucket in use can have any number of keys that only clients wrote. A final run fails a few of them
// by name and counts the rest, and one acknowledgement covers them all, also later ones.
const (
	clientKeysShown  = 10
	groupClientKeys  = "keys of clients"
	adviceClientKeys = "delete what is not wanted, or accept all such keys of the bucket with this one id"
)

func (b *bucket) reportClientKeys() {
	if more := b.clientKeys.Load() - clientKeysShown; more > 0 {
		b.notice(Notice{Type: Failed, Bucket: b.name, Item: groupClientKeys, Group: groupClientKeys,
			Reason: fmt.Sprintf("clients have written %d more keys that the source does not have: %s", more, adviceClientKeys)})
	}
}

// checkKey is the last pass over a key. It imports what the first pass's listing has left out.
func (b *bucket) checkKey(ctx context.Context, k *key) (err error) {
	if slices.ContainsFunc(k.copies, func(v version) bool { return v.foreign() }) {
		b.noteOthers(k.name) // a client may have written it since the first pass
	}
	if b.failed.has(k.name) {
		return nil
	}
	m := b.match(k)
	if !k.lookedUp && (m.incomplete() || m.differs() || b.opt.Final && k.source == nil) {
		if m, err = b.refresh(ctx, k, k.source); err != nil {
			return err
		}
	}
	// Import what is missing. The key may keep changing at the source, so both sides are read again each time.
	for round := 1; m.incomplete(); round++ {
		_, failure := b.importVersions(ctx, k, &m, false)
		if failure != nil && !vanished(failure) || b.failed.has(k.name) {
			return failure
		}
		known := k.source
		if failure != nil {
			known = nil
		}
		if m, err = b.refresh(ctx, k, known); err != nil {
			return err
		}
		if round == checkRounds && m.incomplete() {
			return errors.Join(errors.New("it is still missing at the destination: run the import again"), failure)
		}
	}
	b.checkCurrent(&m, m.extra)
	b.access.sample(k)
	for i := range m.pairs {
		p := &m.pairs[i]
		if i > 0 && above(p.id, m.pairs[i-1].id) {
			b.fail(p.version, "the destination has it in another order")
		} else if b.opt.Verify && !p.marker() {
			if err := retry(ctx, func() error { return b.compareData(ctx, p) }); ends(ctx, err) {
				return err
			} else if err != nil {
				b.fail(p.version, err.Error())
			}
		}
	}
	return nil
}

// incomplete reports whether a version of the source has no copy.
func (m *matched) incomplete() bool {
	return slices.ContainsFunc(m.pairs, func(p pair) bool { return p.copy == nil })
}

// differs reports whether the destination serves a version that the source has not listed and no client wrote.
func (m *matched) differs() bool {
	v := m.covering(m.extra)
	return v != nil && !v.foreign()
}

// refresh reads a key from both sides again. Known are versions of the source that count even if it no
// longer lists them.
func (b *bucket) refresh(ctx context.Context, k *key, known []version) (m matched, err error) {
	k.source = known
	if k.copies, err = b.listCopies().only(ctx, k.name); err == nil {
		err = b.lookUp(ctx, k)
	}
	return b.match(k), err
}

// checkCurrent fails a key for which clients get something else than at the source.
func (b *bucket) checkCurrent(m *matched, extra []*version) {
	v := m.covering(extra)
	if v == nil {
		return
	}
	ofClient := slices.ContainsFunc(extra, func(v *version) bool { return v.Author == store.AuthorClient })
	ofOtherSource := slices.ContainsFunc(extra, func(v *version) bool { return v.Author == authorOther })
	switch {
	case !v.imported() && ofOtherSource && len(m.pairs) == 0: // the key is another source's alone
	case v.Author == authorOther:
		b.fail(v, b.conflictWith(v).Error())
	case !b.opt.Final && ofClient && !v.imported(): // clients' writes fail only the cut-over
	case len(m.pairs) == 0 && !slices.ContainsFunc(extra, (*version).imported) && ofClient:
		if b.clientKeys.Add(1) <= clientKeysShown {
			b.notice(Notice{Type: Failed, Bucket: b.name, Key: v.Key, Version: v.ID, Group: groupClientKeys,
				Reason: "a client has written this key at the destination, and the source does not have it: " + adviceClientKeys})
		}
	case ofClient && !v.imported():
		b.fail(v, "a client has written or deleted this key at the destination, so the two sides differ: delete this version there if it is not wanted")
	case b.opt.Final:
		b.fail(v, "it is current at the destination, but the source has deleted it: run the import again, or delete this version yourself if it was kept")
	default:
		b.fail(v, "it is current at the destination, but the source has deleted it or rolled it back: --final applies that")
	}
}
