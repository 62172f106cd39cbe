package minioiam

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
	"ashlar/tools/identity"
	"ashlar/tools/internal/provision/iamsync"
)

// exports reports whether the export has an access key.
func (e *Export) exports(id string) bool {
	_, isUser := e.users[id]
	_, isAccount := e.accounts[id]
	return isUser || isAccount
}

// manages reports whether this source has brought a user's key.
func (r *Part) manages(u *iamsync.Entity, k iamsync.ListedKey) bool {
	if !r.owned[u.Ref] {
		return false
	}
	if m, marked := markOf(k); marked {
		return m.source == "" || m.source == r.own.source
	}
	return k.Origin == originGiven && (k.ID == minioName(u) || r.Export != nil && r.exports(k.ID)) // version 3 set no origin
}

// checkKey returns the error that the destination would return for a key.
func (r *Part) checkKey(k identity.ImportedKey) error {
	holder := r.holders[k.ID]
	if holder == nil && k.ID == r.client.AccessKey {
		return errors.New("the destination has its own key with this id, which was kept")
	}
	if holder != nil {
		switch old, _ := holder.Key(k.ID); {
		case !r.owned[holder.Ref]:
			return fmt.Errorf("the destination has %s, which was kept", describeOwner(holder, "key with this id"))
		case !r.manages(holder, old):
			return errors.New("the destination has its own key with this id, which was kept")
		}
	}
	if err := (directory.ImportedKey{ID: k.ID, Secret: k.Secret}).Check(); err != nil {
		return errors.New(s3.Classify(err).Message + " Give its clients a new key with `ashlar key create`.")
	}
	return nil
}

// wantedKeys returns the keys that the export has for a user.
func (r *Part) wantedKeys(p *planned) (keys []iamsync.Key) {
	for _, k := range p.keys {
		if err := r.checkKey(k); err != nil {
			r.report(Failed, keyItem(k.ID), err.Error())
			continue
		}
		want := iamsync.Key{ID: k.ID, Secret: k.Secret, Policy: &k.Policy, Expires: &k.Expires, Remark: true, PausedOrigin: r.own.key(keyDisabled, time.Time{})}
		if r.run.Final && r.opt.Keep > 0 {
			want.KeepUntil = r.keepUntil()
		}
		state, holder := keyOn, r.holders[k.ID]
		var old iamsync.ListedKey
		if holder != nil {
			old, _ = holder.Key(k.ID)
			if holder != p.has {
				want.From = holder.Name
			}
		}
		was, _ := markOf(old)
		switch {
		case holder != nil && deactivatedHere(old): // an administrator's decision outlasts the import
			if !k.Inactive {
				r.report(Changed, keyItem(k.ID), "it stays inactive, as it is at the destination")
			}
			k.Inactive = true
		case p.dormant, r.providers == nil && was.state == keyDormant: // if the source cannot be asked, it stays dormant
			state, k.Inactive, p.dormant = keyDormant, true, true
		case k.Inactive:
			state = keyDisabled
		}
		want.Inactive, want.Origin = &k.Inactive, r.own.key(state, time.Time{})
		keys = append(keys, want)
		r.Totals.Keys++
	}
	return keys
}

// otherKeys deactivates the keys that this source has brought to a user, and that are not wanted
// there. Those that the export no longer has at all are removed like users.
func (r *Part) otherKeys(u *iamsync.Entity, wanted []iamsync.Key) (keys []iamsync.Key) {
	// Version 3 did not mark its keys. Once a key of the user is marked, an unmarked one is an administrator's.
	ofVersion3 := isOlder(u) && !slices.ContainsFunc(u.Keys, func(k iamsync.ListedKey) bool {
		_, marked := markOf(k)
		return marked
	})
	for _, k := range u.Keys {
		switch {
		case slices.ContainsFunc(wanted, func(w iamsync.Key) bool { return w.ID == k.ID }):
		case r.manages(u, k):
			keys = append(keys, r.revokeKey(k))
		case ofVersion3 && k.Origin == originGiven && k.Active():
			r.report(Changed, keyItem(k.ID), "deactivated, because the export does not have it: delete it unless it was created here")
			keys = append(keys, iamsync.Key{ID: k.ID, Inactive: new(true)})
		}
	}
	return keys
}

// revokeKey deactivates a key of this source, or deletes it once the time for an undo is over.
func (r *Part) revokeKey(k iamsync.ListedKey) iamsync.Key {
	m, _ := markOf(k)
	switch {
	case r.exports(k.ID): // it has failed or expired, or moves to another user
		m.until = time.Time{}
		if k.Active() {
			m.state = keyDisabled
		}
	case r.expired(m.until):
		return iamsync.Key{ID: k.ID, Remove: true}
	default:
		m.until = r.retire(keyItem(k.ID), m.until, "")
		if k.Active() {
			m.state = keyGone
		}
	}
	return iamsync.Key{ID: k.ID, Inactive: new(true), Origin: r.own.key(m.state, m.until), Remark: true}
}
