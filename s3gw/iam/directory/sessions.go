package directory

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/s3"
)

// Mint makes the credentials of a session.
func (d *Directory) Mint(ctx context.Context, c session.Claims) (session.Credentials, error) {
	secret, err := d.sessionSecret(ctx, true)
	if err != nil {
		return session.Credentials{}, err
	}
	if c.Sort == session.OfRoot && c.Scoped {
		c.Sort = session.OfLimitedRoot
	}
	return session.New(secret, c)
}

// chainRolesMax bounds the earlier roles of a chain, because its token goes with every request.
const chainRolesMax = 9

// OriginOf returns the origin of a session that a sender obtains with its access key.
func (d *Directory) OriginOf(ctx context.Context, sender *iam.Identity, accessKey string) (*session.Origin, error) {
	if sender.Issued.IsZero() {
		key := &session.Key{ID: accessKey, Imported: sender.KeyImported, Deactivations: sender.KeyDeactivations}
		if configured, err := d.Static.Lookup(ctx, accessKey, ""); err == nil {
			key.Digest = digestOf(configured.Secret)
		}
		return &session.Origin{Holder: sender.ARN, Key: key}, nil
	}
	var from session.Origin
	if sender.Origin != nil {
		from = *sender.Origin
	}
	if sender.Kind != iam.Session {
		return &from, nil
	}
	role := session.Role{Account: sender.Account.ID, Name: sender.Role[strings.LastIndexByte(sender.Role, '/')+1:]}
	role.ID, _, _ = strings.Cut(sender.ID, ":")
	if !slices.Contains(from.Roles, role) {
		from.Roles = append(slices.Clone(from.Roles), role)
	}
	if len(from.Roles) > chainRolesMax {
		return nil, s3.E(s3.AccessDenied, fmt.Sprintf("A chain has at most %d roles. Assume this role with an earlier credential of the chain.", chainRolesMax+1))
	}
	return &from, nil
}

// Bounds of the policies that a session is given.
const (
	scopeBytesMax = 2048
	scopeARNsMax  = 10
)

// Scope bounds a session of an account by a policy, empty for none, and by managed ones.
func (d *Directory) Scope(ctx context.Context, a *iam.Account, c *session.Claims, text string, arns []string) error {
	if text == "" && len(arns) == 0 {
		return nil
	}
	c.Scoped = true
	if text != "" {
		if len(text) > scopeBytesMax {
			return s3.E(s3.PackedPolicyTooLarge, "")
		}
		if err := d.checkPermissions(text, scopeBytesMax); err != nil {
			return err
		}
		c.Scope = []string{text}
	}
	if len(arns) > scopeARNsMax {
		return s3.E(s3.PackedPolicyTooLarge, "")
	}
	ch := &change{d: d, ctx: ctx} // only reads
	for _, arn := range arns {
		as, err := ch.attachedAs(a, arn)
		if err != nil {
			return err
		}
		c.Attached = append(c.Attached, as)
	}
	return nil
}

// NamesAccount reports whether an ARN names an account of the cluster, even a suspended or deleted one.
func (d *Directory) NamesAccount(ctx context.Context, arn string) (bool, error) {
	fields := strings.Split(arn, ":")
	if len(fields) < 5 {
		return false, nil
	}
	id := fields[4]
	if configured := d.Static.AccountByID(id) != nil; configured || !account.IsID(id) {
		return configured, nil
	}
	version, err := d.get(ctx, tenantRow(id), &Tenant{})
	return version != 0, err
}

// RoleOf returns the role of an ARN and its account; a nil role where there is none, or
// not under that ARN.
func (d *Directory) RoleOf(ctx context.Context, arn string) (*iam.Account, *Principal, error) {
	rest, ok := strings.CutPrefix(arn, "arn:aws:iam::")
	id, path, found := strings.Cut(rest, ":role/")
	a, err := d.activeByID(ctx, id)
	if !ok || !found || a == nil {
		return nil, nil, err
	}
	p := &Principal{}
	version, err := d.get(ctx, keyOf(a, byte(Role), path[strings.LastIndexByte(path, '/')+1:]), p)
	if err != nil || version == 0 || iam.ARN(a, "role", p.Path, p.Name) != arn {
		return a, nil, err
	}
	return a, p, nil
}
