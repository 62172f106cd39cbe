// Package undelete is what `ashlar undelete` does to a bucket with versions.
//
// [Run] reverts the deletions, and on request the overwrites, of a period. It lists the versions
// and evaluates each key by its newest ones. It removes delete markers by their ids, and copies a
// version on top under a condition.
//
// [Restore] returns the objects to a point in time. It only adds versions and delete markers:
//
//	listing ─┐                  evidence.go     restoreplan.go     guards.go    restore.go
//	history ─┴─► sorted by key ─► what a key ─► steps, in a ─────► all pass ──► conditional
//	                              held then     temporary file                  writes
//
// Neither destroys content, and whoever writes meanwhile wins. Neither keeps state: a second run
// finds what is left to do.
package undelete

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/changes"
	"ashlar/tools/signed"
)

// keysAtOnce bounds the keys that are worked on.
const keysAtOnce = 8

// ErrRefused marks a run that did not start because it could not be done safely.
var ErrRefused = errors.New("nothing was changed")

// Options say what is undone.
type Options struct {
	Bucket string
	// Changes picks by Prefix, Since, Until, Actor and Gateway. Both times must be set.
	Changes            changes.Request
	Overwrites, DryRun bool
}

// What becomes of a key.
const (
	Undeleted = "undeleted"
	Reverted  = "reverted"
	Skipped   = "skipped"
	Failed    = "failed"
	// The others are those of a Restore.
	Restored   = "restored"
	Deleted    = "deleted"
	Impossible = "impossible"
	Unchanged  = "unchanged" // only counted
)

// Result tells of one key.
type Result struct {
	Type string `json:"type"`
	Key  string `json:"key"`
	// Version is the one whose content is current again.
	Version string `json:"version,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// StandbyVersion is the id under which a standby site has the version of an Impossible key.
	StandbyVersion string `json:"standby_version,omitempty"`
}

// Run calls each, one call at a time, for the keys that have something to undo. A key that
// fails is a Result and does not end the run.
func Run(ctx context.Context, c *signed.Client, o Options, each func(Result) error) error {
	return run(ctx, &bucket{client: c, name: o.Bucket, pageVersions: pageVersions, partBytes: partBytes}, o, each)
}

func run(ctx context.Context, b *bucket, o Options, each func(Result) error) error {
	if err := b.checkVersioning(ctx); err != nil {
		return err
	}
	selected, err := selection(ctx, b, o.Changes)
	if err != nil {
		return err
	}
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(1 + keysAtOnce)
	var telling sync.Mutex
	start := func(p plan) {
		work.Go(func() error {
			r := b.undo(ctx, &p, o.DryRun)
			if r.Type == Failed && ctx.Err() != nil {
				return ctx.Err()
			}
			telling.Lock()
			defer telling.Unlock()
			return each(r)
		})
	}
	work.Go(func() error { return b.plans(ctx, o, selected, start) })
	return work.Wait()
}

// plans hands on a key only when the listing has left it: what is done to it then cannot
// disturb the next page.
func (b *bucket) plans(ctx context.Context, o Options, selected func(*version) bool, each func(plan)) error {
	var p plan
	err := b.list(ctx, o.Changes.Prefix, func(v *version) error {
		if p.latest != nil && p.latest.Key != v.Key {
			if p.touched {
				each(p)
			}
			p = plan{}
		}
		p.add(v, (v.marker() || o.Overwrites) && selected(v))
		return nil
	})
	if err == nil && p.touched {
		each(p)
	}
	return err
}

func (b *bucket) undo(ctx context.Context, p *plan, dryRun bool) Result {
	r, err := p.result(), error(nil)
	switch {
	case r.Type == Reverted:
		err = b.revert(ctx, p.latest, p.before, dryRun)
	case r.Type == Undeleted && !dryRun:
		for i := len(p.markers) - 1; i >= 0 && err == nil; i-- {
			err = b.removeMarker(ctx, p.markers[i])
		}
	}
	switch {
	case err == nil:
		return r
	case errors.Is(err, errSame):
		return Result{Type: Skipped, Key: r.Key, Reason: err.Error()}
	case conditionFailed(err):
		return Result{Type: Skipped, Key: r.Key, Reason: changedMeanwhile}
	}
	return Result{Type: Failed, Key: r.Key, Reason: err.Error()}
}

const changedMeanwhile = "it was changed during this run"

func conditionFailed(err error) bool {
	return signed.HasCode(err, "PreconditionFailed") || signed.HasCode(err, "ConditionalRequestConflict") || signed.HasCode(err, "NoSuchKey")
}

// selection returns what tells whether a version was made by the changes that are undone.
func selection(ctx context.Context, b *bucket, req changes.Request) (func(*version) bool, error) {
	if req.Actor != "" || req.Gateway != "" {
		h, err := readHistory(ctx, b, req)
		return h.has, err
	}
	since := req.Since.Truncate(time.Second) // as the times of listings are
	return func(v *version) bool { return !v.LastModified.Before(since) && v.LastModified.Before(req.Until) }, nil
}

func reject(format string, args ...any) error {
	return fmt.Errorf("%s; %w", fmt.Sprintf(format, args...), ErrRefused)
}
