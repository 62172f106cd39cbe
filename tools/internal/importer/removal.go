package importer

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// manyRemovals is the number from which the loss of half a bucket's versions is implausible.
const manyRemovals = 10

// removal names versions of one key at the destination, newest first.
type removal struct {
	Bucket, Key string
	IDs         []string
}

// removals holds what a final run has reported, in a file, so that exactly this is removed.
type removals struct {
	mu      sync.Mutex
	count   int64
	file    *os.File
	buffer  *bufio.Writer
	encoder *gob.Encoder
}

func (r *removals) add(entry removal) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file == nil {
		if r.file, err = os.CreateTemp("", "ashlar-import-"); err != nil {
			return err
		}
		r.buffer = bufio.NewWriter(r.file)
		r.encoder = gob.NewEncoder(r.buffer)
		err = os.Remove(r.file.Name())
	}
	r.count += int64(len(entry.IDs))
	return errors.Join(err, r.encoder.Encode(entry))
}

func (r *removals) each(fn func(removal) bool) error {
	if r.file == nil {
		return nil
	}
	if err := r.buffer.Flush(); err != nil {
		return err
	}
	for decoder := gob.NewDecoder(io.NewSectionReader(r.file, 0, 1<<62)); ; {
		var entry removal
		if err := decoder.Decode(&entry); err == io.EOF || err == nil && !fn(entry) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (r *removals) close() {
	if r.file != nil {
		r.file.Close()
	}
}

// count notes what both sides have before the run, to tell whether the removals are plausible.
func (b *bucket) count(k *key) {
	b.atSource.Add(int64(len(k.source)))
	for i := range k.copies {
		if c := &k.copies[i]; c.imported() && !c.marker() {
			b.earlier.Add(1)
		}
	}
}

// locked reports whether a retention or a legal hold protects a version of the destination.
func (b *bucket) locked(ctx context.Context, v *version) (bool, error) {
	if v.marker() || !b.hasLocks {
		return false, nil
	}
	h, _, err := b.to.do(ctx, s3client.Call{Method: http.MethodHead, Bucket: b.name, Key: v.Key, Query: optional("versionId", v.ID)})
	if err != nil {
		return false, err
	}
	lock, err := s3.LockOf(h, time.Time{})
	return lock.Hold == store.HoldOn || lock.Until.After(time.Now()), err
}

// planRemoval reports versions of one key. A run that is not final only gets here with the
// delete markers of lifecycle rules, and removes them at once.
func (b *bucket) planRemoval(ctx context.Context, versions []*version) error {
	if len(versions) == 0 {
		return nil
	}
	if !b.deleted {
		if err := b.beforeWrite(); err != nil {
			return err
		}
	}
	entry := removal{Bucket: b.name, Key: versions[0].Key}
	for _, v := range versions {
		reason := "the source has deleted this version"
		if v.Author == store.AuthorLifecycle {
			reason = "a lifecycle rule made this delete marker at the destination"
		} else if v.marker() {
			reason = "the source has deleted this delete marker"
		} else {
			b.stale.Add(1)
		}
		b.tell(Remove, v, reason)
		entry.IDs = append(entry.IDs, v.StoredID)
	}
	if !b.opt.Final {
		return b.removeVersions(ctx, entry)
	}
	if err := b.removals.add(entry); err != nil {
		return blocked{fmt.Errorf("cannot write the list of removals, set TMPDIR to a directory with space: %w", err)}
	}
	return nil
}

// removeVersions begins with the oldest, so that none of them becomes current.
func (b *bucket) removeVersions(ctx context.Context, entry removal) error {
	for _, id := range slices.Backward(entry.IDs) {
		if !b.opt.DryRun {
			call := s3client.Call{Method: http.MethodPost, Bucket: b.name, Key: entry.Key, Query: optional(replicator.Subresource, replicator.ActionRemove, "id", id)}
			if _, _, err := b.to.do(ctx, call); err != nil {
				b.servesMore.Store(true)
				return fmt.Errorf("a version was not removed: %w", err)
			}
		}
		b.Removed.Add(1)
	}
	return nil
}

// implausible says why the source cannot be trusted with the removals, or returns "".
func implausible(buckets []*bucket) string {
	var atSource, stale int64
	for _, b := range buckets {
		n := b.stale.Load()
		switch atSource, stale = atSource+b.atSource.Load(), stale+n; {
		case n > 0 && b.otherSource != "":
			return fmt.Sprintf("the bucket %s was also imported from %s", b.name, b.otherSource)
		case n > 1 && b.atSource.Load() == 0:
			return fmt.Sprintf("the source has nothing in the bucket %s, of which earlier runs brought %d versions", b.name, b.earlier.Load())
		case n >= manyRemovals && 2*n > b.earlier.Load():
			return fmt.Sprintf("the source lacks %d of the %d versions that earlier runs brought into the bucket %s", n, b.earlier.Load(), b.name)
		}
	}
	if stale > 0 && atSource == 0 {
		return "the source has no objects"
	}
	return ""
}

// remove is the second pass of a final run. It leaves out buckets whose first pass failed.
func (im *Import) remove(ctx context.Context, buckets []*bucket) error {
	count := im.removals.count
	if why := implausible(buckets); why != "" && count > im.opt.AllowRemovals {
		return fmt.Errorf("no version was removed, because %s. Check its URL, its drives and the key's permissions; if it is right, add --allow-removals %d", why, count)
	}
	if count > 0 && im.opt.Confirm != nil && !im.opt.DryRun {
		if err := im.opt.Confirm(count); err != nil {
			return err
		}
	}
	byName := map[string]*bucket{}
	for _, b := range buckets {
		byName[b.name] = b
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(im.opt.Parallel)
	err := im.removals.each(func(entry removal) bool {
		if b := byName[entry.Bucket]; b != nil {
			group.Go(func() error { return b.settle(ctx, entry.Key, b.removeVersions(ctx, entry)) })
		}
		return ctx.Err() == nil
	})
	return errors.Join(group.Wait(), err)
}
