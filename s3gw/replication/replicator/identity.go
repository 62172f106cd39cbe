package replicator

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// noBucket is the Identity of a remote that is missing, or is the source itself.
const noBucket = "none"

var errSelf = errors.New("it is the source bucket itself: name another bucket, or correct the endpoint of the target")

// Probe checks that a bucket of the target can accept replicas, and reports whether it accepts them under
// their own ids.
func (t *Target) Probe(ctx context.Context, bucket string) (native bool, err error) {
	h, err := t.probe(ctx, bucket)
	return h.Get(NativeHeader) != "", err
}

var errUnversioned = errors.New("the destination bucket must have versioning enabled")

// isCluster reports whether the target is the cluster with that id. A denial names it too.
func (t *Target) isCluster(ctx context.Context, cluster string) bool {
	h, err := t.do(ctx, "", request{method: http.MethodGet, query: url.Values{SubresourceImport: {""}}})
	return (err == nil || s3client.CodeOf(err) == "AccessDenied") && h.Get(ClusterHeader) == cluster
}

func (t *Target) probe(ctx context.Context, bucket string) (http.Header, error) {
	var versioning struct{ Status string }
	h, err := t.do(ctx, bucket, request{method: http.MethodGet, query: url.Values{"versioning": {""}}, document: &versioning})
	if err == nil {
		t.assembles.Store(h.Get(AssemblesHeader) != "")
	}
	if err == nil && versioning.Status != "Enabled" {
		err = errUnversioned
	}
	return h, err
}

// catalog is the result of ListBuckets at a target.
type catalog struct {
	at      time.Time
	created map[string]string // empty if the access key may not list buckets
	ashlar  bool
}

// catalog lists the buckets of the target, unless the last list is younger than maxAge.
func (t *Target) catalog(ctx context.Context, maxAge time.Duration) *catalog {
	if c := t.listed.Load(); c != nil && time.Since(c.at) < maxAge {
		return c
	}
	var doc s3client.BucketList
	h, err := t.do(ctx, "", request{method: http.MethodGet, document: &doc})
	c := &catalog{at: time.Now(), created: map[string]string{}, ashlar: h.Get("Server") == "Ashlar"}
	for _, b := range doc.Buckets {
		if err == nil && b.Created().Unix() > 0 {
			c.created[b.Name] = b.Created().UTC().Format(time.RFC3339Nano)
		}
	}
	if h != nil {
		t.listed.Store(c)
	}
	return c
}

func (t *Target) amazon() bool {
	return strings.HasSuffix(strings.TrimSuffix(t.base.Hostname(), ".cn"), ".amazonaws.com")
}

// created returns the creation time of a bucket, or "" if it is unknown. A cached list may only
// confirm what is expected.
func (t *Target) created(ctx context.Context, to *replication.Remote, maxAge time.Duration) string {
	if t.amazon() {
		return "" // there, editing the bucket's policy can change the time
	}
	if at := t.catalog(ctx, maxAge).created[to.Bucket]; at == to.Identity || at == "" || maxAge == 0 {
		return at
	}
	return t.catalog(ctx, 0).created[to.Bucket]
}

// sighting is the context in which a remote is identified.
type sighting struct {
	own    string        // the identity of the source bucket
	moved  bool          // the target's endpoint has changed since the last time
	maxAge time.Duration // of a cached list of buckets
}

// identify probes a remote and returns it as it is now, with an error if it accepts no replicas. If its
// copies may be gone, it has a new generation.
func (t *Target) identify(ctx context.Context, known replication.Remote, s sighting) (replication.Remote, error) {
	h, err := t.probe(ctx, known.Bucket)
	native, id := h.Get(NativeHeader) != "", h.Get(IdentityHeader)
	if id == s.own {
		err = errSelf
	}
	if (err == errSelf || s3client.CodeOf(err) == "NoSuchBucket") && known.Identity != noBucket {
		return renewed(known, known.Native, noBucket), err
	} else if err != nil {
		return known, err
	}
	// A remote that has copies under ids of its own stays plain when it is upgraded from version 1.
	seen := id
	if !native || !known.Native {
		seen = t.created(ctx, &known, s.maxAge)
	}
	switch comparable := seen != "" && known.Identity != ""; {
	case ctx.Err() != nil:
		return known, ctx.Err()
	case known.Identity == noBucket, comparable && seen != known.Identity, known.Native && !native,
		!comparable && s.moved, native && !known.Native && seen == "" && known.Identity == "":
		if native {
			seen = id
		}
		return renewed(known, native, seen), nil
	case seen != "":
		known.Identity = seen
	}
	return known, nil
}

func renewed(to replication.Remote, native bool, identity string) replication.Remote {
	at := time.Now().UTC()
	if !at.After(to.Renewed) {
		at = to.Renewed.Add(1)
	}
	to.Native, to.Identity, to.Renewed = native, identity, at
	return to
}

// check identifies the remote, and returns why it accepts no replicas, if that is so. If it is not what
// the configuration says, check stores that and fails with errReconfigured.
func (s *sender) check(ctx context.Context, moved bool, maxAge time.Duration) (offline, err error) {
	if s.blocked != nil {
		return s.blocked, ctx.Err()
	}
	if why := s.paused(ctx); why != nil {
		return why, ctx.Err()
	}
	b := s.feed.Bucket()
	now, offline := s.target.identify(ctx, s.Remote, sighting{s.source.Identity(&b.Bucket), moved, maxAge})
	if now == s.Remote {
		return offline, ctx.Err()
	}
	err = s.source.ChangeSetting(ctx, b.Name, replication.Setting, func(fresh store.Access) ([]byte, error) {
		c, err := replication.Decode(fresh.Setting(replication.Setting))
		i := remoteIndex(c, &now)
		if err != nil || fresh.ID != b.ID || i < 0 || c.Remotes[i] != s.Remote {
			return nil, errors.Join(err, errReconfigured)
		}
		c.Remotes[i] = now
		setting, err := json.Marshal(c)
		if len(setting) > configBytesMax {
			err = errTooLarge
		}
		return setting, err
	})
	switch replaced := now.Generation() != s.Generation(); {
	case errors.Is(err, errTooLarge) && replaced:
		return errTooLarge, nil
	case errors.Is(err, errTooLarge):
		return offline, nil
	case err != nil:
		return offline, err
	}
	s.feed.Wake(ctx)
	return offline, errReconfigured
}

var errTooLarge = errors.New("the destination was replaced, and the rules are too large to record that: put shorter rules")
