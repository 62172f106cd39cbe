package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

const (
	// recoveryMax is the time that a cluster has to become HEALTHY once the faults have ended.
	recoveryMax = time.Hour
	// garbageNaps of napMax exceed the bound of the orphan search, 62 hours.
	garbageNaps = 8
	// recoveriesMax is how often the operator follows the status and runs `ashlar recover`.
	recoveriesMax = 3
)

// recover ends all faults, does what an operator would, and checks the outcome.
func (w *world) recover() {
	for len(w.pending) > 0 && !w.over() {
		w.runPending()
	}
	if w.over() {
		return
	}
	w.note("all faults end")
	w.endRot()
	w.listDisks()
	if w.keyring != nil && w.keyring.older {
		w.change(w.restoreKeys)
	}
	w.pulls, w.recovering = nil, true
	w.disturb()
	w.passUntil(time.Hour, func() bool { // from now on no request begins by itself
		w.mu.Lock()
		defer w.mu.Unlock()
		w.calm = true
		return w.background == 0
	})
	w.clients.Wait()
	w.replaceDead()
	for _, h := range slices.Clone(w.hosts) {
		if h.destroyed {
			w.addHost(h.zone, w.shape.Disks)
		}
	}
	for tries := 0; !w.awaitHealthy(); tries++ {
		if tries == 0 {
			w.stayUnavailable()
		} else if tries == recoveriesMax {
			w.fail(Recovery, "after %d runs of ashlar recover, %s", tries, w.trouble())
		}
		if !w.over() {
			w.recoverShards()
		}
		if w.over() {
			return
		}
	}
	if l := w.setbacks.unfinished; l != nil { // the directory has returned without another recovery
		w.startAfresh(*l, &clientPause{w: w}, false)
		if w.over() {
			return
		}
	}
	w.insistOnRows()
	w.checkReads(len(w.model.objects))
	w.finishUndelete()
	w.resolveDoubts()
	w.finishSites()
	w.finishRewrites()
	w.finishClients()
	w.protectAllMirrored()
	w.awaitCleanDisks()
	if !w.awaitHealthy() {
		return
	}
	w.endAdministration()
	if w.result.Seed%disasterEvery == 1 {
		w.loseAllMetadata()
		w.checkTenants()
	}
	w.rereadMirrored()
}

// awaitHealthy returns false if a metadata shard is lost, or the run has failed.
func (w *world) awaitHealthy() bool {
	began := time.Now()
	for wait := 2 * step; !w.failed() && w.result.Stopped != cannotReturn; wait = min(wait+step, time.Minute) {
		w.check()
		trouble := w.trouble()
		switch elapsed := time.Since(began); {
		case trouble == "":
			return true
		case w.shardAtRisk && (w.raised(health.ShardsUnavailable) || w.raised(health.ShardsLost) || w.rolledBack()) && elapsed > time.Minute:
			return false
		case elapsed > recoveryMax:
			w.fail(Recovery, "%v after the last fault, %s", recoveryMax, trouble)
		case wait == time.Minute:
			w.hurry(eventPace) // raft counts some waits in ticks
		}
		if time.Since(began) > time.Minute {
			w.endWaitForDisks()
		}
		w.operate()
		w.pass(wait)
	}
	return false
}

func (w *world) raised(code string) bool {
	return slices.ContainsFunc(w.status.Codes, func(c health.Code) bool { return c.Code == code })
}

// trouble says what keeps the cluster from being healthy.
func (w *world) trouble() string {
	var codes []string
	for _, c := range w.status.Codes {
		accepted := w.shape.Hardware != Hardware{} && (c.Code == health.HostsShareMachine || c.Code == health.DisksShareDrive)
		if !c.Note && c.Code != health.BackupOld && !accepted { // the simulated operator takes few backups
			codes = append(codes, c.Code+": "+c.Summary)
		}
	}
	if w.status.Verdict != health.Healthy || len(codes) > 0 {
		st := &w.status
		return fmt.Sprintf("status says %q (%d pieces to repair, %d hosts checking, %v comparing, moves %+v, data check pending %t, error %q) %s",
			st.Verdict, st.RepairPieces, st.HostsChecking, st.HostsComparing, st.Moves, st.CheckPending, st.CheckError, strings.Join(codes, " "))
	}
	if w.operator.Map().Settings.MovesPaused {
		return "moves are paused"
	}
	if !w.operator.Map().Restore.Created.IsZero() {
		return "pieces without a row are kept"
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		if h.exists() && h.serving == nil {
			return h.name + " does not serve"
		}
	}
	for s, h := range w.eachStripe((*disk).serves) {
		if h.pieces() < s.Code.Pieces() {
			return fmt.Sprintf("stripe %v of %v is on %v", s.ID, s.of, h)
		}
	}
	if _, spare := w.metadata(w.operator.Map(), (*host).runs); spare < 0 {
		return "a metadata shard has no majority"
	}
	return ""
}

// operate applies the remedies that the manual gives for the health codes.
func (w *world) operate() {
	if w.operator.Map().Settings.MovesPaused {
		_, _ = w.operator.PauseMoves(w.ctx, false) // the next round tries again
	}
	w.cancelDrains()
	w.declareLost(slices.DeleteFunc(slices.Clone(w.hosts), (*host).exists), true)
	w.removeDead()
	if w.raised(health.ReplicasLost) && w.raised(health.ReplicasNoHost) {
		w.restartDamaged()
	} else {
		w.restartAsAdvised()
	}
	if w.raised(health.DiskLostData) && w.status.Verdict == health.Healthy {
		w.reopenSetBack()
	}
	if w.raised(health.DiskUnused) || w.raised(health.LayoutBroken) {
		w.spread()
	}
	if w.raised(health.Full) || w.raised(health.NearFull) || w.raised(health.DiskFull) || w.raised(health.GroupsNoDisk) || w.raised(health.MovesStalled) || w.raised(health.JournalBehind) {
		w.enlarge()
	}
	if len(w.status.UnreadableObjects) > 0 {
		_ = w.checkRows() // before the evidence is deleted; it is repeated when the cluster is healthy
	}
	if w.raised(health.RecoveryUnfinished) {
		w.recoverShards()
	}
	w.deleteLost()
	w.repairMirrored()
	if kept := w.operator.Map().Restore; !kept.Created.IsZero() && w.status.Verdict == health.Healthy {
		_ = w.operator.Release(w.ctx, kept.Backup) // the next round tries again
	}
}

// endWaitForDisks runs `ashlar shard accept-rollback` for the shards that wait for a checkpoint on
// destroyed disks. Their rows are current, so the model forgets nothing.
func (w *world) endWaitForDisks() {
	if w.shardAtRisk || !w.raised(health.ShardsUnavailable) {
		return
	}
	shards, _ := w.operator.Shards(w.ctx) // the next round tries again
	for _, sh := range shards {
		w.mu.Lock()
		destroyed := w.checkpointIsDestroyed(sh.Shard)
		w.mu.Unlock()
		if sh.Comparing != "" && destroyed {
			w.note("ashlar shard accept-rollback %d: %v", sh.Shard, cmp.Or[any](w.operator.AcceptRollback(w.ctx, sh.Shard), "done"))
		}
	}
}

// checkpointIsDestroyed reports whether a stripe of a shard's checkpoints was lost, because its disks
// died or went back. The caller holds mu.
func (w *world) checkpointIsDestroyed(shard ashlar.ShardID) bool {
	has := func(d *disk, key segment.Key) bool { return d.exists() && d.pieces[key] != nil }
	for _, j := range w.model.journal {
		if j.Shard == shard && j.Kind == journal.Checkpoint && !j.deleted && w.countPieces(j.Stripe, has) == 0 {
			return true
		}
	}
	return false
}

// enlarge gives all disks the space that they lack.
func (w *world) enlarge() {
	w.change(func() {
		if slices.ContainsFunc(w.disks, func(d *disk) bool { return d.exists() && 2*d.used > w.diskBytes }) {
			w.diskBytes *= 2
			w.noteLocked("the disks are enlarged")
		}
	})
}

// deleteLost deletes the lost objects that the status names. The others keep the cluster from
// becoming healthy.
func (w *world) deleteLost() {
	for _, name := range w.status.UnreadableObjects {
		key := strings.TrimPrefix(name, bucket+"/")
		w.mu.Lock()
		_, lost := w.readable()
		for _, o := range w.model.objects {
			if !o.live() && len(o.contents) > 1 {
				lost = append(lost, o)
			}
		}
		w.mu.Unlock()
		for _, o := range lost {
			if o.key == key && w.get(o) != nil && w.delete(o) == nil {
				w.note("%v is lost, and deleted", o)
				w.result.Counts.Lost++
			}
		}
		_ = w.deleteUnacknowledged(key) // the next round tries again
		_ = w.abortUploads(func(k string) bool { return k == key })
	}
}

// deleteUnacknowledged deletes the versions that a failed PUT has left.
func (w *world) deleteUnacknowledged(prefix string) error {
	if !w.shape.Versioned {
		return nil
	}
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	page, err := w.s3.ListVersions(ctx, store.VersionsRequest{Bucket: bucket, Prefix: prefix, Max: store.ListMax})
	for _, v := range page.Objects {
		if !slices.ContainsFunc(w.model.objects, func(o *object) bool { return o.version == v.Version }) {
			_, failed := w.s3.DeleteObject(ctx, bucket, v.Key, v.Version, account, store.Conditions{})
			err = errors.Join(err, failed)
		}
	}
	return err
}

// resolveDoubts reads and deletes the objects whose last request had no clear outcome.
func (w *world) resolveDoubts() {
	w.clients.Wait()
	w.insist(Recovery, "listing the versions", func() error { return w.deleteUnacknowledged("") })
	for _, o := range w.model.objects {
		if len(o.contents) > 1 {
			w.insist(Readable, "GET "+o.String(), func() error { return w.get(o) })
			w.insist(Recovery, "DELETE "+o.String(), func() error { return w.delete(o) })
		}
	}
}

// awaitCleanDisks lets days pass until the disks hold the live pieces, once each, and nothing else.
func (w *world) awaitCleanDisks() {
	for n, nap := 0, 16*time.Minute; !w.failed(); n, nap = n+1, napMax {
		garbage := w.garbage()
		if garbage == "" && n > 0 {
			return
		}
		// Orphans wait for a host that is out. It may have been too early to remove it until the cluster was healthy.
		if n > garbageNaps && w.removeDead() != "" {
			w.note("the dead hosts are removed")
			w.pass(afterNap)
			n = 0
		}
		if n > garbageNaps {
			w.fail(Recovery, "days after the last fault, %s", garbage)
			return
		}
		w.nap(nap)
		w.pass(afterNap + 100*w.shape.DiskDelay + 10*w.shape.MoveDelay)
	}
}

func (w *world) garbage() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := map[segment.Key]*disk{}
	for _, d := range w.disks {
		for key, r := range d.pieces {
			switch other := seen[key]; {
			case !d.serves(), w.setbacks.stranded(w.ownerOf(r)):
			case w.model.stripes[key.Stripe] == nil && !key.Stripe.IsJournal():
				return fmt.Sprintf("%s has piece %v of %s, which no version refers to", d.name, key, w.ownerOf(r).Key)
			case other != nil:
				return fmt.Sprintf("%s and %s both have piece %v", d.name, other.name, key)
			default:
				seen[key] = d
			}
		}
	}
	return ""
}

// stayUnavailable gives the garbage collection days to free what a lost shard refers to.
func (w *world) stayUnavailable() {
	if w.failed() {
		return
	}
	w.note("a metadata shard is lost")
	w.result.Counts.ShardsLost++
	for range (62*time.Hour + napMax) / napMax {
		if w.failed() {
			return
		}
		w.nap(napMax)
		w.pass(afterNap)
	}
	w.checkReads(len(w.model.objects))
	w.clients.Wait()
}

// createBucketOfClients creates the bucket unless it exists, and gives it its settings.
func (w *world) createBucketOfClients() error {
	err := w.s3.CreateBucket(w.ctx, account, bucket, "")
	if err != nil && !ashlar.Is(err, ashlar.Exists) {
		return err
	}
	if w.shape.Versioned {
		if err := w.s3.SetVersioning(w.ctx, bucket, store.VersioningEnabled); err != nil {
			return err
		}
	}
	if err := w.configureBucket(); err != nil {
		return err
	}
	if err := w.s3.SetBucketAck(w.ctx, bucket, w.shape.Ack); err != nil {
		return err
	}
	b, err := w.s3.HeadBucket(w.ctx, bucket)
	if err == nil {
		w.change(func() { w.noteBucket(b.ID) })
	}
	return err
}

// populate waits for the cluster to form, and writes the first objects.
func (w *world) populate() {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	if _, err := w.operator.Wait(ctx, (*topology.Map).Formed); err != nil {
		w.fail(Recovery, "the cluster does not form: %v", err)
		return
	}
	if w.shape.HiddenNames {
		w.awaitHiddenNames()
	}
	if w.shape.EmptyRanges {
		w.insist(Recovery, "creating empty ranges", w.createEmptyRanges)
	}
	w.insist(Recovery, "creating the bucket", w.createBucketOfClients)
	if w.shape.Compression.AtFirst {
		w.insist(Recovery, "switching compression on", func() error { return w.setCompression(true) })
	}
	w.startAdministration()
	w.configured = time.Now()
	for range w.shape.Objects {
		r := w.fork()
		w.clients.Go(func() { w.put(r, nil) })
	}
	w.administer(2, 0)
	if w.shape.LongUploads {
		w.startUpload(w.gateways[0], w.fork())
	}
	w.clients.Wait()
	w.readFeed()
	if w.shape.Events {
		w.clients.Go(w.sendEvents)
	}
	w.clients.Wait()
	if w.shape.Paused {
		w.insist(Recovery, "pausing moves", func() error { _, err := w.operator.PauseMoves(w.ctx, true); return err })
	}
	w.disturb()
	w.fullUntil = time.Now().Add(mapPace)
}
