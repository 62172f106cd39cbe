package sitesync

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

var (
	seeds     = flag.Int("seeds", racetest.Scaled(12, 2), "histories that TestAgainstModel runs")
	firstSeed = flag.Int("first-seed", 1, "the first of them")
)

// TestAgainstModel runs random histories of writes, revocations, partitions, crashes, restores,
// losses of a site and promotions, with full standbys, failed reads, undeletes and commands of the
// primary's root key in between. A seed fixes what clients and the operator do. The order of the
// product's goroutines and the faults of the network vary.
//
// The model knows only what clients were told and could see. It demands:
//
//   - An acknowledged write is lost only with its site, and only if the other did not call itself
//     complete up to it. What a client has deleted returns only as a conflict.
//   - A standby has every write from before the time up to which it says that it is complete.
//   - After a switch-over, the new primary has every write, and the old one accepts none.
//   - A revoked key stops at both sites, and a site that has rejected it never accepts it again.
//   - Two writes to a key that did not see each other are listed as a conflict, and no others.
//   - A standby that is found to have lost content is not complete until it is repaired.
//   - A standby keeps what a client has destroyed for its delay, unless its own operator consents.
//   - A standby rejects version 5 while it keeps an overwritten version in a bucket without versioning.
//   - A complete standby has the notes of bucket replication, and they cause no conflict.
//   - An operator who follows the status makes the pair complete. Each request that then works at the
//     primary works after a promotion.
func TestAgainstModel(t *testing.T) {
	counts := map[string]int{}
	end := *firstSeed + integrationtest.Scaled(t, *seeds, 3)
	for seed := *firstSeed; seed < end; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, _, _ *site) {
				h := &history{world: w, rand: rand.New(rand.NewPCG(uint64(seed), 0)), counts: counts, began: time.Now(), reported: map[string]*replication.Conflict{}, markerSaw: map[string]map[string]string{}}
				defer func() {
					h.slow.Wait()
					if t.Failed() {
						t.Log("\n" + strings.Join(h.story, "\n"))
					}
				}()
				h.run()
			})
		})
	}
	t.Log(counts)
}

// act is something that a site has acknowledged.
type act struct {
	site *site
	at   time.Time
	// lost says that it may be lost, and that the operator was told so.
	lost bool
}

type write struct {
	act
	bucket, key, content string
	conditional          bool
	// saw has the content of the key's versions at that site before, and what their writers saw.
	saw map[string]string
	// removals are the deletions and overwrites that destroyed it.
	removals []*act
}

type credential struct {
	accessKey
	created     act
	revocations []*act
	rejectedAt  map[*site]bool
}

type history struct {
	*world
	rand   *rand.Rand
	counts map[string]int
	began  time.Time
	serial int
	slow   sync.WaitGroup // writes that take seconds

	mu     sync.Mutex // guards what slow writes add
	story  []string
	writes []*write
	acts   []*act

	keys      []*credential
	snapshots map[*site]func()
	takenAt   map[*site]time.Time
	held      map[*site]holding
	// damaged is when a site last lost data. The other loses none until they have been complete again.
	damaged time.Time
	// separated says that both sites may have accepted writes at the same time.
	separated bool
	reported  map[string]*replication.Conflict
	// markerSaw has what a delete marker has superseded, by its version id.
	markerSaw map[string]map[string]string
}

func (h *history) note(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.story = append(h.story, fmt.Sprintf("%10.3f ", time.Since(h.began).Seconds())+fmt.Sprintf(format, args...))
}

func (h *history) count(what string, s *site) {
	h.counts[what]++
	h.note("%s %s", what, s.name)
}

func (h *history) acknowledge(a *act, s *site) *act {
	h.mu.Lock()
	defer h.mu.Unlock()
	*a = act{site: s, at: time.Now()}
	h.acts = append(h.acts, a)
	return a
}

func (h *history) name(prefix string) string {
	h.serial++
	return fmt.Sprintf("%s%03d", prefix, h.serial)
}

func pick[T any](h *history, from ...T) T { return from[h.rand.IntN(len(from))] }

func (h *history) run() {
	h.snapshots, h.takenAt = map[*site]func(){}, map[*site]time.Time{}
	h.held = map[*site]holding{}
	east := h.sites[0]
	h.must(errors.Join(east.createBucket("plain", ""), east.createBucket("versions", store.VersioningEnabled), east.createBucket("switched", store.VersioningSuspended)))
	for range 4 {
		h.client(east)
	}
	h.pair(pick(h, 0, 10*time.Second, time.Hour, time.Hour))
	for _, s := range h.sites { // last night's backup
		h.snapshots[s], h.takenAt[s] = s.snapshot(), time.Now()
	}
	for range 14 {
		h.operator()
		for range h.rand.IntN(8) {
			if s := pick(h, h.sites[:]...); s.up() && (s.status().Role == primary || h.rand.IntN(4) == 0) {
				h.client(s)
			} else if s.other().up() {
				h.client(s.other())
			}
			h.deliver()
			time.Sleep(pick(h, 0, 0, 30*time.Millisecond, 400*time.Millisecond, 1500*time.Millisecond))
		}
		h.strain()
		h.observe()
	}
	h.heal()
	h.healCapacity()
	h.observe()
	h.finalSwitchOver()
	h.heal()                    // a former primary that was once found damaged asks for a repair
	time.Sleep(3 * time.Second) // for the caches
	h.checkOutcome()
	if h.rand.IntN(3) == 0 {
		h.lastAttack()
	}
}

// contents returns the versions of a key at a site: their ids by content.
func (h *history) contents(s *site, bucket, key string) map[string]string {
	all, _ := h.contentsAndMarkers(s, bucket, key)
	return all
}

// contentsAndMarkers also returns the ids of the delete markers that have one.
func (h *history) contentsAndMarkers(s *site, bucket, key string) (all map[string]string, markers []string) {
	all = map[string]string{}
	g := s.any() // another gateway of a standby may still know a renamed bucket by this name
	for _, o := range s.versionsAt(g, bucket, key) {
		if key != "" && o.Key != key {
			continue
		}
		if o.DeleteMarker {
			if o.Version != "null" {
				markers = append(markers, o.Version)
			}
			continue
		}
		content, err := g.content(context.WithValue(h.t.Context(), freedKey{}, s), bucket, o.Key, o.Version)
		if err != nil {
			h.t.Fatalf("%s cannot read %s/%s, version %s: %v", s.name, bucket, o.Key, o.Version, err)
		}
		all[content] = o.Version
	}
	return all, markers
}

// everything returns the buckets of a site by the content of their versions.
func (h *history) everything(s *site) map[string]string {
	synctest.Wait()
	all := map[string]string{}
	for _, bucket := range s.buckets() {
		for content := range h.contents(s, bucket, "") {
			all[content] = bucket
		}
	}
	return all
}

// changeKey runs a request on a key, and notes the versions that it has destroyed.
func (h *history) changeKey(s *site, bucket, key string, request func() error) (saw map[string]string, err error) {
	synctest.Wait()
	saw, markers := h.contentsAndMarkers(s, bucket, key)
	if err := request(); err != nil {
		return nil, err
	}
	left, markersLeft := h.contentsAndMarkers(s, bucket, key)
	for _, w := range h.allWrites() {
		if saw[w.content] != "" && left[w.content] == "" {
			w.removals = append(w.removals, h.acknowledge(&act{}, s))
			h.note("    that destroys %s", w.content)
		}
	}
	// A site that is being filled may have a version or a delete marker before the ones that it has superseded.
	for _, seen := range h.allWrites() {
		if saw[seen.content] != "" {
			maps.Copy(saw, seen.saw)
		}
	}
	for _, id := range markers {
		maps.Copy(saw, h.markerSaw[id])
	}
	for _, id := range markersLeft {
		if !slices.Contains(markers, id) {
			h.markerSaw[id] = saw
		}
	}
	return saw, nil
}

func (h *history) allWrites() []*write {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.writes)
}

func (h *history) wrote(w *write, s *site) {
	h.acknowledge(&w.act, s)
	h.note("%s put %s/%s = %s", s.name, w.bucket, w.key, w.content)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes = append(h.writes, w)
}

func (h *history) write(s *site, bucket, key string, conditional bool) (err error) {
	g, w := s.any(), &write{bucket: bucket, key: key, content: h.name("c"), conditional: conditional}
	req := store.PutRequest{Bucket: bucket, Key: key, Encryption: pick(h, nil, nil, &store.Encryption{Mode: store.SSES3},
		&store.Encryption{Mode: store.SSEKMS}, &store.Encryption{Mode: store.SSEC, CustomerKey: customerKey})}
	if conditional {
		req.Conditions.IfNoneMatch = []string{"*"}
	}
	w.saw, err = h.changeKey(s, bucket, key, func() error {
		_, err := g.put(g.ctx, req, w.content)
		return err
	})
	if err == nil {
		h.wrote(w, s)
	}
	return err
}

// client makes one request.
func (h *history) client(s *site) {
	role := s.status().Role
	if role == none && !h.damaged.IsZero() {
		return // a cluster that was just rebuilt has no clients
	}
	g, key := s.any(), pick(h, "a", "b", "c")
	bucket := pick(h, append(slices.DeleteFunc(s.buckets(), isKeptCopy), "plain", "versions")...)
	var err error
	switch n := h.rand.IntN(100); {
	case n < 40:
		err = h.write(s, bucket, key, false)
	case n < 46:
		w := &write{bucket: pick(h, "plain", "versions"), key: h.name("slow"), content: h.name("c")}
		ctx := context.WithValue(g.ctx, slowKey{}, pick(h, 300*time.Millisecond, 2*time.Second, 4*time.Second))
		h.slow.Go(func() {
			if _, err := g.put(ctx, store.PutRequest{Bucket: w.bucket, Key: w.key}, w.content); err == nil {
				h.wrote(w, s)
			}
		})
		return
	case n < 66:
		version := ""
		if all := s.versions(bucket, key); len(all) > 0 && n < 56 {
			version = pick(h, all...).Version
		}
		h.note("%s deletes %s/%s %s", s.name, bucket, key, version)
		_, err = h.changeKey(s, bucket, key, func() error {
			_, err := g.store.DeleteObject(g.ctx, bucket, key, version, "", store.Conditions{})
			return err
		})
		if role == standby {
			return // there may have been nothing to delete
		}
	case n < 70:
		h.note("%s tags %s/%s", s.name, bucket, key)
		_, err = g.store.SetTags(g.ctx, bucket, key, "", map[string]string{"tag": h.name("t")})
	case n < 73 && role != standby:
		h.note("%s switches versioning", s.name)
		err = g.store.SetVersioning(g.ctx, "switched", pick(h, store.VersioningEnabled, store.VersioningSuspended))
	case n < 77:
		h.note("%s creates the bucket", s.name)
		err = s.createBucket("later", "")
	case n < 80:
		h.note("%s deletes the bucket", s.name)
		h.destroy(s, "later", func(store.Object) bool { return true })
		err = g.store.DeleteBucket(g.ctx, "later")
	case n < 90 || len(h.keys) == 0:
		c := &credential{rejectedAt: map[*site]bool{}}
		if c.accessKey, err = s.createUser(h.name("user")); err == nil {
			h.acknowledge(&c.created, s)
			h.keys = append(h.keys, c)
			h.note("%s creates %s", s.name, c.user)
		}
	default:
		c := pick(h, h.keys...)
		if n < 95 {
			err = g.users.DeleteKey(g.ctx, h.root, c.user, c.id)
		} else {
			err = g.users.SetKey(g.ctx, h.root, c.user, c.id, false)
		}
		if err == nil {
			c.revocations = append(c.revocations, h.acknowledge(&act{}, s))
			h.note("%s revokes %s, deleting: %t", s.name, c.user, n < 95)
		}
	}
	if err == nil && role == standby && s.status().Role == standby {
		h.t.Errorf("the standby %s has accepted a write", s.name)
	}
}

// deliver notes a copy of some version, as bucket replication does at each site that takes itself for the primary.
func (h *history) deliver() {
	s := pick(h, h.sites[:]...)
	if !s.up() {
		return
	}
	st, err := s.any().read(h.t.Context())
	h.must(err)
	if all := s.versions("versions", ""); st.mode() == writegate.Open && len(all) > 0 {
		if s.deliver("versions", pick(h, all...), h.name("copy")) == nil {
			h.count("deliver", s)
		}
	}
}

// operator takes one random action on the sites, or causes one fault.
func (h *history) operator() {
	s := pick(h, h.sites[:]...)
	switch n := h.rand.IntN(100); {
	case !s.up():
		h.count("start", s)
		s.start()
	case n < 14:
		h.cut.Store(!h.cut.Load())
		h.count(fmt.Sprint("cut ", h.cut.Load()), s)
	case n < 20:
		h.lossy.Store(pick[int64](h, 0, 10, 25))
		h.count("lossy", s)
	case n < 26:
		h.count("crash", s)
		s.halt()
	case n < 38:
		h.count("snapshot", s)
		h.snapshots[s], h.takenAt[s] = s.snapshot(), time.Now()
	case n < 58:
		h.damage(s, n < 53)
	case n < 72:
		if s.status().Role != standby {
			s = s.other()
		}
		if !s.up() || s.status().Role != standby {
			return
		}
		// A primary that turns out to be restored hands nothing over. The command says so.
		handsOver := s.other().up() && s.other().status().Role == primary
		if waiting, err := h.promote(s, false); err == nil && waiting == "" && handsOver && s.status().Activity == "" {
			h.count("switch over to", s)
			h.checkComplete(s, time.Now().Add(time.Nanosecond))
		} else {
			h.note("promote %s: %q, %v", s.name, waiting, err)
		}
	case n < 90:
		if s.status().Role != standby {
			s = s.other()
		}
		if !s.up() || s.status().Role != standby {
			return
		}
		cut := h.rand.IntN(4) > 0
		h.cut.Store(cut || s.status().CompleteUpTo.IsZero()) // a standby that is not filled deposes no primary that responds
		h.separated = true
		if _, err := h.promote(s, true); err == nil {
			h.count("force", s)
		}
		h.cut.Store(cut)
		key, bucket := h.name("once"), pick(h, "plain", "versions")
		if s.other().up() && s.other().status().Role == primary {
			_, _ = h.write(s, bucket, key, true), h.write(s.other(), bucket, key, true)
		}
	case n < 94:
		h.count("hours pass", s)
		wasUp := s.other().up()
		s.halt()
		s.other().halt()
		time.Sleep(2 * time.Hour)
		s.start()
		if wasUp {
			s.other().start()
		}
	case n < 97:
		h.loseContent()
	default:
		h.heal()
	}
}

// promote makes one of the operator's choices about delayed deletions.
func (h *history) promote(s *site, force bool) (waiting string, err error) {
	choice := pick(h, replication.DeletionsApply, replication.DeletionsKeep)
	h.note("%s will %s its deletions", s.name, choice)
	h.separated = h.separated || choice == replication.DeletionsKeep
	p := Promotion{Deletions: choice}
	if kept := s.deletions(); choice == replication.DeletionsKeep && kept != nil && h.rand.IntN(2) == 0 {
		d := pick(h, kept...)
		p.Only = replication.DeletionFilter{Buckets: []string{d.Bucket}, Since: d.Deleted}
		h.count("keep only some", s)
	}
	h.release(s)
	if err := s.any().decide(h.t.Context(), p); err != nil {
		return "", err
	}
	return s.any().Promote(h.t.Context(), force)
}

// loseContent destroys the content of a version at the standby, and repairs it.
func (h *history) loseContent() {
	h.heal()
	s := h.sites[0]
	if s.status().Role != standby {
		s = s.other()
	}
	all := slices.DeleteFunc(s.other().versions("versions", ""), func(o store.Object) bool { return o.DeleteMarker })
	if len(all) == 0 {
		return
	}
	o := pick(h, all...)
	h.count("lose content", s)
	s.lose("versions", o.Key, o.Version)
	h.snapshots[s] = nil // its rows refer to that content
	if s.differences(true) == nil || !s.status().CompleteUpTo.IsZero() {
		h.t.Errorf("%s is still complete", s.name)
	}
	h.heal()
}

// damage restores a site to its snapshot, or replaces it with an empty cluster.
func (h *history) damage(s *site, restore bool) {
	if restore && h.snapshots[s] == nil {
		s = s.other()
	}
	if restore && h.snapshots[s] == nil || !s.up() {
		return
	}
	if !s.other().up() || !h.damaged.IsZero() && !h.complete(h.damaged) {
		h.heal()
	}
	h.collectConflicts()
	h.release(s)
	if h.rand.IntN(2) == 0 {
		s.emptyTrash()
	}
	s.halt()
	told, from := s.other().status().CompleteUpTo, time.Time{}
	time.Sleep(10 * time.Second) // no request in flight outlasts a restore
	if !restore {
		h.count("destroy", s)
		s.wipe()
		h.snapshots[s] = nil
	} else {
		h.snapshots[s]()
		if h.rand.IntN(3) > 0 {
			h.count("roll back", s)
		} else {
			h.count("restore", s)
			s.changeMap(func(m *topology.Map) { m.Generation++ })
		}
	}
	if restore {
		from = h.takenAt[s]
	}
	h.note("    to %.3f; the other is complete up to %.3f", from.Sub(h.began).Seconds(), told.Sub(h.began).Seconds())
	h.slow.Wait()
	for _, a := range h.acts {
		a.lost = a.lost || a.site == s && !a.at.Before(told) && !a.at.Before(from)
	}
	for _, c := range h.keys {
		c.rejectedAt[s] = false
	}
	h.damaged, h.separated = time.Now(), true
	h.cut.Store(h.cut.Load() || h.rand.IntN(2) == 0)
	s.start()
	if lost, _ := s.unreadable(h.t.Context()); lost != nil {
		h.count("restored without some content", s)
	}
	if !restore && h.rand.IntN(2) == 0 { // as a container does at its first start
		_ = s.createBucket("plain", "") // it may be the standby already
	}
}

// heal ends all faults, and does what the status asks for until the standby is complete.
func (h *history) heal() {
	h.count("heal", h.sites[0])
	h.cut.Store(false)
	h.lossy.Store(0)
	for _, s := range h.sites {
		if !s.up() {
			s.start()
		}
	}
	h.slow.Wait()
	now := time.Now()
	h.await("the pair has healed", func() bool {
		for _, s := range h.sites {
			h.follow(s, time.Since(now))
		}
		return h.complete(now) && h.healthy()
	})
	h.collectConflicts()
}

func (h *history) collectConflicts() {
	for _, s := range h.sites {
		for _, c := range s.conflicts() {
			if was := h.reported[c.Kind+" "+c.Bucket+"/"+c.Key+c.Name]; was == nil || !was.Conditional {
				h.reported[c.Kind+" "+c.Bucket+"/"+c.Key+c.Name] = c
			}
		}
	}
}

// checkComplete demands that a site has what was acknowledged before a time.
func (h *history) checkComplete(s *site, before time.Time) {
	has := h.everything(s)
	for _, w := range h.allWrites() {
		// What was written to a bucket that the other site has deleted stays at its own.
		if w.at.Before(before) && !w.lost && w.removals == nil && has[w.content] == "" && w.bucket != "later" {
			h.t.Errorf("%s is complete up to %.3f, but lacks %s", s.name, before.Sub(h.began).Seconds(), w.content)
		}
	}
}

// firm returns the earliest acknowledgement among the acts that cannot be lost. ok is false if there is none.
func firm(acts []*act) (at time.Time, ok bool) {
	if i := slices.IndexFunc(acts, func(a *act) bool { return !a.lost }); i >= 0 {
		return acts[i].at, true
	}
	return at, false
}

func (h *history) observe() {
	for _, s := range h.sites {
		if !s.up() {
			continue
		}
		status := s.status()
		h.checkProtection(s, status)
		if status.Role == standby {
			h.checkComplete(s, status.CompleteUpTo)
		}
		for _, c := range h.keys {
			at, revoked := firm(c.revocations)
			accepts := func(g *gateway) bool { return g.accepts(c.accessKey) }
			remembers := func(g *gateway) bool {
				_, err := g.users.Lookup(g.ctx, c.id, "")
				return err == nil
			}
			works := slices.ContainsFunc(*s.gateways.Load(), accepts)
			cached := time.Since(status.CompleteUpTo) < 2*time.Second || time.Since(at) < 2*time.Second
			// A merge gives the primary an old time of completeness, and the revocation just before.
			if revoked && works && !c.rejectedAt[s] && status.Role == primary && at.Before(status.CompleteUpTo) && !cached {
				time.Sleep(directory.CacheFor)
				works = slices.ContainsFunc(*s.gateways.Load(), accepts)
			}
			switch {
			case !revoked:
			case works && (c.rejectedAt[s] || at.Before(status.CompleteUpTo) && !cached):
				h.t.Errorf("%s accepts the revoked key of %s", s.name, c.user)
			case time.Since(at) < directory.CacheFor && slices.ContainsFunc(*s.gateways.Load(), remembers):
				// A site that is changing its role rejects all users, which says nothing about its caches.
			case !works && slices.ContainsFunc(c.revocations, func(a *act) bool { return a.site == s && a.at.After(h.damaged) }):
				c.rejectedAt[s] = true
			}
		}
	}
}

func (h *history) checkOutcome() {
	h.collectConflicts()
	h.agree()
	h.agreeOnNotes("versions")
	first, second := h.sites[0], h.sites[1]
	if first.status().Role != primary {
		first, second = second, first
	}
	has, standbyHas := h.everything(first), h.everything(second)
	about := func(w *write, kinds ...string) *replication.Conflict {
		for _, kind := range kinds {
			if c := h.reported[kind+" "+w.bucket+"/"+w.key]; c != nil {
				return c
			}
		}
		return nil
	}
	for i, w := range h.writes {
		_, removed := firm(w.removals)
		switch at := has[w.content]; {
		case w.removals == nil && !w.lost && at != w.bucket:
			// It is in the copy of a deleted bucket, which belongs to one site and goes with that.
			if w.bucket != "later" || h.reported["bucket later/"] == nil || !isKeptCopy(at) && !isKeptCopy(standbyHas[w.content]) && !h.damaged.After(w.at) {
				h.t.Errorf("%s is lost", w.content)
			}
		case removed && at == w.bucket && about(w, replication.ConflictWrite, replication.ConflictDeletion) == nil && h.reported["bucket "+w.bucket+"/"] == nil:
			h.t.Errorf("%s was deleted and is back, without a conflict", w.content)
		case at == w.bucket && standbyHas[w.content] != at:
			h.t.Errorf("the standby lacks %s", w.content)
		}
		for _, v := range h.writes[:i] {
			if v.bucket != w.bucket || v.key != w.key || has[v.content] != w.bucket || has[w.content] != w.bucket || w.saw[v.content] != "" || v.removals != nil || w.removals != nil {
				continue
			}
			h.counts["concurrent writes"]++
			if c := about(w, replication.ConflictWrite); c == nil || v.conditional && w.conditional && !c.Conditional {
				h.t.Errorf("%s and %s did not see each other, and the conflict is %+v", v.content, w.content, c)
			}
		}
	}
	for _, c := range h.keys {
		_, revoked := firm(c.revocations)
		dropped := h.reported[`identity /user "`+c.user+`" of account root`] != nil || h.reported[`identity /access key "`+c.id+`"`] != nil
		for _, s := range h.sites {
			switch works := s.any().accepts(c.accessKey); {
			case works && revoked:
				h.t.Errorf("%s accepts the revoked key of %s", s.name, c.user)
			case !works && c.revocations == nil && !c.created.lost && !dropped:
				h.t.Errorf("%s rejects the key of %s", s.name, c.user)
			}
		}
	}
	if !h.separated && len(h.reported) > 0 {
		h.t.Errorf("conflicts without a cause: %v", h.reported)
	}
	h.counts["writes"] += len(h.writes)
	h.counts["conflicts"] += len(h.reported)
}
