//go:build integration

package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/wire"
)

// beforeExport calls a function before the first page that a backup reads from a host.
type beforeExport struct {
	wire.Shards
	call func()
}

func (b beforeExport) Backup(ctx context.Context, req wire.BackupRequest) (wire.BackupReply, error) {
	if req.Step == wire.BackupExport && req.Start == nil {
		b.call()
	}
	return b.Shards.Backup(ctx, req)
}

func TestBackupOutlivesTheLeader(t *testing.T) {
	runJournal(t, threeHosts, func(j *journalRun) {
		j.changes(3, 100)
		var once sync.Once
		crashed := false
		var stream bytes.Buffer
		_, err := backup.Create(j.ctx, backup.Cluster{Maps: j.operator.Map, Dial: func(id ashlar.HostID) (wire.Shards, error) {
			shards, err := j.operatorsHosts.Shards(id)
			return beforeExport{shards, func() {
				once.Do(func() {
					j.changes(2, 100) // after the backup's moment
					for _, h := range j.hosts {
						if h.name == j.operator.Map().Host(id).Name {
							j.crash(h, 0)
							crashed = true
						}
					}
				})
			}}, err
		}}, &stream)
		keys := ""
		_, errRead := backup.Read(&stream, backup.Visitor{Unlock: unlockBackup, Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
			for _, row := range rows {
				if row.Key[0] == 'T' {
					keys += string(row.Key)
				}
			}
			return nil
		}})
		if err != nil || errRead != nil || !crashed || keys != "T2T3" {
			t.Errorf("rows %s: %v, %v", keys, err, errRead)
		}
	})
}

// A backup has only the shards that the map names.
func TestBackupIsRejectedWithAnOutdatedMap(t *testing.T) {
	for n := range 4 {
		moved, leader := n&1 != 0, n&2 != 0
		t.Run(fmt.Sprintf("moved=%t,leader=%t", moved, leader), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				restoreQuorum := h.imageOf(nil, false, true)
				if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
					t.Error(err)
				}
				h.wait(30 * time.Second)
				if moved {
					b, err := h.s3.HeadBucket(h.ctx, bucket)
					if err = errors.Join(err, h.s3.MovePartition(h.ctx, bucket, 0, 1), h.s3.Relocate(h.ctx, b.ID)); err != nil {
						t.Error(err)
					}
				}
				if err := h.mayBackUp(h.ctx); err != nil {
					t.Errorf("with the current map: %v", err)
				}
				restoreQuorum()
				h.startOperator()
				h.wait(10 * time.Second)
				if !leader {
					h.depose()
				}
				// Without a leader and without rows on the forgotten shard, the backup has every object.
				err := h.mayBackUp(h.ctx)
				if want := moved || leader; want != (err != nil) || want && !strings.Contains(err.Error(), "ashlar recover") {
					t.Errorf("with the outdated map: %v", err)
				}
				if !leader {
					h.elect()
				}
				h.wait(30 * time.Second)
				if _, err := h.recoverWith(false); err != nil {
					t.Error(err)
				}
				h.requireAll()
				if err := h.mayBackUp(h.ctx); err != nil {
					t.Errorf("after the recovery: %v", err)
				}
			})
		})
	}
}
