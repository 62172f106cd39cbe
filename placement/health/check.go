package health

import (
	"cmp"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// Check is what a host reports of the data check, which compares the metadata rows with the
// indexes of the disks (daemon/census).
type Check struct {
	// Steps changes whenever the host advances a data check.
	Steps uint64 `json:"-"`
	// ConsistencyError says why the host's consistency check (daemon/rollcall) has stalled.
	ConsistencyError string `json:"-"`
	// JournalError says why the host's comparison of its disks and replaced replicas with the shards has stalled.
	JournalError string `json:"-"`
	// Leads: the host runs the checks, because it leads metadata shard 0. Only then is the rest
	// set.
	Leads bool `json:"-"`
	// Running: a check that the host has started has not ended.
	Running bool `json:"-"`
	// Epoch is that of the map with which the last complete check began; 0 if there was none.
	Epoch ashlar.Epoch `json:"epoch"`
	// Filled positions, in a table of GroupBits, had a piece of every stripe that a row refers to.
	Filled    []Filled `json:"filled,omitempty"`
	GroupBits uint8    `json:"group_bits"`
	// Unreadable stripes of objects had fewer pieces than they need. Objects names some.
	Unreadable uint64   `json:"unreadable"`
	Objects    []string `json:"objects,omitempty"`
	// Error says why the last check was incomplete.
	Error string `json:"error,omitempty"`
	// Failed is when that check began, which tells one failure from the next. It is zero if that is not known.
	Failed time.Time `json:"-"`
	// Stored is what the last complete check has found. It began at Began, which is zero if that
	// is not known.
	Stored []Stored      `json:"stored,omitempty"`
	Began  time.Time     `json:"began,omitzero"`
	Took   time.Duration `json:"took_ns,omitempty"`
}

// CheckOverflow is the Error of a check that has only found more work than the repairs accept at once.
const CheckOverflow = "more pieces are missing than the repair queues hold"

// These parts of a Check's Error select the remedy. Version 6 sends them too, so they must not be reworded.
const (
	// CheckSilent precedes the names of the hosts, or the disk, that did not respond.
	CheckSilent = "no response from "
	// CheckUnsorted precedes " on HOST: " and the cause. Versions up to 5 name no host.
	CheckUnsorted = "the stripes cannot be sorted"
	// CheckMisplaced says that a partition rejects reads, and its bucket names no successor.
	CheckMisplaced = "a partition is not where the bucket says"
	// CheckShard precedes the number of a shard that cannot be read.
	CheckShard = "metadata shard "
)

// These are causes in a Check's ConsistencyError or JournalError.
const (
	// CheckHangs says that the work neither advances nor fails.
	CheckHangs = "it makes no progress"
	// CheckQueueStalled says that the missing pieces which a check finds cannot be queued.
	CheckQueueStalled = "its repair queue is full, and no repair completes"
	// CheckDiskUnreadable follows the name of a disk whose journal cannot be listed, and precedes the cause.
	CheckDiskUnreadable = " cannot be read: "
)

// shardRemedy is the advice for an error that begins with CheckShard.
const shardRemedy = "journalctl -u ashlar-daemon on the shard's leader, which `ashlar shard list` shows, then restart that daemon"

// CheckRequest is how the placement leader asks for a data check.
type CheckRequest struct {
	// Epoch is the oldest map with which the check may begin.
	Epoch ashlar.Epoch
	// Filled positions wait for nothing but the check.
	Filled []Filled
}

// CheckFacts is the state of the data check.
type CheckFacts struct {
	// Pending: something failed, and no complete check has begun since.
	Pending bool
	// Awaited is the number of positions that are rebuilt, but not confirmed by a check.
	Awaited int
	// Error says why the last check was incomplete.
	Error string
	// Counted is when the last complete check began.
	Counted time.Time
	// KeepsReplaced is what the function of that name says of the map.
	KeepsReplaced bool
	// LostShard: a shard that a bucket needed was added to the map, and no complete check has begun since its start.
	// It is also set from when a check has met a partition that rejects requests, until one has read all partitions.
	LostShard bool
	// Failing: the check has been incomplete too often, and for too long.
	Failing bool
	// Idle is how long a check that is needed has not advanced. It is 0 until that is too long.
	Idle time.Duration
	// Coordinator is the host that last reported that it runs the checks, or empty.
	Coordinator string
}

func (c CheckFacts) stalled() bool { return c.Failing || c.Idle > 0 }

// obstacle says why a check that is idle or incomplete does not end, and the remedy. It has only the text of
// the error to go by, because older releases report nothing else.
func (c CheckFacts) obstacle() (why, remedy string) {
	coordinator := cmp.Or(c.Coordinator, "the leader of metadata shard 0")
	remedy = "journalctl -u ashlar-daemon on " + coordinator + ", then restart that daemon"
	if c.Idle > 0 {
		return "the data check has made no progress for " + span(int64(c.Idle/time.Second)), remedy
	}
	silent, isSilent := strings.CutPrefix(c.Error, CheckSilent)
	switch {
	case !c.Failing: // a restart would only delay the next attempt
		remedy = "wait until the data check has been repeated"
	case isSilent:
		remedy = "check the network to " + oneLine(silent) + "; if it works, restart the daemon there"
	case strings.Contains(c.Error, CheckUnsorted):
		remedy = "free space on the volume of the state directory on " + c.sortingHost() + ", or enlarge it"
	case strings.Contains(c.Error, CheckMisplaced):
		remedy = "start a gateway, which completes the split or move that `ashlar partition list BUCKET` shows; if it shows none, run `ashlar recover`"
	case strings.HasPrefix(c.Error, CheckShard):
		remedy = shardRemedy
	}
	return "the data check is incomplete: " + oneLine(c.Error), remedy
}

// sortingHost names the host in an error with CheckUnsorted.
func (c CheckFacts) sortingHost() string {
	_, rest, _ := strings.Cut(c.Error, CheckUnsorted+" on ")
	host, _, _ := strings.Cut(rest, ": ")
	return cmp.Or(oneLine(host), "each host")
}

// checkBlockers are the health codes that can stop every check, and have the remedy.
var checkBlockers = []string{ShardsLost, ShardsRolledBack, ShardsUnavailable, ShardsMissing, QuorumOutdated,
	ServiceTooOld, StateDirFull}

// checks raises the checks that do not end. It must follow SPLIT_STALLED and the codes of checkBlockers.
func (r *raiser) checks() {
	raised := Status{Codes: r.out}
	if raised.raises(checkBlockers...) {
		return
	}
	c := r.f.Check
	waitsForSplit := c.Idle == 0 && strings.Contains(c.Error, CheckMisplaced) && raised.raises(SplitStalled)
	if c.stalled() && !waitsForSplit {
		why, remedy := c.obstacle()
		if moves := r.st.Moves; moves == nil || moves.Stalled != why { // else MOVES_STALLED says the same
			r.add(CheckStalled, "", remedy, "Missing pieces can go unnoticed, because %s.", why)
		}
	}
	if len(r.f.Inconclusive) > 0 { // one cause shows on many hosts
		first := r.f.Inconclusive[0]
		r.add(CheckStalled, first.Host, hostRemedy(first),
			"The consistency check has stalled on %s. %s says: %s.", plural(len(r.f.Inconclusive), "host"), first.Host, oneLine(first.Why))
	}
	if len(r.f.Uncompared) > 0 {
		first := r.f.Uncompared[0]
		r.add(CheckStalled, first.Host, r.comparisonRemedy(first),
			"Lost metadata changes can go unnoticed, because the disks of %s cannot be compared with the metadata. %s says: %s.",
			plural(len(r.f.Uncompared), "host"), first.Host, oneLine(first.Why))
	}
}

// comparisonRemedy returns the advice for an entry of Facts.Uncompared. A failed disk is compared as long as it
// serves reads, even after its replacement, so only pulling it helps.
func (r *raiser) comparisonRemedy(host Stalled) string {
	for _, d := range r.m.Disks {
		if d.State != topology.DiskUp && d.LastResort && strings.Contains(host.Why, " "+d.Name+CheckDiskUnreadable) {
			return "pull " + d.Name + " once the status says that it is safe to pull"
		}
	}
	return hostRemedy(host)
}

// hostRemedy returns the advice for an entry of Facts.Inconclusive or Facts.Uncompared.
func hostRemedy(host Stalled) string {
	journal := "journalctl -u ashlar-daemon on " + host.Host
	switch {
	case host.Why == CheckHangs:
		return journal + ", then restart that daemon"
	case host.Why == CheckQueueStalled:
		return "bring offline disks back, and free space on full ones; if there are none, " + journal
	case strings.HasPrefix(host.Why, CheckShard):
		return shardRemedy
	case strings.HasPrefix(host.Why, CheckSilent):
		return "check the network; if it works, restart the daemon that has the disk; if the error stays, `ashlar disk replace`"
	}
	return "restart the daemon on " + host.Host + "; if a disk still cannot be read, `ashlar disk replace`"
}

// KeepsReplaced reports whether the hosts keep the trash and the orphans of keys with a version that may be
// unreadable. A restore of disks may have taken the pieces of that version, and those that it replaced
// are then the last copy.
func KeepsReplaced(m *topology.Map) bool { return m != nil && m.CheckDue }

// Accounted reports whether every object is known to be readable without the disks that are
// offline. Until then, any of those may hold the only copy of something.
func (f Facts) Accounted() bool { return !f.Check.Pending && f.Unreadable == 0 }

// partitionIsClosed reports whether a partition rejects requests, or is likely to.
func (c CheckFacts) partitionIsClosed() bool {
	return c.LostShard || strings.Contains(c.Error, CheckMisplaced)
}

// checkLine says what the data check is doing, or nothing.
func (st Status) checkLine() string {
	switch {
	case st.CheckError != "":
		return "incomplete, and is repeated: " + oneLine(st.CheckError)
	case st.CheckPending:
		return "the metadata is being compared with the disks"
	}
	return ""
}

// trashLine says why replaced data is not freed, or nothing.
func (st Status) trashLine() string {
	switch {
	case !st.KeepsReplaced:
		return ""
	case st.UnreadableStripes > 0:
		return "replaced data is not freed for the keys of the unreadable objects, because it may be their last copy; run `ashlar recover` before you delete them"
	}
	return "replaced data is not freed for keys with an unreadable version, if there are any; the data checks have not ended"
}
