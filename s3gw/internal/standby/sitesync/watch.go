package sitesync

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/s3"
)

// Every gateway reads the state once a second. That only makes rejections early and clear, and
// stops the jobs that a standby must not run: the gates decide what is written.

// Run does this gateway's part until ctx ends. In a cluster that was never paired, that is one read
// at the start and after each restore.
func (s *Service) Run(ctx context.Context) {
	var worker sync.WaitGroup
	defer worker.Wait()
	var looked *incarnation
	for working := false; ctx.Err() == nil; _ = ashlar.Sleep(ctx, ashlar.PollPause(ctx, pollEvery)) {
		m := s.rows.Map()
		if !m.Formed() || !working && m.Stored&topology.StoresSitePair == 0 && looked != nil && !incarnationOf(m).follows(*looked) {
			continue
		}
		st, err := s.read(ctx)
		if err != nil {
			continue
		}
		looked = new(incarnationOf(m))
		if st.Role == "" {
			continue
		}
		if m.Stored&topology.StoresSitePair == 0 { // the map has gone back, or the metadata are in a new cluster
			_ = s.cfg.RecordFormats(ctx, topology.StoresSitePair)
		}
		if !working {
			working = true
			worker.Go(func() {
				run := s.rows.Worker(s.job()).Run
				if s.cfg.WithKeys == nil {
					run(ctx)
				} else {
					s.cfg.WithKeys(ctx, run)
				}
			})
		}
	}
}

func (s *Service) see(st *state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if was := s.seen.Swap(st); (was != nil && was.Role == standby) != (st.Role == standby) {
		s.mu.endRole()
		s.mu.role, s.mu.endRole = context.WithCancel(context.Background())
	}
}

// Access is what a request does, as far as the role of the site matters.
type Access struct {
	// Write says that it changes a bucket or an object.
	Write bool
	// User says that it depends on identities and policies, unlike the root key.
	User bool
	// Key is the access key that has signed the request, or with which its session began.
	Key string
}

var errOutdated = &s3.Error{Code: s3.ServiceUnavailable, RetryAfterSeconds: 5,
	Message: "This site is a standby that is catching up, and serves only its root key until then. Use the primary site."}

// Admit rejects a request that the role of the site rules out.
func (s *Service) Admit(ctx context.Context, a Access) error {
	st := s.seen.Load()
	if st != nil && s.admit(st, a) == nil {
		return nil
	}
	revocable := a.User || a.Key != "" && a.Key != s.cfg.Directory.RootKey()
	if m := s.rows.Map(); st == nil && (!revocable || m == nil || m.Stored&topology.StoresSitePair == 0) {
		return nil
	}
	st, err := s.read(ctx) // the site may just have been promoted
	if err != nil {
		return err
	}
	return s.admit(st, a)
}

func (s *Service) admit(st *state, a Access) error {
	switch mode, m := st.mode(), s.rows.Map(); {
	case st.KeyChanges != nil && st.KeyChanges.revokes(a.Key, s.identities.ConfiguredKey(a.Key)):
		return errKeyRevoked
	case a.Write && (mode == writegate.Paused || st.Ending != ""):
		return writegate.ErrPaused
	case a.Write && mode == writegate.Closed:
		return writegate.ErrStandby
	case a.User && mode == writegate.Closed && st.Outdated:
		return errOutdated
	case a.User && mode == writegate.Closed && m.Formed() && incarnationOf(m).follows(st.Incarnation): // restored, before the job has noted it
		return errOutdated
	}
	return nil
}

// Paired reports whether the cluster is or was one of two sites.
func (s *Service) Paired() bool {
	st := s.seen.Load()
	return st != nil && st.Role != ""
}

// HasStandby reports whether the cluster is the primary of a pair.
func (s *Service) HasStandby() bool {
	st := s.seen.Load()
	return st != nil && st.Role == primary
}

// IsPeer reports whether a replication target leads to the other site.
func (s *Service) IsPeer(target string) bool {
	st := s.seen.Load()
	return st != nil && st.paired() && st.Peer == target
}

// UnlessStandby runs a job that must act at one site only. Its context ends if the site becomes a
// standby. At a standby the job does not run, and the call returns when that has changed.
func (s *Service) UnlessStandby(ctx context.Context, run func(context.Context)) {
	s.mu.Lock()
	st, role := s.seen.Load(), s.mu.role
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(role, cancel)()
	if st != nil && st.Role == standby {
		<-ctx.Done()
		return
	}
	run(ctx)
}

// WhileNotStandby is UnlessStandby, again after each change of the role, until ctx ends.
func (s *Service) WhileNotStandby(ctx context.Context, run func(context.Context)) {
	for ctx.Err() == nil {
		s.UnlessStandby(ctx, func(ctx context.Context) {
			run(ctx)
			<-ctx.Done()
		})
	}
}

// Report is this gateway's part of the health status. It does not block.
func (s *Service) Report() health.SiteReport {
	st := s.seen.Load()
	if st == nil {
		return health.SiteReport{}
	}
	now := s.now()
	return health.SiteReport{Behind: st.behind(now), Conflicts: st.Conflicts, Standby: st.Role == standby,
		NoPrimary: st.noPrimary(now), NotReady: st.unready(now), NotJoined: s.notJoined(st)}
}

// CompleteUpTo returns the time up to which the standby is complete. It is zero without a pair.
func (s *Service) CompleteUpTo() time.Time {
	if st := s.seen.Load(); st != nil && st.paired() {
		return st.readableUpTo()
	}
	return time.Time{}
}
