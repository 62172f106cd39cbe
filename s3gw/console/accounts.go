package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
)

// rowsMax is how much of an account one page shows, asksMax how many questions about it
// are asked at once.
const (
	rowsMax = 50
	asksMax = 8
)

// accountPage shows a part of what an account has.
type accountPage[T any] struct {
	Accounts []*iam.Account
	Account  *iam.Account
	Rows     []T
	// Next is behind which name the next page begins, empty at the end.
	Next string
	// After is the same for this page.
	After string
}

// newAccountPage takes the account that the request names, or the operator's.
func newAccountPage[T any](c *Console, r *http.Request) (*accountPage[T], error) {
	p := &accountPage[T]{Accounts: c.Identities.Accounts(), After: r.URL.Query().Get("after")}
	id := r.URL.Query().Get("account")
	at := slices.IndexFunc(p.Accounts, func(a *iam.Account) bool { return a.ID == id || id == "" && a.Canonical == c.Operator })
	if at < 0 {
		return nil, ashlar.E("console: account", id, ashlar.NotFound, errors.New("there is no such account"))
	}
	p.Account = p.Accounts[at]
	return p, nil
}

// each asks about every row, a few at a time.
func (p *accountPage[T]) each(ask func(*T)) {
	var all sync.WaitGroup
	turns := make(chan struct{}, asksMax)
	for i := range p.Rows {
		turns <- struct{}{}
		all.Go(func() {
			ask(&p.Rows[i])
			<-turns
		})
	}
	all.Wait()
}

// bucket is one with what it holds.
type bucket struct {
	store.Bucket
	Usage store.Usage
	// Error says why the usage is not known.
	Error error
}

func (c *Console) buckets(r *http.Request) (any, error) {
	p, err := newAccountPage[bucket](c, r)
	if err != nil {
		return nil, err
	}
	list, more, err := c.Buckets.ListBuckets(r.Context(), p.Account.Canonical, "", r.URL.Query().Get("after"), rowsMax)
	if err != nil {
		return nil, err
	}
	for _, b := range list {
		p.Rows = append(p.Rows, bucket{Bucket: b})
	}
	if more {
		p.Next = list[len(list)-1].Name
	}
	p.each(func(b *bucket) { b.Usage, b.Error = c.Buckets.BucketUsage(r.Context(), b.Name) })
	return p, nil
}

// Bytes are all that the bucket holds, as its quota counts them.
func (b bucket) Bytes() uint64 {
	return uint64(max(0, b.Usage.Bytes+b.Usage.OtherBytes+b.Usage.PartBytes))
}

// Objects are all versions and delete markers, as the quota counts them.
func (b bucket) Objects() uint64 { return uint64(max(0, b.Usage.Objects+b.Usage.Others)) }

// QuotaPercent is how much of its quota the bucket has used.
func (b bucket) QuotaPercent() uint64 {
	return max(share(b.Bytes(), b.Quota.Bytes), share(b.Objects(), b.Quota.Objects))
}

// user is one with the keys that it has, without their secrets.
type user struct {
	*directory.Principal
	Keys  []key
	Error error
}

type key struct {
	ID      string
	Active  bool
	Created time.Time
}

// Created is when the user was made.
func (u user) Created() time.Time { return time.Unix(0, u.CreatedNs).UTC() }

func (c *Console) users(r *http.Request) (any, error) {
	p, err := newAccountPage[user](c, r)
	if err != nil {
		return nil, err
	}
	list, next, err := c.Identities.List(r.Context(), p.Account, directory.User, "", r.URL.Query().Get("after"), rowsMax)
	if err != nil {
		return nil, err
	}
	p.Next = next
	for _, u := range list {
		p.Rows = append(p.Rows, user{Principal: u})
	}
	p.each(func(u *user) { u.Keys, u.Error = c.keysOf(r.Context(), p.Account, u.Name) })
	return p, nil
}

func (c *Console) keysOf(ctx context.Context, a *iam.Account, name string) (keys []key, err error) {
	ids, found, err := c.Identities.Keys(ctx, a, name)
	for i, k := range found {
		keys = append(keys, key{ids[i], k.Active, time.Unix(0, k.CreatedNs).UTC()})
	}
	return keys, err
}
