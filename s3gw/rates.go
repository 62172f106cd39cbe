package s3gw

import (
	"fmt"
	"math"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/limits/ratelimit"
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

// admitUser counts the request of a sender, and admitBucket that of a bucket: after it
// was authorised, so that nobody uses up what is others'.
func (c *call) admitUser() error {
	c.user = c.payer()
	if err := c.admitAtSite(); err != nil {
		return err
	}
	if err := c.await(c.s.userRates, c.user, c.s.userRates.RateOf(c.user), "user's"); err != nil {
		return err
	}
	return c.admitAccount(c.who.Account.Canonical)
}

func (c *call) admitBucket() error {
	if c.route != nil && c.route.op == opBulkWrite { // its objects count
		return nil
	}
	rate := c.s.bucketRates.RateOf(string(c.bucket))
	if err := c.await(c.s.bucketRates, string(c.bucket), rate, "bucket's"); err != nil {
		return err
	}
	if err := c.admitOwner(); err != nil {
		return err
	}
	c.admitted = true
	c.limitFlow(c.s.userRates.RateOf(c.user))
	c.limitFlow(rate)
	return nil
}
