package simulation

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery"
)

// setbacks is what the checker knows of earlier restores and recoveries. world.mu guards it.
type setbacks struct {
	// first is when metadata first went back while a disk or a replica may have kept a newer state.
	first time.Time
	// hidden says that a restore has left the newer journal only on offline disks, and no recovery has followed.
	hidden bool
	// inexact are the recoveries that may have lacked the last changes of a shard.
	inexact []inexactRecovery
	// outrun are the shards whose replicas from before such a recovery have returned, perhaps with those changes.
	outrun []ashlar.ShardID
	// unread are the disks that were silent during the last recovery.
	unread []*disk
	// backupRestored is when the last restore of a backup ended.
	backupRestored time.Time
	// damaged is when a recovery last left rows of different times, with some missing in between.
	damaged time.Time
	// unfinished is the loss of a recovery that failed before the bucket could be checked. The run that ends it
	// cannot name that again, because each run has a work directory of its own.
	unfinished *loss
	// relocated is when a split or a move of a partition last sent a step.
	relocated time.Time
	// bucket is the id of the clients' bucket. lostBuckets are its former ones that may still have rows.
	bucket      ashlar.BucketID
	lostBuckets []ashlar.BucketID
	// lostUploads are the keys of the uploads whose parts may have survived without them, or beside their object.
	lostUploads []string
}

type inexactRecovery struct {
	shard ashlar.ShardID
	// A replica that is copied between these times may have changes that the recovery lacked.
	from, began time.Time
}

func (s *setbacks) notePlan(plan *recovery.Report) {
	for _, sh := range plan.Shards {
		switch {
		case !mustLackNothing(sh):
			s.inexact = append(s.inexact, inexactRecovery{shard: sh.Shard, began: time.Now()})
		case sh.Source == "journal": // it lacks the changes whose responses still waited for it
			s.inexact = append(s.inexact, inexactRecovery{sh.Shard, sh.Until, time.Now()})
		}
	}
}

// noteReplicasOf is for replicas that return as they were at a time.
func (s *setbacks) noteReplicasOf(taken time.Time) {
	for _, r := range s.inexact {
		if !taken.Before(r.from) && !taken.After(r.began) {
			s.outrun = append(s.outrun, r.shard)
		}
	}
}

func (s *setbacks) note() {
	if s.first.IsZero() {
		s.first = time.Now()
	}
}

func (s *setbacks) noteCommit(txn *meta.Txn) {
	relocates := func(key []byte) bool {
		return key[0] == row.KindRelocation || key[0] == row.KindGuard || key[0] == row.KindRedo
	}
	if slices.ContainsFunc(txn.Deletes, relocates) || slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return relocates(p.Key) }) {
		s.relocated = time.Now()
	}
}

// noteHoles is for a recovery that may lose any change since a time, and keep later ones. The caller holds mu.
func (w *world) noteHoles(since time.Time) {
	w.setbacks.damaged = time.Now()
	for _, u := range w.model.started {
		if u.created.After(since) {
			w.setbacks.lostUploads = append(w.setbacks.lostUploads, u.key)
		}
	}
}

// sizesMayBeWrong reports whether the bucket's counters may include changes whose rows were lost.
func (w *world) sizesMayBeWrong() bool { return !w.setbacks.damaged.IsZero() }

// stranded reports whether a piece may have a row that no request can reach, and so none can delete.
func (s *setbacks) stranded(o ashlar.Owner) bool {
	return slices.Contains(s.lostBuckets, o.Bucket) || slices.Contains(s.lostUploads, o.Key)
}
