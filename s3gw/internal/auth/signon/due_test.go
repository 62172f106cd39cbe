package signon_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/auth/signonindex"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

const turnEvery = checkEvery / 5

var indexPrefix = row.LeaseKey("sign-on index ")

// tap is a gateway's connection to the metadata.
type tap struct {
	meta.Store
	// old drops the index entries, which version 4 does not write.
	old bool
	// killedAt, unless 0, is the first of the commits that all fail.
	killedAt int

	mu                       sync.Mutex
	faults                   *rand.Rand
	rows, commits, announced int
}

// fault is Invalid if the caller is not to try again, as if it had crashed.
func (k *tap) fault() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.faults == nil || k.faults.IntN(8) > 0 {
		return nil
	}
	return ashlar.E("test", "", []ashlar.Kind{ashlar.Unavailable, ashlar.Invalid}[k.faults.IntN(2)], nil)
}

func (k *tap) add(counter *int, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	*counter += n
}

func (k *tap) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	k.add(&k.rows, 1)
	return k.Store.Get(ctx, shard, key)
}

func (k *tap) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := k.Store.Scan(ctx, shard, req)
	k.add(&k.rows, len(page.Rows))
	return page, err
}

func (k *tap) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if err := k.fault(); err != nil {
		return err
	}
	k.add(&k.commits, 1)
	if k.killedAt > 0 && k.commits >= k.killedAt {
		return ashlar.E("test", "", ashlar.Invalid, nil)
	}
	if slices.ContainsFunc(txn.Adds, func(a meta.Add) bool { return bytes.HasPrefix(a.Key, row.LeaseKey("changes ")) }) {
		k.add(&k.announced, 1)
	}
	if k.old {
		txn = new(*txn)
		txn.Puts = slices.DeleteFunc(slices.Clone(txn.Puts), func(p meta.Put) bool { return bytes.HasPrefix(p.Key, indexPrefix) })
	}
	if err := k.Store.Commit(ctx, shard, txn); err != nil {
		return err
	}
	return k.fault()
}

// beside returns another gateway of the site, with its own connection.
func (s *site) beside(p *providers, cfg signon.Config) (*site, *tap) {
	k := &tap{Store: s.rows}
	g := &site{providers: p, t: s.t, cluster: s.cluster, rows: k}
	g.start(cfg)
	g.jobs.Now = p.now
	return g, k
}

// upgrade changes the level as the start of this release does, after which no index counts as complete.
func (s *site) upgrade() { s.cluster.LevelSince++ }

func (s *site) commit(txn *meta.Txn) {
	txn.ID = ashlar.RequestID(ashlar.NewID())
	if err := s.rows.Commit(s.t.Context(), 0, txn); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) indexRows() []meta.Row {
	return must(s.rows.Scan(s.t.Context(), 0, meta.ScanRequest{Start: indexPrefix, End: row.Successor(indexPrefix), Limit: meta.ScanRowsMax})).Rows
}

// isKnown reports whether a row of the index is in the list that only sign-ins read.
func isKnown(r meta.Row) bool {
	at := len(indexPrefix) + len(iam.RootCanonical())
	return len(r.Key) > at && signonindex.List(r.Key[at]) == signonindex.Known
}

// jobRows returns the state of the index, and the entries for the job.
func (s *site) jobRows() []meta.Row { return slices.DeleteFunc(s.indexRows(), isKnown) }

// addIdleUsers stores users whose credentials have expired.
func (s *site) addIdleUsers(n int) {
	txn := &meta.Txn{}
	for i := range n {
		name := fmt.Sprint("idle", i)
		p := &directory.Principal{Format: 2, Name: name, Id: name, Path: directory.ExternalPath, External: &directory.External{Provider: "ldap", Subject: name}}
		key := fmt.Appendf(nil, "%cu%s%s", row.KindIdentity, must(hex.DecodeString(s.users.Operator().Canonical)), name)
		txn.Puts = append(txn.Puts, meta.Put{Key: key, Value: must(proto.Marshal(p))})
	}
	s.commit(txn)
}

func (s *site) turns(n int) {
	s.t.Helper()
	for range n {
		if err := s.pass(turnEvery); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestChecksReadOnlyTheUsersThatAreDue(t *testing.T) {
	var costs []string
	for _, idle := range []int{20, 2000} {
		s := newSite(t)
		s.want(s.iam(root, "CreatePolicy", "PolicyName", "limit", "PolicyDocument", denyPut), "<Arn>")
		cfg := s.config()
		cfg.OIDC.Policies["limited"] = []string{"limit"} // so that the status looks for paused users
		keys := slices.Concat(s.signOn("ann"), s.signOn("bob"))
		s.addIdleUsers(idle)
		g, k := s.beside(s.providers, cfg)
		cost := func(turns int) (rows, commits, asked int) {
			k.rows, k.commits, asked = 0, 0, s.asked()
			g.turns(turns)
			if err := g.groupsStatus(); err != nil {
				t.Fatal(err)
			}
			return k.rows, k.commits, s.asked() - asked
		}
		if rows, _, _ := cost(1); rows < idle {
			t.Errorf("the turn that builds the index reads %d rows of %d users", rows, idle)
		}
		g.turns(3) // checks both
		quietRows, commits, asked := cost(3)
		if commits != 0 || asked != 0 {
			t.Errorf("turns without work make %d commits and %d requests", commits, asked)
		}
		dueRows, _, asked := cost(1)
		if asked == 0 || len(s.jobRows()) != 3 {
			t.Errorf("the checks make %d requests, and leave %d rows in the index", asked, len(s.jobRows()))
		}
		costs = append(costs, fmt.Sprintf("three turns without work read %d rows, and one with two checks %d", quietRows, dueRows))
		g.turns(int(revokeWithin / turnEvery))
		s.can("GetPut", keys...)
	}
	t.Log(costs)
	if costs[0] != costs[1] {
		t.Error("the costs depend on the number of users")
	}
}

func TestOnlyChecksThatChangeAccessInvalidateCaches(t *testing.T) {
	s := newSite(t)
	keys := slices.Concat(s.signOn("ann"), s.signOn("bob"))
	cfg := s.config()
	g, k := s.beside(s.providers, cfg)
	reader, _ := s.beside(s.providers, cfg)
	expect := func(when string, announced int, ann, bob string) {
		t.Helper()
		k.announced = 0
		g.turns(4)
		if k.announced != announced {
			t.Errorf("%s: %d changes are announced, want %d", when, k.announced, announced)
		}
		for _, at := range []*site{g, reader} {
			at.can(ann, keys[:3]...)
			at.can(bob, keys[3:]...)
		}
	}
	for range 2 * revokeWithin / checkEvery { // beyond the leases that the caches have seen
		expect("without a change", 0, "GetPut", "GetPut")
	}
	s.with(func() { s.claims["groups"] = []string{"readers"} })
	expect("after a change of groups", 1, "Get", "GetPut")
	s.with(func() { s.bob = nil })
	expect("after a removal", 1, "Get", "rejected")
	cfg.CheckEvery, cfg.RevokeWithin = checkEvery, 3*checkEvery
	g, k = s.beside(s.providers, cfg)
	expect("with a shorter lease", 1, "Get", "rejected")
}

func TestEachIssuerGetsTheLease(t *testing.T) {
	s, second := newSite(t), newProviders(t)
	second.claims["preferred_username"] = "eve"
	first, _ := s.beside(s.providers, s.config())
	other, _ := s.beside(second, second.config())
	keys, otherKeys := first.signOn("ann"), other.signOn("eve")
	for range 2 * revokeWithin / turnEvery {
		first.turns(1)
		other.turns(1)
	}
	first.can("GetPut", keys...)
	other.can("GetPut", otherKeys...)
}

func TestTheIndexFindsUsersOfVersion4ToMerge(t *testing.T) {
	withBothProviders(t, func(s *site, person string) {
		keys := s.duplicate(person, "second")
		limits["inline policy"](s, person)
		s.with(func() { s.time, s.down = s.time.Add(revokeWithin), true })
		_ = s.pass(turnEvery) // it builds the index, but confirms neither user
		s.with(func() { s.down = false })
		s.wantUsers(person+" Unconfirmed", "second Unconfirmed")
		must(s.signInAs(person, "second"))
		s.turns(1)
		s.wantUsers("second Active")
		s.can("Get", keys...)
		s.turns(8)
		if len(s.jobRows()) != 2 {
			s.t.Errorf("the index has %d rows, want its state and one entry", len(s.jobRows()))
		}
	})
}

func TestTheIndexFindsPausedUsers(t *testing.T) {
	i, key := newLimited(t, "limited", denyPut)
	i.checks(1)
	i.claim("renamed")
	i.checks(1)
	i.is("Unconfirmed", key)
	i.want(fmt.Sprint(i.groupsStatus()), "is paused")
	i.claim("limited")
	i.checks(1)
	if err := i.groupsStatus(); err != nil || len(i.jobRows()) != 2 {
		t.Errorf("the index has %d rows: %v", len(i.jobRows()), err)
	}
}

func TestAFormerStandbyChecksTheUsersThatItReceived(t *testing.T) {
	primary, s := newSite(t), newSite(t)
	primary.signOn("bob")
	s.turns(1) // builds an empty index
	closed := writegate.Gate{}.Replace(writegate.Closed, 1)
	s.commit(closed)
	standby, _ := s.beside(s.providers, s.config())
	key := fmt.Appendf(nil, "%cu%sbob", row.KindIdentity, must(hex.DecodeString(s.users.Operator().Canonical)))
	state := must(directory.NewMirror(primary.users).Export(t.Context(), key))
	must(directory.NewMirror(standby.users).Put(t.Context(), 1, []*directory.RowState{state}))
	s.commit(&meta.Txn{Deletes: [][]byte{closed.Puts[0].Key}})

	s.with(func() { s.bob = nil })
	s.turns(4)
	s.wantUsers("bob Removed")
}

// The model is the listing: after a turn without faults, nobody is due. What varies: sign-ins during
// turns, removals, upgrades from version 4, recoveries, long pauses, and two gateways that lose
// requests, responses and their lease.
func TestNobodyWhoIsDueIsLeftOut(t *testing.T) {
	for seed := range racetest.Scaled(integrationtest.Scaled[uint64](t, 4, 1), 1) {
		s, r := newSite(t), rand.New(rand.NewPCG(seed, 0))
		s.tree.entries = map[string]attributes{}
		cfg := s.config()
		cfg.OIDC = nil
		one, tapOne := s.beside(s.providers, cfg)
		two, tapTwo := s.beside(s.providers, cfg)
		old, tapOld := s.beside(s.providers, cfg)
		tapOld.old = true
		two.jobs.Holder = one.jobs.Holder // so both think that they have the lease
		sessions, removed := map[string]session.Credentials{}, map[string]time.Time{}
		for step := range 40 {
			name, at := fmt.Sprint("user", r.IntN(8)), one
			dn := "uid=" + name + ",dc=test"
			signsIn := r.IntN(2) == 0
			switch r.IntN(10) {
			case 0:
				at = old
			case 1:
				txn := &meta.Txn{}
				for _, entry := range s.indexRows()[min(1, len(s.indexRows())):] { // the state may survive
					txn.Deletes = append(txn.Deletes, entry.Key)
				}
				s.cluster.Generation++
				if txn.Deletes != nil {
					s.commit(txn)
				}
			case 2, 3:
				s.with(func() { delete(s.tree.entries, dn) })
				if _, already := removed[name]; !already {
					removed[name] = s.now()
				}
				signsIn = false
			case 4:
				s.with(func() { s.time = s.time.Add(checkEvery) })
			}
			if r.IntN(2) == 0 {
				tapOne.faults, tapTwo.faults = rand.New(rand.NewPCG(seed, uint64(step))), rand.New(rand.NewPCG(uint64(step), seed))
			}
			s.with(func() {
				s.time = s.time.Add(turnEvery)
				if signsIn {
					s.tree.entries[dn] = attributes{"uid": {name}, "entryUUID": {name}, "memberOf": {"cn=readers,dc=test"}}
					delete(removed, name)
				}
			})
			var all sync.WaitGroup
			all.Go(func() { _ = at.pass(0) })
			all.Go(func() { _ = two.pass(0) })
			if signsIn {
				delete(sessions, name)
				if got, err := at.service.Password(t.Context(), name, password, signon.Terms{Lifetime: keyLifetime}); err == nil {
					sessions[name] = got.Credentials
				}
			}
			all.Wait()
			if at == old {
				s.upgrade()
			}

			tapOne.faults, tapTwo.faults = nil, nil
			s.with(func() { s.time = s.time.Add(turnEvery) }) // a lease that was not released expires
			if err := one.pass(0); err != nil {
				t.Fatal(seed, step, err)
			}
			for _, p := range must(s.users.ExternalUsers(t.Context(), s.users.Operator())) {
				if age := s.now().Sub(time.Unix(0, p.External.AskedNs)); age >= checkEvery-turnEvery {
					t.Fatalf("seed %d, step %d: %s was last checked %v ago", seed, step, p.Name, age)
				}
			}
			for name, credentials := range sessions {
				if since, gone := removed[name]; !gone {
					two.can("Get", credentials)
				} else if s.now().Sub(since) >= checkEvery-turnEvery {
					two.can("rejected", credentials)
				}
			}
		}
	}
}

func TestStep7LeavesNobodyOutAfterAKill(t *testing.T) {
	halfWay := false
	for killedAt, complete := 1, false; !complete; killedAt++ {
		s := newSite(t)
		old, tapOld := s.beside(s.providers, s.config())
		tapOld.old = true
		old.credentials(old.sts("bob", password))
		s.upgrade()
		killed, k := s.beside(s.providers, s.config())
		k.killedAt, killed.jobs.Holder = killedAt, s.jobs.Holder // so that no lease must expire
		_ = killed.pass(0)
		index := signonindex.Index{Runner: s.jobs, Account: s.users.Operator().Canonical}
		listed := func() bool { return len(must(index.All(t.Context(), signonindex.Checks, signonindex.LDAP))) > 0 }
		complete = must(index.State(t.Context())).Complete
		halfWay = halfWay || listed() && !complete
		if complete && !listed() || killedAt > 20 {
			t.Fatalf("killed at commit %d, the index is complete: %t, and has the user: %t", killedAt, complete, listed())
		}
		s.turns(1)
		if !must(index.State(t.Context())).Complete || !listed() {
			t.Errorf("killed at commit %d, the next gateway does not complete the index", killedAt)
		}
	}
	if !halfWay {
		t.Error("no kill came between the entries and the state")
	}
}
