package minioiam

import (
	"errors"
	"slices"
	"strings"

	"ashlar/tools/identity"
)

// The origins of access keys. A generated key has none.
const (
	originImport   = "minio"
	originDisabled = "minio-disabled" // the import deactivated it, and so may activate it
	originGiven    = "given"          // version 3 imported it, or an administrator did
)

func (k key) marked() bool { return strings.HasPrefix(k.Origin, originImport) }
func (k key) active() bool { return k.Status == "Active" }

// keyOf returns a user's key, or the zero key.
func keyOf(u *entity, id string) key {
	if at := slices.IndexFunc(u.keys, func(k key) bool { return k.AccessKeyId == id }); at >= 0 {
		return u.keys[at]
	}
	return key{}
}

// exports reports whether the export has an access key.
func (r *run) exports(id string) bool {
	_, isUser := r.users[id]
	_, isAccount := r.accounts[id]
	return isUser || isAccount
}

// manages reports whether an import brought a user's key.
func (r *run) manages(u *entity, k key) bool {
	return u.source() != "" && (k.marked() || k.Origin == originGiven && (k.AccessKeyId == u.source() || r.exports(k.AccessKeyId)))
}

// revokeKeys deactivates the keys of a user that p, which may be nil, does not have active.
func (r *run) revokeKeys(u *entity, p *planned) (err error) {
	want := map[string]identity.ImportedKey{}
	if p != nil {
		for _, k := range p.keys {
			want[k.ID] = k
		}
	}
	// Version 3 did not mark its keys. Once a key of the user is marked, an unmarked one is an administrator's.
	unmarked := !slices.ContainsFunc(u.keys, key.marked)
	var managed []key
	for _, k := range u.keys {
		if r.manages(u, k) {
			managed = append(managed, k)
		} else if unmarked && k.Origin == originGiven && k.active() && err == nil {
			r.report(Changed, "access key "+k.AccessKeyId, "deactivated, because the export does not have it: delete it unless it was created here")
			err = r.setKey(u, k.AccessKeyId, false, "")
		}
	}
	for _, k := range managed {
		if w, ok := want[k.AccessKeyId]; (!ok || w.Inactive) && k.active() && err == nil {
			err = r.setKey(u, k.AccessKeyId, false, originDisabled)
		}
	}
	return err
}

func (r *run) setKey(u *entity, id string, active bool, origin string) error {
	status := map[bool]string{true: "Active", false: "Inactive"}[active]
	return r.write("UpdateAccessKey", "UserName", u.name(), "AccessKeyId", id, "Status", status, "Origin", origin)
}

func (r *run) deleteKey(u *entity, id string) error {
	return r.write("DeleteAccessKey", "UserName", u.name(), "AccessKeyId", id)
}

// importKeys returns an error if an outdated key may still be active.
func (r *run) importKeys(u *entity, keys []identity.ImportedKey) error {
	for _, k := range keys {
		err := r.checkKey(k)
		if err == nil {
			err = r.importKey(u, k)
		}
		if old := keyOf(u, k.ID); !r.count(&r.Keys, "access key "+k.ID, err) && old.active() && r.manages(u, old) {
			if err := r.setKey(u, k.ID, false, originDisabled); err != nil && !hasCode(err, "NoSuchEntity") {
				return err
			}
		}
	}
	return nil
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*identity.Error](err)
	return ok && e.Code == code
}

// importKey never activates a key that an administrator has deactivated.
func (r *run) importKey(u *entity, k identity.ImportedKey) error {
	holder, old := r.has.holders[k.ID], key{}
	if holder != nil {
		old = keyOf(holder, k.ID)
	}
	switch k.Origin = originImport; {
	case holder != nil && !old.active() && old.Origin != originDisabled:
		if !k.Inactive {
			r.report(Changed, "access key "+k.ID, "it stays inactive, as it is at the destination")
		}
		k.Inactive = true
	case k.Inactive:
		k.Origin = originDisabled
	}
	if r.DryRun {
		return nil
	}
	_, err := r.client.ImportKey(r.ctx, u.name(), k)
	if hasCode(err, "EntityAlreadyExists") && holder != nil { // its user, secret, policy or expiration has changed
		if err = r.deleteKey(holder, k.ID); err == nil {
			_, err = r.client.ImportKey(r.ctx, u.name(), k)
		}
	} else if err == nil && holder != nil && (old.active() == k.Inactive || old.Origin != k.Origin) {
		err = r.setKey(u, k.ID, !k.Inactive, k.Origin)
	}
	return err
}
