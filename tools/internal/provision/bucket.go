package provision

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"time"

	"ashlar/s3gw/dryrun"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

const (
	callMax          = time.Minute
	documentBytesMax = 16 << 20
	bucketARN        = "arn:aws:s3:::"
)

type bucket struct {
	position
	Versioning    *bool              `key:"versioning"`
	ObjectLock    *bool              `key:"object-lock"`
	Retention     *retention         `key:"retention"`
	Encryption    *encryption        `key:"encryption"`
	Ownership     *string            `key:"ownership" one-of:"BucketOwnerEnforced BucketOwnerPreferred ObjectWriter none"`
	PublicBlock   publicBlock        `key:"block-public-access"`
	Policy        *document          `key:"policy"`
	PolicyFile    string             `key:"policy-file"`
	Tags          map[string]string  `key:"tags"`
	CORS          []corsRule         `key:"cors"`
	Website       *website           `key:"website"`
	Lifecycle     []lifecycleRule    `key:"lifecycle"`
	Notifications []notificationRule `key:"notifications"`
	Logging       *logging           `key:"logging"`
	Replication   []replicationRule  `key:"replication"`
	Reads         *string            `key:"reads" one-of:"none follower stale follower,stale"`
	Quota         *quota             `key:"quota"`
	Class         *string            `key:"class"`
	Ack           *string            `key:"ack" one-of:"all quorum fast"`
	Compression   *bool              `key:"compression"`
}

var bucketFields = fieldsOf(reflect.TypeFor[bucket]())

func (b *bucket) field(s *setting) reflect.Value {
	return reflect.ValueOf(b).Elem().FieldByIndex(bucketFields[s.key].Index)
}

func (b *bucket) show(s *setting) string {
	if b.field(s).IsNil() {
		return s.unset()
	}
	return show(b.field(s).Interface())
}

// check also gives each setting the form in which a gateway returns it.
func (b *bucket) check(name string, from sources) error {
	if _, err := s3.ParseBucket(name); err != nil {
		return errorAt(b.line, "%.64q is not a bucket name: want 3 to 63 lower-case letters, digits, dots and hyphens", name)
	}
	needsVersions := value(b.ObjectLock) || len(b.Replication) > 0
	switch {
	case b.Retention != nil && !value(b.ObjectLock):
		return b.at("retention", errors.New("retention needs object-lock, which cannot be turned off again: set that to true"))
	case needsVersions && b.Versioning != nil && !*b.Versioning:
		return b.at("versioning", errors.New("object lock and replication need versioning"))
	case b.Encryption != nil && *b.Encryption == encryption{}:
		return b.at("encryption", errors.New("encryption: name an algorithm, such as AES256"))
	case value(value(b.Quota).Objects) < 0:
		return b.at("quota", errors.New("quota: objects must not be negative"))
	case b.Class != nil && *b.Class == "":
		return b.at("class", errors.New("class is empty: name a storage class, such as STANDARD"))
	case needsVersions:
		b.Versioning = new(true)
	}
	if err := b.checkPolicy(name, from); err != nil {
		return err
	}
	for _, s := range settings {
		if s.encode == nil || b.field(s).IsNil() || b.show(s) == s.unset() {
			continue
		}
		doc, err := s.encode(b)
		if err == nil {
			err = s.decode(b, doc)
		}
		if _, has := errors.AsType[*lineError](err); has {
			return err
		} else if err != nil {
			return b.at(s.key, fmt.Errorf("%s: %w", s.key, withoutCode(err)))
		}
	}
	return nil
}

// policyWords are those of `mc anonymous set` and of MinIO's Helm chart, with what to write instead.
var policyWords = map[string]string{
	"none":     "write policy: {} to remove the bucket's policy, or leave the line out. For downloads by everybody, write policy: public-read",
	"private":  "write policy: {} to remove the bucket's policy, or leave the line out",
	"download": "write policy: public-read, which lets everybody download objects but not list them",
	"upload":   "to let everybody write objects, write a policy document and set block-public-access. For downloads only, write policy: public-read",
	"public":   "it lets everybody write and delete too. For downloads only, write policy: public-read. Otherwise write a policy document and set block-public-access",
}

func (b *bucket) checkPolicy(name string, from sources) error {
	text, err := from.resolve(&b.position, "policy", string(value(b.Policy)), b.PolicyFile, "")
	if err != nil || text == "" {
		return err
	}
	b.keys["policy"] += b.keys["policy-file"]
	if advice, ok := policyWords[text]; ok {
		return b.at("policy", fmt.Errorf("policy: %s is a word of MinIO: %s", text, advice))
	}
	if text != "public-read" && validName.MatchString(text) {
		return b.at("policy", fmt.Errorf("policy: want public-read, {} for none, or a policy document, not %.40q", text))
	}
	b.Policy = new(document(text))
	if text == "public-read" {
		*b.Policy = allow(map[string]any{"Principal": "*", "Action": "s3:GetObject", "Resource": bucketARN + name + "/*"})
		if b.PublicBlock == nil {
			b.PublicBlock = publicBlock{"BlockPublicAcls", "IgnorePublicAcls"}
		}
	}
	return b.at("policy", b.Policy.check(policy.Bucket, name))
}

func (p *plan) buckets(ctx context.Context) (err error) {
	if len(p.file.Buckets) == 0 {
		return nil
	}
	if p.owned, err = p.listBuckets(ctx); err != nil {
		return err
	}
	for name, b := range sorted(p.file.Buckets) {
		bp := &bucketPlan{plan: p, name: name, want: b, exists: p.owned[name]}
		if err := bp.create(ctx); err != nil {
			return b.at("", fmt.Errorf("bucket %s: %w", name, err))
		}
		for _, s := range settings {
			if b.field(s).IsNil() {
				continue
			}
			if err := bp.setting(ctx, s); err != nil {
				return b.at(s.key, fmt.Errorf("bucket %s: %s: %w", name, s.key, err))
			}
		}
	}
	return nil
}

// bucketPlan plans the steps for one bucket.
type bucketPlan struct {
	*plan
	name   string
	want   *bucket
	exists bool
	// replacesPolicy is set once a step for that is planned.
	replacesPolicy bool
}

func (p *bucketPlan) create(ctx context.Context) error {
	if p.exists {
		return nil
	}
	call := signed.Call{Method: http.MethodPut, Bucket: p.name}
	if _, err := p.dryRun(ctx, call, dryrun.NewBucket, url.Values{}); err != nil {
		return err
	}
	p.add(iamsync.Creating, &p.want.position, Change{Action: create, Item: "bucket " + p.name}, func() error {
		_, err := p.send(ctx, call)
		return unless(err, "BucketAlreadyOwnedByYou")
	})
	return nil
}

func (p *bucketPlan) setting(ctx context.Context, s *setting) error {
	name, want, exists := p.name, *p.want, p.exists
	if s.question != "" && p.Ask == nil {
		return errors.New("only an operator can set this: run the command on a host of the cluster without --endpoint, or add --placement or --dir")
	}
	var has bucket
	if exists {
		if err := p.read(ctx, name, s, &has); err != nil {
			return err
		}
	}
	if value(has.ObjectLock) && !value(want.ObjectLock) {
		return errors.New("it is on, and cannot be turned off")
	}
	if e := value(want.Encryption); has.Encryption != nil && e.Algorithm == "" {
		e.Algorithm, e.Key = has.Encryption.Algorithm, has.Encryption.Key
		want.Encryption = &e
	}
	if s.key == "quota" {
		want.Quota = want.Quota.over(value(has.Quota))
	}
	if s.key == "block-public-access" && want.keys[s.key] == 0 && exists { // public-read only lifts blocks
		want.PublicBlock = slices.DeleteFunc(append(publicBlock{}, has.PublicBlock...), func(name string) bool { return !slices.Contains(p.want.PublicBlock, name) })
	}
	change := Change{Action: update, Item: "bucket " + name, Key: s.key, From: has.show(s), To: want.show(s)}
	if change.From == change.To && (exists || !s.preset) {
		return nil
	}
	if !exists {
		change.Action, change.From = create, ""
	}
	if err := p.checkStep(ctx, s, &want); err != nil {
		return err
	}
	when := iamsync.Configuring
	switch {
	case s.key == "policy":
		p.replacesPolicy = has.show(s) != s.unset()
	case s.hasTarget && change.To == none:
		when = iamsync.Revoking
	case s.key == "replication":
		when = iamsync.Replicating
	case s.hasTarget:
		when = iamsync.Connecting
	}
	p.add(when, &want.position, change, func() error { return p.write(ctx, name, s, &want) })
	return nil
}

// read leaves the setting nil if the bucket has none.
func (c Cluster) read(ctx context.Context, name string, s *setting, into *bucket) (err error) {
	var doc []byte
	if s.question != "" {
		doc, err = c.Ask(ctx, s.question, []string{name})
	} else {
		doc, err = c.send(ctx, signed.Call{Method: http.MethodGet, Bucket: name, Query: url.Values{s.subresource: {""}}})
	}
	switch {
	case s3client.StatusOf(err) == http.StatusNotFound && codeOf(err) != "NoSuchBucket":
		return nil
	case err != nil:
		return err
	}
	return s.decode(into, doc)
}

func (c Cluster) write(ctx context.Context, name string, s *setting, b *bucket) error {
	if s.question != "" {
		_, err := c.Ask(ctx, s.question, s.arguments(name, b))
		return err
	}
	call, err := s.request(name, b)
	if err == nil {
		_, err = c.send(ctx, call)
	}
	return err
}

// request returns the S3 request that writes a setting.
func (s *setting) request(name string, b *bucket) (call signed.Call, err error) {
	call = signed.Call{Method: http.MethodPut, Bucket: name, Query: url.Values{s.subresource: {""}}}
	switch {
	case s.encode == nil:
		call.Query.Set(s.subresource, b.show(s))
	case b.show(s) == s.unset() && !s.noDelete:
		call.Method = http.MethodDelete
	default:
		call.Body, err = s.encode(b)
	}
	return call, err
}

func (c Cluster) send(ctx context.Context, call signed.Call) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	resp, err := c.Gateway.Open(ctx, call)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return nil, c.Gateway.Rejection(call, resp)
	}
	doc, err := io.ReadAll(io.LimitReader(resp.Body, documentBytesMax))
	if err != nil {
		return nil, s3client.ConnError{Err: err}
	}
	return doc, nil
}

func (c Cluster) listBuckets(ctx context.Context) (map[string]bool, error) {
	all, err := s3client.ListBuckets(url.Values{"max-buckets": {"1000"}}, func(query url.Values, page any) error {
		doc, err := c.send(ctx, signed.Call{Method: http.MethodGet, Query: query})
		if err == nil && xml.Unmarshal(doc, page) != nil {
			return fmt.Errorf("%s does not list buckets: is it the S3 endpoint?", c.Gateway.Endpoint)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, b := range all.Buckets {
		names[b.Name] = true
	}
	return names, nil
}
