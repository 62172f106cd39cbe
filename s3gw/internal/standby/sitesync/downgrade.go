package sitesync

import (
	"context"

	"ashlar/placement/topology"
)

// Version 5 would damage what a standby keeps in two states. It loses track of an overwritten version in a
// bucket without versioning, and it applies the primary's shorter delay. While either state lasts, the state row
// has a format that version 5 rejects, so its gateways neither receive, delete nor promote.

// The formats of the state row.
const formatOfVersion5, formatOfVersion6 = 1, 2

// nextFormat returns the format in which the state must be stored. A shorter delay alone does not stop
// the gateways of version 5 that have yet to be upgraded.
func (st *state) nextFormat(m *topology.Map) int {
	upgraded := st.Format == formatOfVersion6 || m.Supports(topology.Level6)
	if st.OverwriteStep != 0 || st.AskedDelay != nil && upgraded {
		return formatOfVersion6
	}
	return formatOfVersion5
}

// noteOverwrite must succeed before a session keeps an overwritten version in a bucket without versioning.
func (s *Service) noteOverwrite(ctx context.Context, st *state, session uint64) error {
	if st.OverwriteStep >= session {
		return nil
	}
	_, err := s.update(ctx, func(now *state) error {
		if !now.following() {
			return errOtherTerm
		}
		now.OverwriteStep = now.Step
		return nil
	})
	return err
}

// allowDowngrade clears OverwriteStep if no such version is left.
func (s *Service) allowDowngrade(ctx context.Context, st *state) error {
	if st.OverwriteStep == 0 {
		return nil
	}
	if keeps, err := s.objects.KeepsOverwritten(ctx); keeps || err != nil {
		return err
	}
	// An overwrite may be in flight. So the primary's session ends, and the search is repeated.
	fenced, err := s.update(ctx, func(now *state) error {
		if now.checkStandby() != nil {
			return errOtherTerm
		}
		now.step(s.now())
		return nil
	})
	if err != nil {
		return err
	}
	if keeps, err := s.objects.KeepsOverwritten(ctx); keeps || err != nil {
		return err
	}
	_, err = s.update(ctx, func(now *state) error {
		if now.OverwriteStep < fenced.Step {
			now.OverwriteStep = 0
		}
		return nil
	})
	return err
}
