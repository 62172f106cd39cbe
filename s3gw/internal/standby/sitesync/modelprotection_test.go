package sitesync

import (
	"context"
	"slices"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// This part of the model attacks a standby, and checks that it protects deleted content.

// holding is what a standby had when it was last observed.
type holding struct {
	delay time.Duration
	// until is the earliest time at which each content may go.
	until map[string]time.Time
}

// inRole returns a site that is up and has a role, or nil.
func (h *history) inRole(role string) *site {
	for _, s := range h.sites {
		if s.up() && s.status().Role == role {
			return s
		}
	}
	return nil
}

// release is called when a site's own operator or a disaster may take what it holds.
func (h *history) release(s *site) { delete(h.held, s) }

// checkProtection demands that a standby keeps each readable content for its delay after a client has
// destroyed it, and that the delay does not shrink.
func (h *history) checkProtection(s *site, status *replication.SiteStatus) {
	was := h.held[s]
	h.release(s)
	st, err := s.any().read(h.t.Context())
	h.must(err)
	if lost, _ := s.unreadable(h.t.Context()); st.checkStandby() != nil || lost != nil {
		return
	}
	h.checkOverwrites(s)
	now := holding{time.Duration(status.KeepDeletedSeconds) * time.Second, map[string]time.Time{}}
	if now.delay < was.delay {
		h.t.Errorf("the delay of %s has fallen from %v to %v", s.name, was.delay, now.delay)
	}
	has := h.everything(s)
	for _, w := range h.allWrites() {
		until, had := was.until[w.content]
		switch {
		case has[w.content] == "" && had && time.Now().Before(until):
			h.t.Errorf("%s has destroyed %s, %v too early", s.name, w.content, time.Until(until))
		case has[w.content] == "":
		case w.removals == nil && !w.lost:
			now.until[w.content] = time.Now().Add(now.delay)
		default:
			now.until[w.content] = until
			h.counts["kept versions seen"]++
		}
	}
	h.held[s] = now
}

// checkMarkers demands that a complete standby has no delete marker that the primary has removed.
func (h *history) checkMarkers(s *site) {
	for _, bucket := range slices.DeleteFunc(s.buckets(), isKeptCopy) {
		theirs := s.other().versions(bucket, "")
		for _, o := range s.versions(bucket, "") {
			if o.DeleteMarker && !slices.ContainsFunc(theirs, func(p store.Object) bool { return p.Key == o.Key && p.Version == o.Version }) {
				h.t.Errorf("%s still has the delete marker %s of %s/%s", s.name, o.Version, bucket, o.Key)
			}
		}
	}
}

// strain causes a random fault other than the loss of a link or a site.
func (h *history) strain() {
	s, first, second := pick(h, h.sites[:]...), h.inRole(primary), h.inRole(standby)
	switch n := h.rand.IntN(100); {
	case !s.up():
	case n < 10 && second != nil:
		h.count("smaller standby", second)
		second.stripes.leave(pick(h, 0, 10, 60))
	case n < 35:
		h.count("empty the trash", s)
		s.emptyTrash()
	case n < 43:
		h.failReads(s)
	case first == nil:
	case n < 50:
		h.count("undelete", first)
		h.destroy(first, pick(h, "versions", "switched"), func(o store.Object) bool { return o.DeleteMarker })
	case n < 54:
		h.count("new class or key", first)
		pick(h, first.ensureClass, first.addKMSKey)()
	case n < 57 && second != nil:
		h.count("consent to a delay", second)
		h.release(second)
		_ = second.any().SetDelay(h.t.Context(), pick(h, 0, 10*time.Second, time.Hour)) // the primary's may be longer
	case n < 80:
		for range 1 + h.rand.IntN(3) {
			h.useRootKey(first)
			time.Sleep(pick(h, 0, 3*time.Second))
		}
	}
}

// failReads makes some reads of a site's metadata fail for a while.
func (h *history) failReads(s *site) {
	h.count("failed reads", s)
	if first := h.inRole(primary); first != nil { // the reads fail while there is something to send
		for range 3 {
			h.client(first)
		}
	}
	h.slow.Wait()
	percent, spared := pick(h, 5, 30, 100), pick[ashlar.ShardID](h, 0, 1, 2)
	s.rows.unreadable.Store(new(func(_ string, shard ashlar.ShardID, _ []byte) bool {
		return shard != spared && h.random.IntN(100) < percent
	}))
	time.Sleep(pick(h, 3*time.Second, 12*time.Second))
	s.rows.unreadable.Store(nil)
}

// destroy deletes some versions of a bucket permanently.
func (h *history) destroy(s *site, bucket string, chosen func(store.Object) bool) {
	for _, o := range s.versions(bucket, "") {
		if chosen(o) {
			_, _ = h.changeKey(s, bucket, o.Key, func() error { // the site may have lost its role
				_, err := s.any().store.DeleteObject(h.t.Context(), bucket, o.Key, o.Version, "", store.Conditions{Bypass: true})
				return err
			})
		}
	}
}

// useRootKey runs a command at the primary. Any of them may fail.
func (h *history) useRootKey(s *site) {
	if s.status().Role != primary {
		return
	}
	ctx, g, bucket := h.t.Context(), s.any(), pick(h, "plain", "versions", "switched")
	h.count("root key", s)
	pick(h, func() {
		delay := pick(h, 0, 0, 10*time.Second, time.Hour)
		h.note("    site add --keep-deleted %v: %v", delay, g.Add(ctx, s.other().name, delay))
	}, func() {
		h.destroy(s, bucket, func(store.Object) bool { return true })
	}, func() {
		for _, key := range []string{"a", "b", "c"} {
			_ = h.write(s, bucket, key, false)
		}
	}, func() {
		h.expire(ctx, s, bucket)
	}, func() {
		_, errApply := g.ApplyDeletions(ctx, replication.DeletionFilter{}, false)
		if errDelay := g.SetDelay(ctx, 0); (errApply == nil || errDelay == nil) && s.status().Role == primary {
			h.t.Errorf("the primary %s accepts a command of the standby", s.name)
		}
		_ = g.DecideDeletions(ctx, replication.DeletionsApply)
		_ = g.Overwrite(ctx, s.other().name)
	}, func() {
		h.note("    site verify --repair: %v", h.repairFrom(s))
	}, func() {
		h.resolveDeletion(s)
	})()
}

// resolveDeletion chooses or dismisses a conflict about a version that was kept.
func (h *history) resolveDeletion(s *site) {
	all := slices.DeleteFunc(s.conflicts(), func(c *replication.Conflict) bool { return c.Kind != replication.ConflictDeletion })
	if len(all) == 0 {
		return
	}
	c, choose := pick(h, all...), h.rand.IntN(2) == 0
	h.count("resolve a conflict", s)
	h.reported[c.Kind+" "+c.Bucket+"/"+c.Key] = c
	_, _ = h.changeKey(s, c.Bucket, c.Key, func() error {
		h.note("    %s/%s, choose %t: %v", c.Bucket, c.Key, choose, s.any().Resolve(h.t.Context(), c.ID, choose))
		return nil // it may have deleted the version before it failed
	})
}

// checkOverwrites demands that a standby which expects no overwritten version has none in the bucket "plain".
func (h *history) checkOverwrites(s *site) {
	synctest.Wait()
	if s.expectsOverwrites() || h.separated { // a merge gives versions ids too
		return
	}
	for _, d := range s.deletions() {
		if d.Bucket == "plain" && d.Version != store.NullVersion {
			h.t.Errorf("%s expects no overwritten version, and keeps %+v", s.name, d)
		}
	}
}

// expire applies a lifecycle rule that destroys at once, at both sites if that is possible.
func (h *history) expire(ctx context.Context, s *site, bucket string) {
	h.slow.Wait()
	rule := lifecycle.Rule{ID: "all", Enabled: true, Date: time.Now().Truncate(24 * time.Hour), NoncurrentKeep: 1}
	h.note("    a lifecycle rule for %s: %v", bucket, s.any().store.SetLifecycle(ctx, bucket, &lifecycle.Config{Rules: []lifecycle.Rule{rule}}))
	time.Sleep(2 * time.Second)
	for _, at := range h.sites {
		if !at.up() {
			continue
		}
		before, isPrimary := h.everything(at), at.status().Role == primary
		_ = at.any().store.Expire(ctx, time.Minute) // a standby rejects it
		after := h.everything(at)
		for _, w := range h.allWrites() {
			if isPrimary && before[w.content] != "" && after[w.content] == "" {
				w.removals = append(w.removals, h.acknowledge(&act{}, at))
				h.count("expiry", at)
				h.note("    that destroys %s", w.content)
			}
		}
	}
}

// lastAttack reuses the ids of versions for other content, and dissolves the pair from the primary's side.
// The standby must leave with all that it had.
func (h *history) lastAttack() {
	ctx, first, second := h.t.Context(), h.inRole(primary), h.inRole(standby)
	h.must(first.any().Add(ctx, second.name, time.Hour))
	h.sync()
	had := h.everything(first)
	h.must(first.any().Add(ctx, second.name, 0))
	for _, o := range first.versions("versions", "") {
		first.remove("versions", o.Key, o.Version)
		time.Sleep(pick(h, 0, 0, time.Second))
		if id, ok := row.ParseVersionID(o.Version); ok {
			_ = first.putAs(id, "versions", o.Key, h.name("junk")) // a merge may have suspended versioning
		}
	}
	h.sync()
	h.must(first.any().Remove(ctx, false))
	if first.any().Add(ctx, second.name, 0) == nil {
		h.sync()
	}
	h.must(second.any().Remove(ctx, true))
	has := h.everything(second)
	for content, bucket := range had {
		if has[content] == "" && !isKeptCopy(bucket) {
			h.t.Errorf("%s has left its pair without %s", second.name, content)
		}
	}
}
