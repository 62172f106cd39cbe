package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"ashlar"
	"ashlar/placement/topology"
)

// The registry of health codes of this package, the gravest first.
const (
	StripesUnreadable  = "STRIPES_UNREADABLE"
	GroupsUnreadable   = "GROUPS_UNREADABLE"
	ShardsLost         = "SHARDS_LOST"
	ShardsRolledBack   = "SHARDS_ROLLED_BACK"
	ShardsUnavailable  = "SHARDS_UNAVAILABLE"
	Forming            = "FORMING"
	QuorumLost         = "QUORUM_LOST"
	PartitionSuspected = "PARTITION_SUSPECTED"
	ZoneDown           = "ZONE_DOWN"
	HostDown           = "HOST_DOWN"
	HostOut            = "HOST_OUT"
	DiskFailed         = "DISK_FAILED"
	DiskSetBack        = "DISK_SET_BACK"
	DiskLostData       = "DISK_LOST_DATA"
	DeviceRefused      = "DEVICE_REFUSED"
	DiskSmartCode      = "DISK_SMART"
	GroupsNoDisk       = "GROUPS_NO_DISK"
	MovesStalled       = "MOVES_STALLED"
	Full               = "FULL"
	WritesRefused      = "WRITES_REFUSED"
	LayoutBroken       = "LAYOUT_BROKEN"
	QuorumDegraded     = "QUORUM_DEGRADED"
	QuorumNearFull     = "QUORUM_NEARFULL"
	QuorumOutdated     = "QUORUM_OUTDATED"
	StateDirFull       = "STATE_DIR_FULL"
	LinkDown           = "LINK_DOWN"
	HostSlow           = "HOST_SLOW"
	ClockSkew          = "CLOCK_SKEW"
	CertificateEnds    = "CERTIFICATE_ENDS"
	AuthorityEnds      = "AUTHORITY_ENDS"
	NearFull           = "NEARFULL"
	StateDirNearFull   = "STATE_DIR_NEARFULL"
	DiskFull           = "DISK_FULL"
	ScrubOverdue       = "SCRUB_OVERDUE"
	ScrubPaused        = "SCRUB_PAUSED"
	HostMaintenance    = "HOST_MAINTENANCE"
	DiskReplace        = "DISK_REPLACE"
	DiskDraining       = "DISK_DRAINING"
	DiskUnused         = "DISK_UNUSED"
	ReplicasLost       = "REPLICAS_LOST"
	ReplicasLagging    = "REPLICAS_LAGGING"
	ReplicasTooFew     = "REPLICAS_TOO_FEW"
	ReplicasNoHost     = "REPLICAS_NO_HOST"
	ReplicasMoving     = "REPLICAS_MOVING"
	ReplicaKept        = "REPLICA_KEPT"
	VersionsMixed      = "VERSIONS_MIXED"

	SecretFileProblem    = "SECRET_FILE_PROBLEM"
	KeysNotOnDisks       = "KEYS_NOT_ON_DISKS"
	KeyringsDiffer       = "KEYRINGS_DIFFER"
	RootKeysDiffer       = "ROOT_KEYS_DIFFER"
	HTTPSCertificateEnds = "HTTPS_CERTIFICATE_ENDS"
	JournalBehind        = "JOURNAL_BEHIND"
	BackupOld            = "BACKUP_OLD"

	SplitStalled  = "SPLIT_STALLED"
	ServiceTooOld = "SERVICE_TOO_OLD"
	JobFailing    = "JOB_FAILING"
	CheckStalled  = "CHECK_STALLED"
	TrashBehind   = "TRASH_BEHIND"
	RepairStalled = "REPAIR_STALLED"

	ShardsMissing     = "SHARDS_MISSING"
	KeyringMismatch   = "KEYRING_MISMATCH"
	HostsShareMachine = "HOSTS_SHARE_MACHINE"
	DisksShareDrive   = "DISKS_SHARE_DRIVE"

	RecoveryUnfinished = "RECOVERY_UNFINISHED"
	ProvisionFailed    = "PROVISION_FAILED"
	NoGateway          = "NO_GATEWAY"

	SiteBehind    = "SITE_BEHIND"
	SiteConflicts = "SITE_CONFLICTS"
	SiteNoPrimary = "SITE_NO_PRIMARY"
	SiteNotJoined = "SITE_NOT_JOINED"
	SiteNotReady  = "SITE_NOT_READY"

	EventQueueFull    = "EVENT_QUEUE_FULL"
	EventsBehind      = "EVENTS_BEHIND"
	ReplicationBehind = "REPLICATION_BEHIND"

	Overloaded = "OVERLOADED"

	AlertFailed = "ALERT_FAILED"

	DiskOverwritten = "DISK_OVERWRITTEN"
	DiskFlapping    = "DISK_FLAPPING"
	DiskSlow        = "DISK_SLOW"
	DiskCorrupting  = "DISK_CORRUPTING"
	DiskBadSectors  = "DISK_BAD_SECTORS"
)

// Names lists the codes, the gravest first.
func Names() []string {
	return []string{
		StripesUnreadable,
		GroupsUnreadable,
		ShardsLost,
		ShardsRolledBack,
		ShardsUnavailable,
		Forming,
		QuorumOutdated,
		ShardsMissing,
		RecoveryUnfinished,
		QuorumLost,
		ServiceTooOld,
		KeyringMismatch,
		NoGateway,
		SiteNoPrimary,
		SiteNotJoined,
		PartitionSuspected,
		ZoneDown,
		HostDown,
		HostOut,
		DiskFailed,
		DiskSetBack,
		DiskLostData,
		DiskOverwritten,
		DiskFlapping,
		DiskSlow,
		DiskCorrupting,
		DiskBadSectors,
		DeviceRefused,
		DiskSmartCode,
		GroupsNoDisk,
		MovesStalled,
		RepairStalled,
		CheckStalled,
		SplitStalled,
		JobFailing,
		ProvisionFailed,
		Full,
		WritesRefused,
		HostsShareMachine,
		DisksShareDrive,
		LayoutBroken,
		QuorumDegraded,
		QuorumNearFull,
		StateDirFull,
		EventQueueFull,
		JournalBehind,
		SiteBehind,
		SiteNotReady,
		SiteConflicts,
		ReplicationBehind,
		EventsBehind,
		Overloaded,
		LinkDown,
		HostSlow,
		ClockSkew,
		CertificateEnds,
		AuthorityEnds,
		SecretFileProblem,
		KeysNotOnDisks,
		KeyringsDiffer,
		RootKeysDiffer,
		HTTPSCertificateEnds,
		NearFull,
		StateDirNearFull,
		TrashBehind,
		DiskFull,
		ScrubOverdue,
		ScrubPaused,
		BackupOld,
		AlertFailed,
		HostMaintenance,
		DiskReplace,
		DiskDraining,
		DiskUnused,
		ReplicasLost,
		ReplicasLagging,
		ReplicasTooFew,
		ReplicasNoHost,
		ReplicasMoving,
		ReplicaKept,
		VersionsMixed,
	}
}

// fullPercent of a disk's capacity in use raises DISK_FULL.
const fullPercent = 95

// perCodeMax bounds how often one code is listed; a last line counts the rest.
const perCodeMax = 8

// raise lists every code that holds, gravest first.
func raise(walked *WalkedMap, f Facts, t *seats, st *Status, shared sharing, linesMax int) []Code {
	r := &raiser{m: walked.m, walked: walked, f: f, st: st, seats: t, out: []Code{}, linesMax: linesMax}
	r.tooOld() // the cause of what follows
	r.waitingForSpace()
	r.service()
	r.keyrings()
	if st.Verdict == IsFull {
		r.room() // what helps stands first
	}
	r.hosts()
	r.maintenance()
	r.fullVolumes()
	r.noGateway() // after its possible causes
	r.siteRoles()
	r.journal()
	r.failed()
	r.faults()
	r.nearlyFullVolumes()
	r.links()
	r.slow()
	r.clocks()
	r.certificates()
	r.disks()
	r.moves()
	r.unrepaired()
	r.smart()
	if st.Verdict != IsFull {
		r.room()
	}
	r.scrubs()
	r.pausedScrubs()
	r.replicas()
	r.machines(shared.machines)
	r.sharedDrives(shared.drives)
	r.tables()
	r.gateways()
	r.diskKeys()
	r.partitions()
	r.checks()
	r.jobs()
	r.trash()
	r.provisioning()
	r.sites()
	r.queues()
	r.backups()
	r.versions()
	r.adviseUpgrade()
	r.alerts()
	return r.out
}

type raiser struct {
	m     *topology.Map
	f     Facts
	st    *Status
	seats *seats
	out   []Code
	old   []Service // those that SERVICE_TOO_OLD names

	toRecover []ashlar.HostID // those whose damaged metadata store SHARDS_LOST names

	walked   *WalkedMap
	linesMax int // for one code
}

func (r *raiser) add(code, subject, next, summary string, args ...any) {
	r.out = append(r.out, Code{
		Code: code, Subject: subject, Next: next, Summary: fmt.Sprintf(summary, args...),
	})
}

// note makes the last code one that is worth knowing, but nothing to repair.
func (r *raiser) note() { r.out[len(r.out)-1].Note = true }

// wantsAction reports whether somebody should do something about a note, when convenient.
func (c Code) wantsAction() bool {
	return c.Code == HostOut || c.Code == DiskReplace || c.Code == DiskUnused || c.Code == MovesStalled || c.Code == VersionsMixed || c.Code == KeyringsDiffer ||
		c.Code == JobFailing || c.Code == ReplicaKept || c.Code == ZoneDown
}

// service raises what stops the cluster from serving.
func (r *raiser) service() {
	w := r.st.Worst
	if r.f.Outdated { // first, because the other codes rely on the map
		r.add(QuorumOutdated, "", "ashlar recover",
			"The placement quorum was restored from an outdated copy. Its cluster map may lack metadata shards and disks, so requests can fail. "+
				"If daemon.toml is an old copy too, first add the disks that it lacks, and restart the daemon.")
	}
	if missing := r.f.missingShard(r.m); missing.Bucket != "" {
		r.add(ShardsMissing, "", "ashlar recover",
			"Bucket %s has a partition on metadata shard %d, but the cluster map has only %s. Requests for its keys get 503, and other buckets may be affected too.",
			oneLine(missing.Bucket), missing.Shard, plural(len(r.m.Shards), "shard"))
	}
	if u := r.m.Restore.Unfinished; !u.ID.IsZero() {
		r.add(RecoveryUnfinished, oneLine(u.Server), FinishRecovery(u),
			"A recovery on %s has not reconciled the metadata shards yet, so they may disagree about a bucket. If a shard has a second history, its objects get 404, or an older version.", oneLine(u.Server))
	}
	if n := r.st.UnreadableStripes; n > 0 {
		r.add(StripesUnreadable, "", "bring back every disk and host that held their pieces; if daemon.toml lacks disks, add them and restart the daemon; then `ashlar recover` offers earlier content; what stays lost must come from another copy",
			"%s cannot be read: too few of their pieces are left%s.", plural(int(n), "stripe"), objects(r.st.UnreadableObjects))
	}
	if w.Unreadable > 0 {
		r.unreadableGroups()
	}
	if w.NoMajority > 0 {
		r.unavailableShards()
	}
	if !r.st.Formed && r.f.Heard {
		r.add(Forming, "", "journalctl -u ashlar-daemon on the hosts that are missing; if a cluster has lost its state directories, `ashlar recover`",
			"The cluster is not formed yet: %s.", r.f.Forming)
	}
	if !r.f.Heard {
		r.add(QuorumLost, "", startMembers, noLeader)
	}
}

// unreadableGroups tells groups whose disks are offline from those that only wait for a comparison of their pieces.
func (r *raiser) unreadableGroups() {
	const why = "some of their disks were set back or replace a lost disk, and it is not known yet which pieces they lack"
	unproven := r.walked.groups().unproven
	offline := r.st.Worst.Unreadable - unproven
	if offline == 0 {
		r.add(GroupsUnreadable, "", r.unlessBlocked("wait until their pieces have been checked and rebuilt")+"; bring back any host or disk that is offline",
			"Some data in %s may be unreadable: %s.", plural(unproven, "group"), why)
		return
	}
	more := ""
	if unproven > 0 {
		more = fmt.Sprintf(" Some data in %d more may be unreadable: %s.", unproven, why)
	}
	r.add(GroupsUnreadable, "", "bring the hosts and disks below back; no data was discarded",
		"%s cannot be read: fewer than k of their disks respond.%s", plural(offline, "group"), more)
}

// FinishRecovery is the remedy for an unfinished recovery.
func FinishRecovery(u topology.Unfinished) string {
	return fmt.Sprintf("if it was interrupted, run `ashlar recover --work-dir %s` again on %s", oneLine(u.WorkDir), oneLine(u.Server))
}

// hosts raises what is silent: whole zones, then single hosts.
func (r *raiser) hosts() {
	if n := len(r.f.Suspected); n > 0 {
		next := "check the network between the zones first"
		if slices.ContainsFunc(r.m.Hosts, func(h topology.Host) bool {
			return h.Name == r.f.Suspected[0] && r.f.Now.Sub(h.Since) > r.m.Settings.OutAfter
		}) {
			next += "; if the hosts are destroyed: ashlar host declare-lost " + strings.Join(r.f.Suspected, " ")
		}
		r.add(PartitionSuspected, "", next,
			"%s went down together (%s): this suggests a network partition, so none of them is marked out.", plural(n, "host"), list(r.f.Suspected))
	}
	up, first := map[string]bool{}, map[string]topology.Host{}
	for _, h := range r.m.Hosts {
		up[h.Zone] = up[h.Zone] || h.State == topology.HostUp
		if _, ok := first[h.Zone]; !ok {
			first[h.Zone] = h
		}
	}
	lines := 0
	for _, h := range r.m.Hosts {
		if !up[h.Zone] && first[h.Zone].ID == h.ID {
			next, starting := "check power and network of the zone", r.startingIn(h.Zone)
			if starting != "" {
				next = "systemctl status ashlar-daemon on " + starting
			}
			r.add(ZoneDown, h.Zone, next, "Zone %s: none of its %s responds; the last %s.%s",
				h.Zone, plural(r.hostsIn(h.Zone), "host"), r.lastOf(h.Zone), r.st.Starting(starting))
			if !slices.ContainsFunc(r.m.Hosts, func(o topology.Host) bool { return o.Zone == h.Zone && !r.seats.replaced(r.m, o) }) {
				r.note()
				r.out[len(r.out)-1].Next += "; if its hosts do not come back, see `ashlar host remove --help`"
			}
		}
		if h.State == topology.HostUp || !up[h.Zone] {
			continue
		}
		if lines++; lines > r.linesMax {
			continue
		}
		if h.State == topology.HostOut {
			replaced, next := r.seats.replaced(r.m, h), "systemctl status ashlar-daemon on "+h.Name
			if replaced && r.safe() {
				next = removeHost + h.Name + ", if it does not come back"
			}
			r.add(HostOut, h.Name, next, "%s (%s) has been marked out since %s. Its %s; %s.%s",
				h.Name, place(h), clock(h), r.replicasOn(h.ID), r.piecesOn(h.ID), r.st.Starting(h.Name))
			if replaced {
				r.note()
			}
			continue
		}
		r.add(HostDown, h.Name, "systemctl status ashlar-daemon on "+h.Name,
			"%s (%s) has been down since %s.%s", h.Name, place(h), clock(h), r.st.Starting(h.Name))
	}
	r.more(HostDown, lines, "host")
}

func (r *raiser) hostsIn(zone string) int {
	n := 0
	for _, h := range r.m.Hosts {
		n += one(h.Zone == zone)
	}
	return n
}

// lastOf says when the last host of a zone went.
func (r *raiser) lastOf(zone string) string {
	var last topology.Host
	for _, h := range r.m.Hosts {
		if !h.DownSince.IsZero() {
			h.State, h.Since = topology.HostDown, h.DownSince
		}
		if h.Zone == zone && !h.Since.Before(last.Since) {
			last = h
		}
	}
	if last.State == topology.HostOut { // by a release that did not record when it went down
		return "was marked out " + clock(last)
	}
	return "went down " + clock(last)
}

// replicasOn says what becomes of the metadata replicas of a host that is out.
func (r *raiser) replicasOn(id ashlar.HostID) string {
	n := 0
	for i := range r.m.Shards {
		for _, rep := range r.m.Shards[i].Replicas {
			n += one(rep.Host == id)
		}
	}
	if n == 0 {
		return "metadata replicas are on other hosts"
	}
	return plural(n, "metadata replica") + " wait for other hosts"
}

// piecesOn says what becomes of the pieces of a host that is out.
func (r *raiser) piecesOn(id ashlar.HostID) string {
	has, from, gap := 0, 0, false
	for i, d := range r.m.Disks {
		if d.Host == id {
			has, from = has+r.seats.has[i], from+r.seats.from[i]
			gap = gap || r.seats.mayFillGap(r.m, i)
		}
	}
	has, from = min(has, len(r.m.Groups)), min(from, len(r.m.Groups)) // a group may have had two of its disks
	switch {
	case has > 0:
		return "its pieces of " + plural(has, "group") + " are missing until they are rebuilt on other disks"
	case from > 0:
		return "its pieces of " + plural(from, "group") + " are being rebuilt on other disks"
	case gap:
		return "what it may have received during a move is being rebuilt"
	case r.f.Check.Pending:
		return "keep its disks until the data check has ended"
	case r.st.Verdict == Unavailable:
		return "keep its disks, because their rebuild may have left out data that cannot be read"
	case !r.safe() || r.seats.gaps > 0:
		return "its pieces were rebuilt elsewhere, but keep its disks: there are stripes that lack pieces"
	}
	return "its pieces were rebuilt elsewhere"
}

// tables raises what the group table and the quorum suffer from.
func (r *raiser) tables() {
	if n := r.st.Worst.Unwritable; n > 0 {
		table := r.m.Table(0) // the one that needs most
		for t := range r.m.TableCount() {
			if other := r.m.Table(t); max(other.Large.Quorum(), other.Small.Quorum()) > max(table.Large.Quorum(), table.Small.Quorum()) {
				table = other
			}
		}
		r.add(WritesRefused, "", "bring the hosts and disks above back"+r.orUseReplaced(),
			"PUTs to %d of %s get 503: %v needs %d durable pieces, %v needs %d.", n, plural(len(r.m.Groups), "group"),
			table.Large, table.Large.Quorum(), table.Small, table.Small.Quorum())
	}
	if broken := r.walked.violations(); len(broken) > 0 {
		r.add(LayoutBroken, "", "ashlar plan, when no data is moving; if it has nothing to move, add hosts or zones",
			"%s of the placement rules, the first: %v.", plural(len(broken), "violation"), broken[0])
	}
	if p := r.st.Placement; r.f.Heard && slices.ContainsFunc(r.f.Members, func(m Member) bool { return !m.Voting }) {
		var away []string
		for _, member := range r.f.Members {
			if !member.Voting {
				away = append(away, member.Name)
			}
		}
		r.add(QuorumDegraded, strings.Join(away, ","), "systemctl status ashlar-placement on "+away[0],
			"%d of %d placement members vote; %s offline.", p.Voting, p.Members, list(away)+map[bool]string{true: " is", false: " are"}[len(away) == 1])
	}
	for _, member := range r.f.Members {
		if member.StoreBytes > member.StoreBytesMax/2 {
			r.add(QuorumNearFull, member.Name, "journalctl -u ashlar-placement on "+member.Name,
				"The store of placement member %s has %s of %s; it should have been compacted automatically. When it is full, failures go unnoticed.",
				member.Name, Size(member.StoreBytes), Size(member.StoreBytesMax))
		}
	}
}

// objects names some objects that cannot be read.
func objects(names []string) string {
	if len(names) == 0 {
		return ""
	}
	shown := make([]string, 0, objectsShown)
	for _, n := range names[:min(len(names), objectsShown)] {
		if strings.ContainsFunc(n, func(c rune) bool { return !unicode.IsPrint(c) }) {
			n = strconv.Quote(n)
		}
		shown = append(shown, n)
	}
	return "; among them " + strings.Join(shown, ", ")
}

// objectsShown is how many objects one line names; the JSON has more.
const objectsShown = 3

func (r *raiser) hostName(id ashlar.HostID) string {
	if h := r.m.Host(id); h != nil {
		return h.Name
	}
	return "its host"
}

func place(h topology.Host) string {
	if h.Rack == "" {
		return "zone " + h.Zone
	}
	return "zone " + h.Zone + ", rack " + h.Rack
}

func clock(h topology.Host) string { return h.Since.UTC().Format("2006-01-02 15:04:05 UTC") }

// list names up to perCodeMax names.
func list(names []string) string { return listUpTo(perCodeMax, names) }

func listUpTo(most int, names []string) string {
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// agreeing counts a noun, and adds the form of a verb that agrees with it.
func agreeing(n int, noun, ofOne, ofMany string) string {
	if n == 1 {
		return "1 " + noun + " " + ofOne
	}
	return plural(n, noun) + " " + ofMany
}
