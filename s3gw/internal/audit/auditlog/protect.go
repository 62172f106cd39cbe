package auditlog

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// MarkSetting is present in the record of a bucket that the log uses or once used. It stays until
// the bucket is deleted. Gateways protect a bucket by it.
const MarkSetting = store.SettingAuditLog

// MarkValue is the value of MarkSetting.
const MarkValue = "records"

// Marked reports whether a bucket has MarkSetting.
func Marked(a *store.Access) bool { return a.Setting(MarkSetting) != nil }

// unmarked are the audit buckets that may lack the mark, because version 4 named them.
// Marking them is step 9 of the migrations (see placement/state).
type unmarked struct {
	names sync.Map      // of bucket names
	found chan struct{} // closed once names has those that the log's rows name

	// The rows of a bucket's objects go when their locks end, so such a bucket is recognized by its
	// objects. That is done once for a cluster: later, a writer could forge one.
	recognized atomic.Bool // that is done
	ordinary   sync.Map    // the names that were examined in vain
	listed     sync.Map    // the names that are known to be in the row of bucketList
}

// bucketList names the audit buckets. It may have buckets that were deleted since.
type bucketList struct {
	Names []string `json:"names"`
	// Complete says that all candidates were examined.
	Complete bool `json:"complete"`
}

// Buckets returns the names of the buckets that the log uses or once used, in order. Some may be
// deleted, or be other buckets by now.
func (l *Log) Buckets(ctx context.Context) ([]string, error) {
	list, err := l.readBuckets(ctx)
	names := list.Value.Names
	for name := range l.unmarked.names.Range {
		names = append(names, name.(string))
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

func (l *Log) readBuckets(ctx context.Context) (list stored[bucketList], err error) {
	r, err := l.Get(ctx, 0, row.AuditKey(sortBuckets, nil))
	if r != nil && err == nil {
		_ = list.decode(r) // a damaged row is replaced
	}
	return list, err
}

func (l *Log) changeBuckets(ctx context.Context, edit func(*bucketList) (changed bool)) error {
	for {
		list, err := l.readBuckets(ctx)
		if err == nil && edit(&list.Value) {
			err = l.Commit(ctx, 0, list.replace(&meta.Txn{}, sortBuckets))
		}
		if !conflict(err) {
			return err
		}
	}
}

// markAndList marks a bucket, and adds it to the bucketList.
func (l *Log) markAndList(ctx context.Context, bucket string) error {
	err := l.Marks.Mark(ctx, bucket)
	if _, listed := l.unmarked.listed.Load(bucket); listed || err != nil {
		return err
	}
	err = l.changeBuckets(ctx, func(list *bucketList) bool {
		missing := !slices.Contains(list.Names, bucket)
		if missing {
			list.Names = append(list.Names, bucket)
		}
		return missing
	})
	if err == nil {
		l.unmarked.listed.Store(bucket, true)
	}
	return err
}

// examine reports whether a bucket is recognized as an audit bucket, and then notes that it needs the mark.
func (l *Log) examine(ctx context.Context, bucket string) (bool, error) {
	if _, ordinary := l.unmarked.ordinary.Load(bucket); ordinary || l.unmarked.recognized.Load() {
		return false, nil
	}
	is, err := l.Marks.Recognize(ctx, bucket)
	if is {
		l.unmarked.names.Store(bucket, true)
	} else if err == nil {
		l.unmarked.ordinary.Store(bucket, true)
	}
	return is, err
}

// examineAll examines each candidate, also after a failure.
func (l *Log) examineAll(ctx context.Context) error {
	if l.unmarked.recognized.Load() {
		return nil
	}
	candidates, err := l.Marks.Candidates(ctx)
	for _, name := range candidates {
		_, failed := l.examine(ctx, name)
		err = cmp.Or(err, failed)
	}
	return err
}

// AwaitsMark reports whether a bucket without the mark is an audit bucket nevertheless. Until the
// gateway has searched for those, it waits, and then fails with kind Unavailable.
func (l *Log) AwaitsMark(ctx context.Context, bucket string) (bool, error) {
	if !isClosed(l.unmarked.found) {
		select {
		case <-l.unmarked.found:
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(callTimeout):
			return false, ashlar.E("audit: find the audit buckets", bucket, ashlar.Unavailable, nil)
		}
	}
	if _, is := l.unmarked.names.Load(bucket); is {
		return true, nil
	}
	return l.examine(ctx, bucket) // so that no bucket waits for the shards of another
}

// protect marks a bucket. If that fails, as in a full store, this gateway protects it by its name.
func (l *Log) protect(ctx context.Context, bucket string) error {
	if l.Marks == nil || bucket == "" {
		return nil
	}
	err := l.markAndList(ctx, bucket)
	if err != nil {
		l.unmarked.names.Store(bucket, true)
	} else {
		l.unmarked.names.Delete(bucket)
	}
	return err
}

// protectExisting marks the current audit bucket, and the earlier ones that still have records.
func (l *Log) protectExisting(ctx context.Context) {
	if l.Marks == nil {
		return
	}
	persist := func(step func() error) bool {
		for n := 0; step() != nil; n++ {
			if (ashlar.Backoff{Min: 10 * time.Millisecond, Max: time.Second}).Sleep(ctx, n) != nil {
				return false
			}
		}
		return true
	}
	var searched stored[uint64]
	var last uint64
	if !persist(func() (err error) { last, err = l.findBuckets(ctx, &searched); return err }) {
		return
	}
	close(l.unmarked.found)
	marked := persist(func() error {
		err := l.examineAll(ctx)
		for name := range l.unmarked.names.Range {
			err = errors.Join(err, l.protect(ctx, name.(string)))
		}
		if err != nil || l.unmarked.recognized.Load() {
			return err
		}
		err = l.changeBuckets(ctx, func(list *bucketList) bool { list.Complete = true; return true })
		l.unmarked.recognized.Store(err == nil)
		return err
	})
	if marked && last > searched.Value {
		searched.Value = last
		_ = l.Commit(ctx, 0, searched.replace(&meta.Txn{}, sortSearched)) // it only shortens the next start
	}
}

// findBuckets notes the buckets in the settings, and in the rows of the objects that no earlier start
// has searched. It returns the number of the last of those.
func (l *Log) findBuckets(ctx context.Context, searched *stored[uint64]) (last uint64, err error) {
	if l.Shards() == 0 {
		return 0, ashlar.E("audit: find the audit buckets", "", ashlar.Unavailable, nil)
	}
	// A damaged row is for verify to report. It must not keep the gateway from serving other buckets.
	page, err := l.Scan(ctx, 0, meta.ScanRequest{Start: row.AuditKey(sortBuckets, nil), End: row.AuditKey(sortSettings+1, nil), Limit: 3})
	if err != nil {
		return 0, err
	}
	for i := range page.Rows {
		var settings stored[audit.Settings]
		var list stored[bucketList]
		switch r := &page.Rows[i]; {
		case r.Key[1] == sortBuckets:
			l.unmarked.recognized.Store(list.decode(r) == nil && list.Value.Complete)
		case r.Key[1] == sortSearched:
			_ = searched.decode(r)
		case settings.decode(r) == nil && settings.Value.Bucket != "":
			l.unmarked.names.Store(settings.Value.Bucket, true)
		}
	}
	for last = searched.Value; ; {
		rows, err := l.after(ctx, sortObject, last, 4*pageRows)
		if err != nil || len(rows) == 0 {
			return last, err
		}
		for i := range rows {
			var o stored[object]
			last = seqOf(&rows[i])
			if o.decode(&rows[i]) == nil {
				l.unmarked.names.Store(o.Value.Bucket, true)
			}
		}
	}
}
