package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/segment"
	"ashlar/tools/internal/backupfile"
	"ashlar/tools/internal/recovery"
)

// Backups, restores and `ashlar recover`, while clients send requests. The model forgets only what
// the command says may be missing.

// commandMax bounds a restore or a recovery.
const commandMax = 10 * time.Minute

// intact reports whether every machine runs and can be reached, as the manual asks before a recovery.
func (w *world) intact() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.connected() && len(w.cuts) == 0 && !slices.ContainsFunc(w.hosts, func(h *host) bool { return h.exists() && (!h.runs() || h.full > 0) })
}

// loseShard erases the state directories of most or all replicas of a shard, and recovers it.
func (w *world) loseShard(c choice) string {
	m := w.operator.Map()
	if !w.intact() || !m.Formed() {
		return ""
	}
	var hosts []*host
	for _, r := range m.Shards[c.IntN(len(m.Shards))].All() {
		if h := w.hostNamed(m.Host(r.Host).Name); h.exists() && !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	c.Count = max(c.Count, oneOf(c.Rand, len(hosts), len(hosts)/2+1))
	hosts = choose(c, hosts, func(h *host) bool { return h == w.trapped() })
	if len(hosts) == 0 {
		return ""
	}
	w.note("the state directories of %s are lost", names(hosts))
	for _, h := range hosts {
		w.crash(h, 0)
		w.change(func() { h.eraseState(); w.wipe(h) })
	}
	w.disarm()
	for _, h := range hosts {
		w.start(h)
	}
	w.requests(c.Rand, 4, 3*eventPace)
	w.setPace(fullPace, time.Time{})
	time.Sleep(2 * step)
	w.recoverShards()
	return names(hosts)
}

// recoverShards runs `ashlar recover --dry-run`, and then the recovery. It reports whether that names a loss.
func (w *world) recoverShards() (loss bool) {
	dir := filepath.Join(os.TempDir(), fmt.Sprint("ashlar-simulation-", os.Getpid())) // a random name would depend on the seed
	defer os.RemoveAll(dir)
	w.disturb()
	defer w.disturb()
	ctx, cancel := context.WithTimeout(w.ctx, commandMax)
	defer cancel()
	command := func(dry bool) (*recovery.Report, error) {
		run := &recovery.Run{
			Place: w.operator, Hosts: w.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil },
			Out: io.Discard, DryRun: dry, AcceptDataLoss: true,
		}
		return run.Recover(ctx, nil)
	}
	intact := w.intactJournals()
	plan, err := command(true)
	if errors.Is(err, recovery.ErrDryRun) {
		w.checkPlan(plan, intact)
	}
	if errors.Is(err, recovery.ErrDryRun) && w.forgetReportedLosses(plan) {
		var report *recovery.Report
		report, err = command(false)
		if err != nil && ctx.Err() == nil && strings.Contains(err.Error(), "Run the command again") {
			w.note("ashlar recover: %v", err)
			report, err = command(false)
		}
		if err != nil {
			report = plan
		}
		w.forgetReportedLosses(report)
	}
	w.note("ashlar recover: %v", cmp.Or[any](err, "done"))
	w.change(func() { w.count("recovery of shards", err) })
	return plan != nil && len(plan.Losses) > 0
}

// intactJournals returns the shards whose journal certainly has a checkpoint and no gap. The checker
// does not read the journal, so it knows that only if a healthy cluster that was never recovered has
// just lost state directories, and nothing else.
func (w *world) intactJournals() map[ashlar.ShardID]bool {
	if !w.intact() || !w.allDisksServe() || w.operator.Map().Filling() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	onlyLoss := len(w.active) == 1 && w.active[0].kind == "recover-shard" && !w.recovering
	if !onlyLoss || w.model.recoveries > 0 || !w.restored.IsZero() || w.journalWasFull {
		return nil
	}
	responds := func(d *disk, key segment.Key) bool { return d.responds() && d.pieces[key] != nil }
	type session struct {
		shard  ashlar.ShardID
		number uint64
	}
	settled := map[session]bool{} // a new one may still owe its first checkpoint
	intact, unsure := map[ashlar.ShardID]bool{}, map[ashlar.ShardID]bool{}
	for _, j := range w.model.journal {
		if j.Kind == journal.Map {
			continue
		}
		id := session{j.Shard, j.Session}
		settled[id] = settled[id] || time.Since(j.written) >= reportLag
		if !j.deleted && w.countPieces(j.Stripe, responds) < int(j.Code.K) {
			unsure[j.Shard] = true
		}
		if j.Kind == journal.Checkpoint {
			intact[j.Shard] = true
		}
	}
	for id, ok := range settled {
		unsure[id.shard] = unsure[id.shard] || !ok
	}
	maps.DeleteFunc(intact, func(id ashlar.ShardID, _ bool) bool { return unsure[id] })
	return intact
}

// checkPlan requires that a recovery sets a bound to the loss of each shard whose journal was intact
// before it was read, and still is. The disks of a host that has just started may count as missing.
func (w *world) checkPlan(plan *recovery.Report, intact map[ashlar.ShardID]bool) {
	still := w.intactJournals()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, sh := range plan.Shards {
		if !intact[sh.Shard] || !still[sh.Shard] || len(plan.DisksMissing) > 0 {
			continue
		}
		if w.count("recovery of a shard with an intact journal", nil); unbounded(sh) {
			w.failLocked(Disaster, "the journal of shard %d is intact, but the recovery reports a loss without a bound: %q", sh.Shard, plan.Losses)
		}
	}
}

func unbounded(sh recovery.Shard) bool { return !sh.Exact && (sh.Damaged || sh.Until.IsZero()) }

// forgetReportedLosses lets the model forget what a report says may be missing, and nothing else.
func (w *world) forgetReportedLosses(report *recovery.Report) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watchLocked(strings.Join(report.Losses, "; "))
	since := time.Now()
	for _, sh := range report.Shards {
		switch {
		case sh.Exact:
			w.noteLocked("shard %d lacks nothing", sh.Shard)
		case unbounded(sh):
			w.noteLocked("shard %d may lack anything", sh.Shard)
			w.stopChecking(unboundedLoss)
		case sh.Until.Before(since) && !sh.Until.After(w.model.committed[sh.Shard]):
			w.noteLocked("shard %d (%s) is complete up to %v", sh.Shard, sh.Source, sh.Until.Sub(w.began))
			since = sh.Until.Add(-1) // a later change can have the same virtual time
		}
	}
	if since.Before(w.configured) {
		w.stopChecking(settingsLost)
	}
	if w.journalWasFull {
		w.allowDangling()
	}
	w.mayForget(since)
	return !w.ruined
}

// backUp takes a backup, and often restores it while the trash still has everything in it.
func (w *world) backUp(c choice) string {
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	w.requests(c.Rand, 4, 10*w.shape.DiskDelay)
	if w.mayBackUp(ctx) != nil {
		return ""
	}
	var stream bytes.Buffer
	began := time.Now()
	info, err := backup.Create(ctx, backup.Cluster{Maps: w.operator.Map, Dial: w.operatorsHosts.Shards}, &stream)
	if err != nil {
		return ""
	}
	if c.IntN(4) > 0 {
		w.after(c.For%(trashGrace/2), func() {
			if time.Since(began) < trashGrace/2 && w.intact() && w.restorable() {
				w.restoreBackup(c, stream.Bytes(), began)
			}
		})
	}
	return fmt.Sprintf("%d rows", info.Rows)
}

// mayBackUp is the check with which `ashlar backup create` begins.
func (w *world) mayBackUp(ctx context.Context) error {
	return backupfile.CheckComplete(ctx, w.operator, client.NewMeta(w.operator.Map, w.operatorsHosts.Shards))
}

func (w *world) restoreBackup(c choice, stream []byte, taken time.Time) {
	w.note("the backup is restored")
	ctx, cancel := context.WithTimeout(w.ctx, commandMax)
	defer cancel()
	w.requests(c.Rand, 4, eventPace)
	time.Sleep(10 * w.shape.DiskDelay)
	w.eraseQuorum()
	w.change(func() { w.mayForget(taken.Add(-1)) })
	err := w.restore(ctx, stream)
	w.change(func() { w.mayForget(taken.Add(-1)); w.count("restore of a backup", err) })
	if err != nil {
		w.fail(Disaster, "the restore fails: %v", err)
	}
}

// restorable reports whether there are as many hosts and disks as the cluster was formed with. A
// restore waits for them.
func (w *world) restorable() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	hosts := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.runs() })
	disks := slices.DeleteFunc(slices.Clone(w.disks), func(d *disk) bool { return !d.serves() })
	return len(hosts) >= w.shape.Hosts && len(disks) >= w.shape.Hosts*w.shape.Disks
}

// eraseQuorum cuts the power, and erases the placement quorum.
func (w *world) eraseQuorum() {
	w.depose()
	for _, h := range w.existingHosts() {
		w.crash(h, 0)
	}
	w.quorum.store.revert(nil)
}

// restore is `ashlar restore` after eraseQuorum.
func (w *world) restore(ctx context.Context, stream []byte) error {
	w.elect()
	time.Sleep(time.Second)
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(stream)), nil }
	_, err := backup.Restore(ctx, w.operator, w.operatorsHosts.Shards, open, func() error {
		for _, h := range w.hosts {
			w.start(h)
		}
		return nil
	})
	return err
}
