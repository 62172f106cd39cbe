package health

import (
	"slices"

	"ashlar/placement/topology"
)

// Judge computes the status. It keeps neither m nor f.
func Judge(m *topology.Map, f Facts) Status { return WalkMap(m).Judge(f) }

// Judge computes the status of the map. It does not keep f.
func (walked *WalkedMap) Judge(f Facts) Status { return walked.status(f, perCodeMax) }

func (walked *WalkedMap) status(f Facts, linesMax int) Status {
	m := walked.m
	st := Status{
		Cluster: m.Name, Epoch: m.Epoch, Formed: m.Formed(), Code: m.Settings.Large.String(),
		Groups: len(m.Groups), Shards: len(m.Shards), RepairPieces: f.RepairPieces, HostsChecking: f.Unchecked,
		UnreadableStripes: f.Unreadable, UnreadableObjects: f.UnreadableObjects, CheckPending: f.Check.Pending, CheckError: f.Check.Error,
		Placement: Placement{Members: len(f.Members), Leader: f.Leader}, Versions: versions(f.Services),
	}
	st.FeatureLevel, st.KeepsReplaced = m.Level, f.Check.KeepsReplaced
	st.HostsComparing = slices.Clone(f.Comparing)
	st.Unauthenticated = unauthenticated(f.Services)
	st.Gateways, st.LastBackup = gateways(f.Services), f.Backups.Last
	st.Standby, st.StateFreeBytes = f.site().Standby, stateFreeBytes(f.Hosts)
	t := newSeats(m)
	st.Capacity = capacity(m, f, t)
	for _, member := range f.Members {
		st.Placement.Voting += one(member.Voting && !member.tooOld(m))
	}
	countTree(m, f, t, &st)
	st.HostsStarting = startingHosts(m, f)
	st.Scrub, st.Journal = scrub(m, f), journals(f.Journals)
	var shared sharing
	if !st.Formed {
		st.Verdict = Unavailable
		st.promiseNothing()
	} else {
		c := walked.groups().withShards(m, f)
		if f.RepairSurvives != nil {
			c.reads = c.reads.Worst(*f.RepairSurvives)
			c.atRisk = c.atRisk || f.RepairSurvives.Disks <= 0
			c.unhealed = c.unhealed || !f.RoutineRepairs
		}
		drives := findDrives(m, f)
		wholeDrives := c.countDrives(m, f, drives)
		if costsTolerance(m, wholeDrives) {
			shared.drives = drives.shared()
		}
		c.countUnverified(m, f, drives)
		st.PiecesSurviveDisks, st.Verifying = c.reads.Disks, verifying(m, f)
		pieces := slices.Clone(c.tables)
		c.countStateVolumes(m, f, drives)
		shared.machines = c.countMachines(m, f, drives)
		st.Reads, st.Writes, st.Worst, st.GroupsByLosses = c.reads, c.writes, c.worst, c.byLosses
		st.judgeClasses(m, f, t, c.tables, pieces)
		st.noteWholeDrives(wholeDrives)
		st.Moves = t.progress(m, f)
		st.ShardsUnconfirmed = unconfirmedShards(m, f)
		whole := !c.unhealed && st.ShardsUnconfirmed == 0 && !slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return t.missed(m, h) })
		whole = whole && len(f.DamagedStores) == 0 && !st.layoutCostsTolerance(walked.violations())
		st.Verdict = verdict(&st, whole && !f.Check.partitionIsClosed(), c.atRisk, slices.ContainsFunc(f.Hosts, func(h HostFacts) bool { return h.StateDir.Full() }))
	}
	if f.mapOutdated(m) {
		st.Verdict = Unavailable
		st.promiseNothing()
	}
	st.Codes = raise(walked, f, t, &st, shared, linesMax)
	st.followCodes(shared)
	if !f.Heard {
		return st.WithoutQuorum()
	}
	return st
}

// verdict derives the health status from what is left. Rebuilt means that all lost data is on other disks.
func verdict(st *Status, rebuilt, atRisk, stateDirFull bool) Verdict {
	intact := rebuilt && st.Placement.Voting == st.Placement.Members && st.Worst == Worst{}
	switch {
	case st.Worst.Unreadable > 0 || st.Worst.NoMajority > 0 || st.UnreadableStripes > 0:
		return Unavailable
	case atRisk:
		return AtRisk
	case st.Room != nil && st.Room.GroupsFull > 0, st.Room.tooSmall(), stateDirFull:
		return IsFull
	case !intact:
		return Degraded
	case st.Room.near():
		return IsNearFull
	case st.RepairPieces > 0 || st.HostsChecking > 0 || len(st.HostsComparing) > 0 || st.CheckPending || st.CheckError != "" || st.Moves != nil || st.Verifying != nil:
		return Repairing
	}
	return Healthy
}

// followCodes lowers the status for the problems that the pieces and replicas do not show.
func (st *Status) followCodes(shared sharing) {
	switch {
	case st.noGatewayHasKeys():
		st.Verdict = Unavailable
	case (shared.degrades() || st.raises(ServiceTooOld, StateDirFull, KeyringMismatch, NoGateway, SecretFileProblem, KeysNotOnDisks, RootKeysDiffer, RecoveryUnfinished, SiteNoPrimary, SiteNotJoined, EventQueueFull)) && slices.Contains([]Verdict{Healthy, Repairing, IsNearFull}, st.Verdict):
		st.Verdict = Degraded
	}
}

// raises reports whether the status has any of these health codes.
func (st Status) raises(codes ...string) bool {
	return slices.ContainsFunc(st.Codes, func(c Code) bool { return slices.Contains(codes, c.Code) })
}

// countTree counts what there is; see Counted.
func countTree(m *topology.Map, f Facts, t *seats, st *Status) {
	st.Hosts.Total = len(m.Hosts)
	zones := map[string]bool{}
	for _, h := range m.Hosts {
		up := h.State == topology.HostUp
		st.Hosts.Up += one(up)
		zones[h.Zone] = zones[h.Zone] || up
	}
	for i := range m.Disks {
		n := topology.DiskNum(i)
		st.Disks.Up += one(m.Live(n))
		st.Disks.Total += one(t.counted(m, f, i))
	}
	st.Zones.Total = len(zones)
	for _, up := range zones {
		st.Zones.Up += one(up)
	}
}

// capacity adds up what the disks say, but for those that are gone and whose pieces are
// elsewhere. In a formed map, judgeClasses adds the user bytes.
func capacity(m *topology.Map, f Facts, t *seats) Capacity {
	var c Capacity
	for i, d := range m.Disks {
		if m.Formed() && t.has[i] == 0 && !m.Live(topology.DiskNum(i)) {
			continue
		}
		c.RawBytes += d.Bytes
		c.UsedBytes += f.Disks[topology.DiskNum(i)].UsedBytes
		c.Pieces += f.Disks[topology.DiskNum(i)].Pieces
	}
	if large := m.Settings.Large; large.K > 0 && !m.Formed() {
		c.StoredBytes = storedBytes(m, 0, c.UsedBytes, f.Stored)
		c.UsableBytes = c.RawBytes / uint64(large.Pieces()) * uint64(large.K)
	}
	return c
}
