//go:build integration

package simulation

import (
	"context"
	"io"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/internal/recovery"
)

// The operator's client keeps the newest map that it has seen, as a gateway on another machine does.
func TestRecoveryContinuesTheRolledBackMap(t *testing.T) {
	for name, test := range map[string]struct {
		since func(*journalRun) error
		back  func(*topology.Map) bool
	}{
		"only epochs": {
			func(j *journalRun) (err error) {
				for i := 0; i < 40 && err == nil; i++ {
					_, err = j.operator.PauseMoves(j.ctx, i%2 == 0)
				}
				j.commitOnce()
				return err
			},
			func(m *topology.Map) bool { return !m.Settings.MovesPaused },
		},
		"only a revocation": {
			func(j *journalRun) error { _, err := j.operator.Revoke(j.ctx, wire.RoleGateway, "stolen"); return err },
			func(m *topology.Map) bool { return len(m.Revoked) == 1 },
		},
		"added shards": {
			func(j *journalRun) error { _, err := j.operator.AddShards(j.ctx, 2); return err },
			func(m *topology.Map) bool { return len(m.Shards) == 2 && m.Shards[1].Import.IsZero() },
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			runJournal(t, oneDisk, func(j *journalRun) {
				time.Sleep(2 * health.JournalLagMax)
				rollBack := j.image()
				if err := test.since(j); err != nil {
					t.Error(err)
				}
				time.Sleep(health.JournalLagMax)
				seen := j.operator.Map().Epoch
				rollBack()
				time.Sleep(15 * time.Second)
				j.status, _ = j.operator.Status(j.ctx)
				if !j.raised(health.ShardsRolledBack) {
					t.Errorf("status: %+v", j.status.Codes)
				}
				ctx, cancel := context.WithTimeout(j.ctx, 2*time.Minute)
				defer cancel()
				run := &recovery.Run{Place: j.operator, Hosts: j.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil }, Out: io.Discard}
				report, err := run.Recover(ctx, nil)
				if m := j.operator.Map(); err != nil || m.Epoch <= seen || !test.back(m) || len(report.Shards) != len(m.Shards) || !j.serves() {
					t.Errorf("epoch %d after %d: %v, %+v, %+v", m.Epoch, seen, err, report, m)
				}
			})
		})
	}
}
