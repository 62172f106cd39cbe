package replicator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"ashlar/internal/parallel"
	"ashlar/s3gw/store"
)

// A remote can lack versions although nothing waits to be sent, in two ways:
//
//   - Replicas are not sent, so each is looked up at the remote.
//   - A remote that goes back to a snapshot keeps its identity. It then lacks the version that
//     arrived last, the witness. A lane looks up its witness before it takes another one.
//
// Such versions are not sent without a resync, because they may have been deleted there on
// purpose. They are kept among the failed jobs, and looked up again until the sides agree.

const (
	// lackingMax bounds the lacking versions that a lane records. A walk finds the others later.
	lackingMax = 1000
	// lackingGrace is how long a replica or a deletion may be in flight between other sites.
	lackingGrace = 15 * time.Second
	// witnessesMax bounds the witnesses that one status looks up at a remote.
	witnessesMax = 32
	// witnessAge is the age from which the remote's lifecycle rules may have deleted a version.
	witnessAge = 24 * time.Hour
)

var errLacking = errors.New("the destination lacks it, and only a resync sends it")

// witness is a version that the remote was known to have. Copy is its id there.
type witness struct {
	Key  string
	ID   store.VersionID
	Copy string `json:",omitempty"`
	// SentNS is when its content arrived, in Unix time. It is 0 if this bucket has not sent it, if version 5 saved it,
	// or if it was old on arrival: a version that the remote will soon expire must not outrank newer ones.
	SentNS int64 `json:",omitempty"`
}

func newWitness(o *store.Object, d store.Delivery) witness {
	w := witness{Key: o.Key, ID: o.Replication.ID, Copy: d.Version}
	if d.Sent.Unix() > 0 && d.Sent.Sub(o.Modified) < witnessAge {
		w.SentNS = d.Sent.UnixNano()
	}
	return w
}

// compare orders by arrival. The ids stand in for it unless both times are known.
func (w witness) compare(other witness) int {
	byID := slices.Compare(w.ID[:], other.ID[:])
	if w.SentNS == 0 || other.SentNS == 0 {
		return byID
	}
	return cmp.Or(cmp.Compare(w.SentNS, other.SentNS), byID)
}

// supersedes reports whether a remote that has w cannot have lost the other by going back to a snapshot.
// The margin also covers the clocks of different gateways.
func (w witness) supersedes(other witness) bool {
	if other.SentNS == 0 {
		return w.compare(other) > 0
	}
	return time.Duration(w.SentNS-other.SentNS) > witnessAge
}

func (s *sender) witnessOf(o *store.Object) witness {
	return newWitness(o, o.Replication.Delivery(s.ID()))
}

// expects reports whether the remote should have a version by its rules, once nothing is due.
// Other stores keep nothing for some folders and delete markers.
func (s *sender) expects(o *store.Object) bool {
	return s.rule(o) != nil && (s.Native || !s.ours(o) || versioned(s.witnessOf(o).Copy))
}

// lookUp fails with errLacking if the remote lacks a version that it should have.
func (s *sender) lookUp(ctx context.Context, o *store.Object) error {
	has, err := s.destination().has(ctx, s.witnessOf(o))
	if err == nil && !has {
		return errLacking
	}
	return err
}

// lost reports whether the remote lacks a witness that this bucket still has, and will not send again.
func (s *sender) lost(ctx context.Context, w witness) (bool, error) {
	o, err := s.feed.Version(ctx, w.Key, w.ID)
	if err == nil && s.expects(&o) && !s.due(&o) {
		err = s.lookUp(ctx, &o)
	}
	if err == errLacking || errors.Is(err, store.ErrNoSuchVersion) {
		return err == errLacking, nil
	}
	return false, err
}

// latestWitnesses returns up to witnessesMax of all, which it reorders. Half are chosen by id and half by time,
// because not every witness has a time.
func latestWitnesses(all []witness) []witness {
	slices.SortFunc(all, func(a, b witness) int { return slices.Compare(b.ID[:], a.ID[:]) })
	if len(all) <= witnessesMax {
		return all
	}
	slices.SortStableFunc(all[witnessesMax/2:], func(a, b witness) int { return cmp.Compare(b.SentNS, a.SentNS) })
	return all[:witnessesMax]
}

// firstLost checks the witnesses of the slots, and returns the first one that is lost and not superseded.
// They are checked side by side, because a status has little time.
func (s *sender) firstLost(ctx context.Context, all []witness) (*witness, error) {
	all = latestWitnesses(all)
	has, lost := make([]bool, len(all)), make([]bool, len(all))
	err := parallel.Try(max(keysAtOnce, s.target.Requests), len(all), func(i int) (err error) {
		has[i], err = s.destination().has(ctx, all[i])
		if !has[i] && err == nil {
			lost[i], err = s.lost(ctx, all[i])
		}
		return err
	})
	var present []witness
	for i, w := range all {
		if has[i] {
			present = append(present, w)
		}
	}
	for i, w := range all {
		if lost[i] && !slices.ContainsFunc(present, func(p witness) bool { return p.supersedes(w) }) {
			return &w, nil
		}
	}
	return nil, err
}

// nextWitness returns the lane's witness after jobs have run, and a job for the previous one if that is lost.
func (l *lane) nextWitness(ctx context.Context, jobs []job) (witness, []job) {
	previous := l.progress().Witness
	next := previous
	for _, j := range jobs {
		if j.found.compare(next) > 0 {
			next = j.found
		}
	}
	for _, j := range jobs { // a version that has just arrived outranks a look-up, whatever their ids
		if j.created && j.found.SentNS > next.SentNS {
			next = j.found
		}
	}
	same := next.Key == previous.Key && next.ID == previous.ID // perhaps it was just sent again
	if same || previous == (witness{}) {
		return next, nil
	}
	switch lost, err := l.lost(ctx, previous); {
	case err != nil: // it stays until it can be checked, and the status reports the error
		return previous, nil
	case lost:
		return next, []job{{Key: previous.Key, ID: previous.ID, At: time.Now(), LookUp: true, Witness: true, Lacking: true, Error: errLacking.Error()}}
	}
	return next, nil
}

// recheck starts a walk that looks up every version, once the recorded ones are no longer lacking.
func (l *lane) recheck(ctx context.Context) (busy bool, err error) {
	if p := l.progress(); !p.Unrecorded || p.Lacking.Objects > 0 || !p.Walk.Since.IsZero() {
		return false, nil
	}
	walk, err := l.walkEstimate(ctx)
	if err != nil {
		return false, err
	}
	if err := l.save(ctx, nil, func(p *progress) { p.Walk, p.Thorough, p.Unrecorded = walk, true, false }); err != nil {
		return false, err
	}
	l.ahead.Walk, l.ahead.Thorough = walk, true
	return true, nil
}
