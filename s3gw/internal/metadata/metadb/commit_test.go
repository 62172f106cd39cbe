package metadb

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// An incident is what happens to one attempt to commit.
type incident string

const (
	requestLost   incident = "the request is lost"
	responseLost  incident = "the response is lost"
	busy          incident = "the shard is busy"
	full          incident = "the shard is full"
	rivalWrites   incident = "a rival writes the row"
	idsForgotten  incident = "the shard forgets its responses"
	recovered     incident = "the shard is recovered"
	recoveredLate incident = "the shard is recovered, and the gateway does not learn of it"
	stripesGone   incident = "the shard is busy, and the stripes are freed"
)

var (
	incidents = []incident{requestLost, responseLost, busy, full, rivalWrites, idsForgotten, recovered, recoveredLate, stripesGone}

	objectRow, appliedRow = row.Slot{}.Object("k"), []byte("applied")
	errStripesGone        = errors.New("the stripes are gone")
)

// troubledShard meets each attempt with the next incident, and is healthy after the last.
type troubledShard struct {
	meta.Store
	script     []incident
	happened   []incident
	generation uint64
	known      *topology.Map // to the gateway
	idSalt     byte          // a change makes every request id a new one
}

func (s *troubledShard) had(some ...incident) bool {
	return slices.ContainsFunc(s.happened, func(i incident) bool { return slices.Contains(some, i) })
}

func (s *troubledShard) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	var now incident
	if n := len(s.happened); n < len(s.script) {
		now = s.script[n]
		s.happened = append(s.happened, now)
	}
	fail := func(kind ashlar.Kind) error { return ashlar.E("test", string(now), kind, nil) }
	switch now {
	case requestLost:
		return fail(ashlar.Unavailable)
	case busy, stripesGone:
		return fail(ashlar.Busy)
	case full:
		return fail(ashlar.Full)
	case rivalWrites:
		rival := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: objectRow, Value: []byte("rival")}}}
		if err := s.Store.Commit(ctx, shard, rival); err != nil {
			return err
		}
	case idsForgotten:
		s.idSalt++
	case recovered, recoveredLate:
		s.idSalt++
		s.generation++
		if now == recovered {
			s.known = &topology.Map{Generation: s.generation, Shards: s.known.Shards}
		}
	}
	if fence := meta.OptionsOf(ctx).Generation; fence != nil && *fence < s.generation {
		return fail(ashlar.Unavailable)
	}
	salted := *txn
	salted.ID[0] += s.idSalt
	err := s.Store.Commit(ctx, shard, &salted)
	if now == responseLost {
		return fail(ashlar.Unavailable)
	}
	return err
}

// A caller acknowledges a write after nil, and deletes its stripes after any error but an UnknownError.
// Both must be right after every sequence of three incidents.
func TestCommitReportsOnlyWhatItKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, first := range incidents {
			for _, second := range incidents {
				for _, third := range incidents {
					script := []incident{first, second, third}
					commitDespite(t, script, []meta.Cond{{Key: objectRow, Kind: meta.CondAbsent}})
					if !slices.Contains(script, idsForgotten) { // then only a condition prevents a repetition
						commitDespite(t, script, nil)
					}
				}
			}
		}
	})
}

func commitDespite(t *testing.T, script []incident, conds []meta.Cond) {
	s := &troubledShard{Store: metatest.NewModel(), script: script, known: &topology.Map{Shards: make([]topology.Shard, 1)}}
	db := New(s, func() *topology.Map { return s.known }, nil, nil)
	confirm := func(context.Context, time.Time) error {
		if s.had(stripesGone) {
			return errStripesGone
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	outcome := db.With(Options{Confirm: []Confirmation{confirm}}).Commit(ctx, DirectoryShard, &meta.Txn{
		Conds: conds, Puts: []meta.Put{{Key: objectRow, Value: []byte("mine")}}, Adds: []meta.Add{{Key: appliedRow, Delta: 1}},
	})

	var applied int64
	counter, err := db.Get(t.Context(), DirectoryShard, appliedRow)
	if counter != nil {
		applied, err = Counter(counter)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, unknown := errors.AsType[*UnknownError](outcome)
	// The row is then the only evidence, and the rival has replaced it. It has freed the stripes too.
	traceless := s.had(idsForgotten) && s.had(rivalWrites)
	var wrong string
	switch {
	case applied > 1:
		wrong = "it was repeated"
	case outcome == nil && applied == 0:
		wrong = "it is acknowledged"
	case outcome != nil && !unknown && applied == 1 && !traceless:
		wrong = "it counts as not applied"
	case unknown && !s.had(requestLost, responseLost):
		wrong = "every attempt had a response"
	case outcome != nil && !s.had(full, rivalWrites, idsForgotten, recovered, recoveredLate, stripesGone):
		wrong = "another attempt would have succeeded"
	case s.had(stripesGone) && !errors.Is(outcome, errStripesGone) && !s.had(recovered):
		wrong = "it was sent again without its stripes"
	default:
		return
	}
	t.Fatalf("after %q, a transaction with %d conditions is applied %d times and returns %v: %s", s.happened, len(conds), applied, outcome, wrong)
}
