package importer

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"time"

	"ashlar/s3gw/store"
)

// pair is a version of the source with the id that it has, or gets, at the destination.
type pair struct {
	*version
	id   store.VersionID
	copy *version // nil if there is none
	// ordinary says that the copy of a null version has an id of its own.
	ordinary bool
	// batcher is nil if the version must be sent alone.
	batcher *batcher
	// replaces is the null version that was kept for an undo, and the only one that the copy may replace.
	replaces *store.VersionID
	// target is set for a copy to or from an undo bucket.
	target *target
}

// target describes a copy that differs from its original.
type target struct {
	key, mark string
	null      bool
	modified  time.Time
	state     http.Header
}

// copyKey is the key that the copy gets.
func (p *pair) copyKey() string {
	if p.target != nil {
		return p.target.key
	}
	return p.Key
}

// copyIsNull reports whether the copy is the null version of the destination.
func (p *pair) copyIsNull() bool { return p.ID == store.NullVersion && !p.ordinary }

// copyID is the version id that clients see at the destination.
func (p *pair) copyID() string {
	if p.copyIsNull() {
		return p.ID
	}
	return p.id.String()
}

func (v *version) storedID() store.VersionID {
	id, _ := store.ParseVersionID(v.StoredID) // the gateway has printed it
	return id
}

func (v *version) imported() bool {
	return v.Author == store.AuthorImport || v.Author == store.AuthorEdited
}

func above(a, b store.VersionID) bool { return bytes.Compare(a[:], b[:]) > 0 }

// matched is a key whose versions are paired with their copies.
type matched struct {
	pairs []pair
	// extra are the other versions of the destination, newest first.
	extra []*version
	// null is the destination's null version, if the source has another one. The copy replaces it.
	null *version
	// history are earlier copies and their delete markers, which only protection.keepsHistory separates from extra.
	history []*version
}

// match pairs the versions of a key with their copies, and gives an id to each that has none.
//
// The first half of an id is a time, and the second a hash of the original, by which a copy is found. The
// versions are taken oldest first, so that the ids ascend in the source's order even where its times are equal.
func (rules protection) match(k *key) (m matched) {
	m.pairs = make([]pair, len(k.source))
	free := make(map[[8]byte]*version, len(k.copies)) // the imported copies, by the hash in their id
	candidates := k.copies
	if rules.keepsHistory { // an object that returns to an earlier state is written again
		candidates = candidates[:newestImport(candidates)+1]
	}
	for i := len(candidates) - 1; i >= 0; i-- { // of two copies, the newer one counts
		if c := &candidates[i]; c.imported() {
			id := c.storedID()
			free[[8]byte(id[8:])] = c
		}
	}
	null := slices.IndexFunc(k.copies, func(v version) bool { return v.ID == store.NullVersion })
	ordinary := rules.addsVersions && (null < 0 && rules.keepsHistory || null >= 0 && !k.copies[null].foreign())
	taken := make(map[*version]bool, len(k.copies))
	var last int64 // the latest time in the ids so far
	for i := len(k.source) - 1; i >= 0; i-- {
		p := pair{version: &k.source[i], ordinary: ordinary}
		hash := sha256.Sum256(fmt.Append(nil, p.ID, " ", p.ETag, " ", p.LastModified.UnixMilli()))
		copy(p.id[8:], hash[:])
		c := free[[8]byte(hash[:8])]
		if c == nil || !p.resembles(c) {
			c = p.inexactCopy(candidates, rules.keepsHistory)
		}
		// The copy of a null version counts only if it lies above the older versions. Otherwise it is written again.
		if c != nil && !taken[c] && (p.ID != store.NullVersion || c.storedID().Time().UnixNano() > last || i == len(k.source)-1) {
			p.id, p.copy, p.ordinary, taken[c] = c.storedID(), c, c.ID != store.NullVersion, true
			last = max(last, p.id.Time().UnixNano())
		} else {
			last = max(last+1, p.LastModified.UnixNano())
			binary.BigEndian.PutUint64(p.id[:8], uint64(last))
		}
		m.pairs[i] = p
	}
	hasNull := slices.ContainsFunc(m.pairs, func(p pair) bool { return p.copyIsNull() })
	for i := range k.copies {
		switch c := &k.copies[i]; {
		case taken[c]:
		case c.ID == store.NullVersion && hasNull:
			m.null = c
		default:
			m.extra = append(m.extra, c)
		}
	}
	m.raise(k.copies)
	if rules.keepsHistory {
		m.separateHistory(k)
	}
	return m
}

// resembles reports whether a version of the destination has the kind, size and time of this one.
func (p *pair) resembles(c *version) bool {
	return c.marker() == p.marker() && c.Size == p.Size && (c.ID != store.NullVersion || p.ID == store.NullVersion) &&
		(c.LastModified.Unix() == p.LastModified.Unix() || p.unlisted && p.marker())
}

// inexactCopy finds a copy by its ETag. The hash in its id does not match if the version's time came from a
// listing in one run, and from a HEAD, which has only seconds, in the other. With anyID, an ordinary version
// can be the copy of a null version.
func (p *pair) inexactCopy(copies []version, anyID bool) *version {
	if p.ID != store.NullVersion && !p.unlisted {
		return nil
	}
	for i := range copies {
		c := &copies[i]
		sameKind := anyID || (c.ID == store.NullVersion) == (p.ID == store.NullVersion)
		if c.imported() && sameKind && p.resembles(c) && c.ETag == p.ETag && (i == 0 || !p.unlisted || !p.marker()) {
			return c
		}
	}
	return nil
}

// raise puts the newest missing versions above the copies of versions that the source wrote in
// the same second and has deleted or replaced since.
func (m *matched) raise(copies []version) {
	missing := slices.IndexFunc(m.pairs, func(p pair) bool { return p.copy != nil })
	if missing < 0 {
		missing = len(m.pairs)
	}
	var last int64
	next := len(copies) - 1 // the oldest copy that has not been considered
	for i := missing - 1; i >= 0; i-- {
		p := &m.pairs[i]
		end := p.LastModified.Truncate(time.Second).Add(time.Second)
		for ; next >= 0 && copies[next].storedID().Time().Before(end); next-- {
			if copies[next].imported() {
				last = max(last, copies[next].storedID().Time().UnixNano())
			}
		}
		last = max(last+1, p.id.Time().UnixNano())
		binary.BigEndian.PutUint64(p.id[:8], uint64(last))
	}
}

// mayHide reports whether the source may still have a version, although no listing shows it. That is so
// below a current version that only a HEAD has shown.
func (m *matched) mayHide(v *version) bool {
	return len(m.pairs) > 0 && m.pairs[0].unlisted && above(m.pairs[0].id, v.storedID())
}

// covering returns the newest of some versions that only the destination has, if that makes clients see
// something else there than at the source. Otherwise it returns nil.
func (m *matched) covering(versions []*version) *version {
	if len(versions) == 0 {
		return nil
	}
	top := versions[0]
	if len(m.pairs) > 0 && above(m.pairs[0].id, top.storedID()) || top.marker() && (len(m.pairs) == 0 || m.pairs[0].marker()) {
		return nil
	}
	return top
}
