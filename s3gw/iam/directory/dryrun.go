package directory

// The checks and limits with which a client can tell that a series of changes will be accepted.

import (
	"cmp"
	"context"

	"ashlar/s3gw/iam"
)

// InlineBytesMax bounds the inline policies of one principal together. Spaces do not count.
func InlineBytesMax(sort Sort) int { return inlineMax[sort] }

// LinksMax returns how many attached policies, and how many groups, a principal with this path may have.
func LinksMax(path string) (policies, groups int) {
	p := &Principal{Path: path}
	return listMax(p, AttachedMax), listMax(p, GroupsMax)
}

// CheckPath returns an error unless a user, group or policy can have the path.
func CheckPath(path string) error { return checkPath(path) }

// CheckManaged returns the error with which the document of a managed policy would be rejected.
func (d *Directory) CheckManaged(text string) error { return d.checkIdentityDocument(text, managedMax) }

// CheckInline returns the error with which an inline policy would be rejected, apart from the others.
func (d *Directory) CheckInline(sort Sort, name, text string) error {
	return cmp.Or(checkName("PolicyName", name, otherNameMax), d.checkIdentityDocument(text, inlineMax[sort]))
}

// CheckImport returns how many keys ImportKey lets the user have, or the error with which it
// would reject this one. The user need not exist yet.
func (d *Directory) CheckImport(ctx context.Context, a *iam.Account, user string, given ImportedKey) (keysMax int, err error) {
	if err := d.checkImported(ctx, given); err != nil {
		return 0, err
	}
	stored := &AccessKey{}
	version, err := d.get(ctx, accessKeyRow(given.ID), stored)
	switch {
	case err != nil:
		return 0, err
	case version != 0 && !stored.heldBy(a, user) && !stored.heldBy(a, given.From):
		return 0, errKeyTaken(given.ID)
	}
	switch _, err := (&change{d: d, ctx: ctx}).checkRevoked(a, stored, given); { // only reads
	case err != nil:
		return 0, err
	case given.Ordinary:
		return KeysMax, nil
	}
	return importedKeysMax, nil
}
