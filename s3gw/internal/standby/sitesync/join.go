package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A cluster becomes a standby only if that loses nothing, or if the operator accepts the loss. What a
// container creates at its first start is no loss: empty buckets, and identities that the pair has too.

// What a cluster may have when it joins, beside empty buckets.
const (
	mayHaveSame = "same" // identities with the names of the primary's
	mayHaveAny  = "any"
)

// expectedFor is how long a gateway remembers that a site has called this cluster as its other site.
const expectedFor = time.Minute

const notJoinedProblem = "a pair of sites expects this cluster in place of one of its own, but it lacks the pair's data: " +
	"keep clients away, and follow `ashlar site status` at the other site"

// vacant reports whether a cluster has never been in a pair. One that has left keeps its id.
func (s standing) vacant() bool { return s.Pair == "" }

// established reports whether a site knows the other site's cluster. It does not during its first `site add`.
func (s standing) established() bool { return s.PeerCluster != ashlar.ClusterID{} }

// notJoined reports whether this cluster has replaced a site, and has not become the standby.
func (s *Service) notJoined(st *state) bool {
	at := s.expected.Load()
	return at != nil && st.vacant() && s.now().Sub(*at) < expectedFor
}

// Overwrite makes the cluster that has replaced a primary's other site its standby, whatever that has.
func (s *Service) Overwrite(ctx context.Context, target string) error {
	st, err := s.current(ctx)
	if err != nil {
		return err
	}
	if st.Role != primary || st.Peer != target {
		return operatorError("--accept-data-loss is only for the primary of a pair whose other site, %.70q, was installed again. A new pair needs an empty standby.", target)
	}
	rep, err := s.ask(ctx, st, opHello, request{})
	if err == nil && rep.From != nil && rep.From.vacant() {
		err = s.invite(ctx, st, true)
	}
	if err != nil {
		return cannotJoin(target, err)
	}
	return nil
}

func cannotJoin(target string, cause error) error {
	return operatorError("%s cannot become the standby: %s.", target, strings.TrimPrefix(cause.Error(), "the other site: "))
}

// invite asks a cluster to become the standby.
func (s *Service) invite(ctx context.Context, st *state, overwrite bool) error {
	ctx, cancel := context.WithTimeout(ctx, 3*greetTimeout)
	defer cancel()
	_, err := s.call(ctx, st, opJoin, request{Accounts: s.identities.Accounts(), KeepDeleted: st.delay(), Overwrite: overwrite})
	if err != nil && st.established() && strings.HasSuffix(err.Error(), errOccupied.Error()) {
		return fmt.Errorf("%w: copy what you need from it, and run `ashlar site add %s --accept-data-loss` at the primary", err, st.Peer)
	}
	return err
}

// join makes this cluster a standby, if it is empty.
func (s *Service) join(ctx context.Context, req *request) error {
	if own := s.identities.Accounts(); !slices.Equal(own, req.Accounts) {
		return fmt.Errorf("its gateway.toml has the accounts %s, and the primary's has %s: declare the same at both sites", strings.Join(own, ", "), strings.Join(req.Accounts, ", "))
	}
	free := func(st *state) error {
		// A primary whose `site add` was interrupted may ask again.
		if st.Role == primary || st.Role == standby && st.PeerCluster != req.Cluster {
			return errors.New("it belongs to another pair: run `ashlar site status` there")
		}
		return nil
	}
	st, err := s.current(ctx)
	if err != nil {
		return err
	}
	if err := free(st); err != nil {
		return err
	}
	target, err := s.targetOf(ctx, req.Cluster)
	if err != nil {
		return err
	}
	was, mayHave := st.Site, ""
	if st.vacant() && req.Overwrite {
		mayHave = mayHaveAny
	} else if st.vacant() && req.From.established() {
		mayHave = mayHaveSame
	}
	if err := s.checkEmpty(ctx, &state{standing: standing{Pair: req.From.Pair}, Peer: target, MayHave: mayHave}); err != nil {
		return err
	}
	if err := s.cfg.RecordFormats(ctx, topology.StoresSitePair); err != nil {
		return err
	}
	_, err = s.update(ctx, func(st *state) error {
		if err := free(st); err != nil {
			return err
		}
		if st.Site != was {
			return errors.New("it has joined meanwhile")
		}
		if st.Role == standby { // leaving and adding it again must not shorten its delay
			req.KeepDeleted = max(req.KeepDeleted, st.KeepDeleted)
		}
		*st = state{version: st.version, Step: st.Step, Shards: st.Shards, Peer: target, KeepDeleted: req.KeepDeleted, Since: s.now(),
			Incarnation: incarnationOf(s.rows.Map()), Joining: true, MayHave: mayHave, Outdated: true, PeerRole: primary,
			readiness: readiness{Roots: st.Roots, KeyChanges: st.KeyChanges}, protection: protection{OverwriteStep: st.OverwriteStep},
			standing: standing{Pair: req.From.Pair, Site: newID(), Role: standby, Term: req.From.Term, Token: token{ID: newID()}, Partial: true, PeerCluster: req.Cluster}}
		return nil
	})
	if err != nil {
		return err
	}
	return s.finishJoin(ctx)
}

var (
	errNotEmpty = errors.New("a standby must be empty, and nothing is ever erased for it")
	errOccupied = errors.New("it was installed again, and cannot rejoin without losing that")
)

// checkEmpty fails if a cluster has more than st.MayHave.
func (s *Service) checkEmpty(ctx context.Context, st *state) error {
	what, err := s.usedBucket(ctx, st)
	if err != nil || st.MayHave == mayHaveAny {
		return err
	}
	if what == "" {
		what, err = s.ownIdentity(ctx, st)
	}
	switch {
	case what == "":
		return err
	case st.MayHave == mayHaveSame:
		return fmt.Errorf("it has %s; %w", what, errOccupied)
	}
	return fmt.Errorf("it has %s; %w", what, errNotEmpty)
}

// usedBucket describes a bucket that is not empty, if that matters. A joining site first makes the writes
// to each bucket pass its gates.
func (s *Service) usedBucket(ctx context.Context, st *state) (what string, err error) {
	for after := []byte{byte(writegate.Buckets)}; after != nil; {
		var buckets []writegate.Item
		buckets, after, err = s.list(ctx, after, nil)
		if err == nil && st.Joining {
			err = s.markBuckets(ctx, buckets)
		}
		if err != nil {
			return "", err
		}
		if st.MayHave == mayHaveAny {
			continue
		}
		for _, b := range buckets {
			u, err := s.cfg.Store.BucketUsage(ctx, string(b.Row[1:]))
			if err != nil && !errors.Is(err, store.ErrNoSuchBucket) {
				return "", err
			}
			if u.Objects+u.Others+u.Uploads > 0 {
				return "objects in " + s.describe(b.Subject), nil
			}
		}
	}
	return "", nil
}

// ownIdentity describes an identity that joining would remove.
func (s *Service) ownIdentity(ctx context.Context, st *state) (what string, err error) {
	what, err = s.identities.Any(ctx)
	if what == "" || st.MayHave != mayHaveSame {
		return what, err
	}
	for after := []byte{row.KindIdentity}; after != nil && after[0] == row.KindIdentity; {
		var page []pairing
		if page, after, err = s.compare(ctx, st, after); err != nil {
			return "", err
		}
		for _, p := range page {
			if p.there == nil {
				return s.describe(p.here.Subject), nil
			}
		}
	}
	return "", nil
}

// finishJoin checks again that the cluster is empty, now that no client can add anything.
func (s *Service) finishJoin(ctx context.Context) error {
	st, err := s.current(ctx)
	if err == nil {
		err = s.setGates(ctx, st)
	}
	if err != nil || !st.Joining {
		return err
	}
	occupied := s.checkEmpty(ctx, st)
	if occupied != nil && !errors.Is(occupied, errNotEmpty) && !errors.Is(occupied, errOccupied) {
		return occupied
	}
	if occupied == nil {
		if err := s.dropEmptyBuckets(ctx, st); err != nil && !errors.Is(err, writegate.ErrSession) { // or another gateway has decided
			return err
		}
	}
	_, err = s.update(ctx, func(now *state) error {
		if !now.Joining || now.Site != st.Site {
			occupied = nil // another gateway has decided, and the primary may have sent something since
			return nil
		}
		now.Joining, now.action = false, "Join"
		if occupied != nil {
			now.Role, now.action, now.OverwriteStep = none, "", 0
			if now.MayHave == mayHaveSame { // it has not left the pair, and is asked again
				now.Pair = ""
			}
		}
		return nil
	})
	return cmp.Or(err, occupied)
}

// dropEmptyBuckets deletes the empty buckets of a site that is joining. If it were promoted before it is filled,
// they would take the names of the pair's buckets.
func (s *Service) dropEmptyBuckets(ctx context.Context, st *state) (err error) {
	for after := []byte{byte(writegate.Buckets)}; after != nil; {
		var buckets []writegate.Item
		if buckets, after, err = s.list(ctx, after, nil); err != nil {
			return err
		}
		for _, b := range buckets {
			if err := s.objects.DropEmptyBucket(ctx, st.Step, string(b.Row[1:])); err != nil {
				return err
			}
		}
	}
	return nil
}

// targetOf returns the name of the target that leads to a cluster.
func (s *Service) targetOf(ctx context.Context, cluster ashlar.ClusterID) (string, error) {
	names := slices.Sorted(maps.Keys(s.cfg.Peers))
	causes := make([]error, len(names))
	_ = parallel.Try(atOnce, len(names), func(i int) error {
		rep, err := s.ask(ctx, &state{Peer: names[i]}, opHello, request{})
		causes[i] = err
		if err == nil && rep.Cluster != cluster {
			causes[i] = errors.New("it is another cluster")
		}
		return nil
	})
	text := "it has no target that leads to the primary: declare one under [[replication]] in its gateway.toml, with the primary's `ashlar site secret`"
	for i, name := range names {
		if causes[i] == nil {
			return name, nil
		}
		text += fmt.Sprintf(" (%s: %v)", name, causes[i])
	}
	return "", errors.New(text)
}
