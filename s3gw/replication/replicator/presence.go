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
// What the remote's own lifecycle rules have deleted is not lacking (expiry.go).

const (
	// lackingMax bounds the lacking versions that a lane records. A walk finds the others later.
	lackingMax = 1000
	// lackingGrace is how long a replica or a deletion may be in flight between other sites.
	lackingGrace = 15 * time.Second
	// witnessesMax bounds the lanes whose witnesses one status looks up at a remote.
	witnessesMax = 32
)

var errLacking = errors.New("the destination lacks it, and only a resync sends it")

// witness is a version that the remote was known to have. Copy is its id there.
type witness struct {
	Key  string
	ID   store.VersionID
	Copy string `json:",omitempty"`
	// SentNS is when its content arrived, in Unix time. It is 0 if this bucket has not sent it, or if version 5 saved it.
	SentNS int64 `json:",omitempty"`
}

// witnesses are those of one lane. The others stand in if Witness is deleted here, or expires at the remote.
type witnesses struct {
	Witness witness `json:",omitzero"` // it arrived last
	Newest  witness `json:",omitzero"` // it was written last, so it expires last
	Spare   witness `json:",omitzero"` // it was looked up when Witness replaced it
}

// inOrder returns those that are set, in the order in which they are looked up.
func (all witnesses) inOrder() []witness {
	list := slices.CompactFunc([]witness{all.Witness, all.Newest, all.Spare}, witness.sameVersion)
	return slices.DeleteFunc(list, func(w witness) bool { return w == witness{} })
}

func newWitness(o *store.Object, d store.Delivery) witness {
	w := witness{Key: o.Key, ID: o.Replication.ID, Copy: d.Version}
	if d.Sent.Unix() > 0 {
		w.SentNS = d.Sent.UnixNano()
	}
	return w
}

// arrival is the earliest time at which the remote can have received the version.
func (w witness) arrival() time.Time {
	if w.SentNS == 0 {
		return w.ID.Time()
	}
	return time.Unix(0, w.SentNS)
}

// compare orders by arrival.
func (w witness) compare(other witness) int {
	return cmp.Or(w.arrival().Compare(other.arrival()), slices.Compare(w.ID[:], other.ID[:]))
}

func (w witness) sameVersion(other witness) bool { return w.Key == other.Key && w.ID == other.ID }

func (s *sender) witnessOf(o *store.Object) witness {
	return newWitness(o, o.Replication.Delivery(s.ID()))
}

// expects reports whether the remote should have a version by its rules, once nothing is due.
// Other stores keep nothing for some folders and delete markers.
func (s *sender) expects(o *store.Object) bool {
	return s.rule(o) != nil && (s.Native || !s.ours(o) || versioned(s.witnessOf(o).Copy))
}

// lookUp reports whether the remote has a version. It fails with errLacking if not, unless the remote has expired it.
func (s *sender) lookUp(ctx context.Context, o *store.Object) (has bool, err error) {
	has, err = s.destination().has(ctx, s.witnessOf(o))
	if has || err != nil {
		return has, err
	}
	return false, s.explainAbsence(ctx, o)
}

// examine is lookUp for a witness. It returns false and no error if the remote need not have the version any more,
// or will get it again.
func (s *sender) examine(ctx context.Context, w witness) (has bool, err error) {
	o, err := s.feed.Version(ctx, w.Key, w.ID)
	if err == nil && s.expects(&o) && !s.due(&o) {
		has, err = s.lookUp(ctx, &o)
	}
	if errors.Is(err, errLacking) { // a client may have deleted it on both sides meanwhile
		_, gone := s.feed.Version(ctx, w.Key, w.ID)
		err = cmp.Or(gone, err)
	}
	if errors.Is(err, store.ErrNoSuchVersion) {
		return false, nil
	}
	return has, err
}

// decisive returns the first of a lane's witnesses that the remote has, or with errLacking the first that it has lost.
// Without either it returns the zero witness.
func (s *sender) decisive(ctx context.Context, of witnesses) (witness, error) {
	for _, w := range of.inOrder() {
		if has, err := s.examine(ctx, w); has || err != nil {
			return w, err
		}
	}
	return witness{}, nil
}

// latestWitnesses sorts all by arrival, latest first, and returns the first witnessesMax.
func latestWitnesses(all []witnesses) []witnesses {
	slices.SortFunc(all, func(a, b witnesses) int { return b.Witness.compare(a.Witness) })
	return all[:min(len(all), witnessesMax)]
}

// firstLost checks the witnesses of the slots, and returns the first one that is lost.
// They are checked side by side, because a status has little time.
func (s *sender) firstLost(ctx context.Context, all []witnesses) (*Failure, error) {
	all = latestWitnesses(all)
	lost := make([]*Failure, len(all))
	err := parallel.Try(max(keysAtOnce, s.target.Requests), len(all), func(i int) error {
		w, err := s.decisive(ctx, all[i])
		if errors.Is(err, errLacking) {
			lost[i] = &Failure{w.Key, w.ID.String(), err.Error()}
		}
		return err
	})
	if first := cmp.Or(lost...); first != nil {
		return first, nil
	}
	return nil, err
}

// nextWitnesses returns the lane's witnesses after jobs have run, and a job for the previous one if that is lost.
func (l *lane) nextWitnesses(ctx context.Context, jobs []job) (witnesses, []job) {
	previous := l.progress().witnesses
	next := previous
	for _, j := range jobs {
		if j.found.compare(next.Witness) > 0 {
			next.Witness = j.found
		}
		if slices.Compare(j.found.ID[:], next.Newest.ID[:]) > 0 {
			next.Newest = j.found
		}
	}
	for _, j := range jobs { // a version that has just arrived outranks a replica from a site whose clock is ahead
		if j.created && j.found.SentNS > next.Witness.SentNS {
			next.Witness = j.found
		}
	}
	if next.Witness.sameVersion(previous.Witness) { // perhaps it was just sent again
		return next, nil
	}
	checked, err := l.decisive(ctx, previous)
	next.Spare = checked
	switch {
	case errors.Is(err, errLacking):
		return next, []job{{Key: checked.Key, ID: checked.ID, At: time.Now(), LookUp: true, Witness: true, Lacking: true, Error: err.Error()}}
	case err != nil: // they stay until they can be checked, and the status reports the error
		return previous, nil
	}
	return next, nil
}

// noteResentWitness asks for a thorough walk if a job has found a witness absent, and has sent it again. It would
// then hide what else the remote has lost. A walk after a resync or to a new remote expects to find it absent.
func (l *lane) noteResentWitness(ctx context.Context, jobs []job) error {
	p := l.progress()
	resent := func(j job) bool {
		// A later change of the version can make it a witness before the batch that first sent it has ended.
		earlier := func(w witness) bool { return w.sameVersion(j.found) && w.SentNS < j.found.SentNS }
		return j.created && slices.ContainsFunc(p.inOrder(), earlier)
	}
	if !p.Walk.Since.IsZero() || !slices.ContainsFunc(jobs, resent) {
		return nil
	}
	return l.save(ctx, nil, func(p *progress) { p.Unrecorded = true })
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
