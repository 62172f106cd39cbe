package console

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// real gives the console a store and identities over metadata in memory.
func (f *fixture) real() (*store.Store, *directory.Directory) {
	f.t.Helper()
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "ROOT", SecretKey: secret}, []iam.AccountConfig{{ID: "tenant", Name: "Tenant"}})
	if err != nil {
		f.t.Fatal(err)
	}
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 2}}
	rows := metatest.NewModel()
	s := store.New(rows, nil, func() *topology.Map { return m }, store.Options{})
	f.t.Cleanup(s.Close)
	users := directory.New(rows, accounts, directory.Options{Clock: f.Clock})
	f.Buckets, f.Identities, f.Credentials, f.Operator = s, users, users, accounts.Operator().Canonical
	return s, users
}

// TestBuckets: what each holds, what it may hold, and whose it is.
func TestBuckets(t *testing.T) {
	f := start(t)
	s, _ := f.real()
	for i := range rowsMax + 1 {
		if err := s.CreateBucket(t.Context(), f.Operator, fmt.Sprintf("bucket-%02d", i), ""); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.CreateBucket(t.Context(), iam.CanonicalOf("tenant"), "of-the-tenant", ""); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"a", "b"} {
		if _, err := s.PutObject(t.Context(), &store.PutRequest{Bucket: "bucket-00", Key: key, Owner: f.Operator}, empty{strings.NewReader("")}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.SetQuota(t.Context(), "bucket-00", store.Quota{Bytes: 10 << 20, Objects: 4}); err != nil {
		t.Fatal(err)
	}
	page := f.page("/buckets")
	for _, want := range []string{`data-is="Objects">2<`, "50 % of 10.0 MiB or 4 objects", "bucket-49", "/buckets", `?account=000000000001&amp;after=bucket-49`} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	if strings.Contains(page, "bucket-50") || strings.Contains(page, "of-the-tenant") {
		t.Error("the page has too much")
	}
	if page := f.page("/buckets?after=bucket-49"); !strings.Contains(page, "bucket-50") || strings.Contains(page, "Next page") {
		t.Error(page)
	}
	if page := f.page("/buckets?account=tenant"); !strings.Contains(page, "of-the-tenant") || strings.Contains(page, "bucket-0") {
		t.Error(page)
	}
	if a := f.ask("/buckets?account=x", nil, f.signIn("ROOT")); a.StatusCode != 404 {
		t.Error(text(t, a))
	}
}

// saving says that compression has shrunk each bucket.
type saving struct{ Buckets }

func (saving) BucketUsage(context.Context, string) (store.Usage, error) {
	return store.Usage{Objects: 1, Bytes: 4 << 20, SavedBytes: 3 << 20}, nil
}

func TestPagesShowWhatCompressionSaves(t *testing.T) {
	f := start(t)
	s, _ := f.real()
	if err := s.CreateBucket(t.Context(), f.Operator, "logs", ""); err != nil {
		t.Fatal(err)
	}
	if page := f.page("/buckets"); strings.Contains(page, "ompression") {
		t.Error(page)
	}
	f.Buckets = saving{s}
	if page := f.page("/buckets"); !strings.Contains(page, "compression saves 3.0 MiB") {
		t.Error(page)
	}
}

// empty is a body without a byte: it needs no disks.
type empty struct{ io.Reader }

func (empty) Bytes() int64                            { return 0 }
func (empty) Algorithm() string                       { return "" }
func (empty) Sums() ([md5.Size]byte, *store.Checksum) { return md5.Sum(nil), nil }

// TestUsers: their keys, policies and groups, and never a secret.
func TestUsers(t *testing.T) {
	f := start(t)
	_, users := f.real()
	account := users.Operator()
	if _, err := users.Create(t.Context(), account, directory.User, &directory.Principal{Name: "ann", Path: "/"}); err != nil {
		t.Fatal(err)
	}
	if err := users.Attach(t.Context(), account, directory.User, "ann", "arn:aws:iam::aws:policy/AdministratorAccess"); err != nil {
		t.Fatal(err)
	}
	id, hers, _, err := users.CreateKey(t.Context(), account, "ann")
	if err != nil {
		t.Fatal(err)
	}
	page := f.page("/users")
	for _, want := range []string{"ann", id + "</code> active, since <time>2026-01-02</time>", "<div>AdministratorAccess</div>", `data-is="Groups">none`} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
	if strings.Contains(page, hers) || strings.Contains(page, secret) {
		t.Error("the page has a secret")
	}
	// She may sign in with it, until it is revoked.
	a := f.ask(signInPath, keyForm(id, hers))
	if a.StatusCode != 303 {
		t.Fatal(text(t, a))
	}
	session := a.Cookies()[0]
	if err := users.DeleteKey(t.Context(), account, "ann", id); err != nil {
		t.Fatal(err)
	}
	if a := f.ask("/users", nil, func(r *http.Request) { r.AddCookie(session) }); a.StatusCode != 303 {
		t.Error(text(t, a))
	}
	if page := f.page("/users?account=tenant"); !strings.Contains(page, "its root key only") {
		t.Error(page)
	}
}

// odd are buckets and users whose names no store would accept.
type odd struct {
	Buckets
	Identities
}

func (odd) ListBuckets(context.Context, string, string, string, int) ([]store.Bucket, bool, error) {
	return []store.Bucket{{Name: wild, Versioning: wild}}, true, nil
}
func (odd) BucketUsage(context.Context, string) (store.Usage, error) {
	return store.Usage{}, errors.New(wild)
}
func (odd) FirstAccounts(context.Context, int) []*iam.Account {
	return []*iam.Account{{ID: wild, Name: wild, Canonical: home.Canonical}, {ID: "x", Name: wild}}
}
func (odd) List(context.Context, *iam.Account, directory.Sort, string, string, int) ([]*directory.Principal, string, error) {
	return []*directory.Principal{{Name: wild, Groups: []string{wild}, Attached: []string{wild}, Inline: []*directory.Document{{Name: wild}}}}, wild, nil
}
func (odd) Keys(context.Context, *iam.Account, string) ([]string, []*directory.AccessKey, error) {
	return []string{wild}, []*directory.AccessKey{{}}, nil
}

func TestNamesOfAccountsAreText(t *testing.T) {
	f := start(t)
	f.Buckets, f.Identities = odd{}, odd{}
	wantText(t, f.page("/buckets"), 5)
	wantText(t, f.page("/users"), 7)
}

// scanTally counts the rows that scans return.
type scanTally struct {
	meta.Store
	rows atomic.Int64
}

func (s *scanTally) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := s.Store.Scan(ctx, shard, req)
	s.rows.Add(int64(len(page.Rows)))
	return page, err
}

func TestPagesDoNotGrowWithAccounts(t *testing.T) {
	f, rows := start(t), &scanTally{Store: metatest.NewModel()}
	_, configured := f.real()
	users := directory.New(rows, configured.Static, directory.Options{Clock: f.Clock, Keys: plainKeys{}})
	f.Identities = users
	var tenants []*directory.Tenant
	growTo := func(accounts int) (read int64, page string) {
		for len(tenants) < accounts {
			tenant := &directory.Tenant{Name: fmt.Sprint("lab-", len(tenants))}
			if _, err := users.CreateTenant(t.Context(), tenant); err != nil {
				t.Fatal(err)
			}
			tenants = append(tenants, tenant)
		}
		rows.rows.Store(0)
		page = f.page("/buckets")
		return rows.rows.Load(), page
	}
	if _, page := growTo(3); strings.Count(page, "<option") != 3+len(configured.Accounts()) {
		t.Errorf("a few accounts are not offered:\n%s", page)
	}
	fewer, _ := growTo(600)
	if more, page := growTo(700); more != fewer || strings.Contains(page, "<option") {
		t.Errorf("the page reads %d rows, and %d with fewer accounts:\n%s", more, fewer, page)
	}
	last := slices.MaxFunc(tenants, func(a, b *directory.Tenant) int { return strings.Compare(a.Id, b.Id) })
	for typed, name := range map[string]string{last.Id: last.Name, last.Name: last.Name, "tenant": "Tenant", "Tenant": "Tenant"} {
		if page := f.page("/users?account=" + typed); !strings.Contains(page, `name="account" value="`+name+`"`) {
			t.Errorf("%s is not found:\n%s", typed, page)
		}
	}
	if _, err := users.DeleteTenant(t.Context(), last.Id, func(context.Context, string) error { return nil }); err != nil {
		t.Fatal(err)
	}
	for _, typed := range []string{last.Id, last.Name, "nobody"} {
		if a := f.ask("/users?account="+typed, nil, f.signIn("ROOT")); a.StatusCode != http.StatusNotFound {
			t.Errorf("%s: status %d", typed, a.StatusCode)
		}
	}
}

// plainKeys saves a test the slow derivation of a key.
type plainKeys struct{}

func (plainKeys) Seal(_ context.Context, _ store.EncryptionMode, _ string, key sse.Key, _ []byte) (string, []byte, error) {
	return "plain", key[:], nil
}

func (plainKeys) Open(_ context.Context, _ store.EncryptionMode, _ string, sealed, _ []byte) (sse.Key, error) {
	return sse.Key(sealed), nil
}
