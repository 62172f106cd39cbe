package health

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"ashlar"
	"ashlar/placement/topology"
)

// ReplicaState is what is known of a replica of a metadata shard.
type ReplicaState string

// The states of a replica.
const (
	ReplicaVotes  ReplicaState = "votes"  // it takes part, as far as is known
	ReplicaLeads  ReplicaState = "leads"  // it votes and leads
	ReplicaJoins  ReplicaState = "joins"  // new: it does not vote yet
	ReplicaLeaves ReplicaState = "leaves" // replaced; it may vote until the change is done
	ReplicaLost   ReplicaState = "lost"   // its data is gone; it stays silent
	ReplicaLags   ReplicaState = "lags"   // it votes, but lacks recent writes or does not respond
	ReplicaDown   ReplicaState = "down"   // its host is down or out
	// ReplicaOutdated lacks committed writes, and has no leader to get them from.
	ReplicaOutdated ReplicaState = "outdated"
	// ReplicaDamaged votes, but is in a damaged metadata store that another shard keeps in use.
	ReplicaDamaged ReplicaState = "damaged"
)

// Shard is one metadata shard as `ashlar shard list` shows it. Fields are only
// ever added.
type Shard struct {
	Shard ashlar.ShardID `json:"shard"`
	// State is "ok", "changing", "degraded" (a majority lives) or "unavailable".
	State    string    `json:"state"`
	Leader   string    `json:"leader"` // name of its host, empty if not known
	Replicas []Replica `json:"replicas"`
	// Bytes is what its rows take on the leader's disk; 0 if that is not known.
	Bytes uint64 `json:"bytes"`
	// JournalNewer: the journal on the data disks has changes that its replicas lack.
	JournalNewer bool `json:"journal_newer,omitempty"`
	// StoreDamaged: its only replica still leads, and serves what it can read from a damaged metadata store.
	// The other fields show it as unavailable and lost, because a recovery has to replace it.
	StoreDamaged bool `json:"store_damaged,omitempty"`
	// NeedsDamagedStore: it serves, but has no majority without its replicas in damaged metadata stores.
	NeedsDamagedStore bool `json:"needs_damaged_store,omitempty"`
	// Comparing says why it does not serve yet, if it cannot be compared with its journal.
	Comparing string `json:"comparing,omitempty"`
	// ForgotOnlyReplicas: all shards serve, and an outdated quorum lacks nothing but replicas of some.
	ForgotOnlyReplicas bool `json:"forgot_only_replicas,omitempty"`
}

// Replica is one replica of a shard.
type Replica struct {
	ID    ashlar.ReplicaID `json:"id"`
	Host  string           `json:"host"`
	Zone  string           `json:"zone"`
	Rack  string           `json:"rack"`
	State ReplicaState     `json:"state"`
}

// votersOf returns the replicas that vote now, as far as is known: those of the
// list without new ones, and those that leave and are known to vote still.
func votersOf(f Facts, sh *topology.Shard) []topology.Replica {
	var voters []topology.Replica
	for _, r := range sh.Replicas {
		if f.Replicas[r.ID] != ReplicaJoins && !f.NotVoting[r.ID] {
			voters = append(voters, r)
		}
	}
	for _, r := range sh.Leaving {
		if f.Replicas[r.ID] != "" {
			voters = append(voters, r)
		}
	}
	return voters
}

// standing is how the voters of a shard are.
type standing struct {
	voters int
	// current are those that are up and have the recent writes.
	current        []topology.Replica
	lost, outdated int
	leaderless     bool
	// catchingUp voters lag just after one was added. They make a majority, but no failure tolerance.
	catchingUp int
	// fragile are those of current that are in a damaged metadata store. They give no failure tolerance either.
	fragile int
	// intact voters are up, and have their data outside a damaged metadata store. They may lag.
	intact int
	// held is the zero value unless the shard is unavailable although it has a leader.
	held Journal
	// damaged: it counts as unavailable, but serves what it can read from a damaged metadata store.
	damaged bool
}

func standingOf(m *topology.Map, f Facts, i int) (s standing) {
	_, s.leaderless = slices.BinarySearch(f.Leaderless, ashlar.ShardID(i))
	_, newVoter := slices.BinarySearch(f.NewVoter, ashlar.ShardID(i))
	s.held = f.Held[ashlar.ShardID(i)]
	recovering := !m.Shards[i].Import.IsZero() || m.Shards[i].Survivor != 0
	s.leaderless = s.leaderless || s.held.State.Held() || recovering
	s.damaged = s.held.State == JournalStoreDamaged && !recovering
	for _, r := range votersOf(f, &m.Shards[i]) {
		s.voters++
		state := f.Replicas[r.ID]
		s.lost += one(state == ReplicaLost)
		s.outdated += one(state == ReplicaOutdated)
		if h := m.Host(r.Host); h == nil || h.State != topology.HostUp {
			continue
		}
		s.catchingUp += one(newVoter && state == ReplicaLags)
		inDamagedStore := slices.Contains(f.DamagedStores, r.Host)
		s.intact += one(state != ReplicaLost && state != ReplicaOutdated && !inDamagedStore)
		if !slices.Contains([]ReplicaState{ReplicaLost, ReplicaLags, ReplicaOutdated}, state) {
			s.current = append(s.current, r)
			s.fragile += one(inDamagedStore)
		}
	}
	return s
}

// spare is how many more replicas the shard can lose; it is negative if the shard is unavailable.
func (s standing) spare() int {
	if s.leaderless {
		return -1
	}
	spare := len(s.current) - (s.voters/2 + 1)
	return max(spare-s.fragile, min(spare+s.catchingUp, 0))
}

// beyondRepair reports whether too few replicas have their data to elect a leader.
func (s standing) beyondRepair() bool { return s.lost > 0 && s.voters-s.lost <= s.voters/2 }

// rolledBack reports whether a majority lacks committed writes, and no replica that is up has them.
func (s standing) rolledBack() bool {
	return s.held.State == JournalNewer || s.outdated > s.voters/2 && len(s.current) == 0
}

// RolledBack reports whether a shard has no leader because its replicas are old copies.
func RolledBack(m *topology.Map, f Facts, shard ashlar.ShardID) bool {
	return standingOf(m, f, int(shard)).rolledBack()
}

// ShardUnavailable reports whether a shard serves nothing.
func ShardUnavailable(m *topology.Map, f Facts, shard ashlar.ShardID) bool {
	return standingOf(m, f, int(shard)).spare() < 0
}

// replicasWanted is the number of replicas that the hosts allow a shard.
func replicasWanted(m *topology.Map) int {
	hosts := 0
	for _, h := range m.Hosts {
		hosts += one(h.State != topology.HostOut)
	}
	return min(hosts, topology.ShardReplicas)
}

// replicasOf is the number of replicas of a shard, without one that is still being added.
func replicasOf(sh *topology.Shard) int { return len(sh.Replicas) - one(sh.Joining != 0) }

// Shards lists every shard of the map.
func Shards(m *topology.Map, f Facts) []Shard {
	all, wanted := make([]Shard, 0, len(m.Shards)), replicasWanted(m)
	for i := range m.Shards {
		sh := &m.Shards[i]
		line := Shard{Shard: ashlar.ShardID(i), State: "ok", JournalNewer: f.Held[ashlar.ShardID(i)].State == JournalNewer}
		line.ForgotOnlyReplicas = f.ForgotOnlyReplicas
		if held := f.Held[line.Shard]; held.State == JournalComparing {
			line.Comparing = held.Error
		}
		if i < len(f.ShardBytes) {
			line.Bytes = f.ShardBytes[i]
		}
		for k, r := range sh.All() {
			h := m.Host(r.Host)
			state := f.Replicas[r.ID]
			switch {
			case h.State != topology.HostUp:
				state = ReplicaDown
			case k >= len(sh.Replicas):
				state = ReplicaLeaves
			case (state == "" || state == ReplicaLeads) && slices.Contains(f.DamagedStores, r.Host):
				state = ReplicaDamaged
			case state == "":
				state = ReplicaVotes
			}
			if f.Replicas[r.ID] == ReplicaLeads && h.State == topology.HostUp {
				line.Leader = h.Name
			}
			line.Replicas = append(line.Replicas, Replica{ID: r.ID, Host: h.Name, Zone: h.Zone, Rack: h.Rack, State: state})
		}
		s := standingOf(m, f, i)
		line.StoreDamaged = s.damaged && s.voters == 1
		line.NeedsDamagedStore = s.spare() >= 0 && s.intact <= s.voters/2
		switch {
		case s.spare() < 0 && f.ForgotOnlyReplicas: // it serves with replicas that the list lacks
			line.State = "degraded"
		case s.spare() < 0:
			line.State = "unavailable"
		case len(s.current)-s.fragile < s.voters:
			line.State = "degraded"
		case sh.Changing():
			line.State = "changing"
		case replicasOf(sh) < wanted:
			line.State = "degraded"
		}
		all = append(all, line)
	}
	return all
}

// RenderShards prints the list for people.
func RenderShards(out io.Writer, shards []Shard) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SHARD\tSTATE\tLEADER\tREPLICAS")
	for _, s := range shards {
		if s.StoreDamaged {
			s.State, s.Replicas = "damaged", slices.Clone(s.Replicas)
			for i, r := range s.Replicas {
				if r.State == ReplicaLost { // any other is being added
					s.Leader, s.Replicas[i].State = r.Host, ReplicaDamaged
				}
			}
		}
		leader := s.Leader
		if leader == "" {
			leader = "–"
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t", s.Shard, s.State, leader)
		for i, r := range s.Replicas {
			if i > 0 {
				fmt.Fprint(w, ", ")
			}
			fmt.Fprintf(w, "%s (zone %s, id %d, %s)", r.Host, r.Zone, r.ID, r.State)
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}
