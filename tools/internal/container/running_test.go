package container

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/diskmgr"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

var instructionSeeds = flag.Uint64("order-seeds", racetest.Scaled[uint64](25, 4), "seeds for each kind of interruption of the containers' orders")

const never = -1

// forSeeds gives each seed a cluster of three or four containers.
func forSeeds(t *testing.T, f func(*testing.T, *model, *rand.Rand)) {
	seeds := *instructionSeeds
	if testing.Short() || integrationtest.Reduced(t) {
		seeds = min(seeds, 3)
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f(t, newModel(t, seed, []string{"a", "b", "c", "d"}[:3+seed%2]...), rand.New(rand.NewPCG(seed, 1)))
			})
		})
	}
}

// finishRestore repeats the command as its messages ask, once nothing interrupts it any more.
func finishRestore(t *testing.T, w *model, info backup.Info) {
	w.locked(func() { w.crashes = false })
	time.Sleep(time.Minute + pauseLease) // a container may restart, and then end its pause
	check(t, w.command(never).restore(info, RestoreSteps{}))
	w.checkServes()
	w.locked(func() {
		if q := w.serving(); q == nil || q.m.Restore.Backup != info.ID {
			t.Error("the store does not have the backup")
		}
	})
}

func TestInstructionsOfAKilledRestore(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *model, r *rand.Rand) {
		for range 1 + r.IntN(3) {
			_ = w.command(1+r.IntN(170)).restore(w.info, RestoreSteps{}) // killed, or not
			time.Sleep(5 * time.Second)
			if r.IntN(3) > 0 {
				continue
			}
			if err := w.command(never).recover(false); err == nil {
				w.checkServes()
			} else if !errors.Is(err, errUnfinishedRestore) {
				t.Errorf("recover neither cancels the restore nor names it: %v", err)
			}
		}
		finishRestore(t, w, w.info)
		w.checkNothingLost(false)
	})
}

func TestInstructionsOfARestoreKilledInThePause(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *model, r *rand.Rand) {
		c := w.command(never)
		c.command = func(context.Context, ...string) error { c.kill(); return c.ctx.Err() }
		if c.restore(w.info, RestoreSteps{}) == nil {
			t.Fatal("the restore was not killed")
		}
		if r.IntN(2) == 0 {
			time.Sleep(pauseLease)
			w.checkServes()
			return
		}
		// The operator repeats it at about the end of the lease.
		time.Sleep(pauseLease - 6*time.Second + w.delay(r, 8*time.Second))
		if w.command(never).restore(w.info, RestoreSteps{}) != nil {
			finishRestore(t, w, w.info)
		}
		w.checkNothingLost(false)
	})
}

func TestPausedContainerWatchesItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &container{instructions: make(chan instruction, 1), Installer: setup.Installer{Out: io.Discard}}
		c.Record = &setup.Record{Container: &setup.ContainerState{Hold: &setup.Hold{Paused: true}}}
		began := time.Now()
		c.lastAsked.Store(&began)
		ctx, cancel := context.WithTimeout(t.Context(), 2*pauseLease)
		defer cancel()
		go func() { _ = c.awaitRelease(ctx) }() // ends with ctx
		if o := <-c.instructions; o.Do != instructionRelease || time.Since(began) < pauseLease {
			t.Errorf("the order %q after %v", o.Do, time.Since(began))
		}
	})
}

// The backup outlasts the lease. With some seeds, the renewals do not reach one container.
func TestInstructionsAfterASlowBackup(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *model, r *rand.Rand) {
		c, cutOff, peer := w.command(never), r.IntN(2) == 0, w.nodes[r.IntN(len(w.nodes))].peer
		var unreachable atomic.Bool
		call := c.call
		c.call = func(ctx context.Context, to, path string, o *instruction, result *standing) error {
			if to == peer && unreachable.Load() {
				return errModelOffline
			}
			return call(ctx, to, path, o, result)
		}
		c.command = func(context.Context, ...string) error {
			err := c.backUp()
			unreachable.Store(cutOff)
			time.Sleep(pauseLease + 10*time.Second)
			unreachable.Store(false)
			return err
		}
		if err := c.restore(w.info, RestoreSteps{}); (err != nil) != cutOff {
			t.Errorf("cut off: %v; the restore returns %v", cutOff, err)
		}
		if cutOff {
			finishRestore(t, w, w.info)
		}
		w.checkNothingLost(false)
	})
}

func TestInstructionsAtOnceAndWithCrashes(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *model, r *rand.Rand) {
		other := w.info
		other.ID = ashlar.ID{2}
		crashes := r.IntN(2) == 0
		w.locked(func() { w.crashes = crashes })
		var all sync.WaitGroup
		for i := range 2 + r.IntN(3) {
			c, kind, wait := w.command(1+r.IntN(400)), r.IntN(4), time.Duration(i)*w.delay(r, 15*time.Second)
			n, pause := w.nodes[r.IntN(len(w.nodes))], w.delay(r, 30*time.Second)
			all.Go(func() { // any of them may fail
				time.Sleep(wait)
				switch {
				case i == 0 || kind == 0:
					_ = c.restore(w.info, RestoreSteps{})
				case kind == 1:
					_ = c.restore(other, RestoreSteps{})
				case kind == 2 || !crashes:
					_ = c.recover(false)
				default:
					w.locked(func() { w.crash(n, pause) })
				}
			})
		}
		all.Wait()
		finishRestore(t, w, []backup.Info{w.info, other}[r.IntN(2)])
		w.checkNothingLost(true)
	})
}

func TestInstructionsAfterLostVolumes(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *model, r *rand.Rand) {
		order, disksLost := r.Perm(clusterMembers), r.IntN(3)
		survivor, lost := w.nodes[order[0]], []*modelNode{w.nodes[order[1]], w.nodes[order[2]]}
		w.locked(func() {
			w.must(os.WriteFile(survivor.dir+"/"+contactFile, []byte("1999-12-31T23:00:00Z"), 0o600))
			for i, n := range lost {
				if i < disksLost {
					w.newVolume(n, ashlar.ClusterID{})
				} else {
					w.newVolume(n, w.info.Map.Cluster)
				}
				w.start(n)
			}
			w.crash(survivor, time.Minute)
		})
		if err := w.command(never).recover(true); !strings.Contains(fmt.Sprint(err), "does not respond") {
			t.Errorf("with the survivor offline: %v", err)
		}
		time.Sleep(time.Minute)
		if disksLost == 2 {
			err := w.command(never).recover(false)
			for _, want := range []string{"have lost their disks", "1999-12-31 23:00:00", "--accept-data-loss"} {
				if !errors.As(err, new(recovery.Refusal)) || !strings.Contains(err.Error(), want) {
					t.Errorf("without consent: %v; want %q", err, want)
				}
			}
		}
		w.checkUntouched()

		w.locked(func() { w.crashes = true })
		var all sync.WaitGroup
		for range 2 {
			c, wait := w.command(1+r.IntN(80)), w.delay(r, 5*time.Second)
			all.Go(func() { time.Sleep(wait); _ = c.recover(disksLost == 2) }) // it may be killed
		}
		all.Wait()
		w.locked(func() { w.crashes = false })
		time.Sleep(5 * time.Second)
		check(t, w.command(never).recover(disksLost == 2))
		w.checkServes()
		w.locked(func() {
			if id, _ := w.leader(); id != firstQuorum {
				t.Errorf("the quorum is %q", id)
			}
		})
	})
}

// The model fails if the member continues.
func TestLateOrderDoesNotSplitTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel(t, 1, "a", "b", "c")
		w.locked(func() { w.obey(w.nodes[0], w.nodes[0].c, instruction{Do: instructionContinue}) })
		w.checkServes()
	})
}

func TestASilentContainerMayHaveAMember(t *testing.T) {
	for _, member := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, back := &container{Installer: setup.Installer{Out: io.Discard}}, time.Now().Add(time.Minute)
			c.askOthers = func(context.Context, string) []peerState {
				second := peerState{Member: member}
				if time.Now().Before(back) {
					second = peerState{err: errModelOffline}
				}
				return []peerState{{}, second, {err: errModelOffline}} // the fourth container is no member
			}
			if found, err := c.anotherHasMember(t.Context()); err != nil || found != member || time.Now().Before(back) {
				t.Errorf("found %v at %v before the response (%v), want %v", found, time.Until(back), err, member)
			}
		})
	}
}

func TestRestoreThatCannotBeUndoneChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel(t, 1, "a", "b", "c", "d")
		w.locked(func() { w.crash(w.nodes[3], time.Minute) })
		if err := w.command(never).restore(w.info, RestoreSteps{}); !strings.Contains(fmt.Sprint(err), "d.test does not respond") {
			t.Errorf("with a container offline: %v", err)
		}
		w.checkUntouched()

		time.Sleep(time.Minute)
		c := w.command(never)
		c.command = func(context.Context, ...string) error { return errors.New("no space left") }
		if err := c.restore(w.info, RestoreSteps{}); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "no space left") {
			t.Errorf("with a backup that fails: %v", err)
		}
		w.checkServes()
		w.checkNothingLost(false)
	})
}

func TestRestoreWithoutPreviewAndUndoNeedsConsentFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel(t, 1, "a", "b", "c")
		w.locked(func() {
			for _, n := range w.nodes[1:] {
				w.newVolume(n, w.info.Map.Cluster)
				w.start(n)
			}
		})
		time.Sleep(time.Minute)
		steps := RestoreSteps{
			Preview:  func(context.Context) error { return errors.New("a preview needs a leader") },
			BackedUp: func(path string) { t.Errorf("%s cannot exist", path) },
		}
		if err := w.command(never).restore(w.info, steps); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "--accept-unreadable-objects") {
			t.Errorf("without consent: %v", err)
		}
		w.checkUntouched()
		steps.AcceptUnreadable = true
		check(t, w.command(never).restore(w.info, steps))
		w.checkServes()
	})
}

func TestRestoreFromBeforeAChangeOfHosts(t *testing.T) {
	replaced, rebalanced := modelMap("a", "b", "c", "d"), modelMap("a", "b", "c", "d")
	replaced.Disks[1].ID = ashlar.DiskID{9}
	rebalanced.Groups[0].Disks = []topology.DiskNum{1, 0, 2, 3}
	for name, c := range map[string]struct {
		saved *topology.Map
		want  string
	}{
		"added":      {modelMap("a", "b", "c"), "has gained d"},
		"removed":    {modelMap("a", "b", "c", "d", "e"), "no longer has e"},
		"exchanged":  {modelMap("a", "b", "c", "e"), "has gained d, and the store no longer has e"},
		"replaced":   {replaced, "data has moved"},
		"rebalanced": {rebalanced, "data has moved"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newModel(t, 1, "a", "b", "c", "d")
			old := backup.Info{ID: ashlar.ID{2}, Map: c.saved}
			rejected := func(when string) {
				err := w.command(never).restore(old, RestoreSteps{WithoutUndo: true})
				if !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "--accept-moved-data") {
					t.Errorf("%s, %s: %v", name, when, err)
				}
			}
			rejected("in a store that serves")
			w.checkUntouched()
			if name != "rebalanced" { // only the map shows that
				stop := errors.New("interrupted")
				steps := RestoreSteps{Confirm: func(string) error { return nil }, Restore: func(context.Context, func() error) error { return stop }}
				first := w.command(never)
				if err := first.ended("restore", first.Running.restore(first.ctx, w.info, steps)); !errors.Is(err, stop) {
					t.Fatal(err)
				}
				rejected("after another restore has emptied the quorum")
			}
			check(t, w.command(never).restore(old, RestoreSteps{AcceptMovedData: true}))
			w.checkNothingLost(false)
		})
	}
}

func TestStoppedContainerRejectsABackupThatLacksADisk(t *testing.T) {
	found := diskmgr.Found{State: diskmgr.Ours}
	found.Device.Path, found.Label.Disk = "/dev/ashlar/2", ashlar.DiskID{'b'}
	c := &container{Installer: setup.Installer{Machine: &setup.Machine{}}}
	c.Devices = func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) { return []diskmgr.Found{found}, nil }
	check(t, c.checkDisksKnown(t.Context(), modelMap("a", "b")))
	if err := c.checkDisksKnown(t.Context(), modelMap("a")); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "/dev/ashlar/2") {
		t.Error(err)
	}
}
