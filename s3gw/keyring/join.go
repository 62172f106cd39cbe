package keyring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	// sampleEvery is how often rows are sampled again while all shards respond and that settles
	// nothing, and remindEvery how often a mismatch is logged again.
	sampleEvery = time.Minute
	remindEvery = time.Minute
	// movedFor is how long a gateway with a new address waits for its previous process to end.
	movedFor = 10 * time.Minute
)

// Cluster is what a Live needs of the cluster.
type Cluster struct {
	Meta meta.Store
	Maps func() *topology.Map
	// Status lists the gateways that are online. Nil means that there is only this one.
	Status func(context.Context) (health.Status, error)
	// Secrets returns some of the sealed secrets of identities. It may be nil.
	Secrets func(context.Context, meta.Store) ([]store.SealedKey, error)
	// SetDiskKeys is that of the placement client. Nil keeps no keys on the data disks.
	SetDiskKeys func(context.Context, topology.DiskKeys) error
	// Log discards if nil.
	Log *slog.Logger
}

// fenced returns the metadata for calls that fail after the next recovery, because that may give a changed
// roster the version that was read.
func (c *Cluster) fenced() meta.Store {
	if c.Maps == nil || c.Maps() == nil {
		return c.Meta
	}
	return meta.Bind(c.Meta, meta.Options{Generation: new(c.Maps().Generation)})
}

// Join must be called before requests are served. The returned function follows the file and
// the roster until its context ends.
func (l *Live) Join(c Cluster) (run func(context.Context)) {
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	l.cluster = &c
	return func(ctx context.Context) {
		var wg sync.WaitGroup
		wg.Go(func() { l.followFile(ctx, c.Log) })
		if c.SetDiskKeys != nil {
			wg.Go(func() { (&diskKeeper{Live: l, Cluster: c}).run(ctx) })
		}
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
	entered    time.Time // when the gateway added its entry, or restarted before it dropped the previous one

	// needed are the keys that the roster demanded when the gateway last had them all.
	needed     []Key
	sample     sample
	settled    bool // the sample has confirmed the roster, and is not tried again
	unproven   bool // the roster may lack a key that a silent shard needs
	notInVault []Key
	reminded   time.Time
}

func (m *member) followRoster(ctx context.Context) {
	for {
		if cluster := m.Maps(); cluster.Formed() {
			if err := m.round(ctx, cluster); err != nil {
				m.Log.Debug("the roster of keys was not updated", "error", err)
			}
		}
		every := rosterEvery
		if m.outdated(m.view.Load()) {
			every = hurriedEvery / 10 // writes may be waiting
		} else if !m.joined || m.Mismatched() || len(m.unopposed) > 0 || m.hasPending && time.Since(m.changed) < hurryFor {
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

func (c census) mayBeOnline(name string) bool {
	return c.incomplete != "" || c.count(name) > 0
}

func (c census) count(name string) (n int) {
	for _, o := range c.online {
		if o.Name == name {
			n++
		}
	}
	return n
}

func (m *member) census(ctx context.Context) census {
	switch {
	case m.Status == nil:
		return census{}
	case !m.joined || !m.hasPending && !m.mayHaveMoved() && time.Since(m.asked) < seenEvery:
		return census{incomplete: "the other gateways are not known yet"}
	}
	st, err := m.Status(ctx)
	if err != nil || st.AsOf != "" {
		return census{incomplete: "the placement quorum does not respond"}
	}
	if !slices.ContainsFunc(st.Gateways, func(g health.Gateway) bool { return g.Name == m.Self.Name && g.ReportsKeys }) {
		return census{incomplete: "the placement quorum does not list gateway " + m.Self.Name}
	}
	m.asked = time.Now()
	return census{online: st.Gateways, differ: slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == health.KeyringsDiffer && !c.Note })}
}

// round compares the gateway's keys with the roster. If it has them all, it enters the gateway and
// accepts the keys that all gateways have. It publishes the result.
func (m *member) round(ctx context.Context, cluster *topology.Map) error {
	m.mu.Lock()
	file := m.mu.file
	m.mu.Unlock()
	if digest := file.digest(); digest != m.digest {
		m.digest, m.changed, m.hasPending = digest, time.Now(), true
	}
	c, waiting := m.census(ctx), ""
	found, compared := comparison{generation: cluster.Generation}, false
	var sought []Key
	roster, err := UpdateRoster(ctx, m.fenced(), func(r *Roster) error {
		m.noteKnown(r, file)
		err := m.compare(ctx, r, file, cluster)
		found.mismatch = nil
		if errors.As(err, &found.mismatch) || err != nil {
			compared = found.mismatch != nil
			return err
		}
		compared = true
		now := time.Now().UTC().Truncate(time.Second)
		m.enter(r, file, now)
		m.dropPreviousEntry(r, c)
		dropOlder(r)
		sought = m.seekUnopened(r)
		waiting = m.accept(r, file, c)
		m.enter(r, file, now)
		return nil
	})
	if err == nil {
		m.joined, m.settled, m.needed = true, m.sample.complete, roster.Missing(&Ring{})
		for _, k := range sought {
			m.unopened.Delete(k)
		}
	} else if !compared {
		return err
	} else { // the metadata may be full, and readable all the same
		if roster, _ = ReadRoster(ctx, m.Meta); roster == nil {
			return err
		}
		if found.mismatch == nil { // another gateway may have written first
			errors.As(m.mismatch(file, roster.Missing(file)), &found.mismatch)
		}
	}
	found.roster, found.sample, found.unproven = roster, m.sample, m.unproven
	m.hasPending = len(file.pending(roster)) > 0
	before := m.view.Load()
	m.mu.Lock()
	m.mu.comparison, m.mu.census, m.mu.waiting = found, c, waiting
	m.publishLocked()
	m.mu.Unlock()
	m.logChange(before, m.view.Load())
	if before.roster == nil {
		nudge(m.disks.wake)
	}
	return err
}

func (m *member) logChange(before, now *view) {
	switch {
	case now.mismatch != nil:
		if before.mismatch == nil || *before.mismatch != *now.mismatch || time.Since(m.reminded) >= remindEvery {
			m.reminded = time.Now()
			m.Log.Error("the gateway is not ready and rejects writes: "+now.mismatch.why, "code", health.KeyringMismatch, "file", m.path, "remedy", remedy)
		}
	case before.mismatch != nil:
		m.Log.Info("the gateway has the cluster's encryption keys now")
	case now.ring.current != before.ring.current && !m.Self.Vault:
		m.Log.Info("new objects are encrypted with the newest key that all gateways have", "key", now.ring.current)
	}
}

// compare returns a *mismatchError if the gateway lacks a key that the cluster uses. Otherwise it
// adds to the roster what that has missed, because it is new or has gone back in time.
func (m *member) compare(ctx context.Context, r *Roster, file *Ring, cluster *topology.Map) error {
	isNew := len(r.Gateways) == 0 && !r.needsAny()
	vaultUnknown := len(r.VaultKeys) == 0 && (m.Vault != nil || slices.ContainsFunc(r.Gateways, func(g Gateway) bool { return g.Vault }))
	var opening, missing []Key
	if m.sample.generation != cluster.Generation {
		m.sample, m.settled = sample{keys: m.sample.keys, generation: cluster.Generation}, false // see withEarlier
	}
	unconfirmed := isNew || r.Generation != cluster.Generation
	if !m.settled && (unconfirmed || vaultUnknown) {
		every := sampleEvery
		if unconfirmed && !m.sample.complete { // the gateway may be ready only because a shard is silent
			every = rosterEvery
		}
		if time.Since(m.sample.taken) >= every || isNew && !m.sample.complete {
			m.takeSample(ctx, len(cluster.Shards))
		}
		if unconfirmed {
			opening, missing = m.sample.try(ctx, r, file)
		}
	}
	m.unproven = unconfirmed && !m.sample.complete
	if err := m.mismatch(file, slices.Concat(r.Missing(file), missing, m.missingInVault(ctx, r))); err != nil {
		return err
	}
	if isNew && !m.sample.complete && len(opening) == 0 {
		return errors.New("some metadata shards do not respond, and may have encrypted objects")
	}
	if m.sample.complete && !m.settled {
		r.Generation = cluster.Generation
	} else if isNew && m.unproven {
		r.Generation = neverCompared
	}
	for _, k := range opening {
		r.Need(k)
	}
	for _, k := range m.needed {
		if slices.Contains(file.keys, k) {
			r.Accept(k)
		}
	}
	r.Format = rosterFormat
	if isNew && !m.unproven {
		begin(r, file)
		r.BeganHidden = m.keepsDisks() && len(m.sample.keys) == 0 && cluster.Generation == 0 && !isUpgraded(cluster)
	}
	return nil
}

func (m *member) takeSample(ctx context.Context, shards int) {
	keys, err := store.SampleSealedKeys(ctx, m.Meta, shards)
	if m.Secrets != nil {
		secrets, failed := m.Secrets(ctx, m.Meta)
		keys, err = append(keys, secrets...), cmp.Or(err, failed)
	}
	if err != nil {
		keys = m.sample.withEarlier(keys)
	}
	m.sample.keys, m.sample.complete, m.sample.taken = keys, err == nil, time.Now()
}

// begin fills the first roster. Gateways that have not entered it yet may lack the last
// sse-s3 key, but not one that stored objects need.
func begin(r *Roster, file *Ring) {
	sealing := slices.ContainsFunc(r.Accepted, func(a Accepted) bool { return a.Kind == KindS3 && a.needed() })
	for _, k := range file.keys {
		if k.Kind == KindKMS || !sealing {
			r.Accept(k)
			sealing = sealing || k.Kind == KindS3
		}
	}
}

func (m *member) mayHaveMoved() bool { return time.Since(m.entered) < movedFor }

// dropPreviousEntry removes the entry that the gateway had at another address. Two gateways may
// share a name, so only a new entry replaces others, and only while no second one is online.
func (m *member) dropPreviousEntry(r *Roster, c census) {
	previous := func(g Gateway) bool { return g.Name == m.Self.Name && g.Keyring != "" && !m.Self.is(g) }
	own := func() *Gateway { return &r.Gateways[slices.IndexFunc(r.Gateways, m.Self.is)] }
	if m.entered.IsZero() && !own().Moved.IsZero() {
		m.entered = time.Now()
	}
	switch {
	case !slices.ContainsFunc(r.Gateways, previous), !m.mayHaveMoved():
		m.entered = time.Time{}
	case c.incomplete == "" && c.count(m.Self.Name) <= 1:
		r.Gateways = slices.DeleteFunc(r.Gateways, previous)
	}
	own().Moved = m.entered.UTC().Truncate(time.Second)
}

// enter updates the gateway's own entry, and drops those that were not renewed.
func (m *member) enter(r *Roster, file *Ring, now time.Time) {
	i := slices.IndexFunc(r.Gateways, m.Self.is)
	isNew := i < 0
	if isNew {
		i, r.Gateways, m.entered = len(r.Gateways), append(r.Gateways, m.Self), time.Now()
	}
	g, was := &r.Gateways[i], r.Gateways[i]
	g.Keyring, g.Vault, r.Keyrings[m.digest] = m.digest, m.Self.Vault, file.keys
	var current, fallback Key
	sealing := file.limitedTo(r)
	if !g.Vault {
		current, fallback = sealing.Selected(store.SSES3, ""), sealing.Selected(store.SSEKMS, "")
	} else if m.fileSealsSecrets(sealing, r) {
		current = sealing.Selected(store.SSES3, "")
	}
	for _, k := range []*Key{&current, &fallback} {
		if r.selectable(*k) {
			r.Need(*k)
		} else if r.Find(*k) != nil { // the file has no other key, and this one seals only after a claim
			*k = Key{}
		}
	}
	g.Current, g.Default = current, fallback
	if !isNew && (current != was.Current || fallback != was.Default) {
		g.Switched = now
	}
	for _, k := range []Key{was.Current, was.Default} {
		if a := r.Find(k); a != nil && k != current && k != fallback {
			a.Replaced = true
		}
	}
	for _, a := range r.Accepted {
		if at, ok := m.named.Load(a.Key); ok && at.(time.Time).After(a.Unused) && !a.Abandoned && !r.RemovedSomewhere(a.Key) {
			r.Need(a.Key)
		}
	}
	if now.Sub(g.Seen).Abs() >= seenEvery {
		g.Seen = now
	}
	r.Gateways = slices.DeleteFunc(r.Gateways, func(g Gateway) bool { return now.Sub(g.Seen) > RememberFor })
}

// dropOlder removes the entries that earlier releases made for gateways of version 2, once those have their own.
func dropOlder(r *Roster) {
	entered := map[string]bool{}
	for _, g := range r.Gateways {
		entered[g.Name] = entered[g.Name] || g.Keyring != ""
	}
	r.Gateways = slices.DeleteFunc(r.Gateways, func(g Gateway) bool { return g.Keyring == "" && entered[g.Name] })
}

// accept accepts the keys that all gateways have, and says what holds the last other one back.
func (m *member) accept(r *Roster, file *Ring, c census) (waiting string) {
	unopposed := map[Key]time.Time{}
	for _, k := range file.pending(r) {
		since, known := m.unopposed[k]
		switch why := c.opposes(r, k); {
		case m.unproven:
			waiting = errUnproven.Error()
		case why != "":
			waiting = why
		case !known:
			unopposed[k] = time.Now()
		default:
			unopposed[k] = since
			if time.Since(since) < confirmAfter {
				continue
			}
			if why := m.notOnDisks(k); why != "" {
				waiting = why
			} else {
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
	entries := map[string]int{}
	for _, g := range r.Gateways {
		entries[g.Name]++
	}
	for _, o := range c.online {
		if !o.ReportsKeys {
			return Gateway{Name: o.Name}.Lacks(k)
		}
		if n := entries[o.Name]; n == 0 || n < c.count(o.Name) && c.differ { // two may share a name and an entry
			return fmt.Sprintf("gateway %s has not confirmed that it has %s", o.Name, k)
		}
	}
	return c.incomplete
}
