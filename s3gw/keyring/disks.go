package keyring

// A gateway keeps the keys on the data disks equal to its own. One gateway does that at a time: the one
// that has sealed the present version, or any other while that is offline. So gateways whose files differ
// for a while do not overwrite each other's versions.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
)

const (
	// The keys are compared every disksEvery, and more often while a change is on its way to the disks.
	disksEvery        = time.Second
	disksHurriedEvery = 50 * time.Millisecond
	// disksProblemAfter is how long the disks may be behind before the status says so.
	disksProblemAfter = 10 * time.Second
	// firstKeysWait bounds how long a starting gateway accepts no write, unless the store is new.
	firstKeysWait = 20 * time.Second
	// secretWait bounds how long a new root secret waits for the disks: the old one may have leaked.
	secretWait = 5 * time.Second
	// verifyEvery is how often the key server is asked whether it still opens its copy.
	verifyEvery = time.Hour
)

// pending is a reason for which the disks are behind that usually ends within a second.
type pending string

func (p pending) Error() string { return string(p) }

const errNotWritten = pending("some hosts have not written them yet")

// diskState is the part of a Live that concerns the data disks.
type diskState struct {
	sync.Mutex
	secret Secret
	// handled is the secret of the last round that left nothing to wait for.
	handled Secret
	problem string
	// awaitFirst is until when writes wait for the first keys. It is zero before the first write.
	awaitFirst time.Time
	awaited    atomic.Bool
	wake       chan struct{}
	known      sync.Map // of digests: see noteKnown
	// exist is set once the disks have keys. They then need the current secret even without a keyring.
	exist atomic.Bool
}

// SetSecret sets what seals the keys on the data disks. It must be called before Join. A later call waits
// a few seconds for the disks, so that a root secret which gateways accept also recovers the store.
func (l *Live) SetSecret(ctx context.Context, secret Secret) {
	l.disks.Lock()
	first := l.disks.secret == Secret{}
	l.disks.secret = secret
	l.disks.Unlock()
	ctx, cancel := context.WithTimeout(ctx, secretWait)
	defer cancel()
	for nudge(l.disks.wake); !first && l.hasKeys() && ashlar.Sleep(ctx, disksHurriedEvery) == nil; {
		l.disks.Lock()
		handled := l.disks.handled == secret
		l.disks.Unlock()
		if handled {
			return
		}
	}
}

func (l *Live) hasKeys() bool {
	return l.Vault != nil || len(l.view.Load().ring.keys) > 0 || l.disks.exist.Load()
}

// reportDisks completes a report.
func (l *Live) reportDisks(r health.GatewayReport) health.GatewayReport {
	l.disks.Lock()
	defer l.disks.Unlock()
	r.SealsDiskKeys, r.DiskKeysProblem = l.disks.secret != Secret{} && l.hasKeys(), l.disks.problem
	return r
}

// awaitDisks holds back the first writes of a gateway until the disks have its keys and its secret. A new cluster
// would otherwise write names before it can hide them. One that is being upgraded has done so, and does not wait.
func (l *Live) awaitDisks(ctx context.Context) error {
	for began := time.Now(); !l.disks.awaited.Load() && l.keepsDisks() && l.firstWritesWait(); {
		if time.Since(began) > firstKeysWait || ashlar.Sleep(ctx, disksHurriedEvery) != nil {
			return ashlar.E("keyring: check", "", ashlar.Unavailable, errors.New("the data disks do not have the sealed keys yet"))
		}
	}
	return nil
}

func (l *Live) firstWritesWait() bool {
	l.disks.Lock()
	defer l.disks.Unlock()
	m := l.cluster.Maps()
	if l.disks.awaitFirst.IsZero() {
		l.disks.awaitFirst = time.Now()
		if !isUpgraded(m) {
			l.disks.awaitFirst = time.Now().Add(firstKeysWait)
		}
	}
	wait := time.Now().Before(l.disks.awaitFirst) && (!m.HidesNames() || l.disks.handled == Secret{})
	if roster := l.view.Load().roster; roster != nil && roster.BeganHidden && m.Supports(topology.Level7) && !m.HidesNames() {
		wait = true
	}
	l.disks.awaited.Store(!wait && m != nil)
	return wait
}

// isUpgraded reports whether an earlier release has, or just had, a part in the cluster. A new one begins at the current level.
func isUpgraded(m *topology.Map) bool { return m != nil && !m.Supports(topology.Level7) }

func (l *Live) keepsDisks() bool {
	return l.cluster != nil && l.cluster.SetDiskKeys != nil && l.hasKeys()
}

// notOnDisks says why a key must not seal yet, and is empty if a recovery would have it.
func (l *Live) notOnDisks(k Key) string {
	if !l.keepsDisks() {
		return ""
	}
	keys := l.cluster.Maps().Keys
	if keys.Stored == 0 { // the status says so
		return ""
	}
	if s, err := ParseSealed(keys.Sealed); err == nil && keys.Current() && s.has(k) {
		return ""
	}
	return fmt.Sprintf("the data disks do not have %s yet", k)
}

// diskKeeper keeps the keys on the data disks. One goroutine owns it.
type diskKeeper struct {
	*Live
	Cluster
	// otherSecret: the disks may still need another secret, which the status must not hide for a moment.
	otherSecret bool
	// firstSalt begins the history of secrets, if the disks have none.
	firstSalt []byte
	stretched stretched
	// last is the last comparison, which may ask the key server.
	last struct {
		sealed     string
		wish       wish
		at         time.Time
		difference string
	}
	// unopened is a version that nothing opened, with what was tried.
	unopened struct {
		vaultErr error
		sealed   string
		wish     wish
		at       time.Time
	}
}

func (k *diskKeeper) run(ctx context.Context) {
	var behind time.Time
	for {
		k.mu.Lock()
		w := wish{ring: k.mu.file, withKeyring: !k.OffDisks && len(k.mu.file.keys) > 0, vault: k.Vault}
		k.mu.Unlock()
		k.disks.Lock()
		w.secret = k.disks.secret
		k.disks.Unlock()
		err := k.round(ctx, w)
		if err == nil {
			behind = time.Time{}
		} else if behind.IsZero() {
			behind = time.Now()
		}
		_, brief := errors.AsType[pending](err)
		problem, every := "", disksEvery
		if brief && time.Since(behind) < disksProblemAfter {
			every = disksHurriedEvery
		}
		k.otherSecret = k.otherSecret && err != nil
		if err != nil && (k.otherSecret || time.Since(behind) >= disksProblemAfter) {
			problem = err.Error()
		}
		k.disks.Lock()
		if !brief && k.Maps().Formed() {
			k.disks.handled = w.secret
		}
		if problem != "" && problem != k.disks.problem && every == disksEvery {
			k.Log.Error("the data disks lack the current keys", "code", health.KeysNotOnDisks, "error", err)
		}
		k.disks.problem = problem
		if errors.Is(err, errSeal) { // unencrypted objects are served without a key server
			k.disks.awaitFirst = time.Now()
		}
		k.disks.Unlock()
		if ashlar.SleepUnless(ctx, ashlar.PollPause(ctx, every), k.disks.wake) != nil {
			return
		}
	}
}

var errSeal = errors.New("they cannot be sealed")

// round returns nil if the disks have what the gateway wants, or cannot have it before an upgrade has ended.
func (k *diskKeeper) round(ctx context.Context, w wish) (err error) {
	m := k.Maps()
	if m != nil && m.Keys.Version != 0 {
		k.disks.exist.Store(true)
	}
	if m == nil || !k.hasKeys() {
		return nil
	}
	var sealed *Sealed
	if m.Keys.Version != 0 {
		if sealed, err = ParseSealed(m.Keys.Sealed); err != nil {
			return err
		}
		if m.Keys.Names == "" {
			return k.restoreNames(ctx, m.Keys, sealed, w)
		}
	}
	if !m.Formed() || !m.Supports(topology.Level7) {
		return nil
	}
	if w.vault != nil && w.withKeyring { // the keyring leaves the disks when the move to the key server has ended
		roster := k.view.Load().roster
		w.withKeyring = sealed != nil && sealed.HasKeyring && (roster == nil || roster.needsAny())
	}
	history, err := k.nextHistory(m.Keys.Version, sealed, w.secret)
	if err != nil {
		k.otherSecret = true
		return err
	}
	if sealed != nil {
		switch difference := k.compare(ctx, m.Keys, sealed, w); {
		case difference == "" && m.Keys.Current():
			return nil
		case difference == "":
			return errNotWritten
		case sealed.Gateway != k.Self.id() && k.mayBeOnline(ctx, sealed.Gateway):
			return differsFromOther(sealed, difference)
		}
	}
	if err := k.checkCurrent(ctx, sealed, w.ring); err != nil {
		return err
	}
	return k.replace(ctx, m.Keys, w, history)
}

// restoreNames gives the key for names to a cluster map that is older than the disks. It needs no metadata
// shard, because those may need this key to start.
func (k *diskKeeper) restoreNames(ctx context.Context, keys topology.DiskKeys, sealed *Sealed, w wish) error {
	if u := &k.unopened; u.sealed != keys.Sealed || u.wish != w || time.Since(u.at) >= sampleEvery {
		names, err := sealed.NamesKey(ctx, w.ring, w.secret.Value, w.vault)
		if keys.Names = string(names); keys.Names != "" {
			return k.send(ctx, keys)
		}
		u.sealed, u.wish, u.at, u.vaultErr = keys.Sealed, w, time.Now(), err
	}
	if err := k.unopened.vaultErr; err != nil {
		return fmt.Errorf("they have newer keys, which the key server of [vault] does not open: %w", err)
	}
	return errors.New("they have newer keys, which neither its keyring nor its root secret opens: give it the newest keyring or root secret")
}

const differentKeys = "another keyring"

// compare says how the disks differ from a wish, and is empty if they do not.
func (k *diskKeeper) compare(ctx context.Context, keys topology.DiskKeys, s *Sealed, w wish) (difference string) {
	if l := k.last; l.sealed == keys.Sealed && l.wish == w && (w.vault == nil || time.Since(l.at) < verifyEvery) {
		return l.difference
	}
	opened, err := s.open(w.secret.Value, &k.stretched)
	switch {
	case err != nil || opened.RootAccessKey != w.secret.RootAccessKey:
		difference, k.otherSecret = "another root key or recovery-secret-file", true
	case s.HasKeyring != w.withKeyring || (s.ByVault == nil) != (w.vault == nil):
		difference = "another value of keyring-on-disks or [vault]"
	case !slices.Equal(s.Digests, digestsOf(w.ring.keys)), s.HasKeyring && !sameKeys(opened.Keyring, w.ring):
		difference = differentKeys
	case w.vault != nil:
		_, err := w.vault.Open(ctx, s.ByVault.Mode, s.ByVault.Key, s.ByVault.Names, sealedAAD)
		if errors.Is(err, sse.ErrKey) || errors.Is(err, store.ErrNoSuchEncryptionKey) || errors.Is(err, transit.ErrVersionDisabled) {
			difference = "another key of the key server"
		}
	}
	k.last.sealed, k.last.wish, k.last.at, k.last.difference = keys.Sealed, w, time.Now(), difference
	return difference
}

// sameKeys ignores comments.
func sameKeys(text []byte, ring *Ring) bool {
	other, err := Parse(text)
	return err == nil && other.digest() == ring.digest() && bytes.Equal(other.httpsCA, ring.httpsCA)
}

// differsFromOther leaves different keyrings to KEYRINGS_DIFFER: the disks get a key before it is used.
func differsFromOther(s *Sealed, difference string) error {
	if difference == differentKeys {
		return nil
	}
	return fmt.Errorf("gateway %s has sealed them with %s", s.Gateway, difference)
}

// id tells apart gateways that share a name.
func (g Gateway) id() string { return g.Name + " at " + g.Listen }

// mayBeOnline reports whether a gateway may still keep the keys.
func (k *diskKeeper) mayBeOnline(ctx context.Context, id string) bool {
	if k.Status == nil {
		return false
	}
	st, err := k.Status(ctx)
	if err != nil || st.AsOf != "" {
		return true
	}
	online := 0
	for _, g := range st.Gateways {
		if strings.HasPrefix(id, g.Name+" at ") && !g.KeyringMismatch {
			online++
		}
	}
	if strings.HasPrefix(id, k.Self.Name+" at ") { // it may be this one at an earlier address
		online--
	}
	return online > 0
}

// checkCurrent keeps an older keyring from replacing a newer one, of which the disks may have the last copy.
// The roster is read again, because its shard does not respond while it is older than the disks.
func (k *diskKeeper) checkCurrent(ctx context.Context, s *Sealed, file *Ring) error {
	v := k.view.Load()
	switch {
	case v.mismatch != nil:
		return v.mismatch
	case k.outdated(v):
		return pending(errNotCompared.Error())
	case v.unproven && s != nil && s.HasKeyring && s.HasMoreThan(file):
		return errUnproven
	}
	roster, err := ReadRoster(ctx, k.fenced())
	if err != nil {
		return fmt.Errorf("metadata shard 0 does not respond: %w", err)
	}
	if err := k.mismatch(file, roster.Missing(file)); err != nil || s == nil || !s.HasKeyring || k.OffDisks {
		return err
	}
	k.noteKnown(roster, file)
	for _, digest := range s.Digests {
		if _, known := k.disks.known.Load(digest); !known {
			return errors.New("they have a key that its keyring lacks and that the metadata does not know: `ashlar keyring recover` on its server adds it")
		}
	}
	return nil
}

// noteKnown remembers the keys that may be dropped from the disks once the roster does not need them. Any other may
// be of a later time than the file and the metadata.
func (l *Live) noteKnown(r *Roster, file *Ring) {
	for _, k := range slices.Concat(append(slices.Collect(maps.Values(r.Keyrings)), file.keys)...) {
		l.disks.known.Store(k.Digest, true)
	}
	for _, a := range r.Accepted {
		l.disks.known.Store(a.Digest, true)
	}
}

func (k *diskKeeper) replace(ctx context.Context, keys topology.DiskKeys, w wish, history secretHistory) (err error) {
	names := sse.NewKey()
	if keys.Names != "" {
		names = sse.Key([]byte(keys.Names))
	}
	if keys.Sealed, err = w.seal(ctx, k.Self.id(), names, history, &k.stretched); err != nil {
		return fmt.Errorf("%w: %w", errSeal, err)
	}
	keys.Names = string(names[:])
	k.last.sealed, k.last.wish, k.last.at, k.last.difference = keys.Sealed, w, time.Now(), ""
	return k.send(ctx, keys)
}

// send waits for a map with the result, so that the next round does not seal again.
func (k *diskKeeper) send(ctx context.Context, keys topology.DiskKeys) error {
	ctx, cancel := context.WithTimeout(ctx, rosterTimeout)
	defer cancel()
	err := k.SetDiskKeys(ctx, keys)
	for err == nil && (k.Maps().Keys.Version == keys.Version && k.Maps().Keys.Sealed != keys.Sealed || k.Maps().Keys.Names == "") {
		err = ashlar.Sleep(ctx, disksHurriedEvery)
	}
	if err != nil {
		return fmt.Errorf("the placement quorum has not accepted them: %w", err)
	}
	return errNotWritten
}
