package s3gw

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"

	"ashlar/s3gw/account"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/limits/usage"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// tenancy applies the limits of accounts that were created at run time, and counts the usage of all.
// It is nil unless the gateway has a store and a directory.
type tenancy struct {
	users  *directory.Directory
	meter  *usage.Meter
	limits *storedLimits
}

// newTenancy must be called before the backend is used.
func newTenancy(users *directory.Directory, backend *store.Store, o *Options) *tenancy {
	if users == nil || backend == nil {
		return nil
	}
	t := &tenancy{users: users, limits: newStoredLimits(users, backend, o.Log)}
	t.meter = usage.New(usage.Config{Runner: backend.Jobs(), SizeOf: backend.SizesOf, Describe: t.describe, ID: t.idOf, RecordFormats: o.recordFormats})
	backend.SetMeter(t.meter)
	if o.Metrics != nil {
		o.Metrics.MustRegister(t.meter.Collector())
	}
	return t
}

func (t *tenancy) run(ctx context.Context) {
	if t == nil {
		return
	}
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { t.limits.follow(ctx) })
	t.meter.Run(ctx)
}

// tenant returns nil for an account that is none.
func (t *tenancy) tenant(ctx context.Context, canonical string) (*directory.Tenant, error) {
	if t == nil {
		return nil, nil
	}
	return t.users.Tenant(ctx, canonical)
}

func (t *tenancy) isSuspended(ctx context.Context, canonical string) (bool, error) {
	found, err := t.tenant(ctx, canonical)
	return found.GetState() != directory.Tenant_ACTIVE, err
}

// idOf needs no read, so policies that name the account hold while the metadata is unavailable.
func (t *tenancy) idOf(canonical string) string {
	if a := t.users.Static.Account(canonical); a != nil {
		return a.ID
	}
	return cmp.Or(account.IDOf(canonical), canonical)
}

func (t *tenancy) describe(ctx context.Context, canonical string) (account.Info, error) {
	if a := t.users.Static.Account(canonical); a != nil {
		return account.Info{ID: a.ID, Name: a.Name}, nil
	}
	found, err := t.tenant(ctx, canonical)
	return account.Info{ID: cmp.Or(found.GetId(), canonical), Name: found.GetName(), MaxBytes: found.GetMaxBytes()}, err
}

// checkOwner closes the buckets of a suspended account to everybody.
func (c *call) checkOwner(a *access) error {
	t, err := c.s.tenants.tenant(c.ctx, a.Owner)
	if t.GetState() != directory.Tenant_ACTIVE {
		return s3.E(s3.AccessDenied, "All access to this bucket has been disabled.")
	}
	return err
}

// admitAccount counts the request against an account's rate.
func (c *call) admitAccount(canonical string) error {
	t, err := c.s.tenants.tenant(c.ctx, canonical)
	if err != nil {
		return err
	}
	l := c.storedLimits()[subject{kind: account.KindAccount, id: canonical}]
	if t != nil { // its own row has its request rate
		l.meters, l.name, l.kind, l.rate.RequestsPerSecond = c.s.tenants.limits.meters, canonical, account.KindAccount, t.RequestsPerSecond
	}
	return c.await(l)
}

// admitOwner counts an anonymous request against the account that allows it.
func (c *call) admitOwner() error {
	a := c.charged
	if a == nil || c.who.Kind != iam.Anonymous {
		return nil
	}
	if err := c.checkOwner(a); err != nil { // a website's redirects need no permission
		return err
	}
	return c.admitAccount(a.Owner)
}

// chargedBucket returns the bucket of an authorized request. Two operations get that far without
// the consent of its owner, who must not pay for strangers.
func (c *call) chargedBucket() *access {
	a := c.known[c.bucket]
	if a != nil && a.Owner != c.who.Account.Canonical && (c.route.op == "CreateBucket" || c.route.op == "DeleteObjects") {
		return nil
	}
	return a
}

// countUsage counts a finished request for its bucket if that allowed it, or else for its sender.
func (c *call) countUsage() {
	switch t := c.s.tenants; {
	case t == nil || c.who == nil:
	case c.admitted && c.chargedBucket() != nil:
		a := c.chargedBucket()
		t.meter.Count(a.Owner, a.Name, c.received.bytes.Load(), c.bytesOut)
	case c.who.Kind != iam.Anonymous:
		t.meter.Count(c.who.Account.Canonical, "", c.received.bytes.Load(), c.bytesOut)
	}
}

// mayNotify reports whether the request's bucket may send events to a target. All accounts share
// its queue and its receiver, so a tenant needs the administrator's consent.
func (c *call) mayNotify(target string) (bool, error) {
	a, err := c.access(c.bucket)
	if err != nil {
		return false, err
	}
	t, err := c.s.tenants.tenant(c.ctx, a.Owner)
	return t == nil || slices.Contains(t.NotifyTargets, target), err
}

// unlimitedBytes is the free space that a tenant without a quota is told.
const unlimitedBytes = 1 << 60

// capacityOf returns the cluster's used and total bytes, but a tenant's own if any account is one.
func (c *call) capacityOf(accounts ...string) (used, total uint64, err error) {
	for _, canonical := range accounts {
		if t, err := c.s.tenants.tenant(c.ctx, canonical); err != nil {
			return 0, 0, err
		} else if t != nil {
			held, err := c.s.tenants.meter.Total(c.ctx, canonical)
			return uint64(max(held, 0)), uint64(cmp.Or(t.MaxBytes, unlimitedBytes)), err
		}
	}
	return c.s.capacity.read(c.ctx)
}

// Line keeps an account from learning who owns a bucket by the record of a request that it was denied.
func (l auditLines) Line(v any) error {
	if line, isRecord := v.(json.RawMessage); isRecord && l.c.who.Account.Canonical != l.c.s.operator {
		var r audit.Record
		if err := json.Unmarshal(line, &r); err != nil {
			return err
		}
		if r.Failed() && r.Owner != l.c.who.Account.ID {
			v = json.RawMessage(bytes.Replace(line, []byte(`,"owner":"`+r.Owner+`"`), nil, 1))
		}
	}
	return l.lines.Line(v)
}
