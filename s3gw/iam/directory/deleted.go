package directory

// A deleted access key leaves a row without its secret, so that the audit log can tell its use
// from a mistyped key, and name its holder.

import (
	"context"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store/row"
)

// deletedKeysMax bounds these rows for each user, who may create and delete keys without end.
// Those of imported keys all stay: they keep the next import from reviving presigned URLs.
const deletedKeysMax = 10

func deletedKeyRow(id string) []byte { return row.AuditKey('k', []byte(id)) }

// mayBeDeleted is false only if no access key with this id was deleted.
func (ch *change) mayBeDeleted(id string) (bool, error) {
	deleted, err := ch.read(deletedKeyRow(id), &DeletedKey{})
	if deleted || err != nil || len(id) != keyLength || !strings.HasPrefix(id, permanent) {
		return deleted, err
	}
	return ch.read(forgottenKeyRow(id), &DeletedKey{})
}

// deleteKey deletes an access key of the user or root with this ARN, and does not remember its secret.
func (ch *change) deleteKey(a *iam.Account, holder, id string) error {
	ch.drop(accessKeyRow(id))
	return ch.put(deletedKeyRow(id), &DeletedKey{Format: format, Account: a.ID, Holder: holder})
}

// deleteUserKey also removes the key from p, which the caller stores. A key that moves to another user is not revoked.
func (ch *change) deleteUserKey(a *iam.Account, p *Principal, id string, moves bool) (err error) {
	isKey := func(other string) bool { return other == id }
	p.Keys = slices.DeleteFunc(p.Keys, isKey)
	k := &AccessKey{}
	if _, err := ch.read(accessKeyRow(id), k); err != nil {
		return err
	}
	p.DeletedKeys = slices.DeleteFunc(p.DeletedKeys, isKey)
	if !k.Imported() {
		p.DeletedKeys = append(p.DeletedKeys, id)
	}
	if len(p.DeletedKeys) > deletedKeysMax {
		ch.drop(deletedKeyRow(p.DeletedKeys[0]))
		ch.drop(revokedRow(a, p.DeletedKeys[0]))
		if err := ch.forget(p.DeletedKeys[0]); err != nil {
			return err
		}
		p.DeletedKeys = p.DeletedKeys[1:]
	}
	deleted := &DeletedKey{Format: format, Account: a.ID, Holder: iam.ARN(a, "user", p.Path, p.Name), SecretNs: k.secretSince(), Remembered: true}
	if !moves || k.IsRevoked() {
		if deleted.Remembered, err = ch.revokeDeleted(a, k, id); err != nil {
			return err
		}
	}
	ch.drop(accessKeyRow(id))
	return ch.put(deletedKeyRow(id), deleted)
}

// rejectMissingKey returns the error for an access key that has no row.
func (d *Directory) rejectMissingKey(ctx context.Context, id string, r *rejection) error {
	was := &DeletedKey{}
	if version, err := d.get(ctx, deletedKeyRow(id), was); err != nil || version == 0 {
		return sigv4.ErrUnknownKey // whoever had it, it does not work
	}
	r.Holder = &iam.Identity{Account: &iam.Account{ID: was.Account}, ARN: was.Holder}
	return r
}
