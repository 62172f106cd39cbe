package auditlog

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/objectdata/copybody"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

// Bucket implements Objects and Marks in a store.
type Bucket struct {
	Store *store.Store
	// Owner is the canonical id of the operator's account.
	Owner string
	// Encryption returns that of a new bucket, and of a batch in a bucket that has no default. Only Create needs it.
	Encryption func() *store.Encryption
}

// withOptions returns a view of a Bucket. The Objects and Marks of tests have no metadata, and are returned
// as they are.
func withOptions[T any](bucket T, options store.CallOptions) T {
	k, ok := any(bucket).(Bucket)
	if !ok {
		return bucket
	}
	k.Store = k.Store.With(options)
	return any(k).(T)
}

// createdPrefix begins the name of the bucket that the log creates. The rest is random, so that no tenant can take it first.
const createdPrefix = "ashlar-audit-"

// Create implements Objects. The bucket's objects are deleted when their locks have ended.
func (k Bucket) Create(ctx context.Context) (string, error) {
	name, err := k.created(ctx)
	if err == nil && name == "" {
		name = createdPrefix + strings.ToLower(rand.Text()[:12])
		options := NewBucket(k.Encryption())
		options.AtStandby = true
		err = k.Store.CreateBucketWith(ctx, k.Owner, name, "", options)
	}
	if err != nil {
		return "", err
	}
	return name, k.Store.SetLifecycle(ctx, name, &lifecycle.Config{Rules: []lifecycle.Rule{
		{ID: "expire", Enabled: true, Form: lifecycle.Empty, Days: defaultDays, NoncurrentDays: 1},
		{ID: "delete-markers", Enabled: true, Form: lifecycle.Empty, LoneMarkers: true},
	}})
}

// NewBucket returns the options of an audit bucket.
func NewBucket(encryption *store.Encryption) store.BucketOptions {
	return store.BucketOptions{Locked: true, Slots: 1, Encryption: encryption, Settings: map[string][]byte{MarkSetting: []byte(MarkValue)}}
}

// created finds the bucket of an interrupted Create.
func (k Bucket) created(ctx context.Context) (string, error) {
	page, _, err := k.Store.ListBuckets(ctx, k.Owner, createdPrefix, "", store.ListMax)
	for i := range page {
		if a, err := k.Store.Access(ctx, page[i].Name); err != nil || Marked(&a) {
			return page[i].Name, err
		}
	}
	return "", err
}

// Put implements Objects.
func (k Bucket) Put(ctx context.Context, b *audit.Batch, content []byte) error {
	if _, err := k.Store.HeadBucket(ctx, b.Bucket); err != nil { // refreshes the cache
		return err
	}
	a, err := k.Store.Access(ctx, b.Bucket)
	if err != nil {
		return err
	}
	if a.Owner != k.Owner {
		return errors.New("it belongs to another account now: name a new one with `ashlar audit set --bucket`")
	}
	if err := k.Mark(ctx, b.Bucket); err != nil { // it may have been deleted and created again
		return err
	}
	var encryption *store.Encryption
	if k.Encryption != nil {
		encryption = k.Encryption()
	}
	o, err := k.Store.PutObject(ctx, &store.PutRequest{
		Bucket: b.Bucket, Key: b.Key, Owner: k.Owner, Lock: store.Lock{Mode: store.Compliance, Until: b.LockedUntil},
		Attributes: store.Attributes{ContentType: "application/gzip", StorageClass: a.DefaultClass()}, Encryption: encryption,
	}, copybody.Of(content))
	b.Version = o.Version
	return err
}

// Mark implements Marks.
func (k Bucket) Mark(ctx context.Context, bucket string) error {
	a, err := k.Store.Access(ctx, bucket)
	if err == nil && a.Owner == k.Owner && a.ObjectLock && !Marked(&a) {
		err = k.Store.ChangeSetting(ctx, bucket, MarkSetting, func(now store.Access) ([]byte, error) {
			if now.ID != a.ID {
				return nil, store.ErrNoSuchBucket
			}
			return []byte(MarkValue), nil
		})
	}
	if errors.Is(err, store.ErrNoSuchBucket) {
		return nil
	}
	return err
}

// Candidates implements Marks.
func (k Bucket) Candidates(ctx context.Context) (names []string, err error) {
	for after := ""; ; {
		page, more, err := k.Store.ListBuckets(ctx, k.Owner, "", after, store.ListMax)
		for i := range page {
			after = page[i].Name
			if page[i].ObjectLock {
				names = append(names, after)
			}
		}
		if err != nil || !more {
			return names, err
		}
	}
}

// Recognize implements Marks.
func (k Bucket) Recognize(ctx context.Context, bucket string) (bool, error) {
	a, err := k.Store.Access(ctx, bucket)
	is := err == nil && Marked(&a)
	for _, prefix := range []string{audit.LogPrefix + "0", audit.RequestsPrefix} { // numbers are padded with zeros
		if err == nil && !is {
			is, err = k.hasOwnObject(ctx, &a, prefix)
		}
	}
	if errors.Is(err, store.ErrNoSuchBucket) {
		return false, nil
	}
	return is, err
}

// hasOwnObject gives up after a page of others' objects. Delete markers do not count, because a
// lifecycle rule leaves them in place of the oldest.
func (k Bucket) hasOwnObject(ctx context.Context, a *store.Access, prefix string) (bool, error) {
	req := store.VersionsRequest{Bucket: a.Name, Prefix: prefix, Max: store.ListMax}
	for others, more := 0, true; more && others < store.ListMax; {
		page, err := k.Store.ListVersions(ctx, req)
		if err != nil {
			return false, err
		}
		for i := range page.Objects {
			o := &page.Objects[i]
			if is, err := k.writtenByLog(ctx, a, o, time.Now()); is || err != nil {
				return is, err
			}
			if !o.DeleteMarker {
				others++
			}
		}
		req.KeyAfter, req.VersionAfter, more = page.LastKey, page.LastVersion, page.Truncated
	}
	return false, nil
}

// writtenByLog tells the log's objects from copies, whose bucket must stay writable. It need not find
// chained records that are still locked, because the log's rows name their bucket.
func (k Bucket) writtenByLog(ctx context.Context, a *store.Access, o *store.Object, now time.Time) (bool, error) {
	ended := o.Lock.Until.Before(now)
	switch {
	case !audit.IsKey(o.Key) || o.Replication.Replica || o.Lock.Mode != store.Compliance:
		return false, nil
	case hasLockOfLog(o):
		return ended || isWrittenPromptly(o), nil
	case !mayHaveExtendedLock(a, o):
		return false, nil
	case strings.HasPrefix(o.Key, audit.RequestsPrefix):
		return isWrittenPromptly(o), nil
	case !ended:
		return false, nil
	}
	return k.isArchivedPromptly(ctx, a.Name, o)
}

const day = 24 * time.Hour

// lockDuration counts from the write.
func lockDuration(o *store.Object) time.Duration {
	return o.Lock.Until.Sub(o.Modified.Truncate(time.Millisecond))
}

// hasLockOfLog reports whether a lock ends whole days after a full second shortly before the write.
// A bucket's default retention counts from the millisecond of the write instead.
func hasLockOfLog(o *store.Object) bool {
	return o.Lock.Until.Nanosecond() == 0 && day-lockDuration(o)%day <= objectTimeout+time.Second
}

// mayHaveExtendedLock reports whether a lock outlasts the log's shortest, and is not the bucket's default retention.
func mayHaveExtendedLock(a *store.Access, o *store.Object) bool {
	return lockDuration(o) > day-objectTimeout && (a.DefaultLock == nil || lockDuration(o)%day != 0)
}

// isArchivedPromptly reports whether an object is hardly younger than its last chained record.
func (k Bucket) isArchivedPromptly(ctx context.Context, bucket string, o *store.Object) (bool, error) {
	content, err := k.Get(ctx, &audit.Batch{Bucket: bucket, Key: o.Key, Version: o.Version})
	if ashlar.Is(err, ashlar.NotFound) || errors.Is(err, store.ErrCustomerKey) { // the log uses no customer's key
		return false, nil
	} else if err != nil {
		return false, err
	}
	r, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		return false, nil
	}
	lines, err := io.ReadAll(io.LimitReader(r, objectBytesMax))
	lines = bytes.TrimSpace(lines)
	var last audit.Record
	if err != nil || json.Unmarshal(lines[bytes.LastIndexByte(lines, '\n')+1:], &last) != nil {
		return false, nil
	}
	return o.Modified.Sub(last.Time).Abs() <= archiveEvery+objectTimeout, nil
}

// isWrittenPromptly reports whether an object has requests, and is hardly younger than the time in its key.
func isWrittenPromptly(o *store.Object) bool {
	stamp, _, _ := strings.Cut(o.Key, "-")
	from, err := time.Parse(audit.RequestsPrefix+requestsLayout, stamp)
	return err == nil && o.Modified.Sub(from).Abs() <= objectTimeout
}

func notFound(err error) error {
	if errors.Is(err, store.ErrNoSuchBucket) || errors.Is(err, store.ErrNoSuchVersion) {
		return ashlar.E("audit: read", "", ashlar.NotFound, err)
	}
	return err
}

// Get implements Objects.
func (k Bucket) Get(ctx context.Context, b *audit.Batch) ([]byte, error) {
	o, err := k.Store.HeadObject(ctx, b.Bucket, b.Key, b.Version)
	if err != nil {
		return nil, notFound(err)
	}
	r, err := k.Store.OpenObject(ctx, &o, 0, min(o.Bytes, objectBytesMax))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// LockedUntil implements Objects.
func (k Bucket) LockedUntil(ctx context.Context, b *audit.Batch) (time.Time, error) {
	o, err := k.Store.HeadObject(ctx, b.Bucket, b.Key, b.Version)
	return o.Lock.Until, notFound(err)
}

// Locked implements Objects. It lists versions, because a delete marker can hide a locked object.
func (k Bucket) Locked(ctx context.Context, bucket, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		req := store.VersionsRequest{Bucket: bucket, Prefix: prefix, Max: store.ListMax}
		for more := true; more; {
			page, err := k.Store.ListVersions(ctx, req)
			if err != nil {
				yield("", notFound(err))
				return
			}
			for i := range page.Objects {
				if o := &page.Objects[i]; o.Lock.Until.After(time.Now()) && !yield(o.Key, nil) {
					return
				}
			}
			req.KeyAfter, req.VersionAfter, more = page.LastKey, page.LastVersion, page.Truncated
		}
	}
}
