package keyring

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// Live is the keyring of a running gateway. It follows its file, and after Join it seals only
// with keys that the roster has. It implements store.Keys and is safe for concurrent use.
type Live struct {
	// Self has the Name, Listen and Vault of the gateway. Set it before Join.
	Self Gateway
	// Vault is the gateway's key server, if it has one. Set it before Join.
	Vault store.Keys
	// BeforeLoad, if set, must succeed before a changed file is used. Its error appears in the
	// cluster's status. Set it before Join.
	BeforeLoad func() error
	// OffDisks keeps the keyring off the data disks. Set it before Join.
	OffDisks bool

	disks  diskState
	path   string
	view   atomic.Pointer[view]
	wake   chan struct{}
	named  sync.Map // of Key: when a client last selected it by name
	held   sync.Map // of Key: until when the roster is known to hold it
	proved sync.Map // of sealed values: when Vault last opened it
	// unopened has an unopenedRow for a Key without a digest.
	unopened sync.Map
	// cluster has the roster. It is nil before Join.
	cluster *Cluster

	mu struct {
		sync.Mutex
		file *Ring
		comparison
		census   census
		changing string // the digest of a file that was seen once
		problem  string // why the file is not loaded
		waiting  string
	}
}

// comparison is what the gateway last found in the metadata.
type comparison struct {
	roster     *Roster // nil until it is known
	generation uint64  // of the cluster map before the roster was read
	sample     sample
	unproven   bool // see member
	mismatch   *mismatchError
}

// view is what requests use. It is never changed.
type view struct {
	ring *Ring // selects only accepted keys, if it has any
	comparison
	report   health.GatewayReport
	replaced chan struct{} // closed when there is a newer view
}

// Follow reads a keyring as Read does. With an empty path it has no keys.
func Follow(path string) (*Live, error) {
	l := &Live{path: path, wake: make(chan struct{}, 1)}
	l.mu.file, l.disks.wake = &Ring{}, make(chan struct{}, 1)
	if path != "" {
		var err error
		if l.mu.file, err = Read(path); err != nil {
			return nil, err
		}
	}
	l.publishLocked()
	return l, nil
}

// Report returns the fields that are about the keyring.
func (l *Live) Report() health.GatewayReport { return l.reportDisks(l.view.Load().report) }

// Seals reports whether there is a key for a mode that nobody names.
func (l *Live) Seals(mode store.EncryptionMode) bool { return l.view.Load().ring.Seals(mode) }

// KMSKeys returns the names that clients can choose with SSE-KMS.
func (l *Live) KMSKeys() (names []string) {
	for _, k := range l.view.Load().ring.keys {
		if k.Kind == KindKMS {
			names = append(names, k.Name)
		}
	}
	return names
}

// Open implements store.Keys, with every key of the file.
func (l *Live) Open(ctx context.Context, mode store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	v := l.view.Load()
	data, err := v.ring.Open(ctx, mode, name, sealed, aad)
	if err != nil {
		if cause := l.compareNow(ctx, v); cause != nil {
			err = ashlar.E("keyring: open", name, ashlar.Unavailable, cause)
		} else if v.roster != nil {
			l.noteUnopened(v.roster, v.ring, store.SealedKey{Mode: mode, KeyID: name, Sealed: sealed, AAD: aad})
		}
	}
	return data, err
}

// Seal implements store.Keys. It is Unavailable if Check fails, and for a named key that an online
// gateway lacks.
func (l *Live) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	v, err := l.checkedView(ctx)
	if err != nil {
		return "", nil, err
	}
	if k := v.ring.Selected(mode, name); l.cluster != nil && k != (Key{}) {
		// Hold decides about an unused key that a client names.
		if a := v.roster.Find(k); a == nil || !a.needed() && v.ring.chooses(k) {
			err = l.claim(ctx, k, name != "")
		}
		if err != nil {
			return "", nil, err
		}
	}
	if name != "" {
		l.named.Store(v.ring.Selected(mode, name), time.Now())
	}
	return v.ring.Seal(ctx, mode, name, data, aad)
}

// chooses reports whether a key seals for requests that name none.
func (r *Ring) chooses(k Key) bool {
	return k == r.Selected(store.SSES3, "") || k == r.Selected(store.SSEKMS, "")
}

// Selects returns the name that Seal would return now, empty if there is no such key.
func (l *Live) Selects(mode store.EncryptionMode, name string) string {
	used, _, err := l.view.Load().ring.find(mode, name)
	if err != nil {
		return ""
	}
	return used
}

// hurry has the roster read now.
func (l *Live) hurry() { nudge(l.wake) }

func nudge(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Reload reads the file now. After an error the previous keys stay in use.
func (l *Live) Reload() error {
	_, err := l.reload(true)
	return err
}

// reload loads the file if it has changed. Unless told to hurry, it waits for a second read with the same
// result, because the file may be half copied.
func (l *Live) reload(hurry bool) (loaded bool, err error) {
	if l.path == "" {
		return false, nil
	}
	next, err := Read(l.path)
	digest, problem := "unreadable", "keyring-file cannot be loaded (see its log), so it keeps the previous keys" // err may quote a secret
	if err == nil {
		digest, problem = next.digest(), ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	changed := digest != l.view.Load().report.Keyring || err == nil && !bytes.Equal(next.httpsCA, l.mu.file.httpsCA)
	if changed && !hurry && digest != l.mu.changing {
		l.mu.changing = digest
		return false, nil
	}
	if changed && err == nil {
		if lost := l.neededLocked(next); len(lost) > 0 {
			problem = fmt.Sprintf("keyring-file has lost or changed %s, which data may need, so it keeps the previous keys until it restarts", names(lost))
			err = errors.New(problem)
		} else if err = l.beforeLoad(); err != nil {
			problem = fmt.Sprintf("keyring-file has changed, but it keeps the previous keys: %v", err)
		} else {
			l.mu.file, loaded = next, true
		}
		l.hurry()
		nudge(l.disks.wake)
	}
	if loaded || problem != l.mu.problem {
		l.mu.problem = problem
		l.publishLocked()
	}
	return loaded, err
}

func (l *Live) beforeLoad() error {
	if l.BeforeLoad == nil {
		return nil
	}
	return l.BeforeLoad()
}

// neededLocked returns the keys that next drops although no scan has found them unused.
func (l *Live) neededLocked(next *Ring) (lost []Key) {
	for _, k := range l.mu.file.keys {
		if slices.Contains(next.keys, k) {
			continue
		}
		if l.mu.roster == nil {
			lost = append(lost, k)
		} else if a := l.mu.roster.Find(k); a != nil && a.needed() {
			lost = append(lost, k)
		}
	}
	return lost
}

func (l *Live) publishLocked() {
	file := l.mu.file
	v := &view{ring: file, comparison: l.mu.comparison, replaced: make(chan struct{}),
		report: health.GatewayReport{Keyring: file.digest(), KeyNames: cmp.Or(names(file.keys), "no keys"), Problem: l.mu.problem, Waiting: l.mu.waiting}}
	if file.hasOtherCA() {
		v.report.KeyNames += ", " + kindHTTPSCA
	}
	if v.roster != nil {
		v.ring = file.limitedTo(v.roster)
	}
	if v.mismatch != nil { // a leader of version 4 reads only Problem
		v.report.KeyringMismatch, v.report.Problem = v.mismatch.why, cmp.Or(v.report.Problem, v.mismatch.why)
	}
	if v.roster != nil && v.report.Problem == "" {
		v.report.Problem = l.unopenedProblem(file, v.roster)
	}
	if old := l.view.Swap(v); old != nil {
		close(old.replaced)
	}
}

// pending returns the keys that are not accepted yet.
func (r *Ring) pending(roster *Roster) []Key {
	return slices.DeleteFunc(slices.Clone(r.keys), func(k Key) bool { return roster.Find(k) != nil })
}

// limitedTo returns a keyring with the same keys that selects accepted ones where it can.
func (r *Ring) limitedTo(roster *Roster) *Ring {
	usable := func(k Key) bool { return slices.Contains(r.keys, k) && roster.selectable(k) }
	out := *r
	for _, k := range r.keys {
		if _, exact := r.master[k.Name]; k.Kind == KindS3 && exact && roster.selectable(k) {
			out.current = k.Name
		}
	}
	if wanted := out.Selected(store.SSEKMS, ""); wanted.Kind != KindKMS || usable(wanted) {
		return &out
	}
	for _, g := range roster.Gateways {
		if g.Default.Kind == KindKMS && usable(g.Default) {
			out.fallback = g.Default.Name
			return &out
		}
	}
	if out.current != "" {
		out.fallback, out.first = "", ""
	}
	return &out
}
