//go:build integration

package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/tools/internal/recovery"
)

var oneHostOfFour = Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}

// splitHistory writes, restores the state directory while the newer journal is offline, and writes again.
func (h *histories) splitHistory() {
	offline := func(disks []*disk, by int) {
		for _, d := range disks {
			h.takeOffline(d, by)
		}
	}
	restore := h.imageOf(h.hosts, false, true)
	offline(h.disks[:2], 1)
	h.wait(20 * time.Second)
	h.write("lost", 5)
	restore()
	offline(h.disks[:2], -1)
	offline(h.disks[2:], 1)
	h.power(h.hosts[0], -1)
	h.wait(30 * time.Second)
	h.write("later", 3)
	offline(h.disks[2:], -1)
	h.wait(10 * time.Second)
}

// The recovery of two histories is interrupted, and run again after a restart or without its work directory.
func TestInterruptedRecoveryKeepsBothHistories(t *testing.T) {
	for n := range 12 {
		serving, restart, elsewhere, gone := n&1 != 0, n&2 != 0, n >= 4, n >= 8
		t.Run(fmt.Sprintf("serving=%t,restart=%t,elsewhere=%t,gone=%t", serving, restart, elsewhere, gone), func(t *testing.T) {
			runHistories(t, oneHostOfFour, func(h *histories) {
				h.splitHistory()
				ctx, cancel := context.WithCancel(h.ctx)
				defer cancel()
				end := cancelAt{"Writing shard", cancel}
				if serving {
					end.text = "The metadata is back"
				}
				run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil }, Out: end}
				if _, err := run.Recover(ctx, nil); err == nil {
					t.Error("the recovery was not interrupted")
				}
				h.wait(time.Minute)
				if restart {
					h.restartAll()
					h.wait(time.Minute)
				}
				h.requireUnfinished(run.WorkDir)
				if elsewhere {
					h.dir = filepath.Join(h.dir, "elsewhere")
					if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), run.WorkDir+" on ") {
						t.Errorf("nothing points to the saved rows: %v", err)
					}
					h.requireUnfinished(run.WorkDir)
				}
				if !gone {
					h.dir = run.WorkDir
				}
				report, err := h.recoverWith(gone)
				if err != nil || gone != strings.Contains(fmt.Sprint(report.Losses), "unfinished recovery") {
					t.Errorf("%+v: %v", report, err)
					return
				}
				if gone && serving { // before that, the replaced replica still has them
					maps.DeleteFunc(h.want, func(key, _ string) bool { return strings.HasPrefix(key, "later") })
					if !strings.Contains(fmt.Sprint(report.Unnamed), "later0") {
						t.Errorf("the lost objects are not named: %q", report.Unnamed)
					}
				}
				h.requireAll()
				if err := h.operator.Release(h.ctx, h.operator.Map().Restore.Backup); err != nil {
					t.Error(err)
				}
				h.wait(10 * time.Second)
				h.dir = run.WorkDir
				if _, err := h.recoverWith(false); err == nil || gone != strings.Contains(err.Error(), "gc release") {
					t.Errorf("a run after the release: %v", err)
				}
			})
		})
	}
}

// A file in the work directory of an interrupted recovery is removed or damaged.
func TestDamagedWorkDirectoryLosesNothingSilently(t *testing.T) {
	for n := range 3 {
		noRows, unreadableFork := n != 0, n != 1
		t.Run(fmt.Sprintf("noRows=%t,unreadableFork=%t", noRows, unreadableFork), func(t *testing.T) {
			runHistories(t, oneHostOfFour, func(h *histories) {
				h.splitHistory()
				ctx, cancel := context.WithCancel(h.ctx)
				defer cancel()
				run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil }, Out: cancelAt{"The metadata is back", cancel}}
				_, err := run.Recover(ctx, nil)
				saved := filepath.Join(h.dir, fmt.Sprintf("recovered-history-%v-0", h.operator.Map().Cluster))
				if err == nil || noRows && os.Remove(saved+".rows") != nil || unreadableFork && os.Truncate(saved+".json", 1) != nil {
					t.Errorf("the recovery was not interrupted, or has saved nothing: %v", err)
					return
				}
				h.wait(time.Minute)
				if noRows {
					if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), saved+".rows is missing") {
						t.Errorf("the missing file is not named: %v", err)
					}
					h.requireUnfinished(h.dir)
					maps.DeleteFunc(h.want, func(key, _ string) bool { return strings.HasPrefix(key, "later") })
				}
				report, err := h.recoverWith(noRows)
				if err != nil || noRows != strings.Contains(fmt.Sprint(report.Losses), "is missing") {
					t.Errorf("%+v: %v", report, err)
				}
				h.requireAll()
			})
		})
	}
}

// The buckets can be reconciled only when all shards serve, so the status asks for another run until then.
func TestRecoveryBesideAnUnavailableShardIsUnfinished(t *testing.T) {
	runHistories(t, oneHostOfFour, func(h *histories) {
		if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
			t.Error(err)
		}
		h.wait(time.Minute)
		restore := h.imageOf(h.hosts, false, true)
		h.write("later", 3)
		if err := h.rows.Commit(h.ctx, 1, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: []byte("T")}}}); err != nil {
			t.Error(err)
		}
		h.wait(20 * time.Second)
		restore()
		h.power(h.hosts[0], -1)
		h.wait(time.Minute)
		run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil }, Out: io.Discard}
		report, err := run.Recover(h.ctx, []ashlar.ShardID{0})
		if err != nil || !strings.Contains(report.Check.RowsError, "Run the command again") {
			t.Errorf("%+v: %v", report, err)
			return
		}
		h.wait(10 * time.Second)
		h.requireUnfinished(h.dir)
		if _, err := h.recoverWith(false); err != nil {
			t.Error(err)
		}
		dry := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: run.StartHosts, Out: io.Discard, DryRun: true}
		if _, err := dry.Recover(h.ctx, nil); !errors.Is(err, recovery.ErrDryRun) {
			t.Errorf("a dry run repeats the end of the recovery: %v", err)
		}
		h.wait(10 * time.Second)
		if h.shows(health.RecoveryUnfinished) {
			t.Errorf("the recovery is still unfinished: %+v", h.status.Codes)
		}
		h.requireAll()
	})
}

// requireUnfinished checks that the status names the work directory, and that the pieces cannot be released.
func (h *histories) requireUnfinished(dir string) {
	server, _ := os.Hostname()
	if !h.shows(health.RecoveryUnfinished) || h.status.Verdict == health.Healthy || !strings.Contains(fmt.Sprint(h.status.Codes), dir+"` again on "+server) {
		h.t.Errorf("status %s, %+v", h.status.Verdict, h.status.Codes)
	}
	if err := h.operator.Release(h.ctx, h.operator.Map().Restore.Backup); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), dir) {
		h.t.Errorf("gc release: %v", err)
	}
}
