package health

import (
	"math/bits"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// Some remedies discard writes, so each must be offered only for its own cause.
func TestEachUnavailableShardGetsTheRemedyOfItsCause(t *testing.T) {
	// The replicas of shard i have the ids 10i+1, 10i+3 and 10i+5.
	set := func(f *Facts, i int, states ...ReplicaState) {
		for k, state := range states {
			f.Replicas[ashlar.ReplicaID(10*i+2*k+1)] = state
		}
	}
	causes := []struct {
		remedy   string // # is the shard
		discards bool
		edit     func(m *topology.Map, f *Facts, i int)
	}{
		{"if they are destroyed run `ashlar recover`", false, func(_ *topology.Map, f *Facts, i int) { set(f, i, ReplicaLags, ReplicaLags) }},
		{"shard # is being recovered", true, func(m *topology.Map, _ *Facts, i int) { m.Shards[i].Survivor = ashlar.ReplicaID(10*i + 1) }},
		{"(no response): bring offline disks back", false, func(_ *topology.Map, f *Facts, i int) {
			f.Held[ashlar.ShardID(i)] = Journal{State: JournalComparing, Error: "no response"}
		}},
		{"wait until shard # has been compared", false, func(_ *topology.Map, f *Facts, i int) {
			f.Held[ashlar.ShardID(i)] = Journal{State: JournalComparing, Error: Listing}
		}},
		{"hosts of shard #, which are up but have no leader", true, func(_ *topology.Map, f *Facts, i int) { f.Leaderless = append(f.Leaderless, ashlar.ShardID(i)) }},
		{"`ashlar recover`, or without a journal `ashlar shard accept-rollback #`", true, func(_ *topology.Map, f *Facts, i int) {
			f.Held[ashlar.ShardID(i)] = Journal{State: JournalNewer}
		}},
		{"1 metadata shard (#) lost the data of too many replicas, on b1, b3. The replicas that are left may lack", true, func(_ *topology.Map, f *Facts, i int) {
			set(f, i, ReplicaLost, ReplicaLost)
		}},
		{"The metadata store on b1 is damaged", false, func(_ *topology.Map, f *Facts, i int) {
			f.Held[ashlar.ShardID(i)] = Journal{State: JournalStoreDamaged}
		}},
	}
	const comparing, leaderless, rolledBack, lost, damagedStore = 3, 4, 5, 6, 7 // indexes of causes
	m, f := withShard(t)
	for subset := range 1 << len(causes) {
		if n := bits.OnesCount(uint(subset)); n > 2 && n < len(causes) {
			continue
		}
		m.Shards, f.Leaderless, f.Replicas, f.Held = nil, nil, replicaStates{}, map[ashlar.ShardID]Journal{}
		has := func(cause int) bool { return subset>>cause&1 == 1 }
		discards := false
		for i, c := range causes {
			id := ashlar.ReplicaID(10 * i)
			m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: id + 1, Host: 1}, {ID: id + 3, Host: 3}, {ID: id + 5, Host: 5}}, Moved: 1})
			if has(i) {
				c.edit(m, &f, i)
				discards = discards || c.discards
			}
		}
		st, text := Judge(m, f), ""
		for _, c := range st.Codes {
			text += c.Summary + " " + c.Next + "\n"
		}
		says := func(phrase string, want bool) {
			t.Helper()
			if strings.Contains(text, phrase) != want {
				t.Fatalf("causes %08b: %q should appear: %v\n%s", subset, phrase, want, text)
			}
		}
		for i, c := range causes {
			says(strings.ReplaceAll(c.remedy, "#", string(rune('0'+i))), has(i))
		}
		says("wait until shard", has(comparing))
		says("have no leader", has(leaderless))
		says("see "+ShardsRolledBack, has(rolledBack))
		says("see "+ShardsLost, has(lost))
		says("otherwise `ashlar recover`", has(lost))
		unavailable := subset&^(1<<damagedStore) != 0 // a damaged store has only its own code
		says("no metadata was discarded", unavailable && !discards)
		if st.raises(ShardsUnavailable) != unavailable {
			t.Fatalf("causes %08b: %s should be raised: %v\n%s", subset, ShardsUnavailable, unavailable, text)
		}
	}
}

// Shards in a damaged store count as unavailable in every number, but the text says which of them still serve.
func TestDamagedStoreBesideOtherShards(t *testing.T) {
	const serves, stopped, wiped, intact = 1, 2, 3, 4 // the host of a shard's only replica
	for _, test := range []struct {
		hosts       []ashlar.HostID
		unavailable int
		says        []string
	}{
		{[]ashlar.HostID{serves, serves, intact}, 2, []string{"nothing more: 2 of 3 metadata shards in a damaged store\n", "  unreliable: 2 of 3"}},
		{[]ashlar.HostID{serves, stopped, intact}, 2, []string{
			"nothing more: 1 of 3 metadata shards without a majority, 1 of 3 metadata shards in a damaged store\n",
			"accepted for keys of 2 of 3 metadata shards only, and unreliable: 1 of 3", "SHARDS_UNAVAILABLE  1 metadata shard without",
			"of 1 metadata shard. Requests that need", "does not repair it. 1 metadata shard (1) lost the data", "Next:  `ashlar recover` brings",
		}},
		{[]ashlar.HostID{stopped, wiped}, 2, []string{
			"rejected: no metadata shard is available", "The metadata store on b2 is damaged",
			"2 metadata shards (0, 1) lost the data of too many replicas, on b2, b3", "Next:  if the state directories still exist",
		}},
	} {
		m, f := withShard(t)
		m.Shards, f.Replicas, f.Held = nil, replicaStates{}, map[ashlar.ShardID]Journal{}
		f.DamagedStores = []ashlar.HostID{serves, stopped}
		for i, host := range test.hosts {
			id := ashlar.ReplicaID(i + 1)
			m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: id, Host: host}}, Moved: 1})
			if host != intact {
				f.Replicas[id] = ReplicaLost
			}
			if host == serves {
				f.Held[ashlar.ShardID(i)] = Journal{State: JournalStoreDamaged}
			}
		}
		var text strings.Builder
		st := Judge(m, f)
		if err := st.Render(&text); err != nil || st.Verdict != Unavailable || st.Worst.NoMajority != test.unavailable {
			t.Errorf("%v: %s, %+v, %v", test.hosts, st.Verdict, st.Worst, err)
		}
		for _, phrase := range test.says {
			if !strings.Contains(text.String(), phrase) {
				t.Errorf("%v: the status lacks %q:\n%s", test.hosts, phrase, &text)
			}
		}
		if sh := Shards(m, f)[0]; sh.State != "unavailable" || sh.Replicas[0].State != ReplicaLost || sh.StoreDamaged != (test.hosts[0] == serves) {
			t.Errorf("%v: %+v", test.hosts, sh)
		}
	}
}

func TestAVoterInADamagedStoreGivesNoFailureTolerance(t *testing.T) {
	m, f := withShard(t)
	if st := Judge(m, f); st.Reads.Hosts == 0 || st.Worst.ShardsEdge != 0 {
		t.Fatalf("at first: %+v, %+v", st.Reads, st.Worst)
	}
	f.DamagedStores = []ashlar.HostID{3}
	st := Judge(m, f)
	if st.Reads.Hosts != 0 || st.Worst.ShardsEdge != 1 || !strings.Contains(rendered(t, st), "systemctl restart ashlar-daemon on b3") {
		t.Errorf("%+v, %+v:\n%s", st.Reads, st.Worst, rendered(t, st))
	}

	// A restart would keep this store in use.
	m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: 13, Host: 3}}, Moved: 1})
	text := rendered(t, Judge(m, f))
	if !strings.Contains(text, "`ashlar recover` replaces the damaged metadata store on b3") || strings.Contains(text, "systemctl restart") {
		t.Errorf("with an only replica:\n%s", text)
	}
}

// Replica 1 is in a damaged store, replica 3 is intact, and the third voter varies.
func TestWhenAShardNeedsADamagedStore(t *testing.T) {
	for state, want := range map[ReplicaState]bool{ReplicaVotes: false, ReplicaLags: false, ReplicaLost: true, ReplicaOutdated: true} {
		for _, replaced := range []bool{false, true} {
			for _, offline := range []bool{false, true} {
				m, f := withShard(t)
				if replaced {
					moveReplica(m, &f)
				}
				if offline {
					m.Host(5).State = topology.HostDown
				}
				f.Replicas[5] = state
				if Shards(m, f)[0].NeedsDamagedStore {
					t.Errorf("%s, replaced: %t, offline: %t: it needs a damaged store, but there is none", state, replaced, offline)
				}
				f.DamagedStores = []ashlar.HostID{1}
				if got := Shards(m, f)[0].NeedsDamagedStore; got != (want || offline) {
					t.Errorf("%s, replaced: %t, offline: %t: it needs the store: %t", state, replaced, offline, got)
				}
			}
		}
	}
	m, f := withShard(t)
	f.DamagedStores, f.Replicas[1], f.Replicas[3] = []ashlar.HostID{1}, ReplicaLost, ReplicaLost
	if Shards(m, f)[0].NeedsDamagedStore {
		t.Error("a shard that does not serve has no majority to lose")
	}
}

// Version 5 keeps a damaged store in use although its shards have gained replicas, and nothing replaces its own.
func TestADamagedLeaderOfVersion5IsNotCalledTheOnlyReplica(t *testing.T) {
	m, f := withShard(t)
	f.DamagedStores, f.Held[0] = []ashlar.HostID{3}, Journal{State: JournalStoreDamaged}
	for _, other := range []ReplicaState{ReplicaVotes, ReplicaLost} {
		f.Replicas = replicaStates{1: other, 3: ReplicaLost}
		st := Judge(m, f)
		text := rendered(t, st)
		if st.raises(ReplicasLost) || !strings.Contains(text, "on b3 is damaged, and has the only or the leading replica of 1 metadata shard") {
			t.Errorf("the status is\n%s", text)
		}
	}
}

func TestReplicasAreCountedOverAllShards(t *testing.T) {
	m, f := withShard(t)
	m.Shards, f.NoSeat = nil, 2
	for _, shard := range [][]ReplicaState{
		{ReplicaLeads, ReplicaVotes, ReplicaLags}, {ReplicaLeads, ReplicaLags, ReplicaVotes}, {ReplicaLeads, ReplicaVotes, ReplicaLags},
		{ReplicaLeads, ReplicaLost, ReplicaVotes}, {ReplicaLeads, ReplicaVotes},
		{ReplicaVotes, ReplicaLost, ReplicaLost}, {ReplicaLost, ReplicaLost}, // nothing replaces these
	} {
		sh := topology.Shard{Moved: 1}
		for k, state := range shard {
			id := ashlar.ReplicaID(10*len(m.Shards) + k + 1)
			sh.Replicas, f.Replicas[id] = append(sh.Replicas, topology.Replica{ID: id, Host: ashlar.HostID(2*k + 1)}), state
		}
		m.Shards = append(m.Shards, sh)
	}
	st := Judge(m, f)
	for code, want := range map[string]string{
		ReplicasLagging: "3 metadata replicas have not caught up, on b3, b5.",
		ReplicasLost:    "1 replica of metadata shards",
		ReplicasTooFew:  "1 metadata shard has fewer than the 3",
		ReplicasNoHost:  "2 metadata shards miss",
		ShardsLost:      "2 metadata shards (5, 6) lost the data of too many replicas, on b1, b3, b5.",
	} {
		if !slices.ContainsFunc(raised(st, code), func(c Code) bool { return strings.HasPrefix(c.Summary, want) }) {
			t.Errorf("%s: %+v, want %q", code, raised(st, code), want)
		}
	}
}

// The restore may have abandoned the journal, so the state directories need not be old copies.
func TestAStoppedShardMayHaveAJournalFromBeforeARestore(t *testing.T) {
	for name, c := range map[string]struct {
		restore topology.Restore
		want    bool
	}{
		"never restored":           {topology.Restore{}, false},
		"the time is known":        {topology.Restore{Run: ashlar.ID{1}, Shards: 1, Dated: true}, false},
		"the backup has the shard": {topology.Restore{Run: ashlar.ID{1}, Shards: 2}, false},
		"the time is unknown":      {topology.Restore{Run: ashlar.ID{1}, Shards: 1}, true},
	} {
		m, f := withShard(t)
		m.Shards, m.Restore = append(m.Shards[:1], m.Shards[0]), c.restore
		f.Held = map[ashlar.ShardID]Journal{1: {State: JournalNewer}}
		codes := Judge(m, f).Codes
		code := codes[slices.IndexFunc(codes, func(c Code) bool { return c.Code == ShardsRolledBack })]
		explains := strings.Contains(code.Summary, "before the restore of a backup")
		advises := strings.Contains(code.Next, "if a backup was restored after that, `ashlar shard accept-rollback 1`")
		if explains != c.want || advises != c.want {
			t.Errorf("%s: %s Next: %s", name, code.Summary, code.Next)
		}
	}
}
