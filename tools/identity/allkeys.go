package identity

import (
	"cmp"
	"context"
	"io"

	"golang.org/x/sync/errgroup"

	"ashlar/tools/internal/cli/ui"
)

const listsAtOnce = 8

// SignOn is what an identity provider last said about a user.
type SignOn struct {
	Provider string `json:"provider"`
	// Status is Active, Unconfirmed or Removed. Only an active user's keys work.
	Status string   `json:"status"`
	Groups []string `json:"groups,omitempty" xml:"Groups>member"`
	// NoRefreshToken says that only a sign-in can confirm the user.
	NoRefreshToken bool `json:"no_refresh_token,omitempty"`
}

func (s *SignOn) text() string {
	if s.NoRefreshToken {
		return s.Status + " at " + s.Provider + " (no refresh token)"
	}
	return s.Status + " at " + s.Provider
}

// AllKeys are the access keys of an account's users.
type AllKeys struct {
	Keys []Key `json:"keys"`
}

// ListAllKeys lists the access keys of all users.
func (c *Client) ListAllKeys(ctx context.Context) (*AllKeys, error) {
	list, err := c.ListUsers(ctx)
	if err != nil {
		return nil, err
	}
	each := make([]*Keys, len(list.Users))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(listsAtOnce)
	for i, u := range list.Users {
		group.Go(func() (err error) {
			each[i], err = c.ListKeys(ctx, u.Name)
			if hasCode(err, "NoSuchEntity") { // deleted meanwhile
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	all := &AllKeys{Keys: []Key{}}
	for i, u := range list.Users {
		for _, k := range each[i].Keys {
			k.SignOn = u.SignOn
			all.Keys = append(all.Keys, k)
		}
	}
	return all, nil
}

// Render prints a table.
func (a *AllKeys) Render(w io.Writer) error {
	t := ui.NewTable(w)
	t.Line("USER\tACCESS KEY\tSTATUS\tEXPIRES\tSIGN-ON")
	for _, k := range a.Keys {
		signOn := "-"
		if k.SignOn != nil {
			signOn = k.SignOn.text()
		}
		t.Line("%v\t%v\t%v\t%v\t%v", k.User, k.ID, k.Status, cmp.Or(k.Expires, "never"), signOn)
	}
	return t.Flush()
}
