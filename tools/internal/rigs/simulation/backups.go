package simulation

// A backup whose process is killed, and that another continues. It must have the rows that the hosts
// have pinned, each once, however many pages and processes that took.

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/wire"
)

// BackedUp is the property of backups.
const BackedUp Property = "(n) a backup has the rows that were pinned"

// backupUpload implements backup.Upload in memory. It saves half of the positions.
type backupUpload struct {
	rand       *rand.Rand
	stream     []byte
	position   []byte
	savedBytes int
	// kill, if set, is called after so many more frames.
	kill   func()
	frames int
	// pinned has the rows of each shard, as its host has read them in one piece. world.mu guards it.
	pinned map[ashlar.ShardID][]meta.Row
}

func newBackupUpload(r *rand.Rand) *backupUpload {
	return &backupUpload{rand: r, frames: 1, pinned: map[ashlar.ShardID][]meta.Row{}}
}

func (u *backupUpload) Position() []byte { return u.position }
func (u *backupUpload) Flush() error     { return nil }

func (u *backupUpload) Write(p []byte) (int, error) {
	u.stream = append(u.stream, p...)
	return len(p), nil
}

func (u *backupUpload) Restart() error {
	u.stream, u.position, u.savedBytes = nil, nil, 0
	return nil
}

func (u *backupUpload) Mark(position func() ([]byte, error)) (saved int64, err error) {
	u.frames--
	if u.kill != nil && u.frames < 0 {
		u.kill()
		return 0, errCrashed
	}
	if u.position == nil || u.rand.IntN(2) == 0 {
		u.position, err = position()
		u.savedBytes = len(u.stream)
	}
	return int64(u.savedBytes), err
}

// backupKilled kills a backup after a few frames. Clients write before the next process continues it.
func (w *world) backupKilled(c choice) string {
	u := newBackupUpload(c.Rand)
	if w.shape.BackupRows > 0 {
		u.frames += c.IntN(4)
	}
	w.uploadBackup(u, true)
	if u.position == nil {
		return ""
	}
	w.requests(c.Rand, 2, time.Second)
	w.after(time.Second+c.For%(30*time.Second), func() {
		u.stream = u.stream[:u.savedBytes]
		w.uploadBackup(u, false)
	})
	return fmt.Sprintf("after %d bytes", u.savedBytes)
}

// uploadBackup runs one process of `ashlar backup create`, and checks the backup if that succeeds.
func (w *world) uploadBackup(u *backupUpload, killed bool) {
	p := w.newClient(&node{name: operatorName})
	defer p.cancel()
	hosts := client.NewHosts(w.operator.Map).Through(ashlar.WithPacer(p.ctx, w.gatewayPacer), w.dialer(p))
	defer hosts.Close()
	u.kill = nil
	if killed {
		u.kill = func() { w.change(func() { p.dead = true }) }
	}
	w.change(func() { p.upload = u })
	ctx, cancel := context.WithTimeout(p.ctx, requestTimeout)
	defer cancel()
	_, kept, err := backup.ResumeUpload(ctx, backup.Cluster{Maps: w.operator.Map, Dial: hosts.Shards}, u)
	if w.watch(err) != nil {
		return
	}
	if kept > 0 {
		w.reached(pathBackupContinued)
	}
	if err := u.verify(); err != nil {
		w.fail(BackedUp, "after keeping %d bytes of an earlier process: %v", kept, err)
	}
}

// noteExport is shown what a host responds, before the page is shortened. No simulated shard needs a second one.
func (c *conn) noteExport(req wire.BackupRequest, page meta.ScanPage) {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if u := c.from.upload; u != nil && len(req.Start) == 0 {
		u.pinned[req.Shard] = page.Rows
	}
}

func (u *backupUpload) verify() error {
	rows := map[ashlar.ShardID][]meta.Row{}
	info, err := backup.Read(bytes.NewReader(u.stream), backup.Visitor{Unlock: unlockBackup, Rows: func(shard ashlar.ShardID, more []meta.Row) error {
		rows[shard] = append(rows[shard], more...)
		return nil
	}})
	if err != nil {
		return err
	}
	same := func(a, b meta.Row) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }
	for shard := range ashlar.ShardID(info.Shards) {
		if !slices.EqualFunc(rows[shard], u.pinned[shard], same) {
			return fmt.Errorf("the %d rows of shard %d are not the %d that were pinned", len(rows[shard]), shard, len(u.pinned[shard]))
		}
	}
	return nil
}
