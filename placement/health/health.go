// Package health judges a cluster: from the map and what the heartbeats say it
// computes one Status, the same whoever asks, and prints it for people.
//
// It is pure: no clock, no network. The scheduler calls Judge with its Facts;
// a member that has no leader calls it with the last map and says so (AsOf).
//
// The first line is the verdict, the second what the cluster survives now:
//
//	HEALTHY               nothing is missing
//	HEALTHY, repairing    pieces move with full redundancy, a few arrived late, or
//	                      hosts still ask whether any are missing, compare their disks with the shards,
//	                      or verify a rebuild
//	NEARFULL              nothing is missing, but soon PUTs will be refused
//	DEGRADED              something is missing or being rebuilt; further losses are survivable
//	FULL                  PUTs are refused because disks are full; what is stored is
//	                      as safe as otherwise
//	AT RISK               after at least one loss, the worst group survives
//	                      none more, or after two losses only one more
//	UNAVAILABLE           some group has fewer than k disks, some shard has no
//	                      majority, the cluster is not formed, or its map is outdated
//	UNKNOWN               the placement quorum has no leader, so nobody hears the hosts
//
// "Survives now" is computed exactly from the group table and what is alive:
// the most disks (hosts, zones) of which *any* choice may be lost with every
// group still having k disks and every shard a majority. For one group the
// worst choice of n hosts is the n that hold most of its disks, so the answer
// is the minimum over the groups of a sum over sorted counts. A seat that is being
// filled needs the disk before and its own; if these are on two hosts, a short search
// finds the worst choice. Two things are taken off: a disk in doubt, which came back without what it
// had stored, counts as holding nothing, and the worst stripe that waits for repair
// counts with the pieces that it has. Hosts that share a machine count as one (shared.go). So do disks
// that share a drive, which takes its metadata replicas with it (drives.go). Rebuilt pieces count once they
// are verified (verifying.go).
package health

import (
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// Verdict is the first word of a status.
type Verdict string

// The verdicts, from best to worst.
const (
	Healthy     Verdict = "HEALTHY"
	Repairing   Verdict = "HEALTHY, repairing"
	IsNearFull  Verdict = "NEARFULL"
	Degraded    Verdict = "DEGRADED"
	IsFull      Verdict = "FULL"
	AtRisk      Verdict = "AT RISK"
	Unavailable Verdict = "UNAVAILABLE"
	// Unknown may hide any of the others.
	Unknown Verdict = "UNKNOWN"
)

// Status is how a cluster is. Fields are only ever added.
type Status struct {
	Verdict Verdict `json:"verdict"`
	Cluster string  `json:"cluster"`
	// Containers: the hosts run in the container image, and the remedies are worded for that.
	Containers bool         `json:"containers,omitempty"`
	Epoch      ashlar.Epoch `json:"epoch"`
	Formed     bool         `json:"formed"`
	// Reads says how many more losses leave every stripe readable and every
	// shard with a majority; Writes how many leave every PUT its quorum.
	Reads  Survival `json:"survives_reads"`
	Writes Survival `json:"survives_writes"`
	// PiecesSurviveDisks is Reads.Disks for the pieces alone. It is more if disks share their
	// volumes with the metadata, which a recovery can bring back.
	PiecesSurviveDisks int      `json:"pieces_survive_disks"`
	Code               string   `json:"code"`
	Capacity           Capacity `json:"capacity"`
	// Classes is empty until the cluster is formed. Code and Capacity are those of STANDARD.
	Classes []ClassStatus `json:"classes,omitempty"`
	// Room is nil if it is not known. It is that of STANDARD, unless another class is nearly full and fuller.
	Room      *Room     `json:"room,omitempty"`
	Hosts     Count     `json:"hosts"`
	Disks     Count     `json:"disks"`
	Zones     Count     `json:"zones"`
	Placement Placement `json:"placement"`
	// Groups and Shards are the lengths of the tables; Worst counts what stands
	// worst in them.
	Groups int   `json:"groups"`
	Shards int   `json:"shards"`
	Worst  Worst `json:"worst"`
	// GroupsByLosses counts the groups by how many more pieces each stripe on them can lose;
	// -1: some cannot be read. It is empty if the cluster is not formed.
	GroupsByLosses map[int]int `json:"groups_by_losses_left,omitempty"`
	// RepairPieces wait on the hosts' repair lists.
	RepairPieces uint64 `json:"repair_pieces"`
	// UnreadableStripes cannot be read now: too few of their pieces are left on disks that
	// answer. UnreadableObjects names some of the objects that they belong to.
	UnreadableStripes uint64   `json:"unreadable_stripes"`
	UnreadableObjects []string `json:"unreadable_objects,omitempty"`
	// HostsChecking still ask whether pieces are missing, after somebody came or went.
	HostsChecking int `json:"hosts_checking"`
	// HostsComparing have a disk whose journal has not been compared with the shards since it came into
	// service. It is unknown whether the shards lack changes that the disk has.
	HostsComparing []string `json:"hosts_comparing,omitempty"`
	// HostsStarting are not up, although their daemon is connected to the placement quorum.
	HostsStarting []string `json:"hosts_starting,omitempty"`
	// ShardsUnconfirmed have a majority, but no leader has reported that it serves: during an
	// election, and while a shard is compared with its journal.
	ShardsUnconfirmed int `json:"shards_unconfirmed,omitempty"`
	// CheckPending: the metadata has not been compared with the disks since the last failure.
	// CheckError says why the last comparison was incomplete.
	CheckPending bool   `json:"check_pending,omitempty"`
	CheckError   string `json:"check_error,omitempty"`
	// KeepsReplaced: data that a rewrite or an overwrite has replaced is freed only if all versions of its key are readable.
	KeepsReplaced bool `json:"keeps_replaced,omitempty"`
	// Scrub is nil if no disk that answers reports a scrub.
	Scrub *Scrub `json:"scrub,omitempty"`
	// Journal is nil if no shard reports one.
	Journal *Journals `json:"journal,omitempty"`
	// Moves is nil if no piece is on its way to another disk.
	Moves *Progress `json:"moves,omitempty"`
	// Verifying is nil if all rebuilt pieces have been read back.
	Verifying *Verifying `json:"verifying,omitempty"`
	// Versions says which services run which build, the most common first. Who does not
	// answer is not in it.
	Versions []Version `json:"versions,omitempty"`
	// FeatureLevel is the lowest of all services.
	FeatureLevel topology.Level `json:"feature_level,omitempty"`
	Codes        []Code         `json:"codes"`
	// Unauthenticated is nil if all services that respond require TLS.
	Unauthenticated *Unauthenticated `json:"unauthenticated,omitempty"`
	// Gateways are those that are online, by name.
	Gateways []Gateway `json:"gateways,omitempty"`
	// Standby: the cluster is the standby of a pair of sites, and rejects the writes of clients.
	Standby bool `json:"standby,omitempty"`
	// StateFreeBytes is the least space that a host has for more metadata; nil if it is not known.
	StateFreeBytes *uint64 `json:"state_free_bytes,omitempty"`
	// LastBackup is when the newest metadata backup was reported.
	LastBackup time.Time `json:"last_backup,omitzero"`
	// AsOf is empty when the scheduler answered; otherwise it says whose and
	// how old this view is.
	AsOf string `json:"as_of,omitempty"`
	// AgeSeconds is how long ago the leader computed it.
	AgeSeconds int64 `json:"age_seconds,omitempty"`
}

// Worst counts the groups and shards in the worst condition.
type Worst struct {
	// Groups that are missing a disk, that cannot lose one more, that cannot be
	// read (fewer than k), and that take no PUT (fewer than the quorum).
	Missing    int `json:"groups_missing_disks"`
	Edge       int `json:"groups_at_the_edge"`
	Unreadable int `json:"groups_unreadable"`
	Unwritable int `json:"groups_unwritable"`
	// Split groups can be read only because each stripe needs either the previous disks of a move, or its new ones.
	Split int `json:"groups_split_by_moves,omitempty"`
	// Shards without a majority, and those that cannot lose one more replica.
	NoMajority int `json:"shards_without_majority"`
	ShardsEdge int `json:"shards_at_the_edge"`
	// ShardsDamaged are those of NoMajority that still serve what they can read from a damaged metadata store.
	ShardsDamaged int `json:"shards_damaged,omitempty"`
}

// Survival is the number of further losses of one kind at a time, any of them.
// -1 means that it is not even so now, or that the status is Unknown.
type Survival struct {
	Disks int `json:"disks"`
	Hosts int `json:"hosts"`
	Zones int `json:"zones"`
}

// Capacity is in bytes. Stored and Usable are user bytes: Stored is what the pieces on the disks
// amount to. Usable adds what more of the same content fits until the first disk of the group table is full.
type Capacity struct {
	StoredBytes uint64 `json:"stored_bytes"`
	UsableBytes uint64 `json:"usable_bytes"`
	UsedBytes   uint64 `json:"used_bytes"`
	RawBytes    uint64 `json:"raw_bytes"`
	// Pieces occupy UsedBytes.
	Pieces uint64 `json:"pieces,omitempty"`
}

// Count says how many there are and how many of them answer.
type Count struct {
	Up    int `json:"up"`
	Total int `json:"total"`
}

// Placement is the quorum.
type Placement struct {
	Voting  int    `json:"voting"`
	Members int    `json:"members"`
	Leader  string `json:"leader"`
}

// Code is one health code that is raised now.
type Code struct {
	Code string `json:"code"`
	// Note is true for what is worth knowing but is nothing to repair.
	Note bool `json:"note,omitempty"`
	// Subject is the name on the box: a disk, a host, a zone, a member.
	Subject string `json:"subject"`
	Summary string `json:"summary"`
	Next    string `json:"next"`
	// DiskState is the state of the disk that a code about its faults names, as in Disk.State.
	DiskState string `json:"disk_state,omitempty"`
	// Muted is set while `ashlar alert mute` silences it.
	Muted bool `json:"muted,omitempty"`
}

// Facts is what is known beyond the map.
type Facts struct {
	// Now is the time that ages are counted to; zero leaves the scrub out.
	Now time.Time
	// Heard is false if nobody listens to the hosts: there is no leader.
	Heard bool
	// Disks that were reported, by number.
	Disks map[topology.DiskNum]DiskFacts
	// RepairPieces is the sum of what the hosts that are up say.
	RepairPieces uint64
	// RepairSurvives is what the worst of their stripes can still lose; nil: nothing waits,
	// or nobody says. Unreadable stripes cannot be read now; some of their objects are named.
	RepairSurvives    *Survival
	Unreadable        uint64
	UnreadableObjects []string
	// RoutineRepairs: the pieces that wait are no more than a busy cluster has without any fault.
	RoutineRepairs bool
	// UnusedDevices stand in the configuration of a host and cannot be used.
	UnusedDevices []Device
	// Hosts that are up.
	Hosts []HostFacts
	// Unchecked hosts still ask whether pieces are missing.
	Unchecked int
	// Comparing becomes Status.HostsComparing.
	Comparing []string
	// OldestReport is when the host that has been silent longest last reported, of those that are up.
	OldestReport time.Time
	// Check is how the data check stands.
	Check CheckFacts
	// Inconclusive lists the hosts whose consistency check has stalled.
	Inconclusive []Stalled
	// Uncompared lists the hosts whose comparison of their disks and replaced replicas with the shards has stalled.
	Uncompared []Stalled
	// ShardBytes is what the leader of each shard last said of its size.
	ShardBytes []uint64
	// Stored is what the last complete data check has found.
	Stored []Stored
	// Journals has one for each shard.
	Journals []Journal
	// Suspected names the hosts that were lost together.
	Suspected []string
	// Outdated: the map is older than the metadata, so it may lack shards or have the wrong disks.
	Outdated bool
	// ForgotOnlyReplicas: it lacks nothing but replicas, and all shards serve.
	ForgotOnlyReplicas bool
	// ShardsHeld has one more than the highest shard of which each host has a replica.
	ShardsHeld map[ashlar.HostID]int
	// Forming says what is missing before the cluster can be formed.
	Forming string
	// Replicas is the state of those replicas of shards of which more is known
	// than that their host is up or not. NoSeat counts the shards that miss a
	// replica for which there is no host.
	Replicas map[ashlar.ReplicaID]ReplicaState
	NoSeat   int
	// ReplicasPaused names the online hosts that get no new replica for a while, because they have lost several in a row.
	ReplicasPaused []string
	// Leaderless shards, ascending, have had no leader for longer than an election takes.
	Leaderless []ashlar.ShardID
	// NewVoter lists the shards, ascending, that got a voter seconds ago. Its leader may still report it as lagging.
	NewVoter []ashlar.ShardID
	// Held are the shards that are unavailable although they have a leader.
	Held map[ashlar.ShardID]Journal
	// DamagedStores are the online hosts that report damage of their metadata store, even if they lead nothing.
	DamagedStores []ashlar.HostID
	// SetAsideStores are the other online hosts that have set a lost replica aside with a damaged store.
	SetAsideStores []ashlar.HostID
	// NotVoting are the new replicas of changes under way. Replicas does not tell that of a lost one.
	NotVoting map[ashlar.ReplicaID]bool
	// Moves is what the leader saw of pieces on their way to other disks.
	Moves MoveFacts
	// Members are the placement members, Leader the name of theirs or empty.
	Members []Member
	Leader  string
	// Services are those that answer, with what they say of themselves.
	Services []Service
	// Rejected are the services that were lately too old to get the map or to join.
	Rejected []Service
	// Links are those that services report as down.
	Links []Link
	// Backups is what the history has.
	Backups Backups
	Alerts  Alerts
}

// HostFacts is what a host reported of itself. Ahead is how far its clock is before the
// leader's. A host that lags answers the quorum but not its peers in time.
type HostFacts struct {
	Name     string
	StateDir Volume
	Ahead    time.Duration
	Lags     bool
	// StateDirGrowth is zero unless that volume will soon be full at its present rate.
	StateDirGrowth Growth
	Trash          TrashBacklog
}

// Device is one that a host was told to use and cannot: Why begins with its path.
type Device struct{ Host, Why string }

// DiskFacts is what a host reported of a disk.
type DiskFacts struct {
	Drive     Drive
	UsedBytes uint64
	Pieces    uint64
	Content   []Held // none from version 6
	Room      DiskRoom
	Reason    string // why it failed
	Scrub     DiskScrub
	Smart     DiskSmart
	Latency   DiskLatency
	Lost      uint64 // records that it had acknowledged and did not have when it was opened
	Displaced Displaced
	Absent    bool // its host does not see it any more
	// Condition is what is wrong with the disk. Its counts are in Errors.
	Condition diskstate.Condition
	Errors    DiskErrors
	// NotDrained says why a failing disk cannot be emptied automatically.
	NotDrained string
	// RepairsWait: the repair queue of its host, which gets its damaged pieces, has long not been empty.
	RepairsWait bool
}

// Member is one placement member.
type Member struct {
	Name   string
	Voting bool // it follows the leader now
	// StoreBytes is the size of its store, which takes no writes from StoreBytesMax
	// on; 0 if it does not say.
	StoreBytes, StoreBytesMax uint64
	Ahead                     time.Duration // how far its clock is before the leader's
	// Level is its feature level; 0 if it does not respond.
	Level topology.Level
}
