package identity

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/ui"
)

// WideKeys are access keys that may have been meant for one bucket, and are not limited to it.
type WideKeys struct {
	Keys []WideKey `json:"keys"`
}

// WideKey has all Permissions of its user.
type WideKey struct {
	Key
	Permissions []string `json:"permissions"`
}

// ListWideKeys examines the given users, or all if there are none.
func (c *Client) ListWideKeys(ctx context.Context, users []string) (*WideKeys, error) {
	if len(users) == 0 {
		all, err := c.ListUsers(ctx)
		if err != nil {
			return nil, err
		}
		for _, u := range all.Users {
			users = append(users, u.Name)
		}
	}
	wide := &WideKeys{Keys: []WideKey{}}
	for _, user := range users {
		keys, err := c.wideKeysOf(ctx, user)
		if err != nil {
			return nil, err
		}
		wide.Keys = append(wide.Keys, keys...)
	}
	return wide, nil
}

func (c *Client) wideKeysOf(ctx context.Context, user string) (wide []WideKey, err error) {
	held, err := c.permissionsOf(ctx, user)
	if err != nil {
		return nil, err
	}
	var grant BucketAccess
	var names []string
	for _, p := range held {
		if bucket := p.granted(); bucket != "" {
			grant = BucketAccess{bucket, slices.Contains(permissions{p}.lacking(BucketAccess{Bucket: bucket}), "s3:PutObject")}
			names = append(names, grant.String())
		} else {
			names = append(names, p.name)
		}
	}
	if grant.Bucket == "" {
		return nil, nil
	}
	keys, err := c.limitsOf(ctx, user)
	// All keys of a derived user were created for the same access.
	if derived, _ := grant.user(); err != nil || len(held) == 1 && (len(keys) == 1 || user == derived) {
		return nil, err
	}
	for _, k := range keys {
		if k.policy == "" {
			wide = append(wide, WideKey{k.Key, names})
		}
	}
	return wide, nil
}

// Render prints a table and the remedy.
func (k *WideKeys) Render(w io.Writer) error {
	if len(k.Keys) == 0 {
		_, err := fmt.Fprintln(w, "There are no such keys.")
		return err
	}
	t := ui.NewTable(w)
	t.Line("USER\tACCESS KEY\tSTATUS\tPERMISSIONS")
	for _, x := range k.Keys {
		t.Line("%v\t%v\t%v\t%v", x.User, x.ID, x.Status, strings.Join(x.Permissions, ", "))
	}
	t.Line("Replace a key that was meant for one bucket: run `ashlar key create --bucket BUCKET`, and then `ashlar key delete USER KEY`.")
	return t.Flush()
}
