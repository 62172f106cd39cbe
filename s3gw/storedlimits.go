package s3gw

import (
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/limits/ratelimit"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// The rate limits that the operator sets at run time: the requests for them, and the gateway's copy.

const (
	// limitsEvery is how often a gateway reads the limits.
	limitsEvery = time.Second
	// A limit on requests per second is between these, where the limiter is accurate.
	requestRateMin, requestRateMax = 0.001, 1e7
	// byteRateMin rejects a number whose unit was forgotten.
	byteRateMin = 1000
)

// subject is what a stored limit applies to; see directory.RateLimit.
type subject struct{ kind, id, holder string }

type limitTable map[subject]limit

// storedLimits is the copy. It stays in force while the metadata cannot be read.
type storedLimits struct {
	rates  directory.Rates
	meters *ratelimit.Limiter
	log    *slog.Logger
	table  atomic.Pointer[limitTable]
	// refreshing keeps an older table from replacing a newer one.
	refreshing sync.Mutex
	failure    atomic.Pointer[limitsFailure] // nil after a successful read
}

// limitsFailure is the first of the reads that have failed in a row.
type limitsFailure struct {
	since time.Time
	err   error
}

func newStoredLimits(users *directory.Directory, backend *store.Store, log *slog.Logger) *storedLimits {
	bucket := func(ctx context.Context, name string) (id, owner string, err error) {
		if _, err := s3.ParseBucket(name); err != nil {
			return "", "", nil
		}
		a, err := backend.Access(ctx, name)
		switch {
		case err == nil:
			return a.ID.String(), a.Owner, nil
		case s3.Classify(err).Code == s3.NoSuchBucket:
			return "", "", nil
		}
		return "", "", err
	}
	s := &storedLimits{rates: directory.Rates{Directory: users, Bucket: bucket}, meters: ratelimit.New(ratelimit.Rate{}, nil), log: log}
	s.table.Store(&limitTable{})
	return s
}

// follow refreshes the copy until ctx ends.
func (s *storedLimits) follow(ctx context.Context) {
	for {
		s.note(ctx, s.refresh(ctx))
		if ashlar.Sleep(ctx, ashlar.PollPause(ctx, limitsEvery)) != nil {
			return
		}
	}
}

// note takes the result of a read.
func (s *storedLimits) note(ctx context.Context, err error) {
	if err == nil {
		s.failure.Store(nil)
	} else if ctx.Err() == nil && s.failure.CompareAndSwap(nil, &limitsFailure{time.Now(), err}) {
		s.log.Warn("the rate limits cannot be read, so those that this gateway knows stay in force", "error", err)
	}
}

// problem says why the limits could not be read for a minute, or is empty.
func (s *storedLimits) problem() string {
	if f := s.failure.Load(); f != nil && time.Since(f.since) >= time.Minute {
		return f.err.Error()
	}
	return ""
}

func (s *storedLimits) refresh(ctx context.Context) error {
	s.refreshing.Lock()
	defer s.refreshing.Unlock()
	all, err := s.rates.Stored(ctx)
	if err != nil {
		return err
	}
	table := make(limitTable, len(all))
	for _, l := range all {
		rate := ratelimit.Rate{RequestsPerSecond: l.RequestsPerSecond, BytesPerSecond: float64(l.BytesPerSecond)}
		table[subject{l.Kind, l.Id, l.Holder}] = limit{meters: s.meters, name: l.Id + l.Holder, kind: l.Kind, rate: rate}
	}
	s.table.Store(&table)
	return nil
}

func listLimits(c *call) error {
	if err := c.checkAccountRequest(); err != nil {
		return err
	}
	return c.respondWithLines(func(l *lines) error {
		all, err := c.s.tenants.limits.rates.List(c.ctx)
		for i := 0; i < len(all) && err == nil; i++ {
			err = l.Line(account.Line[account.Limit]{Item: &all[i]})
		}
		if err != nil {
			return err
		}
		return l.Line(account.Line[account.Limit]{End: true})
	})
}

func setLimit(c *call) error {
	if err := c.checkAccountRequest(account.ParameterName, account.ParameterRate, account.ParameterByteRate); err != nil {
		return err
	}
	requests, errRequests := c.requestRate()
	bytes, errBytes := c.byteRate()
	if err := cmp.Or(errRequests, errBytes); err != nil {
		return err
	}
	limits := c.s.tenants.limits
	rates := limits.rates
	rates.Directory = rates.Directory.Audited(c.change)
	changed, err := rates.Set(c.ctx, c.query.Value(account.SubresourceLimits), c.query.Value(account.ParameterName), requests, bytes)
	if err != nil {
		return err
	}
	_ = limits.refresh(c.ctx) // follow repeats it
	return c.sendUncached(changed)
}

// requestRate returns nil if the request names none.
func (c *call) requestRate() (*float64, error) {
	text, given := c.query.Get(account.ParameterRate)
	if !given {
		return nil, nil
	}
	rate, err := strconv.ParseFloat(text, 64)
	if err != nil || rate != 0 && !(rate >= requestRateMin && rate <= requestRateMax) {
		return nil, invalidArgument(account.ParameterRate, text, "A rate is between 0.001 and 10,000,000 requests per second, or 0 for no limit.")
	}
	return &rate, nil
}

// byteRate returns nil if the request names none.
func (c *call) byteRate() (*int64, error) {
	text, given := c.query.Get(account.ParameterByteRate)
	if !given {
		return nil, nil
	}
	rate, err := strconv.ParseInt(text, 10, 64)
	if err != nil || rate != 0 && rate < byteRateMin {
		return nil, invalidArgument(account.ParameterByteRate, text, "A rate is at least 1,000 bytes per second, or 0 for no limit. Is a unit missing, as in 20MB?")
	}
	return &rate, nil
}
