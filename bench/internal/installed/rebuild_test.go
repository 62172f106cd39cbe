package installed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/bench/peers"
)

func TestATurnCountsOnlyWithinARebuild(t *testing.T) {
	for _, c := range []struct {
		name            string
		keepsDisk       bool
		writes, reports time.Duration // how long the server rebuilds, and says that it does
		want            string
		staysDegraded   bool
	}{
		{"outlasts the turn", false, 7 * time.Second, 8 * time.Second, "<nil>", false},
		{"finishes early, and says so late", false, 2 * time.Second, 8 * time.Second, "did not outlast", false},
		{"says that it is healthy", false, 7 * time.Second, 0, "did not outlast", false},
		{"keeps its disk", true, 7 * time.Second, 8 * time.Second, "still the same disk", true},
		{"rebuilds nothing", false, 0, time.Hour, "no rebuild has begun", true},
		{"never finishes", false, 2 * time.Second, time.Hour, "has not finished", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &side{Server: peers.Server{Name: "server"}}
			path, began := filepath.Join(t.TempDir(), "disk"), time.Now()
			if err := os.WriteFile(path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			for at := time.Second; at <= c.writes; at += time.Second {
				defer time.AfterFunc(at, func() { allocate(t, path, int64(at/time.Second)*2*begunBytes) }).Stop()
			}
			_, err := s.duringRebuild(t.Context(), victim{
				path: path,
				replace: func(context.Context) error {
					if c.keepsDisk {
						return nil
					}
					return errors.Join(os.Remove(path), os.WriteFile(path, nil, 0o600))
				},
				degraded: func(context.Context) (bool, error) { return time.Since(began) < c.reports, nil },
			}, func() { time.Sleep(2500 * time.Millisecond) })
			if !strings.Contains(fmt.Sprint(err), c.want) || s.degraded != c.staysDegraded {
				t.Errorf("%s: %v, degraded %v", c.name, err, s.degraded)
			}
			if s.degraded {
				if err := (&Servers{sides: []*side{s}}).Settle(t.Context()); !strings.Contains(fmt.Sprint(err), "server has not rebuilt") {
					t.Errorf("%s: the next turn may begin: %v", c.name, err)
				}
			}
		})
	}
}

func allocate(t *testing.T, path string, bytes int64) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, bytes), f.Close())
	}
	if err != nil {
		t.Error(err)
	}
}
