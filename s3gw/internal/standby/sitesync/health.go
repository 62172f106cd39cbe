package sitesync

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// The token and the scans see only rows. A standby that has lost pieces learns that from the health
// status of its cluster, and does not count as complete while that is UNAVAILABLE.

// healthEvery is how often a site that can read its data asks for its health status.
const healthEvery = 10 * time.Second

const (
	repairAdvice       = "run `ashlar site verify --repair` at the primary"
	unavailableProblem = "the standby's cluster is UNAVAILABLE: follow `ashlar status` there. If objects stay lost, " + repairAdvice +
		". For those that the primary does not have, run " + unreadableAdvice + " at the standby, or delete them from the copy of a deleted bucket"
	// differsAdvice is for content that both sites can read. No repair replaces that, because nothing tells which is right.
	differsAdvice = "download the version from both sites, and keep both files. " +
		"If the bucket's versioning is suspended, enable it first, or an upload destroys the null version. " +
		"Upload the right file to the primary, under an unused key if the version is not the current one. " +
		"Then delete the version there by its id unless the upload has replaced it, and " + repairAdvice
	damagedProblem = "the standby has lost data that it had received: " + repairAdvice +
		". If that says that the content of a version differs, " + differsAdvice
)

// watchHealth keeps the state up to date with the health status, until ctx ends.
func (s *Service) watchHealth(ctx context.Context) {
	var asked time.Time
	for ashlar.Sleep(ctx, tickEvery) == nil {
		st := s.seen.Load()
		if st.Unavailable || st.paired() && s.now().Sub(asked).Abs() >= healthEvery {
			asked = s.now()
			_ = s.noteHealth(ctx) // the last result stands
		}
	}
}

// noteHealth stores this cluster's condition and root keys, and whether it is a standby that is UNAVAILABLE.
func (s *Service) noteHealth(ctx context.Context) error {
	keyServer := s.keyServerFaults(ctx)
	status, err := s.readHealth(ctx)
	if err != nil {
		return err
	}
	// One gateway with a wrong root key must revoke nothing.
	agreed := rootKeysAgree(status)
	_, err = s.update(ctx, func(st *state) error {
		if agreed {
			s.noteRoots(st)
		}
		st.Condition = nextCondition(st.Condition, status, s.now())
		st.Condition.Faults = append(st.Condition.Faults, keyServer...)
		st.Unavailable = st.Role == standby && status.Verdict == health.Unavailable
		return nil
	})
	return err
}

func rootKeysAgree(status health.Status) bool {
	return !slices.ContainsFunc(status.Codes, func(c health.Code) bool { return c.Code == health.RootKeysDiffer })
}

func (s *Service) readHealth(ctx context.Context) (health.Status, error) {
	if s.cfg.Health == nil {
		return health.Status{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	status, err := s.cfg.Health(ctx)
	if err == nil && status.Verdict == health.Unknown {
		err = errors.New("it is UNKNOWN")
	}
	return status, err
}

func (st *state) standbyUnavailable() bool {
	return st.Role == standby && st.Unavailable || st.Role == primary && st.PeerUnavailable
}

// loss says why the standby lacks data although its rows may be complete, or is empty.
func (st *state) loss() string {
	switch {
	case st.standbyUnavailable():
		return unavailableProblem
	case st.Role == standby && st.Damaged, st.Role == primary && st.PeerDamaged:
		return damagedProblem
	}
	return ""
}

// readableUpTo is the time up to which operators are told that the standby is complete.
func (st *state) readableUpTo() time.Time {
	if st.loss() != "" {
		return time.Time{}
	}
	return st.Complete
}
