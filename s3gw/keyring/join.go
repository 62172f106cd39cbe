package keyring

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

const (
	fileEvery = time.Second
	// The roster is read every hurriedEvery for hurryFor after a new key has appeared.
	rosterEvery  = 5 * time.Second
	hurriedEvery = time.Second
	hurryFor     = time.Minute
	// confirmAfter is how long nothing must hold a key back: a gateway that reconnects to
	// the quorum is missing from the status for a moment.
	confirmAfter = 2 * time.Second
	seenEvery    = time.Hour
)

// Cluster is what a Live needs of the cluster.
type Cluster struct {
	Meta meta.Store
	Maps func() *topology.Map
	// Status lists the gateways that are online. Nil means that there is only this one.
	Status func(context.Context) (health.Status, error)
	// Log discards if nil.
	Log *slog.Logger
}

// Join must be called before requests are served. The returned function follows the file and
// the roster until its context ends.
func (l *Live) Join(c Cluster) (run func(context.Context)) {
	l.known, l.meta = make(chan struct{}), c.Meta
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	return func(ctx context.Context) {
		var wg sync.WaitGroup
		wg.Go(func() { l.followFile(ctx, c.Log) })
		(&member{Live: l, Cluster: c}).followRoster(ctx)
		wg.Wait()
	}
}

func (l *Live) followFile(ctx context.Context, log *slog.Logger) {
	logged := ""
	for ashlar.Sleep(ctx, ashlar.PollPause(ctx, fileEvery)) == nil {
		switch loaded, err := l.reload(false); {
		case loaded:
			logged = ""
			log.Info("the keyring was reloaded", "keys", l.Report().KeyNames)
		case err != nil && err.Error() != logged:
			logged = err.Error()
			log.Error("the keyring was not reloaded", "code", health.SecretFileProblem, "file", l.path, "error", err)
		}
	}
}

// member keeps one gateway's entry in the roster. One goroutine owns it.
type member struct {
	*Live
	Cluster
	digest     string            // of the file at the last round
	changed    time.Time         // when that was new
	asked      time.Time         // when the status was last complete
	unopposed  map[Key]time.Time // since when nothing holds a pending key back
	hasPending bool
	joined     bool
}

func (m *member) followRoster(ctx context.Context) {
	for {
		if cluster := m.Maps(); cluster.Formed() {
			if err := m.round(ctx, len(cluster.Shards)); err != nil {
				m.Log.Debug("the roster of keys was not updated", "error", err)
			}
		}
		every := rosterEvery
		if !m.joined {
			every = hurriedEvery / 10 // writes may be waiting
		} else if len(m.unopposed) > 0 || m.hasPending && time.Since(m.changed) < hurryFor {
			every = hurriedEvery
		}
		if ashlar.SleepUnless(ctx, ashlar.PollPause(ctx, every), m.wake) != nil {
			return
		}
	}
}

// census is what the quorum knows about the gateways.
type census struct {
	online []health.Gateway
	differ bool
	// incomplete says why the list cannot be relied on.
	incomplete string
}

func (m *member) census(ctx context.Context) census {
	switch {
	case m.Status == nil:
		return census{}
	case !m.joined || !m.hasPending && time.Since(m.asked) < seenEvery:
		return census{incomplete: "the other gateways are not known yet"}
	}
	st, err := m.Status(ctx)
	if err != nil || st.AsOf != "" {
		return census{incomplete: "the placement quorum does not respond"}
	}
	if !slices.ContainsFunc(st.Gateways, func(g health.Gateway) bool { return g.Name == m.Self.Name && g.ReportsKeys }) {
		return census{incomplete: "the placement quorum does not list gateway " + m.Self.Name + "; it may run an older version"}
	}
	m.asked = time.Now()
	return census{online: st.Gateways, differ: slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == health.KeyringsDiffer && !c.Note })}
}

// round enters the gateway, accepts the keys that all gateways have, and publishes the result.
func (m *member) round(ctx context.Context, shards int) error {
	m.mu.Lock()
	file := m.mu.file
	m.mu.Unlock()
	if digest := file.digest(); digest != m.digest {
		m.digest, m.changed, m.hasPending = digest, time.Now(), true
	}
	c, waiting := m.census(ctx), ""
	var first *Roster
	roster, err := UpdateRoster(ctx, m.Meta, func(r *Roster) error {
		if first = nil; r.Format == 0 {
			first = r
			m.begin(ctx, r, file, shards)
		}
		now := time.Now().UTC().Truncate(time.Second)
		m.enter(r, file, now)
		enterOlder(r, c, now)
		waiting = m.accept(r, file, c)
		m.enter(r, file, now)
		return nil
	})
	if err != nil { // the metadata may be full, and readable all the same
		if roster, _ = ReadRoster(ctx, m.Meta); roster != nil && roster.Format == 0 {
			roster = first
		}
		if roster == nil {
			return err
		}
	}
	m.hasPending = len(file.pending(roster)) > 0
	before := m.Selects(store.SSES3, "")
	m.mu.Lock()
	m.mu.roster, m.mu.online, m.mu.waiting = roster, c.online, waiting
	m.publishLocked()
	m.mu.Unlock()
	if now := m.Selects(store.SSES3, ""); now != before && !m.Self.Vault {
		m.Log.Info("new objects are encrypted with the newest key that all gateways have", "key", now)
	}
	if !m.joined {
		m.joined = true
		close(m.known)
	}
	return err
}

// begin makes the first roster. Gateways that have not entered it yet may lack the last
// sse-s3 key, but not one that stored objects need.
func (m *member) begin(ctx context.Context, r *Roster, file *Ring, shards int) {
	r.Format = rosterFormat
	if len(file.master) > 1 {
		for _, name := range store.SampleKeys(ctx, m.Meta, shards) {
			if k := file.Selected(store.SSES3, name); k != (Key{}) {
				r.Accept(k)
			}
		}
	}
	if i := slices.IndexFunc(file.keys, func(k Key) bool { return k.Kind == KindS3 }); i >= 0 && len(r.Accepted) == 0 {
		r.Accept(file.keys[i])
	}
	for _, k := range file.keys {
		if k.Kind == KindKMS {
			r.Accept(k)
		}
	}
}

// enter updates the gateway's own entry, and drops those that were not renewed.
func (m *member) enter(r *Roster, file *Ring, now time.Time) {
	i := slices.IndexFunc(r.Gateways, func(g Gateway) bool { return g.Name == m.Self.Name && g.Listen == m.Self.Listen && g.Keyring != "" })
	isNew := i < 0
	if isNew {
		i, r.Gateways = len(r.Gateways), append(r.Gateways, m.Self)
	}
	g, was := &r.Gateways[i], r.Gateways[i]
	g.Keyring, g.Vault, r.Keyrings[m.digest] = m.digest, m.Self.Vault, file.keys
	var current, fallback Key
	if sealing := file.limitedTo(r); !g.Vault {
		current, fallback = sealing.Selected(store.SSES3, ""), sealing.Selected(store.SSEKMS, "")
	}
	if g.Current, g.Default = current, fallback; !isNew && (current != was.Current || fallback != was.Default) {
		g.Switched = now
	}
	for _, k := range []Key{current, fallback} {
		if a := r.Find(k); a != nil {
			a.Unused = time.Time{}
		}
	}
	for i, a := range r.Accepted {
		if at, ok := m.named.Load(a.Key); ok && at.(time.Time).After(a.Unused) {
			r.Accepted[i].Unused = time.Time{}
		}
	}
	if now.Sub(g.Seen).Abs() >= seenEvery {
		g.Seen = now
	}
	r.Gateways = slices.DeleteFunc(r.Gateways, func(g Gateway) bool { return now.Sub(g.Seen) > RememberFor })
}

// enterOlder remembers the gateways of version 2, which do not enter themselves, until they
// are upgraded. Version 1 is known only by an address, which an upgrade would not replace.
func enterOlder(r *Roster, c census, now time.Time) {
	if c.incomplete != "" {
		return
	}
	upgraded := map[string]bool{}
	for _, g := range r.Gateways {
		upgraded[g.Name] = upgraded[g.Name] || g.Keyring != ""
	}
	for _, o := range c.online {
		if _, err := netip.ParseAddr(o.Name); o.ReportsKeys || err == nil {
			continue
		}
		upgraded[o.Name] = false
		i := slices.IndexFunc(r.Gateways, func(g Gateway) bool { return g.Name == o.Name && g.Keyring == "" })
		if i < 0 {
			r.Gateways = append(r.Gateways, Gateway{Name: o.Name, Seen: now})
		} else if now.Sub(r.Gateways[i].Seen) >= seenEvery {
			r.Gateways[i].Seen = now
		}
	}
	r.Gateways = slices.DeleteFunc(r.Gateways, func(g Gateway) bool { return g.Keyring == "" && upgraded[g.Name] })
}

// accept accepts the keys that all gateways have, and says what holds the last other one back.
func (m *member) accept(r *Roster, file *Ring, c census) (waiting string) {
	unopposed := map[Key]time.Time{}
	for _, k := range file.pending(r) {
		since, known := m.unopposed[k]
		switch why := c.opposes(r, k); {
		case why != "":
			waiting = why
		case !known:
			unopposed[k] = time.Now()
		default:
			if unopposed[k] = since; time.Since(since) >= confirmAfter {
				r.Accept(k)
			}
		}
	}
	m.unopposed = unopposed
	return waiting
}

// opposes says why some gateway may lack a key, and is empty if all have it.
func (c census) opposes(r *Roster, k Key) string {
	if lacking := r.Lacking(k); len(lacking) > 0 {
		return lacking[0].Lacks(k)
	}
	entries, online := map[string]int{}, map[string]int{}
	for _, g := range r.Gateways {
		entries[g.Name]++
	}
	for _, o := range c.online {
		online[o.Name]++
		if !o.ReportsKeys {
			return Gateway{Name: o.Name}.Lacks(k)
		}
		if n := entries[o.Name]; n == 0 || n < online[o.Name] && c.differ { // two may share a name and an entry
			return fmt.Sprintf("gateway %s has not confirmed that it has %s", o.Name, k)
		}
	}
	return c.incomplete
}
