package journaling

// The witness proves to a recovery that no response was given without the journal (see package journal).

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

// witness is what a session knows of the witness stripe.
type witness struct {
	// due says that responses wait for the journal. Those up to the log index in index may not have, so the
	// witness is written only when the journal has reached that.
	due     bool
	index   uint64
	written bool
	// left says that the last deletion may have left a copy, from which repair would restore the others.
	left bool
}

// synchronous reports whether the shard has so few replicas that its responses wait for the journal.
func (s *session) synchronous() bool {
	n := len(s.shard().All())
	return n > 0 && n < topology.ShardReplicas
}

func (s *session) witnessExtent() ashlar.Extent { return span{Code: s.layout.copies}.extent(0) }

// writeWitness is called after a record, while responses wait. A failure is left to the next call.
func (s *session) writeWitness(ctx context.Context) {
	v := &s.witness
	if v.written || !s.synchronous() {
		return
	}
	if !v.due {
		v.due, v.index = true, s.l.Changed()
	}
	if s.head.Index < v.index {
		return
	}
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.WitnessKey(s.l.Shard())}
	v.written = s.writeEmpty(ctx, owner, writeEvery) == nil
}

// emptyStripe returns the stripe of a witness or a bypass marker.
func (s *session) emptyStripe(key string, part uint32) ashlar.Stripe {
	return span{Code: s.layout.copies}.extent(part).Stripe(ashlar.JournalBucket(), key, 0)
}

// writeEmpty makes one attempt to write a record without rows.
func (s *session) writeEmpty(ctx context.Context, owner ashlar.Owner, timeout time.Duration) error {
	data := make([]byte, journal.HeaderBytes)
	journal.Header{First: true, Last: true, Cluster: s.header.Cluster}.Seal(owner, data)
	stripe := s.emptyStripe(owner.Key, owner.Part)
	stripe.Bytes = uint32(len(data))
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.w.cfg.Stripes.WriteJournal(ctx, stripe, owner, data, s.w.changes)
}

// deleteWitness is called before responses cease to wait. Offline disks keep their copies. It reports false if an
// online disk has not responded in time.
func (s *session) deleteWitness(ctx context.Context) (inTime bool) {
	s.witness = witness{}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	if err := s.w.cfg.Stripes.DeleteStripes(ctx, ashlar.JournalBucket(), journal.WitnessKey(s.l.Shard()), []ashlar.Extent{s.witnessExtent()}); err != nil {
		s.witness.left = true
		s.log.Debug("journal: a copy of the witness is left", "error", err)
		return ctx.Err() == nil
	}
	return true
}
