//go:build integration

package chaos

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// What the nemesis kills. A process is started again by the supervisor, hosts
// and disks by the nemesis.
const (
	killDaemon  = "daemon"
	killMember  = "member"
	killGateway = "gateway"
	killHost    = "host"
	killDisk    = "disk"
	killAll     = "everything"
)

var nemesisKinds = []string{killDaemon, killMember, killGateway, killHost, killDisk, killAll}

// nemesis breaks a cluster of processes.
type nemesis struct {
	*chaos
	p     *dev.Processes
	rng   *rand.Rand
	kinds []string // but killAll
	deck  []string
	dead  map[string]time.Time // disks and hosts, and when they come back
}

// Bounds of what is broken at the same time: the promise holds beyond them, but
// nothing could be written.
const (
	deadHostsMax = 1
	deadDisksMax = 2
)

// overtimeMax ends a run that cannot make its faults or requests.
const overtimeMax = 3 * time.Minute

// run makes chaosFaults faults, and continues until d has passed.
func (n *nemesis) run(d time.Duration) {
	n.dead, n.kinds = map[string]time.Time{}, strings.Split(*chaosKinds, ",")
	wantAll := slices.Contains(n.kinds, killAll)
	n.kinds = slices.DeleteFunc(n.kinds, func(kind string) bool { return kind == killAll })
	want := chaosFaults
	if len(n.kinds) == 0 {
		want = 2 // of everything at once
	}
	began := time.Now()
	for turn := 1; n.faults() < want || n.untried() || time.Since(began) < d; turn++ {
		if time.Since(began) > d+overtimeMax {
			n.t.Errorf("the run ends after %d faults, and has not tried all that it must", n.faults())
			return
		}
		time.Sleep(time.Duration(50+n.rng.IntN(1700)) * time.Millisecond)
		n.revive(func(back time.Time) bool { return time.Now().After(back) })
		n.hurryClients()
		// Everything at once at one and two thirds of the shortest run, and then more rarely.
		due := turn == chaosFaults/3 || turn%chaosFaults == 2*chaosFaults/3
		if wantAll && due {
			n.killEverything()
			continue
		}
		n.step()
	}
}

func (n *nemesis) faults() (sum int) {
	for _, count := range n.kills {
		sum += count
	}
	return sum
}

// hurryClients returns when the clients send without a pause, so that a fault meets requests in flight.
func (n *nemesis) hurryClients() {
	n.calm.Store(false)
	time.Sleep(calmPause + 100*time.Millisecond)
	if !devtest.IsCampaign() && !n.untriedRequest() {
		time.AfterFunc(40*time.Millisecond, func() { n.calm.Store(true) }) // before the next call
	}
}

// untried reports whether a kind of fault or request has not happened yet, as on a busy machine.
func (n *nemesis) untried() bool {
	return n.untriedRequest() || slices.ContainsFunc(n.kinds, func(kind string) bool { return n.kills[kind] == 0 })
}

func (n *nemesis) untriedRequest() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(requestKinds, func(kind string) bool { return n.counts[kind] == 0 })
}

// step deals from a shuffled deck, so that every kind comes up.
func (n *nemesis) step() {
	if len(n.kinds) == 0 {
		return
	}
	if len(n.deck) == 0 {
		n.deck = slices.Clone(n.kinds)
		n.rng.Shuffle(len(n.deck), func(i, j int) { n.deck[i], n.deck[j] = n.deck[j], n.deck[i] })
	}
	kind := n.deck[0]
	n.deck = n.deck[1:]
	switch kind {
	case killDaemon:
		n.signal(kind, n.host())
	case killMember:
		n.signal(kind, fmt.Sprintf("p%d", 1+n.rng.IntN(n.p.Config().Members)))
	case killGateway:
		n.signal(kind, fmt.Sprintf("g%d", 1+n.rng.IntN(n.p.Config().Gateways)))
	case killHost:
		if n.deadOnes(false) < deadHostsMax {
			n.fault(kind, dev.KillHost, n.host())
		}
	case killDisk:
		if n.deadOnes(true) < deadDisksMax {
			spec := n.p.Config().Layout()[n.rng.IntN(len(n.p.Config().Layout()))]
			n.fault(kind, dev.KillDisk, spec.Disks[n.rng.IntN(len(spec.Disks))].Name)
		}
	}
}

func (n *nemesis) host() string {
	return n.p.Config().Layout()[n.rng.IntN(len(n.p.Config().Layout()))].Name
}

// deadOnes counts the dead disks or the dead hosts.
func (n *nemesis) deadOnes(disks bool) (c int) {
	for name := range n.dead {
		if strings.Contains(name, "/") == disks {
			c++
		}
	}
	return c
}

// signal kills one process, which the supervisor starts again. That it does not
// run now is not worth a word.
func (n *nemesis) signal(kind, name string) {
	if _, running := n.p.PIDs()[name]; !running {
		return
	}
	n.kill(name)
	n.kills[kind]++
	n.logf("nemesis: kill -9 %s", name)
}

func (n *nemesis) kill(name string) {
	if slices.Contains(n.p.GatewayNames(), name) {
		n.gatewayKilled.Store(int64(time.Since(n.began)))
	}
	n.p.Kill(name)
}

func (n *nemesis) killEverything() {
	pids := n.p.PIDs()
	for name := range pids {
		n.kill(name)
	}
	n.kills[killAll]++
	n.logf("nemesis: kill -9 of all %d processes", len(pids))
}

// fault kills a host or disk for a while.
func (n *nemesis) fault(kind, verb, name string) {
	if _, already := n.dead[name]; already {
		return
	}
	err := n.p.Fault(context.Background(), verb, name)
	n.kills[kind]++
	n.dead[name] = time.Now().Add(time.Duration(1+n.rng.IntN(5)) * time.Second)
	n.logf("nemesis: %s %s (%v)", verb, name, err)
}

// revive brings back what is due. A map that does not show it yet is no reason
// to wait: the quorum may be dead at the moment.
func (n *nemesis) revive(due func(time.Time) bool) {
	for _, name := range slices.Sorted(maps.Keys(n.dead)) {
		if !due(n.dead[name]) {
			continue
		}
		verb := dev.ReviveHost
		if strings.Contains(name, "/") {
			verb = dev.ReviveDisk
		}
		err := n.p.Fault(context.Background(), verb, name)
		delete(n.dead, name)
		n.logf("nemesis: %s %s (%v)", verb, name, err)
	}
}

// healBound is how long the repairs may take. Faults come faster than repairs, so the backlog grows with their duration.
func healBound() time.Duration { return max(clustertest.HealBound, *chaosDuration/2) }

// heal brings everything back.
func (n *nemesis) heal() {
	n.revive(func(time.Time) bool { return true })
	if switches, err := filepath.Glob(filepath.Join(n.p.Config().FaultDir(), "*")); err != nil || len(switches) > 0 {
		n.t.Errorf("fault switches are left: %v, %v", switches, err)
	}
	for _, spec := range n.p.Config().Layout() {
		if err := n.p.StartProcess(spec.Name); err != nil {
			n.t.Error(err)
		}
	}
	// The last kill may be so recent that the status is still HEALTHY, and a gateway not started again.
	clustertest.AwaitHeard(n.t, healBound(), n.p)
	for _, g := range n.gateways {
		devtest.Eventually(n.t, clustertest.HealBound, func() error {
			_, err := g.HeadBucket(n.t.Context(), &s3.HeadBucketInput{Bucket: new(clustertest.BucketName)})
			return err
		})
	}
}
