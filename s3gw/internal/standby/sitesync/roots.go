package sitesync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam/directory"
)

// A root's service accounts stop when its key leaves the configuration, which only that site has. So the
// primary deactivates them, whichever site it was. That is an ordinary revocation: it is copied and
// merged, and it outlasts the site.

// revokeEvery is how often the primary looks for such keys although no root key has changed. Somebody may
// have activated one.
const revokeEvery = 10 * time.Minute

// roots are the access keys that a cluster's configuration has had since a time.
type roots struct {
	Cluster string
	Since   time.Time
	// Keys is the result of directory.Mirror.ConfiguredKeys.
	Keys map[string]string `json:",omitempty"`
	// Former are the ids that it has lost while the site was in the pair.
	Former []string `json:",omitempty"`
}

// noteRoots stores this gateway's configured keys as the site's.
func (s *Service) noteRoots(st *state) {
	was, cluster := st.Roots, s.rows.Map().Cluster.String()
	keys := s.identities.ConfiguredKeys()
	switch {
	case cluster != was.Cluster:
		st.Roots = roots{Cluster: cluster, Since: s.now(), Keys: keys}
	case !maps.Equal(keys, was.Keys):
		known := slices.Concat(was.Former, slices.Sorted(maps.Keys(was.Keys)))
		st.Roots = roots{Cluster: cluster, Since: s.now(), Keys: keys, Former: without(known, slices.Collect(maps.Keys(keys)))}
		st.noteKeyChanges(was.Keys, keys, s.now())
	}
}

var errRootsUnconfirmed = errors.New("the keys in a gateway's configuration have changed, and the other site revokes the former ones and their service accounts " +
	"only when all gateways are known to have the same root key: follow `ashlar status`")

// rootsChanged reports whether this gateway has other keys than those that are stored.
func (s *Service) rootsChanged(st *state) bool {
	return st.paired() && st.Roots.Cluster != "" && !maps.Equal(s.identities.ConfiguredKeys(), st.Roots.Keys)
}

// revokes reports whether the site has replaced the root key of a service account.
func (r roots) revokes(k *directory.AccessKey, other roots, changes keyChanges) bool {
	switch {
	case !time.Unix(0, k.CreatedNs).Before(r.Since) && !slices.Contains(r.Former, k.Root.Id): // the list may be outdated
		return false
	case k.Root.Cluster == r.Cluster:
		_, declared := r.Keys[k.Root.Id]
		return !declared
	case k.Root.Cluster == other.Cluster:
		return slices.Contains(r.Former, k.Root.Id) && changes.revokes(k.Root.Id, other.Keys[k.Root.Id])
	}
	// A site that was installed again has the same root key in another cluster.
	return slices.Contains(r.Former, k.Root.Id)
}

// revocation is the last complete search for such service accounts.
type revocation struct {
	basis string
	at    time.Time
}

// revoke deactivates the service accounts of replaced root keys, if this is the primary.
func (s *Service) revoke(ctx context.Context, st *state, last *revocation) error {
	if s.rootsChanged(st) {
		_ = s.noteHealth(ctx) // the state shows the result
		var err error
		if st, err = s.current(ctx); err != nil {
			return err
		}
		if s.rootsChanged(st) {
			return errRootsUnconfirmed
		}
	}
	basis := fmt.Sprint(st.Term, st.Rebase, st.Roots, st.PeerRoots)
	if st.Role != primary || !st.YieldUntil.IsZero() || basis == last.basis && s.now().Sub(last.at).Abs() < revokeEvery {
		return nil
	}
	revoked := func(k *directory.AccessKey) bool {
		return st.Roots.revokes(k, st.PeerRoots, st.KeyChanges) || st.PeerRoots.revokes(k, st.Roots, st.KeyChanges)
	}
	audited := func(id string) *audit.Change {
		return s.newChange(audit.Record{Action: "site:DeactivateKey", Resource: id})
	}
	if err := s.identities.DeactivateRootAccounts(ctx, revoked, audited); err != nil {
		return fmt.Errorf("the service accounts of replaced root keys cannot be checked: %w", err)
	}
	*last = revocation{basis, s.now()}
	return nil
}

// bindAfter is how long mayBind must hold. The status lacks the root key of a gateway that has just started.
const bindAfter = time.Minute

// BindRootAccounts binds the service accounts that record no root key, and returns when it has or ctx ends.
// It is step 8 of the migrations (see placement/state). Each start repeats it, because a root key may return.
func (s *Service) BindRootAccounts(ctx context.Context, log *slog.Logger) {
	doubted, warned := time.Now(), false
	for ashlar.Sleep(ctx, healthEvery) == nil {
		if !s.mayBind(ctx) {
			doubted = time.Now()
		}
		if time.Since(doubted) < bindAfter {
			continue
		}
		err := s.cfg.Directory.BindRootAccounts(ctx, log)
		if err == nil {
			log.Info("all service accounts of the present root keys are bound")
			return
		}
		if !warned && ctx.Err() == nil {
			log.Warn("service accounts cannot be bound to their root keys yet", "error", err)
		}
		doubted, warned = time.Now(), true
	}
}

// mayBind reports whether this gateway's root key counts for the site.
// In a pair the stored keys must be this gateway's, or revokes would take an older service account's root key
// for a replaced one.
func (s *Service) mayBind(ctx context.Context) bool {
	m := s.rows.Map()
	if m == nil || s.cfg.Health == nil {
		return false
	}
	st, err := s.read(ctx)
	if err != nil {
		return false
	}
	if st.paired() && (st.Role != primary || st.Roots.Cluster != m.Cluster.String() || s.rootsChanged(st)) {
		return false
	}
	status, err := s.readHealth(ctx)
	return err == nil && rootKeysAgree(status)
}
