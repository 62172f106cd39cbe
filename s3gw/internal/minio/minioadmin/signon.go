package minioadmin

import (
	"context"
	"errors"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// PolicyForSignOn returns the IAM name of a policy that `mc admin policy ls` shows, or "" if it shows
// none of that name. It creates a canned policy that has not been used yet.
func PolicyForSignOn(ctx context.Context, d *directory.Directory, a *iam.Account, shown string) (string, error) {
	c := &call{Directory: d, ctx: ctx, account: a}
	m, err := c.findOwnPolicy(shown)
	switch {
	case err != nil || m.text == "":
		return "", err
	case builtinPolicy(m.name).builtin: // a sign-in would attach that one, which may allow more
		return "", s3.E(s3.AccessDenied, "The policy "+shown+" has the name of a built-in policy. An administrator must rename it.")
	case m.row != nil:
		return m.name, nil
	}
	if err := c.createPolicy(m, m.text); !errors.Is(err, errRaced) {
		return m.name, err
	}
	if m, err = c.findOwnPolicy(shown); err != nil || m.row != nil {
		return m.name, err
	}
	return "", errRaced
}

// StoredPolicyName is PolicyForSignOn without a write: it returns "" for a canned policy that has not been used yet.
func StoredPolicyName(ctx context.Context, d *directory.Directory, a *iam.Account, shown string) (string, error) {
	c := &call{Directory: d, ctx: ctx, account: a}
	m, err := c.findOwnPolicy(shown)
	return m.row.GetName(), err
}
