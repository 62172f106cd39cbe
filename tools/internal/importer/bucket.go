package importer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/store"
)

// bucket is the import of one bucket.
type bucket struct {
	*Import
	name string
	// versioned and minio describe the source; absent is a destination that a dry run lacks.
	versioned, minio, absent bool
	// beforeWrite runs before the first version is written.
	beforeWrite   func() error
	suspended     bool         // this run removed the lifecycle rules
	failed, extra atomic.Int64 // versions
}

func (b *bucket) run(ctx context.Context) error {
	if err := b.prepare(ctx); err != nil {
		return err
	}
	b.beforeWrite = sync.OnceValue(func() error { return b.suspendLifecycle(ctx) })
	if err := b.walk(ctx, b.importKey); err != nil || b.opt.DryRun {
		return err
	}
	// A second listing shows what the first skipped, and what changed meanwhile.
	if b.failed.Load() == 0 {
		if err := b.walk(ctx, b.verifyKey); err != nil {
			return err
		}
	}
	return b.finish(ctx)
}

// walk calls fn for the keys of both sides, several at once.
func (b *bucket) walk(ctx context.Context, fn func(ctx context.Context, source, copies []version) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(b.opt.Parallel + 1)
	from, to := &listing{endpoint: b.from, bucket: b.name, plain: !b.versioned}, &listing{endpoint: b.to, bucket: b.name, ended: b.absent}
	group.Go(func() error {
		for last := ""; ctx.Err() == nil; {
			key, err1 := from.peek(ctx)
			other, err2 := to.peek(ctx)
			if err := errors.Join(err1, err2); err != nil || key == "" && other == "" {
				return err
			}
			at := to
			if key == "" || other != "" && other < key {
				key = other
			} else if key <= last { // the source does not list in byte order
				at = &listing{endpoint: b.to, bucket: b.name, prefix: key, ended: b.absent}
			}
			last = max(last, key)
			source, err1 := from.take(ctx, key)
			copies, err2 := at.take(ctx, key)
			if err := errors.Join(err1, err2); err != nil {
				return err
			}
			group.Go(func() error { return fn(ctx, source, copies) })
		}
		return ctx.Err()
	})
	return group.Wait()
}

// pair is a version of the source with the id that it has, or gets, at the destination.
type pair struct {
	*version
	id   store.VersionID
	copy *version // nil if there is none
}

// match pairs the versions of a key, and returns the copies without a source. Ids ascend in the
// source's order, also where its times are equal.
func match(source, copies []version) (pairs []pair, extra map[string]*version) {
	extra = make(map[string]*version, len(copies))
	for i := range copies {
		extra[copies[i].ID[len(copies[i].ID)/2:]] = &copies[i]
	}
	pairs = make([]pair, len(source))
	for i, last := len(source)-1, int64(0); i >= 0; i-- {
		p := pair{version: &source[i]}
		last = max(last+1, p.LastModified.UnixNano())
		hash := sha256.Sum256(fmt.Append(nil, p.ID, " ", p.ETag, " ", p.LastModified.UnixMilli()))
		binary.BigEndian.PutUint64(p.id[:], uint64(last))
		copy(p.id[8:], hash[:])
		name := p.copyID()[len(p.copyID())/2:] // the hash
		c := extra[name]
		if c != nil && c.marker() == p.marker() && c.Size == p.Size && c.LastModified.Unix() == p.LastModified.Unix() {
			if id, ok := store.ParseVersionID(c.ID); ok {
				p.id, last = id, max(last, id.Time().UnixNano())
			}
			p.copy = c
		}
		delete(extra, name)
		pairs[i] = p
	}
	return pairs, extra
}

// copyID is the version id that clients see at the destination.
func (p *pair) copyID() string {
	if p.ID == store.NullVersion {
		return p.ID
	}
	return p.id.String()
}

func (b *bucket) fail(v *version, reason string) {
	b.failed.Add(1)
	b.notice(Notice{Type: Failed, Bucket: b.name, Key: v.Key, Version: v.ID, Reason: reason})
}

// importKey copies the newest version first, so that an older one never appears as current.
func (b *bucket) importKey(ctx context.Context, source, copies []version) error {
	pairs, extra := match(source, copies)
	for _, v := range extra {
		b.extra.Add(1)
		b.notice(Notice{Type: Extra, Bucket: b.name, Key: v.Key, Version: v.ID, Reason: "only the destination has it; it was kept"})
	}
	for i := range pairs {
		p := &pairs[i]
		err := b.importVersion(ctx, p)
		if ctx.Err() != nil || fatal(err) || errors.Is(err, errOwnRules) {
			return errors.Join(err, ctx.Err())
		} else if err == nil {
			continue
		}
		if b.fail(p.version, err.Error()); i > 0 || p.copy != nil {
			continue
		}
		for _, older := range pairs[1:] {
			if older.copy == nil {
				b.fail(older.version, "the current version was not imported")
			}
		}
		break
	}
	return nil
}

func (b *bucket) importVersion(ctx context.Context, p *pair) error {
	if p.copy != nil {
		if err := b.reconcile(ctx, p); err != errReplaced {
			b.Present.Add(1)
			return err
		}
		p.copy = nil
	}
	if b.opt.DryRun {
		b.Copied.Add(1)
		b.Bytes.Add(p.Size)
		return nil
	}
	if err := b.beforeWrite(); err != nil {
		return err
	}
	err := b.copyVersion(ctx, p)
	if err == nil {
		b.Copied.Add(1)
	}
	return err
}

func (b *bucket) verifyKey(ctx context.Context, source, copies []version) error {
	pairs, _ := match(source, copies)
	for i := range pairs {
		switch p := &pairs[i]; {
		case p.copy == nil:
			b.fail(p.version, "it is missing at the destination, probably because it changed during the import: run the import again")
		case i > 0 && pairs[i-1].copy != nil && p.ID != store.NullVersion && pairs[i-1].ID != store.NullVersion && pairs[i-1].copyID() < p.copyID():
			b.fail(p.version, "the destination has it in another order")
		case b.opt.Verify && !p.marker():
			if err := retry(ctx, func() error { return b.compareData(ctx, p) }); ctx.Err() != nil || fatal(err) {
				return errors.Join(err, ctx.Err())
			} else if err != nil {
				b.fail(p.version, err.Error())
			}
		}
	}
	return nil
}
