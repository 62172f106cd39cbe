package directory

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

//go:generate sh -c "cd ../../.. && protoc --plugin=protoc-gen-go=$(go tool -n protoc-gen-go) --go_out=. --go_opt=paths=source_relative s3gw/iam/directory/tenant.proto"

const (
	rootKeysMax = 10
	overlapMax  = 90 * 24 * time.Hour
	// purgeRows identities of a deleted tenant are removed in one transaction.
	purgeRows = 100
	// purgeKeys ends that transaction early, because a user can have many imported keys.
	purgeKeys = 2000
)

var tenantName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

var errDrawnTwice = ashlar.E("directory: new id", "", ashlar.Busy, errors.New("a random id is already in use"))

func tenantRow(id string) []byte { return append([]byte{row.KindIdentity, 'a'}, id...) }

func tenantNameRow(name string) []byte { return append([]byte{row.KindIdentity, 'A'}, name...) }

// CreateTenant stores a tenant with t's name and limits, and completes t. It returns the secret of
// its root key.
func (d *Directory) CreateTenant(ctx context.Context, t *Tenant) (secret string, err error) {
	switch {
	case !tenantName.MatchString(t.Name):
		return "", invalid("An account's name has up to 63 lowercase letters, digits and hyphens, and begins with a letter.")
	case d.Configured(t.Name) != nil:
		return "", s3.E(s3.EntityAlreadyExists, "The account "+t.Name+" is defined in gateway.toml. Choose another name.")
	}
	t.Format, t.Id, t.CreatedNs = format, fmt.Sprint(1e11+rand.Int64N(9e11)), d.clock().UnixNano()
	err = d.change(ctx, func(ch *change) error {
		if there, err := ch.read(tenantNameRow(t.Name), &Tenant{}); err != nil || there {
			return cmp.Or[error](err, s3.E(s3.EntityAlreadyExists, "The account "+t.Name+" already exists. If its root key is lost, run `ashlar account rotate-key`."))
		}
		if there, err := ch.read(tenantRow(t.Id), &Tenant{}); err != nil || there || d.Static.AccountByID(t.Id) != nil {
			return cmp.Or[error](err, errDrawnTwice)
		}
		t.RootKeys = nil
		if secret, err = ch.addRootKey(t); err != nil {
			return err
		}
		t.audit(ch.options.audit)
		ch.count(row.CreationsKey(t.Id), 1)
		return errors.Join(ch.put(tenantRow(t.Id), t), ch.put(tenantNameRow(t.Name), &Tenant{Format: format, Id: t.Id}))
	})
	return secret, err
}

// audit adds the id to the change's record, because a name can be used again.
func (t *Tenant) audit(change *audit.Change) {
	change.Amend(func(r *audit.Record) {
		r.Resource = t.Name
		r.Set("AccountId", t.Id)
	})
}

// addRootKey stores an access key without a user, which older releases treat as unknown.
func (ch *change) addRootKey(t *Tenant) (secret string, err error) {
	id, raw := newAccessKey(), sse.NewKey()
	if there, err := ch.read(accessKeyRow(id), &AccessKey{}); err != nil || there {
		return "", cmp.Or[error](err, errDrawnTwice)
	}
	k := &AccessKey{Format: format, Active: true, CreatedNs: ch.d.clock().UnixNano()}
	if k.Account, err = hex.DecodeString(account.CanonicalOf(t.Id)); err != nil {
		return "", err
	}
	if k.Secret, err = ch.d.seal(ch.ctx, raw, id); err != nil {
		return "", err
	}
	ch.options.audit.Note("AccessKeyId", id)
	t.RootKeys = append(t.RootKeys, id)
	return secretText(raw), ch.put(accessKeyRow(id), k)
}

func (ch *change) deleteRootKey(t *Tenant, id string) error {
	return ch.deleteKey(t.Account(), iam.RootOf(t.Account()).ARN, id)
}

// FindTenant returns the tenant with a name or id. Only an id finds one that was deleted.
func (d *Directory) FindTenant(ctx context.Context, name string) (*Tenant, error) {
	return (&change{d: d, ctx: ctx}).tenant(name)
}

func (ch *change) tenant(name string) (t *Tenant, err error) {
	t, there := &Tenant{Id: name}, account.IsID(name)
	if tenantName.MatchString(name) {
		there, err = ch.read(tenantNameRow(name), t)
	}
	if there {
		there, err = ch.read(tenantRow(t.Id), t)
	}
	switch {
	case err != nil:
		return nil, err
	case there && ch.d.tenantID(account.CanonicalOf(t.Id)) != "":
		return t, nil
	case there || ch.d.Configured(name) != nil:
		return nil, invalid("The account %q is defined in gateway.toml: change it there.", name)
	}
	return nil, s3.E(s3.NoSuchEntity, fmt.Sprintf("There is no account %.70q. `ashlar account list` shows them.", name))
}

// alterTenant changes a tenant whose state is latest or an earlier one.
func (d *Directory) alterTenant(ctx context.Context, options commitOptions, name string, latest Tenant_State, fn func(*change, *Tenant) error) (t *Tenant, err error) {
	err = d.changeWith(ctx, options, func(ch *change) error {
		if t, err = ch.tenant(name); err != nil {
			return err
		}
		t.audit(ch.options.audit)
		if t.State > latest {
			return s3.E(s3.NoSuchEntity, "The account "+name+" was deleted.")
		}
		if err := fn(ch, t); err != nil {
			return err
		}
		return ch.put(tenantRow(t.Id), t)
	})
	return t, err
}

// LimitTenant lets set change the limits of a tenant. It may run again.
func (d *Directory) LimitTenant(ctx context.Context, name string, set func(*Tenant) error) (*Tenant, error) {
	return d.alterTenant(ctx, d.forRequest(), name, Tenant_SUSPENDED, func(_ *change, t *Tenant) error { return set(t) })
}

// SuspendTenant suspends or resumes a tenant. Both work in a full cluster, where it may have to
// stop writing or to delete.
func (d *Directory) SuspendTenant(ctx context.Context, name string, suspend bool) (*Tenant, error) {
	return d.alterTenant(ctx, d.forRequest().asRemoval(), name, Tenant_SUSPENDED, func(_ *change, t *Tenant) error {
		t.State = Tenant_ACTIVE
		if suspend {
			t.State = Tenant_SUSPENDED
		}
		return nil
	})
}

// RotateRootKey gives a tenant a new root key. All earlier ones expire within overlap, so a call
// whose response was lost can be repeated without cutting off the key in use.
func (d *Directory) RotateRootKey(ctx context.Context, name string, overlap time.Duration) (t *Tenant, secret string, err error) {
	if overlap < 0 || overlap > overlapMax {
		return nil, "", invalid("The overlap must be between 0 and 90 days.")
	}
	t, err = d.alterTenant(ctx, d.forRequest(), name, Tenant_SUSPENDED, func(ch *change, t *Tenant) (err error) {
		now, earlier := d.clock(), t.RootKeys
		end := now.Add(overlap).Unix()
		t.RootKeys = nil
		for _, id := range earlier {
			k := &AccessKey{}
			there, err := ch.read(accessKeyRow(id), k)
			if k.ExpiresS = min(cmp.Or(k.ExpiresS, end), end); there && k.ExpiresS > now.Unix() {
				t.RootKeys, err = append(t.RootKeys, id), ch.put(accessKeyRow(id), k)
			} else if err == nil {
				err = ch.deleteRootKey(t, id)
			}
			if err != nil {
				return err
			}
		}
		if len(t.RootKeys) >= rootKeysMax {
			return s3.E(s3.LimitExceeded, fmt.Sprintf("The account has %d valid root keys. Rotate without an overlap.", rootKeysMax))
		}
		secret, err = ch.addRootKey(t)
		return err
	})
	return t, secret, err
}

// DeleteTenant deletes a tenant and its identities, unless checkEmpty returns an error for its
// canonical id. A call that was interrupted can be repeated.
func (d *Directory) DeleteTenant(ctx context.Context, name string, checkEmpty func(ctx context.Context, owner string) error) (*Tenant, error) {
	options := d.forRequest().asRemoval()
	t, err := d.alterTenant(ctx, options, name, Tenant_DELETING, func(ch *change, t *Tenant) error {
		key := row.CreationsKey(t.Id)
		creations, err := d.row(ch.ctx, key)
		if err != nil {
			return err
		}
		if creations != nil {
			ch.txn.Conds = append(ch.txn.Conds, meta.Cond{Key: key, Kind: meta.CondVersion, Version: creations.Version})
			ch.drop(key)
		}
		for _, id := range t.RootKeys {
			if err := ch.deleteRootKey(t, id); err != nil {
				return err
			}
		}
		t.State, t.RootKeys = Tenant_DELETING, nil
		return checkEmpty(ch.ctx, account.CanonicalOf(t.Id))
	})
	if meta.IgnoreUnsaved(err) != nil {
		return nil, err
	}
	if err := d.purgeAll(ctx, options, t.Account(), func(*change) error { return nil }); err != nil {
		return nil, err
	}
	return d.alterTenant(ctx, options, t.Id, Tenant_DELETING, func(ch *change, t *Tenant) error {
		t.State = Tenant_DELETED
		ch.drop(tenantNameRow(t.Name))
		return nil
	})
}

// purgeAll deletes the identities of an account. Each transaction starts with begin.
func (d *Directory) purgeAll(ctx context.Context, options commitOptions, a *iam.Account, begin func(*change) error) error {
	for _, sort := range []byte{byte(User), byte(Group), byte(Role), sortPolicy, sortProvider, sortCounter} {
		if err := d.purge(ctx, options, a, under(a, sort), begin); err != nil {
			return err
		}
	}
	return nil
}

// purge deletes the rows under a prefix, and the access keys of the users among them.
func (d *Directory) purge(ctx context.Context, options commitOptions, a *iam.Account, prefix []byte, begin func(*change) error) (err error) {
	for page := (meta.ScanPage{Next: prefix}); page.Next != nil && err == nil; {
		req := meta.ScanRequest{Start: page.Next, End: row.Successor(prefix), Limit: purgeRows}
		err = d.changeWith(ctx, options, func(ch *change) (err error) {
			if err := begin(ch); err != nil {
				return err
			}
			page, err = d.scan(ch.ctx, req)
			for _, r := range page.Rows {
				if len(ch.txn.Puts) >= purgeKeys {
					page.Next = r.Key
					break
				}
				var user Principal
				if r.Key[1] == byte(User) {
					err = cmp.Or(err, decode(&r, &user))
					ch.noteRead(r.Key, &user)
				}
				for _, id := range user.Keys {
					deleteErr := ch.deleteKey(a, iam.ARN(a, "user", user.Path, user.Name), id)
					err = cmp.Or(err, deleteErr)
				}
				// The id of a key that was deleted meanwhile may belong to another account now.
				ch.txn.Conds = append(ch.txn.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
				ch.drop(r.Key)
			}
			return err
		})
		err = meta.IgnoreUnsaved(err)
	}
	return err
}
