package identity

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"ashlar/tools/signed"
)

var readPhotos, writePhotos = BucketAccess{"photos", true}, BucketAccess{Bucket: "photos"}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func (c *Client) with(k *Key) *Client {
	return &Client{URL: c.URL, Region: c.Region, AccessKey: k.ID, SecretKey: k.Secret}
}

func (c *Client) send(t *testing.T, call signed.Call) int {
	t.Helper()
	keys := signed.Keys{AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region}
	resp := must((&signed.Client{Endpoint: c.URL, Keys: keys}).Open(t.Context(), call))(t)
	resp.Body.Close()
	return resp.StatusCode
}

// may returns what the client is not denied.
func (c *Client) may(t *testing.T) string {
	t.Helper()
	form := func(service string, values url.Values) signed.Call {
		values.Set("Version", map[string]string{"iam": "2010-05-08", "sts": "2011-06-15"}[service])
		return signed.Call{Method: "POST", Service: service, Body: []byte(values.Encode()), Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}
	}
	var allowed []string
	for name, call := range map[string]signed.Call{
		"read":    {Method: "GET", Bucket: "photos"},
		"write":   {Method: "DELETE", Bucket: "photos", Key: "a"},
		"payroll": {Method: "GET", Bucket: "payroll"},
		"policy":  {Method: "DELETE", Bucket: "photos", Query: url.Values{"policy": {""}}},
		"key":     form("iam", url.Values{"Action": {"CreateAccessKey"}}),
		"role":    form("sts", url.Values{"Action": {"AssumeRole"}, "RoleArn": {"arn:aws:iam::000000000001:role/anybody"}, "RoleSessionName": {"work"}}),
	} {
		if c.send(t, call) != http.StatusForbidden {
			allowed = append(allowed, name)
		}
	}
	slices.Sort(allowed)
	return strings.Join(allowed, " ")
}

func startWithBuckets(t *testing.T) *Client {
	c := start(t)
	for _, bucket := range []string{"photos", "payroll"} {
		if status := c.send(t, signed.Call{Method: "PUT", Bucket: bucket}); status != http.StatusOK {
			t.Fatal(status)
		}
	}
	if err := c.Do(t.Context(), "CreateRole", nil, "RoleName", "anybody", "AssumeRolePolicyDocument",
		`{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"*"}}}`); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestABucketKeyDoesNoMoreThanItsAccess(t *testing.T) {
	c, ctx := startWithBuckets(t), t.Context()
	ann := must(c.CreateUser(ctx, NewUser{Name: "ann", Policies: []string{"AdministratorAccess"}, Key: true}))(t)
	create := func(user string, access BucketAccess) *Key {
		return must(c.CreateBucketKey(ctx, user, access, "", ""))(t)
	}
	for i, k := range []struct {
		key  *Key
		want string
	}{
		{create("ann", readPhotos), "read"},
		{create("ann", writePhotos), "read write"},
		{create("shop", readPhotos), "read"},
		{create("shop", writePhotos), "read write"},
		{create("shop", readPhotos), "read"},
		{create("shop", BucketAccess{Bucket: "payroll"}), "payroll"},
		{create("", readPhotos), "read"},
		{ann.Key, "key payroll policy read role write"},
	} {
		if got := c.with(k.key).may(t); got != k.want {
			t.Errorf("key %d, of %s, may %q, want %q", i, k.key.User, got, k.want)
		}
	}
}

// grantAsVersion6 gives a user the access, and a key without a policy.
func (c *Client) grantAsVersion6(t *testing.T, user string, access BucketAccess, id string) *Key {
	user = must(c.ensureUser(t.Context(), user, access))(t)
	if err := c.Do(t.Context(), "PutUserPolicy", nil, "UserName", user, "PolicyName", "bucket-"+access.Bucket, "PolicyDocument", access.Document()); err != nil {
		t.Fatal(err)
	}
	must(c.ImportKey(t.Context(), user, ImportedKey{ID: id, Secret: "eight888"}))(t)
	return &Key{ID: id, Secret: "eight888"}
}

func TestABucketKeyWidensNoOtherKey(t *testing.T) {
	c, ctx := startWithBuckets(t), t.Context()
	old := c.grantAsVersion6(t, "shop", readPhotos, "old")
	// The permission of this key was withdrawn at its user.
	withdrawn := must(c.CreateBucketKey(ctx, "till", readPhotos, "", ""))(t)
	if err := c.Do(ctx, "DeleteUserPolicy", nil, "UserName", "till", "PolicyName", "bucket-photos"); err != nil {
		t.Fatal(err)
	}
	for user, key := range map[string]*Key{"shop": old, "till": withdrawn} {
		if _, err := c.CreateBucketKey(ctx, user, writePhotos, "", ""); err == nil || !strings.Contains(err.Error(), "widen its access key "+key.ID) {
			t.Errorf("%s: %v", user, err)
		}
		if keys := must(c.ListKeys(ctx, user))(t).Keys; len(keys) != 1 {
			t.Errorf("%s has %v", user, keys)
		}
	}
	if a, b := c.with(old).may(t), c.with(withdrawn).may(t); a != "read role" || b != "" {
		t.Errorf("the other keys may %q and %q", a, b)
	}
}

func TestWideKeysAreListedUntilTheyAreLimited(t *testing.T) {
	c, ctx := startWithBuckets(t), t.Context()
	must(c.CreateUser(ctx, NewUser{Name: "ann", Policies: []string{"AmazonS3FullAccess"}}))(t)
	must(c.CreateUser(ctx, NewUser{Name: "bob", Policies: []string{"AmazonS3FullAccess"}, Key: true}))(t)
	ann := c.grantAsVersion6(t, "ann", readPhotos, "of-ann")
	c.grantAsVersion6(t, "shop", readPhotos, "reader")
	c.grantAsVersion6(t, "shop", writePhotos, "writer")
	c.grantAsVersion6(t, "alone", writePhotos, "only")
	c.grantAsVersion6(t, "", writePhotos, "first")
	c.grantAsVersion6(t, "", writePhotos, "second")
	listed := func() (ids []string) {
		for _, k := range must(c.ListWideKeys(ctx, nil))(t).Keys {
			ids = append(ids, k.ID+": "+strings.Join(k.Permissions, ", "))
		}
		return ids
	}
	want := []string{"of-ann: read the bucket photos, AmazonS3FullAccess", "reader: read and write the bucket photos", "writer: read and write the bucket photos"}
	if got := listed(); !slices.Equal(got, want) {
		t.Errorf("listed %q", got)
	}
	if _, err := c.CreateBucketKey(ctx, "ann", readPhotos, ann.ID, "another secret"); code(err) != "EntityAlreadyExists" {
		t.Errorf("with another secret: %v", err)
	}
	must(c.DeactivateKey(ctx, "shop", "reader"))(t)
	for range 2 {
		must(c.CreateBucketKey(ctx, "ann", readPhotos, ann.ID, ann.Secret))(t)
		if k := must(c.CreateBucketKey(ctx, "shop", readPhotos, "reader", "eight888"))(t); k.Status != "Inactive" {
			t.Errorf("the deactivated key is %s", k.Status)
		}
	}
	if got, may := listed(), c.with(ann).may(t); !slices.Equal(got, want[2:]) || may != "read" {
		t.Errorf("listed %q, and ann's key may %q", got, may)
	}
}

// A script for version 6 could give one key two buckets, in two runs. Repeating it must not take one away.
func TestARepeatedRunKeepsTheKeyOfTwoBuckets(t *testing.T) {
	c := startWithBuckets(t)
	key := c.grantAsVersion6(t, "shop", writePhotos, "both")
	c.grantAsVersion6(t, "shop", BucketAccess{Bucket: "payroll"}, "both")
	if _, err := c.CreateBucketKey(t.Context(), "shop", writePhotos, key.ID, key.Secret); err == nil || !strings.Contains(err.Error(), "lose its access to the bucket payroll") {
		t.Errorf("the error is %v", err)
	}
	if got := c.with(key).may(t); got != "payroll read role write" {
		t.Errorf("the key may %q", got)
	}
}

func TestLimitingAKeyKeepsItsOrigin(t *testing.T) {
	c, ctx := startWithBuckets(t), t.Context()
	must(c.CreateUser(ctx, NewUser{Name: "shop"}))(t)
	must(c.ImportKey(ctx, "shop", ImportedKey{ID: "managed", Secret: "eight888", Origin: "provision"}))(t)
	must(c.CreateBucketKey(ctx, "shop", readPhotos, "managed", "eight888"))(t)
	var found struct {
		Origin string `xml:"ListAccessKeysResult>AccessKey>Origin"`
		Policy string `xml:"ListAccessKeysResult>PolicyDocument"`
	}
	if err := c.Do(ctx, "ListAccessKeys", &found, "UserName", "shop", "AccessKeyId", "managed"); err != nil || found.Origin != "provision" || found.Policy == "" {
		t.Errorf("%+v, %v", found, err)
	}
}
