package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar/daemon/client"
	"ashlar/daemon/meta/backup"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/recovery/backupfile"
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

// workDir is the work directory of recoveries. A random name would depend on the seed.
func workDir() string {
	return filepath.Join(os.TempDir(), fmt.Sprint("ashlar-simulation-", os.Getpid()))
}

// recoverShards runs `ashlar recover --dry-run`, and then the recovery. It reports whether that names a loss.
func (w *world) recoverShards() (loss bool) {
	dir := workDir()
	defer func() {
		// An unfinished recovery needs its directory again. The operator's cluster map may not name it yet.
		if unfinished, _ := filepath.Glob(filepath.Join(dir, "recovered-history-*")); len(unfinished) == 0 {
			_ = os.RemoveAll(dir)
		}
	}()
	w.disturb()
	defer w.disturb()
	ctx, cancel := context.WithTimeout(w.ctx, commandMax)
	defer cancel()
	command := func(dry bool) (*recovery.Report, error) {
		run := &recovery.Run{
			Place: w.operator, Hosts: w.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil },
			Out: io.Discard, DryRun: dry, AcceptDataLoss: true, NamesKey: w.namesKey(),
		}
		return run.Recover(ctx, nil)
	}
	before := w.findEvidence()
	plan, err := command(true)
	if errors.Is(err, recovery.ErrDryRun) {
		w.checkReport(plan, true, before)
		err = w.followPlan(plan, func() (*recovery.Report, error) {
			report, err := command(false)
			if err != nil && ctx.Err() == nil && strings.Contains(err.Error(), "Run the command again") {
				w.note("ashlar recover: %v", err)
				report, err = command(false)
			}
			return report, err
		})
	}
	w.note("ashlar recover: %v", cmp.Or[any](err, "done"))
	w.mu.Lock()
	gone := w.recovering && w.journalIsGone(w.began) // and no further disk will return
	w.mu.Unlock()
	if gone && err != nil && strings.Contains(err.Error(), "`ashlar shard accept-rollback 0`") {
		w.note("ashlar shard accept-rollback 0: %v", cmp.Or[any](w.operator.AcceptRollback(ctx, 0), "done"))
	}
	w.change(func() { w.count("recovery of shards", err) })
	return plan != nil && len(plan.Losses) > 0
}

// followPlan runs a recovery. The model forgets what the plan and the report say may be missing, and nothing else.
func (w *world) followPlan(plan *recovery.Report, command func() (*recovery.Report, error)) error {
	before := w.findEvidence()
	planned := w.reportedLoss(&plan.Findings, before)
	if earlier := w.setbacks.unfinished; earlier != nil {
		planned = planned.and(*earlier)
	}
	w.mu.Lock()
	w.setbacks.notePlan(plan)
	silent := slices.DeleteFunc(slices.Clone(w.disks), (*disk).responds)
	w.mu.Unlock()
	if !before.complete {
		w.change(w.setbacks.note)
	}
	pause := &clientPause{w: w}
	if planned.severe() {
		pause.begin()
	}
	w.forgetLoss(planned)
	report, err := command()
	if err == nil {
		w.checkReport(report, false, before)
		w.mu.Lock()
		w.setbacks.unread, w.setbacks.hidden = silent, false
		w.mu.Unlock()
	} else {
		report = plan
	}
	if lost := w.reportedLoss(&report.Findings, before); planned.severe() || lost.severe() {
		w.startAfresh(planned.and(lost), pause, err != nil)
	} else {
		w.forgetLoss(lost)
	}
	return err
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
	w.change(func() {
		w.mayForget(taken.Add(-1))
		w.count("restore of a backup", err)
		w.setbacks.backupRestored = time.Now()
	})
	if err != nil {
		w.fail(Disaster, "the restore fails: %v", err)
		return
	}
	w.completeRestored(stream)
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
	run := &recovery.Run{Place: w.operator, Hosts: w.operatorsHosts, Out: io.Discard, UnlockBackup: unlockBackup, StartHosts: func() error {
		for _, h := range w.hosts {
			w.start(h)
		}
		return nil
	}}
	info, err := backup.Read(bytes.NewReader(stream), backup.Visitor{Unlock: unlockBackup})
	if err != nil {
		return err
	}
	if info.Map.NamesKey() == nil { // the root secret opens the key that the disks have got since
		run.NamesKey = w.namesKey()
	}
	_, err = run.RestoreBackup(ctx, open)
	return err
}
