//go:build integration

package linear

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
)

var sitesDuration = flag.Duration("sites.duration", 0, "how long TestTwoSites writes and breaks things, at least")

const (
	siteKeysPerClient = 16
	// siteClients is how many clients write in a run without a duration.
	siteClients = 12
	// TestTwoSites has at least so many faults, on a machine of any speed.
	siteKills, siteCuts = 5, 2
	// sitePause is the longest pause of a client: both clusters share this machine, and
	// replication needs its part of it.
	sitePause = 600 * time.Millisecond
)

// twoSites is a run of clients and faults on two clusters.
type twoSites struct {
	t     *testing.T
	seed  uint64
	sites [2]*site
	// leaderKilled is set at each death of a leader.
	leaderKilled      atomic.Bool
	succeeded, failed atomic.Int64
	kills, cuts       atomic.Int64
	mu                sync.Mutex
	// promised has the versions whose writing (true) or deletion (false) was acknowledged last.
	promised map[versionName]bool
}

// startSites starts both. tell is what the first site's clients write through, or nil.
func startSites(t *testing.T, tell func(*twoSites, meta.Store) meta.Store) *twoSites {
	r := &twoSites{t: t, seed: chooseSeed(t), promised: map[versionName]bool{}}
	t.Logf("seed %d (-linear.seed)", r.seed)
	links := [2]*siteLink{newSiteLink(t), newSiteLink(t)}
	for i := range r.sites {
		p := start(t, false, func(cfg *dev.Config) {
			cfg.Hosts, cfg.Disks, cfg.Members, cfg.MissingAfter = 1, 2, 1, 3*time.Second
			cfg.ReplicateTo, cfg.DeleteVersions = "http://"+links[1-i].Addr().String(), true
		})
		s := &site{Processes: p, link: links[i], client: clientOf(p), nemesis: NewNemesis(p, r.seed+uint64(i), t.Logf)}
		t.Cleanup(func() { s.nemesis.hosts.Close() })
		go s.link.serve(p.Gateways())
		if tell != nil && i == 0 {
			s.writers = planted(t, p, func(_ ashlar.HostID, s wire.Shards) wire.Shards { return s }, func(m meta.Store) meta.Store { return tell(r, m) })
		} else {
			s.writers = gateways(t, p, *clients)
		}
		s.must(t, "PUT", "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
		r.sites[i] = s
	}
	for _, s := range r.sites {
		own := &site{writers: gateways(t, s.Processes, 1)} // planted gateways have no target
		own.must(t, "PUT", "replication", "<ReplicationConfiguration><Role/><Rule><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::"+
			Bucket+"</Bucket></Destination></Rule></ReplicationConfiguration>")
	}
	r.settle()
	return r
}

// write is one client. It uses both sites, so that it tags and deletes replicas too.
func (r *twoSites) write(ctx context.Context, rng *rand.Rand, keys int) {
	var own []versionName
	home := map[versionName]int{}
	for ; ctx.Err() == nil; time.Sleep(time.Duration(rng.Int64N(int64(sitePause)))) {
		where, name := rng.IntN(2), versionName{key: fmt.Sprint("k", rng.IntN(keys))}
		method, query, body := "PUT", "", strings.Repeat(fmt.Sprintf("%016x", rng.Uint64()), []int{0, 1, 64, 256, 256, 256, 1024, 12_000}[rng.IntN(8)])
		switch op := rng.IntN(10); {
		case op == 0:
			method, body = "DELETE", ""
		case op < 4 && len(own) > 0:
			i := len(own) - 1 - rng.IntN(min(len(own), 20))
			name = own[i]
			query, body = "tagging&versionId="+name.id, fmt.Sprintf("<Tagging><TagSet><Tag><Key>k</Key><Value>%d</Value></Tag></TagSet></Tagging>", rng.Uint32())
			if op == 1 {
				method, query, body, own = "DELETE", "versionId="+name.id, "", slices.Delete(own, i, i+1)
			}
		}
		bounded, cancel := context.WithTimeout(context.Background(), time.Minute)
		a, err := r.sites[where].writers[rng.IntN(2)].call(bounded, method, "/"+Bucket+"/"+name.key, query, []byte(body))
		cancel()
		done := err == nil && a.status < 300
		if err != nil || a.status >= 500 {
			r.failed.Add(1)
		} else {
			r.succeeded.Add(1)
			if !done && query == "" {
				r.t.Errorf("%s %s: %d %s", method, name.key, a.status, a.body)
			}
		}
		r.mu.Lock()
		switch {
		case query == "" && done:
			name.id = a.version
			own, home[name], r.promised[name] = append(own, name), where, true
		case query != "" && method == "DELETE" && done && home[name] == where:
			r.promised[name] = false
		case query != "" && method == "DELETE": // the other site may not have had it yet
			delete(r.promised, name)
		}
		r.mu.Unlock()
	}
}

// disturb kills processes and cuts the sites apart, independently, beginning with a leader.
func (r *twoSites) disturb(ctx context.Context, wg *sync.WaitGroup) {
	pace := max(*sitesDuration/3, 5*time.Second)
	wait := func(n *Nemesis, low, high time.Duration) bool { return n.sleep(ctx.Done(), n.between(low, high)) }
	wg.Go(func() {
		for n := r.sites[0].nemesis; wait(n, time.Second, min(pace, 15*time.Second)); {
			s := r.sites[r.kills.Load()%2]
			_, victim, _ := s.nemesis.leader()
			leader := r.kills.Load()%3 == 0
			if !leader {
				victim = n.pick(slices.Concat(s.GatewayNames(), s.GatewayNames(), s.HostNames(), s.MemberNames()))
			}
			if victim != "" && s.Kill(victim) {
				r.kills.Add(1)
				r.leaderKilled.CompareAndSwap(false, leader)
			}
		}
	})
	wg.Go(func() {
		n, longest := &Nemesis{rng: rand.New(rand.NewPCG(r.seed, 2))}, min(pace, 40*time.Second)
		for ; wait(n, time.Second, 2*longest); r.cuts.Add(1) {
			first := n.rng.IntN(2)
			r.sites[first].link.state.Store(1 + n.rng.Int32N(linkMute))
			r.sites[1-first].link.state.Store(n.rng.Int32N(linkMute + 1))
			wait(n, time.Second, longest)
			for _, s := range r.sites {
				s.link.state.Store(linkUp)
			}
		}
	})
}

// settle waits until neither site has anything to send, also in response to the other.
func (r *twoSites) settle() {
	ctx, a, b := r.t.Context(), r.sites[0], r.sites[1]
	devtest.Eventually(r.t, healBound+*sitesDuration/4, func() error {
		for _, s := range []*site{a, b, a, b} {
			if err := s.upToDate(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// run writes and breaks until enough says so, and returns how much is wrong with the feeds and
// between the sites.
func (r *twoSites) run(enough func() bool) (feeds, between int) {
	t := r.t
	stops := []func(){r.sites[0].follow(t), r.sites[1].follow(t)}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	writers := *clients
	if *sitesDuration == 0 {
		writers = min(writers, siteClients)
	}
	for i := range writers {
		wg.Go(func() { r.write(ctx, rand.New(rand.NewPCG(r.seed, uint64(100+i))), writers*siteKeysPerClient) })
	}
	r.disturb(ctx, &wg)
	for end := time.Now().Add(*sitesDuration + healBound); !enough() && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	cancel()
	wg.Wait()
	began := time.Now()
	for i, s := range r.sites {
		stops[i]()
		devtest.AwaitHealthy(t, healBound, s.Status)
	}
	r.settle()
	t.Logf("%d clients: %d requests answered, %d not; %d kills, %d cuts; healthy and up to date %.0f s later",
		writers, r.succeeded.Load(), r.failed.Load(), r.kills.Load(), r.cuts.Load(), time.Since(began).Seconds())
	if !enough() || r.kills.Load() == 0 {
		t.Error("too little has happened")
	}
	return r.check()
}

func differing(a, b map[versionName]listedVersion) (n int) {
	for name, v := range a {
		if other, ok := b[name]; !ok || other != v {
			n++
		}
	}
	return n
}

func (r *twoSites) check() (feeds, between int) {
	t := r.t
	var lists [2]map[versionName]listedVersion
	for i, s := range r.sites {
		devtest.Eventually(t, time.Minute, func() error { return s.readFeed(t.Context(), false) })
		live, twice := s.list(t)
		replayed := map[versionName]listedVersion{}
		for name, v := range s.replay.versions {
			replayed[name] = listedVersion{v.ETag, v.Size, v.Latest}
		}
		broken := 0
		for name, there := range r.promised {
			if _, listed := live[name]; listed != there {
				broken++
			}
		}
		missing, extra, p := differing(live, replayed), differing(replayed, live), &s.replay
		t.Logf("site %d: %d versions, %d listed twice, %d against an acknowledgement; %d changes replayed: %d missing, %d extra, %d twice or out of order, %d positions lost",
			i, len(live), twice, broken, p.changes, missing, extra, p.unfitted, p.snapshots-1)
		lists[i], feeds, between = live, feeds+missing+extra+p.unfitted+p.snapshots-1, between+twice+broken
	}
	unequal, deep := differing(lists[0], lists[1])+differing(lists[1], lists[0]), r.sites[0].verify(t)
	t.Logf("the lists differ in %d versions; verify --deep: %d compared, %d differ", unequal, deep.Versions, deep.Differences)
	return feeds, between + unequal + int(deep.Differences)
}

// TestTwoSites writes to two clusters that replicate to one another, under kill -9 and cuts.
func TestTwoSites(t *testing.T) {
	t.Parallel()
	r := startSites(t, nil)
	end := time.Now().Add(*sitesDuration)
	feeds, between := r.run(func() bool {
		faults := r.kills.Load() >= siteKills && r.cuts.Load() >= siteCuts && r.leaderKilled.Load()
		return faults && r.succeeded.Load() > 300 && time.Now().After(end)
	})
	if feeds+between > 0 {
		t.Errorf("seed %d: %d faults in the feeds, %d between the sites", r.seed, feeds, between)
	}
}

// forgetful commits writes without their change when a leader has died, until one is through.
type forgetful struct {
	meta.Store
	r      *twoSites
	forgot *atomic.Bool
}

func (f forgetful) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	i := slices.IndexFunc(txn.Puts, func(p meta.Put) bool { return txn.AppendsTo(p) >= 0 })
	// A new version only: it changes counters, and deletes nothing.
	if i < 0 || len(txn.Adds) < 2 || len(txn.Deletes) > 0 || !f.r.leaderKilled.Load() || f.forgot.Load() {
		return f.Store.Commit(ctx, shard, txn)
	}
	less, add := *txn, txn.AppendsTo(txn.Puts[i])
	less.Puts, less.Adds = slices.Delete(slices.Clone(txn.Puts), i, i+1), slices.Delete(slices.Clone(txn.Adds), add, add+1)
	err := f.Store.Commit(ctx, shard, &less)
	f.forgot.CompareAndSwap(false, err == nil)
	return err
}

// TestTwoSitesFindALostChange plants a bug that the same checks must find.
func TestTwoSitesFindALostChange(t *testing.T) {
	t.Parallel()
	var forgot atomic.Bool
	r := startSites(t, func(r *twoSites, m meta.Store) meta.Store { return forgetful{m, r, &forgot} })
	if feeds, _ := r.run(forgot.Load); feeds == 0 {
		t.Errorf("seed %d: the replay lacks nothing", r.seed)
	}
}
