package s3gw

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/limits/ratelimit"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
)

// Rate bounds what one user or one bucket may ask of a gateway. Zero is no bound.
type Rate struct {
	RequestsPerSecond float64 `toml:"requests-per-second,omitempty"`
	// BytesPerSecond counts bodies, both ways.
	BytesPerSecond float64 `toml:"bytes-per-second,omitempty"`
}

// Rates are the bounds of all users and buckets: one for each of them, and others for
// those that are named. Every gateway counts what it serves itself, so that a cluster
// allows as many times as much as it has gateways.
//
// A user is named by its ARN, that of a session by its role's; everybody without
// credentials together is "anonymous".
type Rates struct {
	User    Rate            `toml:"user,omitempty"`
	Bucket  Rate            `toml:"bucket,omitempty"`
	Users   map[string]Rate `toml:"users,omitempty"`
	Buckets map[string]Rate `toml:"buckets,omitempty"`
}

// check judges a configuration, and says everything that is wrong.
func (r *Rates) check() (wrong []error) {
	if r == nil {
		return nil
	}
	bad := func(name string, rate Rate) {
		for i, v := range []float64{rate.RequestsPerSecond, rate.BytesPerSecond} {
			if v < 0 || math.IsNaN(v) || math.IsInf(v, 0) {
				key := []string{"requests-per-second", "bytes-per-second"}[i]
				wrong = append(wrong, fmt.Errorf("%s: a rate is a number above 0, or 0 for no bound, but %s is %v", name, key, v))
				return
			}
		}
	}
	bad("user", r.User)
	bad("bucket", r.Bucket)
	for name, rate := range r.Users {
		if name != anonymousUser && !strings.HasPrefix(name, "arn:") {
			wrong = append(wrong, fmt.Errorf("users.%q: name a user by its ARN, or all without credentials as anonymous", name))
		}
		bad("users."+name, rate)
	}
	for name, rate := range r.Buckets {
		if _, bucketErr := s3.ParseBucket(name); bucketErr != nil {
			wrong = append(wrong, fmt.Errorf("buckets.%q: no bucket can have this name", name))
		}
		bad("buckets."+name, rate)
	}
	return wrong
}

const anonymousUser = "anonymous"

// newLimiter returns nil if nothing is bounded.
func newLimiter(every Rate, named map[string]Rate) *ratelimit.Limiter {
	if every == (Rate{}) && len(named) == 0 {
		return nil
	}
	exceptions := make(map[string]ratelimit.Rate, len(named))
	for name, rate := range named {
		exceptions[name] = ratelimit.Rate(rate)
	}
	return ratelimit.New(ratelimit.Rate(every), exceptions)
}

// payer is the name by which a sender's requests are counted.
func (c *call) payer() string {
	switch {
	case c.who.Kind == iam.Anonymous:
		return anonymousUser
	case c.who.Role != "":
		return c.who.Role
	}
	return c.who.ARN
}

// limit is a rate, and the name by which it is counted. The zero limit limits nothing.
type limit struct {
	meters *ratelimit.Limiter
	name   string
	kind   string // one of account.Kinds
	rate   ratelimit.Rate
}

// limitsUsual is how many limits a list holds without an allocation.
const limitsUsual = 8

func appendLimits(list []limit, more ...limit) []limit {
	for _, l := range more {
		if l.rate != (ratelimit.Rate{}) {
			list = append(list, l)
		}
	}
	return list
}

// configuredLimit returns that of gateway.toml, without the rates that a stored limit replaces.
func configuredLimit(meters *ratelimit.Limiter, kind, name string, stored limit) limit {
	l := limit{meters: meters, name: name, kind: kind, rate: meters.RateOf(name)}
	if stored.rate.RequestsPerSecond > 0 {
		l.rate.RequestsPerSecond = 0
	}
	if stored.rate.BytesPerSecond > 0 {
		l.rate.BytesPerSecond = 0
	}
	return l
}

// storedLimits returns those of `ashlar limit`. They must not keep the root key from changing them, nor
// delay a standby or its promotion: a standby accepts no change of them.
func (c *call) storedLimits() limitTable {
	if c.s.tenants == nil {
		return nil
	}
	table := *c.s.tenants.limits.table.Load()
	if len(table) == 0 || c.isExempt() {
		return nil
	}
	return table
}

func (c *call) isExempt() bool {
	return c.bucket == "" && c.hasRootKey() && slices.ContainsFunc(exemptSubresources, c.query.Has)
}

var exemptSubresources = []string{
	account.SubresourceLimits, replication.SitePeerSubresource, replication.SiteSubresource, replication.SiteReportSubresource,
}

// senderLimits appends the limits of the sender's access key, user and roles. A session has those of all
// that it came from, so that it is no way around them. The narrowest is first, so that the requests which
// it rejects use up no other.
func (c *call) senderLimits(list []limit, table limitTable) []limit {
	var own limit
	if who := c.who; table != nil && who.Kind != iam.Anonymous {
		key, user := c.auth.AccessKey, who.ID
		if who.Origin != nil && who.Origin.Key != nil {
			key = who.Origin.Key.ID
		}
		if who.Role != "" {
			user = who.HolderID
		}
		own = table[subject{kind: account.KindUser, id: user}]
		list = appendLimits(list, table[subject{account.KindKey, key, user}], own)
		for _, id := range who.RoleIDs {
			own = table[subject{kind: account.KindRole, id: id}]
			list = appendLimits(list, own)
		}
	}
	return appendLimits(list, configuredLimit(c.s.userRates, account.KindUser, c.user, own))
}

func (c *call) bucketLimits(list []limit, table limitTable) []limit {
	var own limit
	if table != nil && c.charged != nil {
		own = table[subject{kind: account.KindBucket, id: c.charged.ID.String()}]
	}
	return appendLimits(list, own, configuredLimit(c.s.bucketRates, account.KindBucket, string(c.bucket), own))
}

// flowLimits appends all limits that count the request's bytes, as they are now.
func (c *call) flowLimits(list []limit) []limit {
	if !c.admitted || c.prepaid {
		return list
	}
	table, payer := c.storedLimits(), c.who.Account.Canonical
	if c.who.Kind == iam.Anonymous && c.charged != nil {
		payer = c.charged.Owner
	}
	return appendLimits(c.bucketLimits(c.senderLimits(list, table), table), table[subject{kind: account.KindAccount, id: payer}])
}

// admitUser counts the request of a sender, and admitBucket that of a bucket: after it
// was authorised, so that nobody uses up what is others'.
func (c *call) admitUser() error {
	c.user = c.payer()
	if err := c.admitAtSite(); err != nil {
		return err
	}
	if err := c.await(c.senderLimits(make([]limit, 0, limitsUsual), c.storedLimits())...); err != nil {
		return err
	}
	return c.admitAccount(c.who.Account.Canonical)
}

func (c *call) admitBucket() error {
	if c.route != nil && c.route.op == opBulkWrite { // its objects count
		return nil
	}
	c.charged = c.chargedBucket()
	if err := c.await(c.bucketLimits(make([]limit, 0, limitsUsual), c.storedLimits())...); err != nil {
		return err
	}
	if err := c.admitOwner(); err != nil {
		return err
	}
	c.admitted = true
	return nil
}
