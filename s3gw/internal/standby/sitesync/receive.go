package sitesync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"ashlar/internal/parallel"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
)

// The operations.
const (
	// Of either site.
	opHello     = "hello"
	opList      = "list"
	opChecksum  = "checksum"
	opConflicts = "conflicts"
	opDeletions = "deletions"
	opDismiss   = "dismiss"
	opRepair    = "repair"
	opStage     = "stage" // with content

	// Of a primary.
	opJoin     = "join"
	opOpen     = "open"
	opProgress = "progress"
	opVerified = "verified"
	opPut      = "put"
	opContent  = "content" // with content

	// Of a standby.
	opYield        = "yield"
	opMerging      = "merging"
	opMerge        = "merge"
	opMergeContent = "merge-content" // with content
	opMerged       = "merged"
)

// versionChange is a state of the lane of objects.
type versionChange struct {
	*sitestore.VersionState
	// At is when the version was changed last.
	At time.Time
}

// Handle serves a request of the other site, and returns the reply. The caller has checked that it
// was signed with this cluster's site secret or root key.
func (s *Service) Handle(ctx context.Context, operation string, body io.Reader) ([]byte, error) {
	rep := &reply{}
	req, content, err := decodeRequest(body, hasContent(operation))
	if err == nil {
		err = s.serve(ctx, operation, req, content, rep)
	}
	if err != nil {
		s.noteFull(ctx, err)
		rep = &reply{outcome: outcomeOf(err)}
		_, _ = io.Copy(io.Discard, body) // or the caller sees only a broken connection
	}
	rep.Resumes = true
	return json.Marshal(rep)
}

var errOtherTerm = fmt.Errorf("the roles of the sites have changed: %w", writegate.ErrSession)

var errMergeForgotten = errors.New("the primary was restored or recovered during the merge, which is repeated")

// expect fails unless the caller has one role in the site's term, and this site has the other.
func (st *state) expect(from standing, role string) error {
	if from.Pair != st.Pair || from.Term != st.Term || from.Role != role || st.Role == role || !st.paired() || st.Ending != "" || st.Joining {
		return errOtherTerm
	}
	if role == primary && st.Returning {
		return errOtherTerm
	}
	return nil
}

// expectMerge rejects a request that arrives after its merge has ended. The primary's log may then have been sent,
// so the request could undo changes. Version 5 does not name its attempt in these requests.
func (st *state) expectMerge(req *request) error {
	if err := st.expect(req.From, standby); err != nil {
		return err
	}
	if st.Merging == "" || req.Merging != "" && req.Merging != st.Merging {
		return errMergeForgotten
	}
	return nil
}

func (s *Service) serve(ctx context.Context, operation string, req *request, content io.Reader, rep *reply) (err error) {
	var st *state
	switch operation {
	case opHello:
		return s.greet(ctx, req, rep)
	case opJoin:
		return s.join(ctx, req)
	case opOpen:
		st, err = s.update(ctx, func(st *state) error {
			st.step(s.now())
			return st.expect(req.From, primary)
		})
		if err == nil {
			rep.Session = st.Step
		}
		return err
	case opProgress:
		_, err = s.update(ctx, func(st *state) error { return st.progress(req, s.now()) })
		return err
	case opYield:
		rep.Waiting, err = s.yield(ctx, req.From)
		return err
	case opMerging:
		_, err = s.update(ctx, func(st *state) error {
			st.Merging = req.Merging
			return st.expect(req.From, standby)
		})
		return err
	case opMerged:
		st, err = s.update(ctx, func(st *state) error {
			if err := st.expect(req.From, standby); err != nil {
				return err
			}
			if st.Merging != req.Merging {
				return errMergeForgotten
			}
			st.Merging = ""
			st.rebase(req.From, s.now())
			st.Partial, st.action = st.Partial && req.From.Partial, "Merge"
			if !req.From.Partial && req.From.Token.Number != 0 {
				st.Forced, st.MissingSince = false, time.Time{}
			}
			return nil
		})
		if err == nil {
			rep.From = &st.standing
		}
		return err
	}
	if st, err = s.current(ctx); err != nil {
		return err
	}
	if !st.paired() || req.From.Pair != st.Pair {
		return errors.New("it does not belong to this pair")
	}
	switch operation {
	case opList:
		if rep.Items, rep.Last, err = s.list(ctx, req.After, req.Until); err == nil && req.Mark {
			err = s.markBuckets(ctx, rep.Items)
		}
	case opChecksum:
		rep.Digest, err = s.checksum(ctx, req.Version, req.Part)
	case opVerified:
		err = s.noteDamaged(ctx, req.Damaged)
	case opRepair:
		rep.Lacks, err = s.replaceContent(ctx, st, req.Version, req.Part)
	case opConflicts:
		err = s.conflictPage(ctx, req, rep)
	case opDeletions:
		err = s.deletionPage(ctx, st, req, rep)
	case opDismiss:
		err = s.dismissHere(ctx, req.ID)
	case opStage, opPart, opChunk, opChunks, OpAssemble, opDropChunks, opAbandoned, opTotals:
		err = s.serveTransfer(ctx, operation, req, content, rep)
	case opPut, opContent:
		if err = st.expect(req.From, primary); err == nil && content != nil {
			rep.Lacks, err = s.receiver(st, req.Session).Put(ctx, req.Session, req.Version, content)
		} else if err == nil {
			rep.Outcomes, err = s.put(ctx, st, req)
		}
	case opMerge, opMergeContent:
		if err = st.expectMerge(req); err == nil && req.Version != nil {
			rep.MergeResult, err = s.objects.Merge(ctx, st.mergeIn(req.Version.Bucket, req.Merge), req.Version, req.Witness, content)
		} else if err == nil {
			rep.Outcomes, err = s.mergeRows(ctx, st, req)
		}
	default:
		err = fmt.Errorf("it does not know the operation %.40q: upgrade it", operation)
	}
	return err
}

// progress records a primary's token, and what it says of the standby.
func (st *state) progress(req *request, now time.Time) error {
	if err := st.expect(req.From, primary); err != nil {
		return err
	}
	next := req.From.Token
	if next.ID != st.Token.ID && next.Previous != st.Token.ID {
		return errors.New("one of the sites has gone back in time")
	}
	if st.Rebase != req.Rebase {
		st.Rebase, st.Partial, st.Outdated = req.Rebase, true, true
	}
	st.Token, st.SendProblem = token{Number: next.Number, ID: next.ID}, req.Problem
	st.hearDelay(req.KeepDeleted)
	if now.Sub(st.YieldAsked) > yieldAskedFor {
		st.YieldAsked = time.Time{}
	}
	st.Outdated = st.Outdated && !req.Current
	st.reach(req.Complete)
	st.Backlog = req.Backlog
	return nil
}

func decodeStates[T any](req *request) ([]*T, error) {
	states := make([]*T, len(req.States))
	for i, text := range req.States {
		states[i] = new(T)
		if err := json.Unmarshal(text, states[i]); err != nil {
			return nil, err
		}
	}
	return states, nil
}

// put applies a batch at a standby.
func (s *Service) put(ctx context.Context, st *state, req *request) ([]outcome, error) {
	outcomes := make([]outcome, len(req.States))
	switch req.Lane {
	case writegate.Identities:
		states, err := decodeStates[directory.RowState](req)
		if err != nil {
			return nil, err
		}
		failed, err := s.identities.Put(ctx, req.Session, states)
		for i, cause := range failed {
			outcomes[i] = outcome{Error: cause.Error()}
		}
		return outcomes, err
	case writegate.Buckets:
		states, err := decodeStates[sitestore.BucketState](req)
		if err != nil {
			return nil, err
		}
		return outcomes, parallel.Try(atOnce, len(states), func(i int) error {
			outcomes[i] = outcomeOf(s.objects.PutBucket(ctx, req.Session, states[i]))
			return nil
		})
	}
	changes, err := decodeStates[versionChange](req)
	if err != nil {
		return nil, err
	}
	return outcomes, parallel.Try(atOnce, len(changes), func(i int) error {
		switch c := changes[i]; {
		case c.VersionState == nil:
			return errors.New("a change names no version")
		case c.Row == nil:
			outcomes[i] = outcomeOf(s.objects.Doom(ctx, req.Session, c.Object, c.At))
		default:
			lacks, err := s.receiver(st, req.Session).Put(ctx, req.Session, c.VersionState, nil)
			outcomes[i] = outcomeOf(err)
			outcomes[i].Lacks = lacks
			s.noteFull(ctx, err)
		}
		return nil
	})
}

// mergeRows merges a returning site's identities or buckets, in their order.
func (s *Service) mergeRows(ctx context.Context, st *state, req *request) ([]outcome, error) {
	var outcomes []outcome
	if req.Lane == writegate.Identities {
		states, err := decodeStates[directory.RowState](req)
		for _, state := range states {
			audited := s.auditMerge(audit.Record{Action: "site:MergeIdentity", Resource: s.identities.Describe(state.Key)})
			outcomes = append(outcomes, outcomeOf(audited.identities.Merge(ctx, req.Merge, state)))
		}
		return outcomes, err
	}
	states, err := decodeStates[sitestore.BucketState](req)
	for _, state := range states {
		audited := s.auditMerge(audit.Record{Action: "site:MergeBucket", Bucket: state.Name})
		outcomes = append(outcomes, outcomeOf(audited.objects.MergeBucket(ctx, st.mergeIn(state.Name, req.Merge), state)))
	}
	return outcomes, err
}

// auditMerge returns a view of s in which the first change of an identity or bucket is committed with
// a record. Who made the change is only in the former primary's audit log.
func (s *Service) auditMerge(r audit.Record) *Service { return s.ForRequest(s.newChange(r), nil) }

// newChange returns a change that the site makes by itself.
func (s *Service) newChange(r audit.Record) *audit.Change {
	r.Actor, r.Via = "site", s.cfg.Gateway
	return audit.NewChange(r)
}
