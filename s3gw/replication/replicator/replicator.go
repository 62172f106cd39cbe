// Package replicator sends the versions of buckets to the targets that the operator declared,
// says how far that is, and compares both sides. The gateway runs it as a reader of the change
// feed. What rules mean is in package replication, how replicas are stored in the store.
//
// The feed says which versions to look at; what is sent is each version as it is then, and the version's
// row notes what was sent. So every step may be repeated, and a walk over all rows replaces changes that
// the feed no longer has. A version that fails alone is put among the subscription's rows (remote id, key,
// 0x00, version id: JSON of job) and tried again. A remote that fails for every version is waited for.
// Batches of jobs overlap, and are saved in order (window.go).
//
// A note counts only for the generation of the remote that it was made in. A new generation
// starts when a probe finds the remote gone or replaced (identity.go). Versions that a remote lacks
// although nothing waits for it are found in presence.go. Which bucket may write to
// which destination is decided when rules are put (configure.go, binding.go).
//
// Other stores get ordinary requests. Ashlar gets POST /bucket/key?x-ashlar-replica=ACTION,
// with id, times and ETag in the query and all else in the headers of PutObject:
//
//	put       the body is the content
//	assemble  the content, or that of one part, was sent in chunks: the parts of a further upload
//	complete  the body lists the parts of an ordinary multipart upload
//	marker    a delete marker
//	update    tags and lock of a version that is there, else NoSuchVersion
//	delete    the version goes
//	remove    the same for `ashlar import`: only a version that no client wrote
//
// The first four are an update where the version is there. `ashlar import` sends the same
// requests with ParameterImport.
package replicator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// Reader is how replication is subscribed to a feed. A remote that is further behind catches up
// by a walk.
var Reader = store.Reader{Name: replication.Setting, Keep: 30 * 24 * time.Hour, KeepChanges: 1_000_000_000}

// watchEvery is how often the lag is counted and the configuration looked at.
const watchEvery = time.Second

var errReconfigured = errors.New("the configuration has changed")

// Replicator is one gateway's share of the sending. It is a prometheus.Collector.
type Replicator struct {
	// AccountID gives the id of the account that owns a bucket. Set it before the first use.
	AccountID func(owner string) string
	// MaySend, if set, returns why a bucket must not be sent by these rules now. It is asked for each version.
	MaySend func(ctx context.Context, bucket *store.Access, rules *replication.Config) error

	source  *store.Store
	targets Targets
	log     *slog.Logger
	slots   sync.Map // the *slot that are being worked on
}

// New returns a Replicator; Work is the store.Worker of Reader.
func New(source *store.Store, targets Targets, log *slog.Logger) *Replicator {
	return &Replicator{source: source, targets: targets, log: log, AccountID: func(owner string) string { return owner }}
}

// configOf returns the configuration that a feed was opened with, nil if none, and its bytes.
func configOf(feed *store.Feed) (*replication.Config, []byte, error) {
	b := feed.Bucket()
	setting := b.Setting(replication.Setting)
	c, err := replication.Decode(setting)
	return c, setting, err
}

func (r *Replicator) sender(feed *store.Feed, c *replication.Config, index int) sender {
	to := &remote{Remote: c.Remotes[index], target: r.targets[c.Remotes[index].Target], source: r.source}
	s, b := sender{remote: to, feed: feed, config: c, index: index, maySend: r.MaySend}, feed.Bucket()
	if to.target == nil {
		to.target = &Target{base: &url.URL{}} // enough to count the lag
		s.blocked = fmt.Errorf("the target %s is not declared: give all gateways the same [[replication]]", to.Target)
	} else if to.target.OnlyAllowed && !to.target.allows(r.AccountID(b.Owner), b.Name, to.Bucket) {
		s.blocked = fmt.Errorf("the target %s lacks %q in its allowed-destinations", to.Target, b.Name+":"+to.Bucket)
	} else if r.awaitsOperator(&b, &to.Remote) {
		s.blocked = fmt.Errorf("the access key of the target %s may not list the destination, so it is not known to be empty: "+
			"add %q to allowed-destinations, or allow s3:ListBucketVersions and put the rules again", to.Target, b.Name+":"+to.Bucket)
	}
	return s
}

// Work sends one slot of a bucket until ctx ends or its configuration changes.
func (r *Replicator) Work(ctx context.Context, sub *store.Subscription) error {
	c, setting, err := configOf(sub.Feed)
	if c == nil || err != nil {
		return err // the slots are subscribed before the setting is stored
	}
	b := sub.Feed.Bucket()
	if sub.Slot == 0 {
		if err := r.bind(ctx, &b, c.Remotes); err != nil {
			return err
		}
	}
	name := b.Name
	s := &slot{bucket: name, number: sub.Slot, log: r.log.With("bucket", name, "slot", sub.Slot)}
	s.mu.sub = sub
	lanes, err := r.lanes(ctx, s, c, xxh3.Hash(setting))
	if err != nil {
		return err
	}
	r.slots.Store(s, nil)
	defer r.slots.Delete(s)
	group, ctx := errgroup.WithContext(ctx)
	for _, l := range lanes {
		group.Go(func() error {
			defer l.leave(ctx)
			return l.work(ctx)
		})
	}
	group.Go(func() error { return r.watch(ctx, s, setting, lanes) })
	if err := group.Wait(); !errors.Is(err, errReconfigured) {
		return err
	}
	return nil
}

// lanes brings the saved state in line with the configuration.
func (r *Replicator) lanes(ctx context.Context, s *slot, c *replication.Config, hash uint64) (lanes []*lane, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	head, err := s.mu.sub.Feed.Head(ctx, s.number)
	if err != nil {
		return nil, err
	}
	saved, next := stateOf(s.mu.sub), state{}
	for i, to := range c.Remotes {
		p, known := saved[to.String()]
		if !c.Active(i) {
			if known { // it keeps its place, so that no deletion is missed
				next[to.String()] = progress{Done: p.Done, Generation: p.Generation, Endpoint: p.Endpoint, witnesses: p.witnesses, Thorough: p.Thorough || p.Unrecorded}
			}
			continue
		}
		l := &lane{sender: r.sender(s.mu.sub.Feed, c, i), slot: s, backlog: head.Seq}
		l.uploads.add(p.Uploads...)
		if p, err = r.resume(ctx, s.mu.sub, p, &l.sender, hash); err != nil {
			return nil, err
		}
		lanes = append(lanes, l)
		if l.blocked != nil {
			p.Error = l.blocked.Error()
			s.log.Error("replication stands still", "error", l.blocked)
		}
		next[to.String()] = p
	}
	return lanes, s.saveLocked(ctx, next, nil, nil)
}

// resume starts a walk where the configuration is new or the feed does not reach back.
func (r *Replicator) resume(ctx context.Context, sub *store.Subscription, p progress, to *sender, hash uint64) (progress, error) {
	_, err := sub.Feed.Read(ctx, sub.Slot, p.Done, 1)
	if errors.Is(err, store.ErrCursorGone) {
		p.Config = 0
		// A new lane begins where it was configured: a walk would not see deletions since.
		if p.Done == (store.Cursor{}) {
			p.Done, _, err = sub.Feed.Seek(ctx, sub.Slot, to.Since)
		} else {
			p.Done, err = sub.Feed.Head(ctx, sub.Slot)
		}
	}
	if p.Generation != to.Generation() {
		p.Config, p.Endpoint = 0, ""
	}
	if halved := sub.Splits() - p.Splits; halved > 0 && err == nil { // the amounts are those of both halves
		p.Splits, p.Counted, p.Behind = sub.Splits(), p.Done.Seq, amount{}
		p.Walk.Objects, p.Walk.Bytes = min(p.Walk.Objects, max(p.Walk.Objects>>halved, 1)), p.Walk.Bytes>>halved
		err = p.recount(ctx, sub, to.ID())
	}
	if !p.Checks { // an older release has not looked up the replicas
		p.Config = 0
	}
	markers := to.target.LifecycleMarkers
	if err != nil || p.Config == hash && (p.Markers == markers || to.blocked != nil) {
		return p, err
	}
	walk, err := to.walkEstimate(ctx)
	if err != nil {
		return p, err
	}
	walk.add(amount{Since: p.lag().Since})
	p = progress{
		Config: hash, Done: p.Done, Counted: p.Done.Seq, Walk: walk, Generation: to.Generation(), Endpoint: p.Endpoint, Markers: markers,
		Uploads: p.Uploads, Splits: sub.Splits(), Checks: true, witnesses: p.witnesses, Thorough: p.Thorough || p.Unrecorded,
	}
	err = p.recount(ctx, sub, to.ID())
	return p, err
}

// watch keeps the lag up to date, also while lanes wait. It tolerates failed reads, so that they do not
// interrupt transfers.
func (r *Replicator) watch(ctx context.Context, s *slot, setting []byte, lanes []*lane) error {
	for pause := watchEvery; ashlar.Sleep(ctx, pause) == nil; {
		if b, err := r.source.Access(ctx, s.bucket); err == nil && !bytes.Equal(b.Setting(replication.Setting), setting) {
			return errReconfigured
		}
		pause = watchEvery
		for _, l := range lanes {
			before := l.progress().Done
			more, err := l.count(ctx)
			if errors.Is(err, store.ErrSubscriptionChanged) || errors.Is(err, store.ErrRelocated) || errors.Is(err, store.ErrCursorGone) && before == l.progress().Done {
				return err
			}
			if more && err == nil {
				pause = 0
			}
		}
		if head, err := s.mu.sub.Feed.Head(ctx, s.number); err == nil && !slices.ContainsFunc(lanes, func(l *lane) bool { return l.progress().Counted != head.Seq }) {
			start := time.Now()
			s.await(ctx, head, s.mu.sub.IdleInterval(sleepMax))
			pause -= time.Since(start)
		}
	}
	return ctx.Err()
}
