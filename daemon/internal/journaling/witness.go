package journaling

// The witness proves to a recovery that no response was given without the journal (see package journal).

import (
	"context"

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
	owner, data := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.WitnessKey(s.l.Shard())}, make([]byte, journal.HeaderBytes)
	journal.Header{First: true, Last: true, Cluster: s.header.Cluster}.Seal(owner, data)
	stripe := s.witnessExtent().Stripe(owner.Bucket, owner.Key, 0)
	stripe.Bytes = uint32(len(data))
	ctx, cancel := context.WithTimeout(ctx, writeEvery)
	defer cancel()
	v.written = s.w.cfg.Stripes.WriteJournal(ctx, stripe, owner, data, s.w.changes) == nil
}

// deleteWitness is called before responses cease to wait. A recovery trusts the witness only if no disk
// that it reads lacks its copy, so offline disks may keep theirs. It reports false if an online disk has
// not responded in time.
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
