//go:build integration

package chaos

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/internal/race"
	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	placeclient "ashlar/placement/client"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/recount"
)

var (
	chaosDuration = flag.Duration("chaos.duration", 0, "how long TestChaos breaks things, at least")
	chaosSeed     = flag.Uint64("chaos.seed", 0, "seed of TestChaos; 0 means RAPID_SEED, or 1")
	chaosKinds    = flag.String("chaos.kinds", strings.Join(nemesisKinds, ","), "what TestChaos kills")
	chaosKeep     = flag.String("chaos.keep", "", "directory that TestChaos leaves its cluster in")
)

const (
	chaosClients = 6
	// chaosFaults is how many faults a run has at least, on a machine of any speed.
	chaosFaults = 12
	// chaosKeysMax bounds the keys of each client. Every third PUT makes a new
	// one, so that many objects are written once and must stay.
	chaosKeysMax = 400
	// chaosGrace lets the trash worker free pieces while the test runs: freeing a
	// live one must show.
	chaosGrace = 3 * time.Second
	// chaosOutAfter is so short that seats of most dead disks are given away, and given
	// back when the disk is.
	chaosOutAfter = 4 * time.Second
	// errorPause is what a client waits after an error, as any would.
	errorPause = 100 * time.Millisecond
	// calmPause is what a client waits after each request while no fault is near, except in a campaign.
	calmPause = 150 * time.Millisecond
)

// TestChaos writes with several clients while a nemesis kills processes, hosts
// and disks, and everything at once, and then reads back every object.
func TestChaos(t *testing.T) {
	t.Parallel()
	seed := *chaosSeed
	if seed == 0 {
		seed = seedtest.Seed(t)
	}
	cfg := clustertest.Config(t)
	cfg.Gateways, cfg.TrashGrace, cfg.OutAfter = 2, chaosGrace, chaosOutAfter
	if *chaosDuration == 0 || race.Enabled {
		cfg.Disks, cfg.Members = 2, 3
	}
	if *chaosKeep != "" {
		cfg.Dir = *chaosKeep
	}
	t.Logf("seed %d: go test -tags integration ./tools/internal/rigs/chaos -run TestChaos -chaos.seed=%d -chaos.duration=%v", seed, seed, *chaosDuration)
	p := clustertest.StartMany(t, cfg)
	run := newChaos(t, p.Placement(), p.Gateways(), p.Config(), seed)
	clustertest.MakeBucket(t, run.gateways[0])

	stop := make(chan struct{}) // closed when the nemesis has ended
	var wg sync.WaitGroup
	for i := range racetest.Scaled(chaosClients, 3) {
		c := run.newClient(i)
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					c.step()
					if run.calm.Load() {
						time.Sleep(calmPause)
					}
				}
			}
		})
	}
	n := &nemesis{chaos: run, p: p, rng: rand.New(rand.NewPCG(seed, 1))}
	n.run(*chaosDuration)
	close(stop)
	wg.Wait()
	begin := time.Now()
	n.heal()
	devtest.AwaitHealthy(t, healBound(), p.Status)
	run.logf("healthy, nothing to repair, %.1f s after the last fault", time.Since(begin).Seconds())
	run.readBack()
	run.checkList()
	run.checkCounters()
	run.countPieces()
	run.report()
}

// chaos is one run: its clients, what they know, and what was counted.
type chaos struct {
	t        *testing.T
	seed     uint64
	began    time.Time
	gateways []*s3.Client
	clients  []*chaosClient
	inspect  *clustertest.Inspector
	calm     atomic.Bool // no fault is near

	gatewayKilled atomic.Int64 // when one last was, as a duration since began

	mu     sync.Mutex
	counts map[string]int
	kills  map[string]int
	lost   int
	change int
	sizes  uint64
	worst  time.Duration // the longest request
}

func newChaos(t *testing.T, place *placeclient.Client, urls []string, cfg dev.Config, seed uint64) *chaos {
	c := &chaos{t: t, seed: seed, began: time.Now(), counts: map[string]int{}, kills: map[string]int{}}
	c.inspect = clustertest.NewInspector(t, place)
	for _, url := range urls {
		c.gateways = append(c.gateways, clustertest.S3Client(t, url, cfg))
	}
	return c
}

func (c *chaos) logf(format string, args ...any) {
	c.t.Logf("%8.3f s  %s", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
}

func (c *chaos) count(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[what]++
}

// broken fails the test with what is known about the key.
func (c *chaos) broken(b *breach, key string) {
	c.mu.Lock()
	if b.lost {
		c.lost++
	} else {
		c.change++
	}
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	stripes, err := c.inspect.Locate(ctx, key)
	where := fmt.Sprintf("no pieces: %v", err)
	if err == nil {
		where = ""
		for _, s := range stripes {
			where += s.String() + "\n"
		}
	}
	c.t.Errorf("%s\n%s", b.text, where)
}

// readBack reads every key through every gateway. Everything is at rest, so
// every request must succeed, and the first read decides what may be there.
func (c *chaos) readBack() {
	var wg sync.WaitGroup
	for _, cl := range c.clients {
		wg.Go(func() {
			for _, k := range cl.keys {
				k.settle()
				for _, g := range c.gateways {
					cl.mustGet(g, k)
				}
			}
		})
	}
	wg.Wait()
}

// checkList compares a listing of everything with what was read back.
func (c *chaos) checkList() {
	var all []*chaosKey
	for _, cl := range c.clients {
		all = append(all, cl.keys...)
	}
	for i, g := range c.gateways {
		ctx, cancel := context.WithTimeout(context.Background(), clustertest.RequestBound)
		err := c.clients[0].list(ctx, g, "", all)
		cancel()
		if err != nil {
			c.t.Errorf("LIST through gateway %d: %v", i+1, err)
		}
	}
}

// checkCounters compares the bucket's counters with a scan of all its rows. A
// write that was not answered may end only now.
func (c *chaos) checkCounters() {
	var b *recount.Bucket
	devtest.Eventually(c.t, clustertest.HealBound, func() (err error) {
		ctx, cancel := context.WithTimeout(context.Background(), clustertest.RequestBound)
		defer cancel()
		if b, err = recount.Of(ctx, c.inspect.Meta, clustertest.BucketName); err != nil {
			return err
		}
		return b.Err()
	})
	c.logf("counters: %v", b.Counters)
	c.logf("rows:     %v", b.Rows)
}

// countPieces demands every piece of every object: the cluster said that it was
// healthy, so the roll call has found what killed coordinators forgot. An object
// with fewer than its quorum was never rightly acknowledged.
func (c *chaos) countPieces() {
	objects, pieces, missing := 0, 0, 0
	for _, cl := range c.clients {
		for _, k := range cl.keys {
			if k.only() == absent {
				continue
			}
			objects++
			stripes, err := c.inspect.Locate(context.Background(), k.key)
			if err != nil {
				c.t.Errorf("%s: %v", k.key, err)
			}
			for _, s := range stripes {
				has := 0
				for _, h := range s.Has {
					has += map[bool]int{true: 1}[h == "yes"]
				}
				pieces, missing = pieces+len(s.Has), missing+len(s.Has)-has
				if has < len(s.Has) {
					c.t.Errorf("%s write %d is not whole: %v", k.key, k.only(), s)
				}
				if has < s.Code.Quorum() {
					c.t.Errorf("%s: fewer pieces than acknowledged it: %v", k.key, s)
				}
			}
		}
	}
	c.logf("%d objects, %d pieces, %d missing", objects, pieces, missing)
}

// requestKinds are the counts that no run may leave at zero.
var requestKinds = []string{"acknowledged PUT", "acknowledged DELETE", "acknowledged Complete", "reads", "lists"}

// report prints what was done, and fails if something that had to be tried was
// never tried.
func (c *chaos) report() {
	c.mu.Lock()
	defer c.mu.Unlock()
	var lines []string
	for _, what := range slices.Sorted(maps.Keys(c.counts)) {
		lines = append(lines, fmt.Sprintf("%s %d", what, c.counts[what]))
	}
	var kills []string
	for _, what := range slices.Sorted(maps.Keys(c.kills)) {
		kills = append(kills, fmt.Sprintf("%s %d", what, c.kills[what]))
	}
	c.t.Logf("seed %d: %s; longest request %.1f s", c.seed, strings.Join(lines, ", "), c.worst.Seconds())
	c.t.Logf("kills: %s", strings.Join(kills, ", "))
	c.t.Logf("%d lost, %d changed", c.lost, c.change)
	for _, what := range requestKinds {
		if c.counts[what] == 0 {
			c.t.Errorf("no %s: nothing was tested", what)
		}
	}
	for what := range strings.SplitSeq(*chaosKinds, ",") {
		if want := map[bool]int{true: 2, false: 1}[what == killAll]; c.kills[what] < want {
			c.t.Errorf("%d kills of %s, want %d: nothing was tested", c.kills[what], what, want)
		}
	}
}
