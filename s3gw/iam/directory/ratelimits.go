package directory

// The operator's rate limits are in one row, which each gateway keeps in memory. So they cost a request no
// read, reach transfers that have begun, and cover root keys, which have no row. Nothing that an account
// can write has them. A limit names its subject by id, and is left behind without effect when that is deleted.

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store/row"
)

//go:generate sh -c "cd ../../.. && protoc --plugin=protoc-gen-go=$(go tool -n protoc-gen-go) --go_out=. --go_opt=paths=source_relative s3gw/iam/directory/ratelimit.proto"

// rateLimitsMax bounds the row, which every gateway reads every second.
const rateLimitsMax = 1000

func rateLimitsRow() []byte { return []byte{row.KindIdentity, sortRateLimits, 0} }

// Rates reads and changes the rate limits.
type Rates struct {
	Directory *Directory
	// Bucket returns the id of a bucket and its owner's canonical one, or an empty id if there is none.
	Bucket func(ctx context.Context, name string) (id, owner string, err error)
}

// Stored returns the row's limits, also those whose subject was deleted. It reads nothing in a cluster that
// has never had one.
func (r Rates) Stored(ctx context.Context) ([]*RateLimit, error) {
	d, all := r.Directory, &RateLimits{}
	if d.recordFormats != nil && !storesRateLimits(d.newestMap()) {
		return nil, nil
	}
	_, err := d.get(ctx, rateLimitsRow(), all)
	return all.Limits, err
}

func storesRateLimits(m *topology.Map) bool {
	return m != nil && m.Stored&topology.StoresRateLimits != 0
}

// List returns the limits whose subjects exist, with their present names.
func (r Rates) List(ctx context.Context) ([]account.Limit, error) {
	all := &RateLimits{}
	if _, err := r.Directory.get(ctx, rateLimitsRow(), all); err != nil {
		return nil, err
	}
	for t, err := range r.Directory.Tenants(ctx) {
		if err != nil {
			return nil, err
		}
		if t.RequestsPerSecond == 0 {
			continue
		}
		l := all.take(accountSubject(t.Account()))
		l.RequestsPerSecond, all.Limits = t.RequestsPerSecond, append(all.Limits, l)
	}
	var list []account.Limit
	subjects := r.newSubjects()
	for _, l := range all.Limits {
		shown, exists, err := subjects.describe(ctx, l)
		if err != nil {
			return nil, err
		}
		if exists {
			list = append(list, shown)
		}
	}
	return list, nil
}

// take removes the limit of a subject, and returns the subject with its rates.
func (all *RateLimits) take(subject *RateLimit) *RateLimit {
	l := &RateLimit{Kind: subject.Kind, Id: subject.Id, Holder: subject.Holder, Account: subject.Account, Name: subject.Name}
	at := slices.IndexFunc(all.Limits, func(old *RateLimit) bool { return old.Kind == l.Kind && old.Id == l.Id && old.Holder == l.Holder })
	if at >= 0 {
		l.RequestsPerSecond, l.BytesPerSecond = all.Limits[at].RequestsPerSecond, all.Limits[at].BytesPerSecond
		all.Limits = slices.Delete(all.Limits, at, at+1)
	}
	return l
}

// Set changes the rates that are not nil. It works in a full cluster, where a writer may have to be slowed.
func (r Rates) Set(ctx context.Context, kind, name string, requests *float64, bytes *int64) (shown account.Limit, err error) {
	d := r.Directory
	subject, owner, err := r.find(ctx, kind, name)
	if err != nil {
		return shown, err
	}
	err = d.changeWith(ctx, d.forRequest().asRemoval(), func(ch *change) error {
		ch.options.audit.Amend(func(record *audit.Record) { record.Resource = name })
		all := &RateLimits{Format: format}
		if _, err := ch.read(rateLimitsRow(), all); err != nil {
			return err
		}
		before := len(all.Limits)
		l := all.take(subject)
		l.BytesPerSecond, l.RequestsPerSecond = *cmp.Or(bytes, &l.BytesPerSecond), *cmp.Or(requests, &l.RequestsPerSecond)
		shown = l.shown(l.Name, owner)
		if id := d.tenantID(l.Id); l.Kind == account.KindAccount && id != "" {
			l.RequestsPerSecond = 0
			if shown.RequestsPerSecond, err = ch.setTenantRate(id, requests); err != nil {
				return err
			}
		}
		switch {
		case l.RequestsPerSecond != 0 || l.BytesPerSecond != 0:
			if err := r.prepareToAdd(ch.ctx, all); err != nil {
				return err
			}
			all.Limits = append(all.Limits, l)
		case len(all.Limits) == before: // it had none either
			return nil
		}
		return ch.put(rateLimitsRow(), all)
	})
	return shown, err
}

// setTenantRate returns the request rate in a tenant's row, after changing it unless rate is nil.
func (ch *change) setTenantRate(id string, rate *float64) (float64, error) {
	t, err := ch.tenant(id)
	if err != nil || rate == nil {
		return t.GetRequestsPerSecond(), err
	}
	t.RequestsPerSecond = *rate
	return *rate, ch.put(tenantRow(id), t)
}

// prepareToAdd rules out gateways that would ignore a limit. If the row is full, it drops the limits of what was deleted.
func (r Rates) prepareToAdd(ctx context.Context, all *RateLimits) error {
	d := r.Directory
	if d.maps != nil && !d.maps().Supports(topology.Level7) && !storesRateLimits(d.maps()) {
		return s3.E(s3.InvalidRequest, "This limit needs feature level 7, because older gateways would ignore it. "+
			"Complete the upgrade, and start what is offline: `ashlar status` names those services.")
	}
	if len(all.Limits) >= rateLimitsMax {
		var kept []*RateLimit
		subjects := r.newSubjects()
		for _, l := range all.Limits {
			_, exists, err := subjects.describe(ctx, l)
			if err != nil {
				return err
			}
			if exists {
				kept = append(kept, l)
			}
		}
		all.Limits = kept
	}
	if len(all.Limits) >= rateLimitsMax {
		return s3.E(s3.LimitExceeded, fmt.Sprintf("The cluster has %d rate limits, which is the maximum. "+
			"Remove one, or give all users or buckets a default under [rates] in gateway.toml.", rateLimitsMax))
	}
	if d.recordFormats == nil {
		return nil
	}
	return d.recordFormats(ctx, topology.StoresRateLimits) // the commit leaves that out if the level has just dropped
}
