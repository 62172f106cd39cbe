package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/internal/parallel"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// rowsMax is how many buckets or users one page shows. asksMax is how many requests for their details run
// at once.
const (
	rowsMax = 50
	asksMax = 8
)

// choicesMax is how many accounts a page offers in a list. With more, the operator types a name or id.
const choicesMax = 100

// accountPage shows a part of what an account has.
type accountPage[T any] struct {
	// Accounts has all that the visitor may choose from, unless there are too many.
	Accounts []*iam.Account
	Account  *iam.Account
	Rows     []T
	// Filter is a part of the names in Rows.
	Filter string
	// Next is the name after which the next page begins. It is empty on the last page.
	Next string
	// Own is the visitor's account.
	Own bool
	// Error says why there is no list.
	Error error
	// complete says that the visitor sees everything, as an operator.
	complete bool
}

var errNoAccount = &failure{status: http.StatusNotFound, message: "There is no such account."}

// oversees returns why the visitor may not see a page for all accounts.
func (v *visit) oversees(path string) error {
	if !v.operator {
		return errNotOperator
	}
	for _, d := range discloses[path] {
		if v.decide(v.id, v.r, d.action, d.resource(v.id)) == policy.Deny {
			return denied("A policy denies you " + d.action + ", and that denial covers this page too.")
		}
	}
	return nil
}

// newAccountPage takes the account that the request names, or the visitor's.
func newAccountPage[T any](v *visit, path string) (*accountPage[T], error) {
	id := v.query.Get("account")
	if err := v.oversees(path); err != nil {
		if v.Gateway == nil || id != "" && id != v.id.Account.ID {
			return nil, err
		}
		return &accountPage[T]{Account: v.id.Account, Own: true}, nil
	}
	p := &accountPage[T]{complete: true}
	var err error
	if p.Account, p.Accounts, err = v.chooseAccount(strings.TrimSpace(id)); err != nil {
		return nil, err
	}
	p.Own = p.Account.Canonical == v.Operator
	return p, nil
}

// chooseAccount returns the account with an id or name, or without one the operator's. It also returns
// all accounts, or more than choicesMax of them.
func (v *visit) chooseAccount(name string) (chosen *iam.Account, choices []*iam.Account, err error) {
	choices = v.Identities.FirstAccounts(v.r.Context(), choicesMax+1)
	at := slices.IndexFunc(choices, func(a *iam.Account) bool { return a.ID == name || name == "" && a.Canonical == v.Operator })
	if at >= 0 {
		return choices[at], choices, nil
	}
	t, err := v.Identities.FindTenant(v.r.Context(), name)
	if err == nil && t.State != directory.Tenant_DELETED {
		return t.Account(), choices, nil
	}
	if err != nil && !hasCode(err, s3.NoSuchEntity) && !hasCode(err, s3.ValidationError) { // the latter is a configured one
		return nil, nil, err
	}
	if at = slices.IndexFunc(choices, func(a *iam.Account) bool { return a.Name == name }); at < 0 {
		return nil, nil, errNoAccount
	}
	return choices[at], choices, nil
}

// TooManyAccounts reports whether the page asks for an account's name instead of offering a list.
func (p *accountPage[T]) TooManyAccounts() bool { return len(p.Accounts) > choicesMax }

// each fetches the details of every row, a few at a time.
func (p *accountPage[T]) each(ask func(*T)) {
	parallel.Each(asksMax, slices.All(p.Rows), func(i int, _ T) { ask(&p.Rows[i]) })
}

// bucket is a bucket with its usage.
type bucket struct {
	store.Bucket
	Usage store.Usage
	// Hidden says that the visitor sees only the name and the date.
	Hidden bool
	// Error says why the usage is not known.
	Error error
}

// bucketsPage lists the buckets of an account.
type bucketsPage struct {
	*accountPage[bucket]
	// Quota is nil if the visitor may not see the account's.
	Quota *tenant
	// Folders are those that the visitor's policies name.
	Folders []policy.Folder
}

func (v *visit) buckets(r *http.Request) (any, error) {
	p, err := newAccountPage[bucket](v, bucketsPath)
	if err != nil {
		return nil, err
	}
	ctx := r.Context()
	if p.Filter = strings.TrimSpace(v.query.Get("name")); p.Filter != "" {
		err = v.findBuckets(ctx, p)
	} else {
		p.Rows, p.Next, err = v.listBuckets(ctx, p, v.query.Get("after"), rowsMax)
	}
	p.Error = err
	if err != nil && p.complete {
		return nil, err
	}
	page := bucketsPage{accountPage: p, Quota: v.quotaOf(p.Account.ID)}
	if p.complete {
		p.each(func(b *bucket) { b.Usage, b.Error = v.Buckets.BucketUsage(ctx, b.Name) })
		return page, nil
	}
	p.each(func(b *bucket) { v.measure(ctx, p, b) })
	page.Folders = v.ownFolders()
	if err == nil {
		page.Folders = personal(page.Folders)
	}
	return page, nil
}

// Denied reports whether the visitor may not list buckets.
func (p bucketsPage) Denied() bool { return hasCode(p.Error, s3.AccessDenied) }

// listBuckets returns a page of an account's buckets, and the token of the next one. Only an
// operator sees more than ListBuckets shows.
func (v *visit) listBuckets(ctx context.Context, p *accountPage[bucket], token string, limit int) (rows []bucket, next string, err error) {
	if p.complete {
		list, more, err := v.Buckets.ListBuckets(ctx, p.Account.Canonical, "", token, limit)
		for _, b := range list {
			rows = append(rows, bucket{Bucket: b})
		}
		if more {
			next = list[len(list)-1].Name
		}
		return rows, next, err
	}
	var list s3client.BucketList
	err = v.call(request{method: http.MethodGet, query: params("max-buckets", strconv.Itoa(limit), "continuation-token", token)}, &list)
	for _, b := range list.Buckets {
		rows = append(rows, bucket{Bucket: store.Bucket{Name: b.Name, Created: b.Created()}})
	}
	return rows, list.Token, err
}

// findBuckets reads through all names, because S3 finds buckets only by prefix.
func (v *visit) findBuckets(ctx context.Context, p *accountPage[bucket]) error {
	after := v.query.Get("after")
	for token, more := "", true; more; more = token != "" {
		rows, next, err := v.listBuckets(ctx, p, token, store.ListMax)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, b := range rows {
			switch {
			case b.Name <= after || !nameContains(b.Name, p.Filter):
			case len(p.Rows) == rowsMax:
				p.Next = p.Rows[rowsMax-1].Name
				return nil
			default:
				p.Rows = append(p.Rows, b)
			}
		}
		token = next
	}
	return nil
}

func nameContains(name, part string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(part))
}

// measure adds a bucket's record and usage, if the visitor could also count its versions.
func (v *visit) measure(ctx context.Context, p *accountPage[bucket], b *bucket) {
	if b.Hidden = !p.complete && !(v.holds("s3:ListBucket", b.Name) && v.holds("s3:ListBucketVersions", b.Name)); b.Hidden {
		return
	}
	record, err := v.bucketOf(ctx, p.Account, b.Name)
	if record == nil {
		b.Hidden, b.Error = err == nil, err
		return
	}
	b.Bucket = *record
	if !p.complete {
		b.ObjectLock = b.ObjectLock && v.holds("s3:GetBucketObjectLockConfiguration", b.Name)
		if !v.holds("s3:GetBucketVersioning", b.Name) {
			b.Versioning = ""
		}
	}
	b.Usage, b.Error = v.Buckets.BucketUsage(ctx, b.Name)
}

// bucketOf returns nil if the account has no such bucket.
func (c *Console) bucketOf(ctx context.Context, a *iam.Account, name string) (*store.Bucket, error) {
	list, _, err := c.Buckets.ListBuckets(ctx, a.Canonical, name, "", 1)
	if err != nil || len(list) == 0 || list[0].Name != name {
		return nil, err
	}
	return &list[0], nil
}

// Bytes are all that the bucket holds, as its quota counts them.
func (b bucket) Bytes() uint64 {
	return uint64(max(0, b.Usage.Bytes+b.Usage.OtherBytes+b.Usage.PartBytes))
}

// Saved is by how much compression has shrunk its versions.
func (b bucket) Saved() uint64 { return uint64(max(0, b.Usage.SavedBytes)) }

// Objects are all versions and delete markers, as the quota counts them.
func (b bucket) Objects() uint64 { return uint64(max(0, b.Usage.Objects+b.Usage.Others)) }

// QuotaPercent is how much of its quota the bucket has used.
func (b bucket) QuotaPercent() uint64 {
	return max(share(b.Bytes(), b.Quota.Bytes), share(b.Objects(), b.Quota.Objects))
}

// user is a user with its access keys, without their secrets.
type user struct {
	*directory.Principal
	Keys []key
	// Hidden says that the visitor sees only the name and the date.
	Hidden bool
	Error  error
}

type key struct {
	ID               string
	Active           bool
	Created, Expires time.Time // Expires is the Unix epoch for never
}

// Created is when the user was made.
func (u user) Created() time.Time { return time.Unix(0, u.CreatedNs).UTC() }

// userDetails are the requests whose results a row of the Users page shows.
var userDetails = []string{"iam:ListAccessKeys", "iam:ListAttachedUserPolicies", "iam:ListUserPolicies", "iam:ListGroupsForUser"}

func (v *visit) users(r *http.Request) (any, error) {
	p, err := newAccountPage[user](v, usersPath)
	if err == nil && !p.complete {
		err = v.iam("ListUsers", nil, "MaxItems", "1")
	}
	if err != nil {
		return nil, err
	}
	list, next, err := v.Identities.List(r.Context(), p.Account, directory.User, "", r.URL.Query().Get("after"), rowsMax)
	if err != nil {
		return nil, err
	}
	p.Next = next
	for _, u := range list {
		p.Rows = append(p.Rows, user{Principal: u})
	}
	p.each(func(u *user) {
		u.Hidden = !p.complete && slices.ContainsFunc(userDetails, func(action string) bool { return !v.holds(action, u.Name) })
		if !u.Hidden {
			u.Keys, u.Error = v.keysOf(r.Context(), p.Account, u.Name)
		}
	})
	return p, nil
}

func (c *Console) keysOf(ctx context.Context, a *iam.Account, name string) (keys []key, err error) {
	ids, found, err := c.Identities.Keys(ctx, a, name)
	for i, k := range found {
		keys = append(keys, key{ids[i], k.Active, time.Unix(0, k.CreatedNs).UTC(), time.Unix(k.ExpiresS, 0)})
	}
	return keys, err
}
