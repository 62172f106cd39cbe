package sitesync

import (
	"context"
	"slices"
	"strings"
	"time"

	"ashlar/placement/topology"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// The model's operator, who knows only what the status says.

// follow does what the status of a site advises. stuck is for how long the pair has not been complete.
func (h *history) follow(s *site, stuck time.Duration) {
	ctx, status := h.t.Context(), s.status()
	advice := status.Problem + strings.Join(status.NotReady, "\n")
	says := func(text string) bool { return strings.Contains(advice, text) }
	if status.Role == primary {
		h.replaceUnreadable(s, stuck)
		if s.setup.get().reportsFull { // `ashlar status` advises it
			s.stripes.leave(-1)
		}
	}
	if status.Role != standby {
		return
	}
	if says("`ashlar site promote") && s.other().status().Role != primary {
		force := says("promote --accept-missing-writes") || h.rand.IntN(8) == 0
		h.release(s)
		waiting, err := s.any().Promote(ctx, force)
		h.note("promote %s, force %t: %q, %v", s.name, force, waiting, err)
		h.separated = true
		return
	}
	if says(`lacks the storage class "FAST"`) {
		s.ensureClass()
	}
	if says(`lacks the SSE-KMS key "hr"`) {
		s.addKMSKey()
	}
	if says(repairAdvice) && (stuck > 30*time.Second || says(damagedProblem)) && h.rand.IntN(4) == 0 {
		h.count("repair", s)
		_ = h.repairFrom(s.other()) // the status advises it again
	}
	if says(unreadableAdvice) && stuck > time.Minute {
		h.count("apply unreadable deletions", s)
		_, _ = s.any().ApplyDeletions(ctx, replication.DeletionFilter{}, true) // the status advises it again
		h.deleteUnreadable(s, func(bucket string) bool { return slices.Contains(status.KeptBuckets, bucket) })
	}
	if says("(FULL): add capacity") {
		h.count("add capacity for readiness", s)
		s.stripes.leave(-1)
	}
	if says(fullProblem) {
		h.freeSpace(s, stuck)
	}
	if says("cannot be given to the primary") && says(errFull.Error()) {
		h.count("add capacity", s.other())
		s.other().stripes.leave(-1)
	}
}

// freeSpace tries the remedies for a full standby, the most expensive one last.
func (h *history) freeSpace(s *site, stuck time.Duration) {
	switch {
	case stuck > time.Minute:
		h.count("add capacity", s)
		s.stripes.leave(-1)
	case stuck > 15*time.Second && len(s.deletions()) > 0:
		h.count("apply deletions", s)
		h.release(s)
		_, _ = s.any().ApplyDeletions(h.t.Context(), replication.DeletionFilter{}, false) // the status advises it again
	}
	s.emptyTrash()
}

func (h *history) repairFrom(s *site) error {
	return s.any().Repair(h.t.Context(), func(replication.SiteLine) error { return nil })
}

// replaceUnreadable follows `ashlar status` at a primary: what is lost must come from another copy.
func (h *history) replaceUnreadable(s *site, stuck time.Duration) {
	if lost, _ := s.unreadable(h.t.Context()); lost != nil && stuck > 30*time.Second && h.repairFrom(s.other()) == nil {
		h.deleteUnreadable(s, func(string) bool { return true })
	}
}

// deleteUnreadable is no removal in the model, so it must hit only what a client had deleted before.
func (h *history) deleteUnreadable(s *site, in func(bucket string) bool) {
	lost, _ := s.unreadable(h.t.Context()) // the caller tries again
	for _, v := range lost {
		if in(v.bucket) {
			_, err := s.any().store.DeleteObject(h.t.Context(), v.bucket, v.key, v.version, "", store.Conditions{})
			h.note("%s deletes the unreadable %v: %v", s.name, v, err)
		}
	}
}

// healthy reports whether no status asks for anything.
func (h *history) healthy() bool {
	return !slices.ContainsFunc(h.sites[:], func(s *site) bool {
		lost, err := s.unreadable(h.t.Context())
		return err != nil || lost != nil || s.status().Problem != ""
	})
}

func (s *site) hasClass() bool {
	return slices.ContainsFunc(s.m.Load().Tables, func(t topology.Table) bool { return t.Class == "FAST" })
}

func (s *site) ensureClass() {
	if !s.hasClass() {
		s.addClass("FAST")
	}
}

func (s *site) addKMSKey() {
	if s.setup.offered().KMSKeys != nil {
		return
	}
	s.halt()
	s.addKeys("kms hr")
	s.setup.change(func(u *setup) { u.offers.KMSKeys = []string{"hr"} })
	s.start()
}

// working returns the requests that succeed at a primary. It removes what it writes.
func (h *history) working(s *site) (requests []string) {
	g := s.any()
	requests = when(s.hasClass(), "use the class FAST") // the gateway checks a class against the map
	for _, c := range h.keys {
		requests = append(requests, when(g.accepts(c.accessKey), "sign as "+c.user)...)
	}
	for _, bucket := range s.buckets() {
		if isKeptCopy(bucket) {
			continue
		}
		for _, o := range s.versions(bucket, "") {
			for _, version := range []string{"", o.Version} {
				content, err := s.get(bucket, o.Key, version)
				requests = append(requests, when(err == nil, strings.Join([]string{"get", bucket, o.Key, version, content}, " "))...)
			}
		}
		for _, e := range []*store.Encryption{{}, {Mode: store.SSES3}, {Mode: store.SSEKMS, KeyID: "shared"}, {Mode: store.SSEKMS, KeyID: "hr"}} {
			requests = append(requests, when(putAndDelete(g.ctx, g, bucket, e) == nil, "put and delete "+bucket+" "+string(e.Mode)+" "+e.KeyID)...)
		}
	}
	return requests
}

func putAndDelete(ctx context.Context, g *gateway, bucket string, e *store.Encryption) error {
	o, err := g.put(ctx, store.PutRequest{Bucket: bucket, Key: "probe", Encryption: e}, strings.Repeat("x", 100))
	if err == nil {
		if o.Version == "" {
			o.Version = store.NullVersion
		}
		_, err = g.store.DeleteObject(ctx, bucket, "probe", o.Version, "", store.Conditions{})
	}
	return err
}

func isKeptCopy(bucket string) bool { return strings.Contains(bucket, "-deleted-") }

// healCapacity is heal with a health status that names a lack of space before a write has failed.
func (h *history) healCapacity() {
	if !h.sites[0].stripes.isLimited() && !h.sites[1].stripes.isLimited() {
		return
	}
	for _, s := range h.sites {
		s.setup.change(func(u *setup) { u.reportsFull = true })
	}
	h.follow(h.inRole(primary), 0)
	time.Sleep(2 * healthEvery)
	h.heal()
}

// finalSwitchOver applies the delayed deletions, and demands that all requests still work.
func (h *history) finalSwitchOver() {
	s := h.inRole(standby)
	st, err := s.any().read(h.t.Context())
	h.must(err)
	time.Sleep(max(time.Until(st.KeepAsked.Add(keepFor)), 3*time.Second)) // also for the caches
	h.checkMarkers(s)
	before := h.working(s.other())
	s.promote(false)
	if failing := without(before, h.working(s)); failing != nil {
		h.t.Errorf("after the promotion of %s, these requests fail: %q", s.name, failing)
	}
}
