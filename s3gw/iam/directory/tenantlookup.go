package directory

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// errSuspended is an unknown key for all callers, and tells a client the cause.
var errSuspended = errors.Join(sigv4.ErrUnknownKey, s3.E(s3.AccessDenied, "The account is suspended. Ask the administrator of the cluster."))

// Account returns the tenant as policies and ACLs name it.
func (t *Tenant) Account() *iam.Account {
	return &iam.Account{ID: t.Id, Canonical: account.CanonicalOf(t.Id), Name: t.Name}
}

// tenantID is empty for a configured account, which takes precedence.
func (d *Directory) tenantID(canonical string) string {
	if d.Static.Account(canonical) != nil {
		return ""
	}
	return account.IDOf(canonical)
}

// readTenant treats a missing row as a deleted tenant.
func (r identityReader) readTenant(ctx context.Context, id string) (*Tenant, error) {
	t := &Tenant{Id: id, State: Tenant_DELETED}
	_, err := r.get(ctx, tenantRow(id), t)
	return t, err
}

// Tenant returns the tenant with a canonical id, as it was at most CacheFor ago. It must not be
// changed. For any other account the result is nil, without a read.
func (d *Directory) Tenant(ctx context.Context, canonical string) (t *Tenant, err error) {
	id := d.tenantID(canonical)
	if id == "" {
		return nil, nil
	}
	name := "tenant " + id // shares the caches of access keys, which have no spaces
	cached, ok := d.unchanged.Get(ctx, name)
	if !ok {
		cached, err = d.cache.get(ctx, d.clock, name, func(ctx context.Context) (loaded sigv4.Credential, _ time.Time, err error) {
			from := d.unchanged.Begin()
			if loaded.Holder, err = d.trackingReader(&from).readTenant(ctx, id); err == nil {
				d.unchanged.Put(name, loaded, from)
			}
			return loaded, time.Time{}, err
		})
	}
	if err != nil {
		return nil, err
	}
	return cached.Holder.(*Tenant), nil
}

// activeByID reads the account with the id in an ARN. It is nil if there is none, or a suspended one.
func (d *Directory) activeByID(ctx context.Context, id string) (*iam.Account, error) {
	if a := d.Static.AccountByID(id); a != nil || !account.IsID(id) {
		return a, nil
	}
	if a := d.Static.Account(account.CanonicalOf(id)); a != nil {
		return a, nil
	}
	t, err := d.untrackedReader().readTenant(ctx, id)
	if err != nil || t.State != Tenant_ACTIVE {
		return nil, err
	}
	return t.Account(), nil
}

// Account returns the account of a canonical id, nil if there is none or it cannot be read.
func (d *Directory) Account(canonical string) *iam.Account {
	if t, _ := d.Tenant(context.Background(), canonical); t != nil && t.State < Tenant_DELETING {
		return t.Account()
	}
	return d.Static.Account(canonical)
}

// AccountByID is Account for an id as it stands in ARNs.
func (d *Directory) AccountByID(id string) *iam.Account {
	if a := d.Static.AccountByID(id); a != nil {
		return a
	}
	return d.Account(account.CanonicalOf(id))
}

// Accounts lists the configured accounts, and then the tenants that can be read.
func (d *Directory) Accounts() []*iam.Account {
	return d.FirstAccounts(context.Background(), math.MaxInt)
}

// FirstAccounts is Accounts with at most limit tenants.
func (d *Directory) FirstAccounts(ctx context.Context, limit int) []*iam.Account {
	list, tenants := d.Static.Accounts(), 0
	for t, err := range d.Tenants(ctx) {
		if err != nil || tenants == limit {
			break
		}
		list, tenants = append(list, t.Account()), tenants+1
	}
	return list
}

// Tenants yields those that are not deleted, by id.
func (d *Directory) Tenants(ctx context.Context) iter.Seq2[*Tenant, error] {
	return func(yield func(*Tenant, error) bool) {
		err := d.pages(ctx, tenantRow(""), nil, func(r *meta.Row) (bool, error) {
			t := &Tenant{}
			err := decode(r, t)
			return err == nil && (t.State == Tenant_DELETED || yield(t, nil)), err
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// TenantsByName yields up to limit tenants whose names follow after. Unless contains is empty, it is a part
// of their names, in any case, or the id of the only one.
func (d *Directory) TenantsByName(ctx context.Context, after, contains string, limit int) iter.Seq2[*Tenant, error] {
	return func(yield func(*Tenant, error) bool) {
		left, part := limit, strings.ToLower(contains)
		offer := func(id string) (more bool, err error) {
			t, err := d.untrackedReader().readTenant(ctx, id)
			if err != nil || t.State == Tenant_DELETED || t.Name <= after {
				return err == nil, err
			}
			left--
			return yield(t, nil) && left > 0, nil
		}
		more, err := true, error(nil)
		if account.IsID(contains) {
			more, err = offer(contains)
		}
		if more && left == limit {
			prefix := tenantNameRow("")
			// No name is so long, and a key has a limit.
			err = d.pages(ctx, prefix, tenantNameRow(after[:min(len(after), 255)]), func(r *meta.Row) (bool, error) {
				if !strings.Contains(string(r.Key[len(prefix):]), part) {
					return true, nil
				}
				named := &Tenant{}
				if err := decode(r, named); err != nil {
					return false, err
				}
				return offer(named.Id)
			})
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// Configured returns the account of gateway.toml with a name or id, or nil.
func (d *Directory) Configured(name string) *iam.Account {
	list := d.Static.Accounts()
	if at := slices.IndexFunc(list, func(a *iam.Account) bool { return a.ID == name || a.Name == name }); at >= 0 {
		return list[at]
	}
	return nil
}
