package sitesync

import (
	"maps"
	"slices"
	"time"

	"ashlar/s3gw/s3"
)

// An access key in gateway.toml has no row that could be copied. So a site records each key that leaves its
// configuration, the greetings carry these records, and both sites reject those keys. A site that merely lacks a
// key, for example after a reinstallation, revokes nothing. A site's own root key always works there.

// A site keeps up to keyChangesMax records of keys that it does not declare. It keeps each for keyChangesFor, and
// beyond that while the other site declares the key.
const keyChangesFor, keyChangesMax = 365 * 24 * time.Hour, 1000

var errKeyRevoked = s3.E(s3.InvalidAccessKeyID, "This access key was removed from gateway.toml at one of the two sites, or was given another secret there.")

// keyChange says that a configured key was removed, or that it was declared again afterwards.
type keyChange struct {
	ID string
	// Digest is that of directory.Mirror.ConfiguredKey. It is empty for a former root key, and then matches any secret.
	Digest  string
	Revoked bool
	At      time.Time
}

func (c keyChange) revokes(id, digest string) bool {
	return c.Revoked && c.ID == id && digest != "" && (c.Digest == digest || c.Digest == "")
}

// keyChanges has the latest change of each key and secret. States share it, so it is never modified.
type keyChanges []keyChange

func (all keyChanges) revokes(id, digest string) bool {
	return slices.ContainsFunc(all, func(c keyChange) bool { return c.revokes(id, digest) })
}

func (all keyChanges) index(id, digest string) int {
	return slices.IndexFunc(all, func(c keyChange) bool { return c.ID == id && c.Digest == digest })
}

// with adds changes. Of two for the same key and secret, the later one counts.
func (all keyChanges) with(changes ...keyChange) keyChanges {
	all = slices.Clone(all)
	for _, c := range changes {
		if i := all.index(c.ID, c.Digest); i < 0 {
			all = append(all, c)
		} else if c.At.After(all[i].At) {
			all[i] = c
		}
	}
	return all
}

// noteKeyChanges records how the site's configured keys have changed.
func (st *state) noteKeyChanges(before, after map[string]string, now time.Time) {
	record := func(id, digest string, revoked bool) {
		at := now
		if i := st.KeyChanges.index(id, digest); i >= 0 { // the other site's clock may be ahead
			at = later(now, st.KeyChanges[i].At.Add(time.Nanosecond))
		}
		st.KeyChanges = st.KeyChanges.with(keyChange{id, digest, revoked, at})
	}
	for id, old := range before {
		digest, stays := after[id]
		newSecret := digest != old && digest != "" && old != "" // it may also have become or ceased to be the root key
		if !stays || newSecret {
			record(id, old, true)
		}
	}
	for _, c := range st.KeyChanges {
		if c.revokes(c.ID, after[c.ID]) && after[c.ID] != before[c.ID] {
			record(c.ID, c.Digest, false)
		}
	}
}

// mergeKeyChanges adds the other site's records, and drops those that are no longer needed.
func (st *state) mergeKeyChanges(other keyChanges, now time.Time) {
	future := func(c keyChange) bool { return c.At.After(now.Add(clockMargin)) }
	merged := st.KeyChanges.with(slices.DeleteFunc(slices.Clone(other), future)...)
	st.KeyChanges = nil
	for _, c := range merged {
		needed := st.PeerRoots.Keys[c.ID] != "" || now.Sub(c.At) < keyChangesFor
		if st.Roots.Keys[c.ID] != "" || needed && len(st.KeyChanges) < keyChangesMax {
			st.KeyChanges = append(st.KeyChanges, c)
		}
	}
}

// revokedKeys returns the revoked keys that this site still declares.
func (st *state) revokedKeys() []string {
	ids := slices.Sorted(maps.Keys(st.Roots.Keys))
	return slices.DeleteFunc(ids, func(id string) bool { return !st.KeyChanges.revokes(id, st.Roots.Keys[id]) })
}
