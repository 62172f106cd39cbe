package directory

// gateway.toml names the groups of an LDAP directory by their distinguished names. The id of a
// group with a denial is kept here, so that every gateway finds the group after a rename.

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"ashlar/s3gw/iam"
)

func listedGroupRow(a *iam.Account, dn string) []byte {
	return keyOf(a, sortListed, fmt.Sprintf("%x", sha256.Sum256([]byte(dn))))
}

// HasDenial reports whether one of the managed policies with these names has a Deny statement.
func (d *Directory) HasDenial(ctx context.Context, a *iam.Account, names []string) (bool, error) {
	for _, name := range names {
		text := builtin[name]
		if text == "" {
			p := &Policy{}
			if _, err := d.get(ctx, keyOf(a, sortPolicy, name), p); err != nil {
				return false, err
			}
			text = p.Version(p.Current).GetText()
		}
		if text != "" && !allHaveEffect(text, "Allow") {
			return true, nil
		}
	}
	return false, nil
}

// allHaveEffect reports whether a policy can be read, and all its statements have an effect.
func allHaveEffect(text, effect string) bool {
	type statement struct{ Effect string }
	var one struct{ Statement statement }
	if json.Unmarshal([]byte(text), &one) == nil {
		return one.Statement.Effect == effect
	}
	var list struct{ Statement []statement }
	return json.Unmarshal([]byte(text), &list) == nil && !slices.ContainsFunc(list.Statement, func(s statement) bool { return s.Effect != effect })
}

// ListedGroupID returns the id that a group had when it was last seen, or "".
func (d *Directory) ListedGroupID(ctx context.Context, a *iam.Account, dn string) (string, error) {
	g := &ListedGroup{}
	_, err := d.get(ctx, listedGroupRow(a, dn), g)
	return g.Id, err
}

// SetListedGroupID stores the id of the group that has a distinguished name now.
func (d *Directory) SetListedGroupID(ctx context.Context, a *iam.Account, dn, id string) error {
	return d.changeWith(ctx, unaudited, func(ch *change) error {
		return ch.put(listedGroupRow(a, dn), &ListedGroup{Format: format, Id: id})
	})
}
