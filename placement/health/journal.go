package health

import (
	"fmt"
	"time"

	"ashlar"
)

// JournalLagMax is how far the metadata journal on the data disks may be behind a shard.
const JournalLagMax = 5 * time.Second

// HostsWithoutQuorum is part of the summary of Forming while only the quorum is lost, so that no
// recovery from the journal is needed.
const HostsWithoutQuorum = "the quorum is empty, but hosts of an existing cluster are running: run `ashlar recover quorum`"

// Indexing begins the reason of a disk that is offline only until its index is rebuilt. A recovery waits for it.
const Indexing = "its index is being rebuilt"

// Listing is the Error of a comparison that is slow, but needs nothing from the operator.
const Listing = "the disks are being listed"

// JournalState says whether a shard could be recovered from the data disks.
type JournalState uint8

// The numbers are sent between services, so only append.
const (
	JournalUnknown  JournalState = iota // the shard has no leader
	_                                   // no longer sent
	JournalStarting                     // it has no usable checkpoint yet
	JournalComplete
	JournalUnconfirmed // its pieces have not been found yet on disks that respond
	// JournalComparing: the leader does not serve until it knows that the journal is not newer than its
	// rows. Error says why that takes long.
	JournalComparing
	// JournalNewer: the journal or another replica has changes that the leader lacks, so it does not serve.
	JournalNewer
	// JournalStoreDamaged: the only replica cannot read some rows, which the journal has.
	JournalStoreDamaged
	// JournalMapNewer: the cluster map on the data disks has changes that the host's map lacks. Only shard 0 reports it.
	JournalMapNewer
)

// Held reports whether the shard counts as unavailable although it has a leader.
func (s JournalState) Held() bool {
	return s == JournalComparing || s == JournalNewer || s == JournalStoreDamaged
}

// Journal is what the leader of a shard reports of its journal.
type Journal struct {
	State JournalState
	// Lag is the age of the oldest change that the journal lacks.
	Lag time.Duration
	// Error says why it is waiting, or why something has not been written for some seconds.
	Error string
	// MapEpoch is that of the cluster map in the journal of shard 0.
	MapEpoch ashlar.Epoch
	// PartitionsMoved is that of the same map. The shard remembers it even if the map is lost.
	PartitionsMoved bool
	// Overridden is the last topology.Shard.Overridden that the shard has obeyed.
	Overridden ashlar.Epoch
}

// Journals is the state of the journals of all shards.
type Journals struct {
	// Complete shards can be recovered from the data disks, but for the changes of their last Lag.
	Complete int           `json:"shards_complete"`
	Starting int           `json:"shards_starting"`
	Unknown  int           `json:"shards_unknown"`
	Lag      time.Duration `json:"lag_ns"`
	// Unconfirmed shards were written, but their pieces have not been found yet on disks that respond.
	Unconfirmed int `json:"shards_unconfirmed"`
	// Behind shards lag by more than JournalLagMax, or cannot write a checkpoint. Cause is that of one of them.
	Behind int    `json:"shards_behind"`
	Cause  string `json:"cause,omitempty"`
}

// journals returns nil if no shard reports one.
func journals(all []Journal) *Journals {
	var sum Journals
	for _, j := range all {
		sum.Complete += one(j.State == JournalComplete)
		sum.Starting += one(j.State == JournalStarting)
		sum.Unconfirmed += one(j.State == JournalUnconfirmed)
		sum.Lag = max(sum.Lag, j.Lag)
		behind := j.Lag > JournalLagMax || j.Error != ""
		if j.Error != "" && behind {
			sum.Cause = j.Error
		}
		sum.Behind += one(behind)
	}
	if sum.Unknown = len(all) - sum.Complete - sum.Starting - sum.Unconfirmed; sum.Unknown == len(all) {
		return nil
	}
	return &sum
}

func (j *Journals) String() string {
	all := j.Complete + j.Starting + j.Unconfirmed + j.Unknown
	if j.Complete == all {
		return fmt.Sprintf("all metadata is on the data disks, lag %.1f s", j.Lag.Seconds())
	}
	s := fmt.Sprintf("%d of %s on the data disks, lag %.1f s", j.Complete, plural(all, "metadata shard"), j.Lag.Seconds())
	if j.Starting > 0 {
		s += fmt.Sprintf("; %d writing a checkpoint", j.Starting)
	}
	if j.Unconfirmed > 0 {
		s += fmt.Sprintf("; %d not confirmed by the disks", j.Unconfirmed)
	}
	if j.Unknown > 0 {
		s += fmt.Sprintf("; %d not reported", j.Unknown)
	}
	return s
}

// journal raises shards whose latest changes a recovery from the data disks would lack.
func (r *raiser) journal() {
	j := r.st.Journal
	if j == nil || j.Behind == 0 {
		return
	}
	what := "cannot write a checkpoint"
	if j.Lag > JournalLagMax {
		what = fmt.Sprintf("is up to %v behind", j.Lag.Round(time.Second))
	}
	if j.Cause != "" {
		what += ": " + j.Cause
	}
	r.add(JournalBehind, "", "bring failed disks and hosts back, or free space; meanwhile: ashlar backup create FILE",
		"The journal of %s on the data disks %s.", plural(j.Behind, "metadata shard"), what)
}
