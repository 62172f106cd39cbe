package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/topology"
)

// unavailableShards raises the shards that serve nothing, with the remedy that fits the cause.
func (r *raiser) unavailableShards() {
	var lost, rolledBack, undecided, leaderless, offline, recovering, listing, comparing []string
	var damaged []ashlar.HostID // of each leader in a damaged store
	var hosts []ashlar.HostID   // of the lost replicas
	var cause string
	survivors := false
	role := "has the only replica of"
	for i := range r.m.Shards {
		switch s := standingOf(r.m, r.f, i); {
		case s.spare() >= 0:
		case !r.m.Shards[i].Import.IsZero() || r.m.Shards[i].Survivor != 0:
			recovering = append(recovering, fmt.Sprint(i))
		case s.damaged:
			all := r.m.Shards[i].All()
			leader := slices.IndexFunc(all, func(rep topology.Replica) bool {
				return r.f.Replicas[rep.ID] == ReplicaLost && slices.Contains(r.f.DamagedStores, rep.Host)
			})
			damaged = append(damaged, all[max(leader, 0)].Host)
			if s.voters > 1 { // version 5 keeps a damaged store in use although its shards have grown
				role = "has the only or the leading replica of"
			}
		case s.beyondRepair():
			lost, survivors = append(lost, fmt.Sprint(i)), survivors || s.lost < s.voters
			for _, rep := range r.m.Shards[i].All() {
				if r.f.Replicas[rep.ID] == ReplicaLost {
					hosts = append(hosts, rep.Host)
				}
			}
		case s.rolledBack():
			rolledBack = append(rolledBack, fmt.Sprint(i))
			if s.held.State == JournalNewer && mayHaveAbandonedJournal(r.m, i) {
				undecided = append(undecided, fmt.Sprint(i))
			}
		case s.held.State == JournalComparing && s.held.Error == Listing:
			listing = append(listing, fmt.Sprint(i))
		case s.held.State == JournalComparing:
			comparing, cause = append(comparing, fmt.Sprint(i)), cmp.Or(cause, s.held.Error)
		case len(s.current) > s.voters/2:
			leaderless = append(leaderless, fmt.Sprint(i))
		default:
			offline = append(offline, fmt.Sprint(i))
		}
	}
	if n := len(damaged); n > 0 {
		r.toRecover = append(r.toRecover, damaged...)
		r.add(ShardsLost, "", "`ashlar recover` brings the rows back from the data disks",
			"The metadata store on %s is damaged, and %s %s. Requests that need a damaged row fail, and all writes can stop.",
			r.hostList(damaged), role, plural(n, "metadata shard"))
	}
	if r.st.Worst.withoutMajority() == 0 {
		return
	}
	var next []string
	if len(offline) > 0 {
		next = append(next, "bring the hosts below back, or if they are destroyed run `ashlar recover`")
	}
	if len(recovering) > 0 {
		next = append(next, "shard "+list(recovering)+" is being recovered: if that was interrupted, run `ashlar recover` again")
	}
	if len(comparing) > 0 {
		remedy := "if daemon.toml lacks disks, add them and restart the daemon"
		if i := slices.IndexFunc(r.f.UnusedDevices, Device.isOlderCopy); i >= 0 {
			remedy = useNewerCopy(r.f.UnusedDevices[i].Host) + "; " + remedy
		}
		next = append(next, "shard "+list(comparing)+" serves when it has been compared with its journal ("+cause+"): bring offline disks back; "+
			remedy+"; if it still waits, because disks were destroyed or restored from a snapshot, run `ashlar shard accept-rollback "+comparing[0]+"`")
	}
	if len(listing) > 0 { // accept-rollback would give up a newer journal that the listing is about to find
		next = append(next, "wait until shard "+list(listing)+" has been compared with its journal ("+Listing+")")
	}
	if len(leaderless) > 0 {
		next = append(next, "check the network and the journals of the hosts of shard "+list(leaderless)+", which are up but have no leader")
	}
	if len(lost)+len(rolledBack)+len(leaderless)+len(recovering) == 0 {
		next = append(next, "no metadata was discarded")
	}
	if len(rolledBack) > 0 {
		next = append(next, "see "+ShardsRolledBack)
		r.rolledBackShards(rolledBack, undecided)
	}
	if len(lost) > 0 {
		next = append(next, "see "+ShardsLost)
		r.lostShards(lost, hosts, survivors)
	}
	r.add(ShardsUnavailable, "", strings.Join(next, "; "),
		"%s without a majority: their keys are neither read nor written.", plural(r.st.Worst.withoutMajority(), "metadata shard"))
}

// withoutMajority counts the shards that serve nothing.
func (w Worst) withoutMajority() int { return w.NoMajority - w.ShardsDamaged }

// lostShards raises the shards that are beyond repair. Hosts are those of their lost replicas.
func (r *raiser) lostShards(shards []string, hosts []ashlar.HostID, survivors bool) {
	cause, next := "", "if the state directories still exist, mount them and restart the daemons; otherwise `ashlar recover`"
	damaged := among(hosts, slices.Concat(r.f.DamagedStores, r.f.SetAsideStores))
	r.toRecover = append(r.toRecover, damaged...)
	if len(damaged) > 0 {
		cause = "The metadata store on " + r.hostList(damaged) + " is damaged, and a restart does not repair it. "
	}
	if len(damaged) == len(hosts) {
		next = "`ashlar recover` brings the rows back"
	}
	left := "No replica has the rows."
	if survivors {
		left = "The replicas that are left may lack the last writes; keep their state directories."
	}
	r.add(ShardsLost, "", next, "%s%s (%s) lost the data of too many replicas, on %s. %s Requests for their keys get 503, and unreferenced data is not freed.",
		cause, plural(len(shards), "metadata shard"), list(shards), r.hostList(hosts), left)
}

// among returns those of the hosts that are in the set.
func among(hosts, set []ashlar.HostID) []ashlar.HostID {
	return slices.DeleteFunc(slices.Clone(hosts), func(h ashlar.HostID) bool { return !slices.Contains(set, h) })
}

// replaceStores is the remedy for the damaged metadata stores of the hosts. A restart keeps one with an only voter.
func (r *raiser) replaceStores(hosts ...ashlar.HostID) string {
	if slices.ContainsFunc(hosts, r.m.MayHaveOnlyVoterOn) {
		return "`ashlar recover` replaces the damaged metadata store on " + r.hostList(hosts)
	}
	return "systemctl restart ashlar-daemon on " + r.hostList(hosts) + ": it replaces the damaged metadata store with an empty one"
}

// hostList names each of the hosts once.
func (r *raiser) hostList(hosts []ashlar.HostID) string {
	var names []string
	for _, h := range hosts {
		names = append(names, r.hostName(h))
	}
	slices.Sort(names)
	return list(slices.Compact(names))
}

// mayHaveAbandonedJournal reports whether the shard was added after a restore whose time is unknown. If the disks have
// a journal from before that restore, the new shard stops although nothing has gone back.
func mayHaveAbandonedJournal(m *topology.Map, shard int) bool {
	_, exact := m.RestoredAt()
	return !exact && shard >= int(m.Restore.Shards)
}

// rolledBackShards raises the shards that are older than their journal or the map. Undecided are those among them
// that may only have found a journal that a restore has abandoned.
func (r *raiser) rolledBackShards(shards, undecided []string) {
	cause := "the state directories are old copies"
	remedy := "if daemon.toml lacks disks, add them and restart the daemon; " +
		"bring back the newest state directories; if they are gone, `ashlar recover`, or without a journal `ashlar shard accept-rollback " + shards[0] + "`"
	if len(undecided) > 0 {
		cause += ". But a shard that was just added may only have found a journal from before the restore of a backup"
		remedy = "if shard " + undecided[0] + " was just added, `ashlar recover --dry-run` shows when its journal ends: " +
			"if a backup was restored after that, `ashlar shard accept-rollback " + undecided[0] + "`; in any other case: " + remedy
	}
	r.add(ShardsRolledBack, "", remedy, "%s (%s) lost acknowledged writes: %s. Requests for their keys get 503, and unreferenced data is not freed.",
		plural(len(shards), "metadata shard"), list(shards), cause)
}

// replicas raises the health codes of the replicas of metadata shards.
func (r *raiser) replicas() {
	moving, few, wanted := 0, 0, replicasWanted(r.m)
	var lost []ashlar.HostID
	var lagging []string // the host of each
	for i := range r.m.Shards {
		sh := &r.m.Shards[i]
		if s := standingOf(r.m, r.f, i); s.beyondRepair() || s.damaged {
			continue // nothing replaces or adds a replica of it
		}
		moving += one(sh.Changing())
		few += one(replicasOf(sh) < wanted)
		for _, rep := range sh.Replicas {
			if r.f.Replicas[rep.ID] == ReplicaLost {
				lost = append(lost, rep.Host)
			}
			if h := r.m.Host(rep.Host); r.f.Replicas[rep.ID] == ReplicaLags && h != nil && h.State == topology.HostUp {
				lagging = append(lagging, h.Name)
			}
		}
	}
	provideHost := "bring a host back or add one"
	if damaged := among(lost, r.f.DamagedStores); len(damaged) > 0 {
		provideHost = r.replaceStores(damaged...)
	}
	for _, h := range r.f.DamagedStores {
		if !slices.Contains(r.toRecover, h) {
			r.add(ReplicasLost, r.hostName(h), r.replaceStores(h),
				"The metadata store on %s is damaged. The host cannot hold intact replicas until the store is replaced.", r.hostName(h))
		}
	}
	if len(lost) > 0 {
		when, next := "", "ashlar shard list"
		if r.f.NoSeat > 0 {
			when, next = " once a host can hold them", provideHost
		}
		r.add(ReplicasLost, "", next, "%s of metadata shards lost their data and do not vote; they are replaced automatically%s.",
			plural(len(lost), "replica"), when)
	}
	if n := len(lagging); n > 0 {
		slices.Sort(lagging)
		r.add(ReplicasLagging, "", "ashlar shard list; if it lasts, check the network and the state volume of these hosts",
			"%s not caught up, on %s. A replica does not count until it has.", agreeing(n, "metadata replica", "has", "have"), list(slices.Compact(lagging)))
	}
	if few > 0 {
		outlook, next := "Ashlar adds them automatically.", "keep every host running until `ashlar shard list` shows the new replicas"
		if paused := r.f.ReplicasPaused; len(paused) > 0 {
			outlook = "Ashlar has paused adding them on " + list(paused) + ", where new replicas keep losing their data."
			next = "journalctl -u ashlar-daemon on " + paused[0] + "; if it says that the metadata store is damaged, systemctl restart ashlar-daemon there"
		}
		r.add(ReplicasTooFew, "", next, "%s fewer than the %d replicas that the hosts allow. %s", agreeing(few, "metadata shard", "has", "have"), wanted, outlook)
	}
	if n := r.f.NoSeat; n > 0 {
		r.add(ReplicasNoHost, "", provideHost,
			"%s a replica, and there is no host that could hold it: each replica needs a host of its own.", agreeing(n, "metadata shard", "misses", "miss"))
	}
	if moving > 0 {
		r.add(ReplicasMoving, "", "ashlar shard list", "%s being changed.", map[bool]string{
			true: "The replicas of 1 metadata shard are", false: fmt.Sprintf("The replicas of %d metadata shards are", moving)}[moving == 1])
		r.note()
	}
	if r.m.Restore.KeepsForReplica() {
		r.add(ReplicaKept, "", "ashlar gc release, unless metadata was restored from a snapshot beside a host of version 1 or 2",
			"A replaced metadata replica from before the journal cannot be compared with its shard. Older pieces without a row are kept.")
		r.note()
	}
}
