package container

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/tools/internal/setup"
)

// modelPod is one of a cluster that can spare one.
type modelPod struct {
	departure
	claimed, offline atomic.Bool
}

func modelPods(t *testing.T, names ...string) []modelPod {
	pods := make([]modelPod, len(names))
	for i, name := range names {
		p := &pods[i]
		p.Installer, p.setClaim = &setup.Installer{Out: io.Discard, Machine: &setup.Machine{StateDir: t.TempDir()}, Record: &setup.Record{Name: name}}, p.claimed.Store
		if err := os.MkdirAll(leavingLock(p.Machine), 0o700); err != nil {
			t.Fatal(err)
		}
		p.spare = func(context.Context) error {
			time.Sleep(time.Second)
			for k := range pods {
				if pods[k].offline.Load() {
					return neededError{errors.New("no majority")}
				}
			}
			return nil
		}
		p.others = func(context.Context) (all []peerState, _ error) {
			time.Sleep(time.Millisecond)
			for k := range pods {
				if o := &pods[k]; o != p && !o.offline.Load() {
					all = append(all, peerState{name: names[k], Leaving: isLocked(leavingLock(o.Machine)), Stopping: o.claimed.Load()})
				}
			}
			time.Sleep(time.Millisecond)
			return all, nil
		}
	}
	return pods
}

func TestDeletedContainersStopInTurn(t *testing.T) {
	for _, c := range []struct {
		deleted  int
		apart    time.Duration
		together bool
	}{{2, 0, false}, {3, 0, false}, {3, 3 * time.Second, false}, {4, 0, true}} {
		synctest.Test(t, func(t *testing.T) {
			pods := modelPods(t, "c", "b", "a", "d")
			var all sync.WaitGroup
			var stopped atomic.Int32
			var together atomic.Bool
			for i := range c.deleted {
				all.Go(func() {
					p := &pods[i]
					if err := p.await(t.Context(), 5*time.Minute); err != nil {
						t.Errorf("%+v: %v", c, err)
					}
					if stopped.Add(1) > 1 {
						together.Store(true)
					}
					time.Sleep(9 * time.Second)
					p.offline.Store(true)
					time.Sleep(time.Minute)
					stopped.Add(-1)
					p.claimed.Store(false)
					p.offline.Store(false)
				})
				time.Sleep(c.apart)
			}
			all.Wait()
			if together.Load() != c.together {
				t.Errorf("%+v: stopped together: %v", c, !c.together)
			}
		})
	}
}

func TestLostResponseReleasesNoContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &modelPods(t, "a")[0]
		p.others = func(context.Context) ([]peerState, error) {
			return []peerState{{name: "b"}, {name: "c", err: errors.New("timeout")}}, nil
		}
		var first sync.Once
		p.spare = func(ctx context.Context) error {
			first.Do(func() { <-ctx.Done() })
			return ctx.Err()
		}
		if err := p.await(t.Context(), time.Minute); !ashlar.Is(err, ashlar.Denied) || p.claimed.Load() {
			t.Errorf("%v; claimed: %v", err, p.claimed.Load())
		}
	})
}

func TestStopClaimExpiresAndIsRenewed(t *testing.T) {
	r := modelPods(t, "a")[0].Installer
	claimStop(r, true)
	if err := os.Chtimes(stopClaim(r.Machine), time.Time{}, time.Now().Add(-2*stopClaimLife)); err != nil || stopClaimed(r.Machine) {
		t.Errorf("an old claim counts (%v)", err)
	}
	for _, want := range []bool{true, false} {
		claimStop(r, want)
		if stopClaimed(r.Machine) != want {
			t.Errorf("claimed: %v", !want)
		}
	}
}
