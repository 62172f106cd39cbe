package sitesync

import "context"

// A standby keeps an overwritten version in a bucket without versioning until its deletion is due. The state
// says whether there may be one, so that a switch-over need not search otherwise (checkLateOverwrites).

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

// forgetOverwrites clears OverwriteStep if no such version is left.
func (s *Service) forgetOverwrites(ctx context.Context, st *state) error {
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
