package simulation

import (
	"bytes"
	"context"
	"sync"
	"testing"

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
	return b.Shards.(wire.Backups).Backup(ctx, req)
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
		_, errRead := backup.Read(&stream, backup.Visitor{Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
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
