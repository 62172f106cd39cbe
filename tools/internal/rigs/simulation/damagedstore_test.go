//go:build integration

package simulation

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/tools/internal/recovery"
)

func TestDamagedStoreIsReplacedOnlyWithAllItsShards(t *testing.T) {
	dir := t.TempDir()
	runJournal(t, oneDisk, func(j *journalRun) {
		ctx, cancel := context.WithTimeout(j.ctx, 5*time.Minute)
		defer cancel()
		_, err := j.operator.AddShards(ctx, 2)
		time.Sleep(2 * health.JournalLagMax)
		if err := errors.Join(err, j.commit(100)); err != nil {
			t.Error(err)
		}
		h := j.hosts[0]
		j.stop(h)
		mark, err := h.state.Create(h.state.PathJoin(stateDir, "meta", "DAMAGED-IN-USE"), "")
		must(err)
		must(mark.Close())
		j.start(h)
		time.Sleep(15 * time.Second)
		command := func(shards ...ashlar.ShardID) (*recovery.Report, error) {
			run := &recovery.Run{Place: j.operator, Hosts: j.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil }, Out: io.Discard}
			return run.Recover(ctx, shards)
		}
		var rejection recovery.Refusal
		if _, err := command(1); !errors.As(err, &rejection) || !strings.Contains(string(rejection), "shard 0 has no replica elsewhere") || !j.serves() {
			t.Errorf("recovery of shard 1 alone: %v; shard 0 serves: %v", err, j.serves())
			return
		}
		if report, err := command(); err != nil || len(report.Shards) != 2 {
			t.Errorf("%+v, %v", report, err)
		}
		if page, err := j.rows.Scan(ctx, 0, meta.ScanRequest{Start: []byte("T1"), End: []byte("T2")}); err != nil || len(page.Rows) != 1 {
			t.Errorf("the last write: %+v, %v", page, err)
		}
	})
}
