package undelete

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/risk"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

const (
	// restoresAtOnce bounds the keys that a restore works on.
	restoresAtOnce = 16
	// unavailableMax is how many keys in a row may fail with a 503 before a restore stops.
	unavailableMax = 4 * restoresAtOnce
	// undoMargin is the wait before the first change. It puts that a second or more after
	// Summary.Began, so that it follows by the clock of every gateway.
	undoMargin = 2 * time.Second
)

// RestoreOptions say what is restored.
type RestoreOptions struct {
	// Into, unless empty, is another bucket that receives the objects.
	Bucket, Into, Prefix string
	// To is the time whose state is wanted: with the writes before it.
	To time.Time
	// Objects that were written at Until or later stay as they are. Zero is the start of the run.
	Until time.Time
	// AcceptRisks turns the objections of the guards into warnings.
	DryRun, AcceptRisks bool
	// Accept does that only for these risks.
	Accept []risk.Risk
	// KeepUnproven skips the objects that may have existed at the time, although they have no version from then.
	KeepUnproven bool

	// Progress may be nil.
	Progress *ui.Progress
	// Planned is called before the first change, and Each, one call at a time, for every key that is not Unchanged.
	Planned func(Summary) error
	Each    func(Result) error
}

// Summary describes the plan of a restore, or its outcome.
type Summary struct {
	// Keys counts them by the type of their Result. Bytes is the size of those that are Restored.
	Keys  map[string]int `json:"keys"`
	Bytes int64          `json:"bytes"`
	// Unproven says why versions may be missing unnoticed. It is empty if the history rules that out.
	Unproven string   `json:"unproven,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// UnprovenDeletes counts the planned delete markers for objects that may have existed at the time.
	UnprovenDeletes int `json:"unproven_deletes,omitempty"`
	// Standby says what a standby site has, or may have, of the versions that cannot be restored.
	Standby string `json:"standby,omitempty"`
	// Until is the value of RestoreOptions.Until that continues the run.
	Until time.Time `json:"until"`
	// Began precedes every change of the run, and Ended follows them: a restore to the first,
	// until the second, undoes it. They are zero if it changes nothing, and Ended if it is unknown.
	Began time.Time `json:"began,omitzero"`
	Ended time.Time `json:"ended,omitzero"`
}

// restore is one run.
type restore struct {
	RestoreOptions
	source, destination *bucket // the same, unless Into is set
	sortBytes           int
	withACLs            bool
	hasStandby          bool
	// listed counts the versions of the listings, and keys their keys.
	listed, keys uint64

	// mu guards the rest while keys are worked on.
	mu          sync.Mutex
	summary     Summary
	guards      guards
	kept        keptVersions
	unavailable int // keys in a row
}

// Restore gives the objects below a prefix the content that they had at a time. It plans for every
// key before it changes one. A key that fails is a Result and does not end the run.
// Summary.Standby is also set after a rejection.
func Restore(ctx context.Context, c *signed.Client, o RestoreOptions) (Summary, error) {
	own := *c
	if own.HTTP == nil {
		own.HTTP = s3client.NewHTTP(nil, restoresAtOnce, 0)
		defer own.HTTP.CloseIdleConnections()
	}
	return newRestore(bucket{client: &own, pageVersions: pageVersions, partBytes: partBytes}, o, sortBytes).run(ctx)
}

// newRestore takes the client and the limits from like.
func newRestore(like bucket, o RestoreOptions, sortBytes int) *restore {
	source, destination := like, like
	source.name, destination.name = o.Bucket, o.Into
	r := &restore{RestoreOptions: o, source: &source, destination: &destination, sortBytes: sortBytes}
	if o.Into == "" {
		r.destination = r.source
	}
	r.summary.Keys = map[string]int{Restored: 0, Deleted: 0, Unchanged: 0, Skipped: 0, Impossible: 0, Failed: 0}
	return r
}

func (r *restore) run(ctx context.Context) (Summary, error) {
	if err := r.prepare(ctx); errors.Is(err, ErrRefused) { // a standby also keeps objects of a bucket without versioning
		return Summary{Standby: AtStandby(ctx, r.source.client, r.Bucket, r.Prefix, r.To)}, err
	} else if err != nil {
		return Summary{}, err
	}
	all, steps := newSorter[*evidence](r.sortBytes), newSorter[*step](r.sortBytes)
	defer all.close()
	defer steps.close()
	if err := r.gather(ctx, all); err != nil {
		return Summary{}, err
	}
	if err := r.plan(ctx, all, steps); err != nil {
		return Summary{}, err
	}
	all.close()
	r.guards.checkSpace(ctx, r.destination, r.summary.Bytes)
	r.checkGuesses(ctx)
	if r.summary.Keys[Impossible] > 0 || r.summary.Unproven != "" {
		r.summary.Standby = r.kept.describe(r.source.name)
	}
	rejection := r.evaluateGuards()
	if rejection != nil && !r.DryRun {
		return Summary{Standby: r.summary.Standby}, rejection
	}
	if err := r.announce(ctx); err != nil {
		return Summary{}, err
	}
	if !r.DryRun {
		err := r.execute(ctx, steps)
		return r.summary, err
	}
	if err := steps.each(func(s *step) error { return r.Each(s.Result) }); err != nil {
		return Summary{}, err
	}
	return r.summary, rejection
}

func (r *restore) prepare(ctx context.Context) error {
	status, header, err := r.source.versioning(ctx)
	r.hasStandby = header.Get(s3.HasStandby) != ""
	switch {
	case err != nil:
		return err
	case status == "":
		return r.source.keepsNoVersions()
	case r.Into == "":
		err = r.source.checkVersioning(ctx)
	default:
		if status, _, err = r.destination.versioning(ctx); err == nil && status != store.VersioningEnabled {
			err = reject("the versioning of bucket %s is not enabled, so a restore into it could not be undone: enable it with %s", r.Into, r.destination.enableCommand())
		}
	}
	if err != nil {
		return err
	}
	now, err := r.destination.nextSecond(ctx)
	if err != nil {
		return err
	}
	if r.To.After(now) {
		return reject("%s is in the future, as the gateway's clock shows %s: check the time zone", r.To.Format(time.RFC3339),
			now.Add(-time.Second).In(r.To.Location()).Format(time.RFC3339))
	}
	r.summary.Until = now
	if !r.Until.IsZero() && r.Until.Before(now) {
		r.summary.Until = r.Until
	}
	return r.readSettings(ctx, now)
}

func (r *restore) toChange() uint64 {
	return uint64(r.summary.Keys[Restored] + r.summary.Keys[Deleted])
}

// evaluateGuards returns the rejection of the plan, if there is one.
func (r *restore) evaluateGuards() error {
	if r.toChange() == 0 {
		return nil
	}
	var objections, flags []string
	for _, sentence := range sentences(r.guards.objections) {
		missing := r.unaccepted(r.guards.objections[sentence])
		if len(missing) == 0 {
			r.guards.warnings[sentence] = true
			continue
		}
		objections = append(objections, sentence)
		flags = append(flags, missing...)
	}
	r.summary.Warnings = sentences(r.guards.warnings)
	if len(objections) == 0 {
		return nil
	}
	slices.Sort(flags)
	return reject("%s; or continue with %s", strings.Join(objections, "; "), strings.Join(slices.Compact(flags), " "))
}

// announce tells the caller the plan, and the time that undoes it.
func (r *restore) announce(ctx context.Context) (err error) {
	if !r.DryRun && r.toChange() > 0 {
		if r.summary.Began, err = r.destination.nextSecond(ctx); err != nil {
			return err
		}
	}
	planned := r.summary
	planned.Keys = maps.Clone(planned.Keys)
	if err := r.Planned(planned); err != nil || r.summary.Began.IsZero() {
		return err
	}
	return ashlar.Sleep(ctx, undoMargin)
}

func (r *restore) execute(ctx context.Context, steps *sorter[*step]) error {
	done, total := uint64(0), r.toChange()
	r.summary.Keys = map[string]int{Restored: 0, Deleted: 0, Unchanged: r.summary.Keys[Unchanged], Skipped: 0, Impossible: 0, Failed: 0}
	r.summary.Bytes = 0
	err := inParallel(ctx, steps.each, func(ctx context.Context, s *step) error {
		result, err := r.apply(ctx, s)
		r.mu.Lock()
		defer r.mu.Unlock()
		if err := r.checkFailure(ctx, err); err != nil {
			return err
		}
		if err != nil {
			result = Result{Type: Failed, Key: s.Result.Key, Reason: err.Error()}
		}
		r.summary.Keys[result.Type]++
		if result.Type == Restored {
			r.summary.Bytes += s.Wanted.Size
		}
		if s.changes() {
			done++
		}
		defer r.Progress.Set(done, total, "restoring: %d of %d objects", done, total)
		return r.Each(result)
	})
	if err == nil && total > 0 {
		r.summary.Ended, _ = r.destination.nextSecond(ctx) // an undo does without it
	}
	return err
}

var errSuspended = errors.New("versioning was suspended during the run: enable it again")

// apply returns what became of a key.
func (r *restore) apply(ctx context.Context, s *step) (_ Result, err error) {
	var response http.Header
	switch s.Result.Type {
	case Restored:
		response, err = r.destination.copy(ctx, copying{r.source, s.Wanted, s.Header, s.InParts}, s.Current)
	case Deleted:
		response, err = r.destination.addMarker(ctx, s.Current)
	default:
		return s.Result, nil
	}
	switch id := response.Get("X-Amz-Version-Id"); {
	case err == nil && id == store.NullVersion, signed.HasCode(err, "InvalidBucketState"): // older gateways ignore the condition
		return Result{}, errSuspended
	case s.Result.Type == Restored && signed.HasCode(err, "NoSuchVersion"):
		return impossible(s, errGone, nil), nil
	case conditionFailed(err):
		return r.reconsider(ctx, s)
	}
	return s.Result, err
}

// reconsider finds out why a condition failed. An earlier attempt may have succeeded without a response.
func (r *restore) reconsider(ctx context.Context, s *step) (Result, error) {
	key := s.Result.Key
	h, err := r.destination.do(ctx, signed.Call{Method: http.MethodHead, Key: key}, nil)
	done := false
	switch status := s3client.StatusOf(err); {
	case status == http.StatusNotFound:
		done = s.Result.Type == Deleted
	case status == http.StatusBadRequest: // a client has written it with SSE-C
	case err != nil:
		return Result{}, err
	case s.Result.Type == Restored:
		if done, err = r.holds(ctx, versionIn(key, h), s); err != nil {
			return Result{}, err
		}
	}
	if done {
		return s.Result, nil
	}
	return Result{Type: Skipped, Key: key, Reason: changedMeanwhile}, nil
}

// checkFailure takes the error of a key, or nil. It returns an error if the other keys would fail too. The caller holds mu.
func (r *restore) checkFailure(ctx context.Context, err error) error {
	if !signed.Transient(err) {
		r.unavailable = 0
	} else {
		r.unavailable++
		if r.unavailable >= unavailableMax {
			return fmt.Errorf("%d objects in a row failed: %w", r.unavailable, err)
		}
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errSuspended), errors.As(err, &s3client.ConnError{}),
		slices.Contains([]string{"QuotaExceeded", "ExpiredToken", "InvalidAccessKeyId", "NoSuchBucket"}, s3client.CodeOf(err)):
		return err
	}
	return nil
}

// inParallel calls work, restoresAtOnce at a time, with what each hands to its argument. The first error ends it.
func inParallel[T any](ctx context.Context, each func(start func(T) error) error, work func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	queue := make(chan T)
	for range restoresAtOnce {
		group.Go(func() error {
			for item := range queue {
				if err := work(ctx, item); err != nil {
					return err
				}
			}
			return nil
		})
	}
	group.Go(func() error {
		defer close(queue)
		return each(func(item T) error {
			select {
			case queue <- item:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
	return group.Wait()
}
