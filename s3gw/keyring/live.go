package keyring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// Live is the keyring of a running gateway. It follows its file, and after Join it seals only
// with keys that the roster accepts. It implements store.Keys and is safe for concurrent use.
type Live struct {
	// Self has the Name, Listen and Vault of the gateway. Set it before Join.
	Self Gateway

	path string
	view atomic.Pointer[view]
	// known is closed when the roster was first read. It is nil before Join.
	known chan struct{}
	wake  chan struct{}
	named sync.Map // of Key: when a client last selected it by name
	held  sync.Map // of Key: until when the roster is known to hold it
	// meta has the roster. It is nil before Join.
	meta meta.Store

	mu struct {
		sync.Mutex
		file     *Ring
		roster   *Roster // nil until it is known
		online   []health.Gateway
		changing string // the digest of a file that was seen once
		problem  string // why the file is not loaded
		waiting  string
	}
}

// view is what requests use. It is never changed.
type view struct {
	ring     *Ring          // selects only accepted keys, if it has any
	withheld map[Key]string // keys that an online gateway is known to lack
	report   health.GatewayReport
}

// Follow reads a keyring as Read does. With an empty path it has no keys.
func Follow(path string) (*Live, error) {
	l := &Live{path: path, wake: make(chan struct{}, 1)}
	l.mu.file = &Ring{}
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
func (l *Live) Report() health.GatewayReport { return l.view.Load().report }

// Seals reports whether there is a key for a mode that nobody names.
func (l *Live) Seals(mode store.EncryptionMode) bool { return l.view.Load().ring.Seals(mode) }

// Open implements store.Keys, with every key of the file.
func (l *Live) Open(ctx context.Context, mode store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	return l.view.Load().ring.Open(ctx, mode, name, sealed, aad)
}

// Seal implements store.Keys. A named key that an online gateway lacks is Unavailable.
func (l *Live) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	if err := l.awaitRoster(ctx); err != nil {
		return "", nil, err
	}
	v := l.view.Load()
	if name != "" && len(v.withheld) > 0 {
		if why, ok := v.withheld[v.ring.Selected(mode, name)]; ok {
			return "", nil, ashlar.E("keyring: seal", name, ashlar.Unavailable, errors.New(why))
		}
	}
	if name != "" {
		l.named.Store(v.ring.Selected(mode, name), time.Now())
	}
	return v.ring.Seal(ctx, mode, name, data, aad)
}

// Selects returns the name that Seal would return now, empty if there is no such key.
func (l *Live) Selects(mode store.EncryptionMode, name string) string {
	used, _, err := l.view.Load().ring.find(mode, name)
	if err != nil {
		return ""
	}
	return used
}

// awaitRoster keeps a gateway that has just started from choosing among its keys alone.
func (l *Live) awaitRoster(ctx context.Context) error {
	if l.known == nil || len(l.view.Load().ring.keys) < 2 {
		return nil
	}
	select {
	case <-l.known:
		return nil
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, 2*rosterTimeout)
	defer cancel()
	select {
	case <-l.known:
		return nil
	case <-ctx.Done():
		return ashlar.E("keyring: seal", "", ashlar.Unavailable, errors.New("the keys of the other gateways are not known yet"))
	}
}

// Reload reads the file now. After an error the previous keys stay in use.
func (l *Live) Reload() error {
	_, err := l.reload(true)
	return err
}

// reload loads the file if it has changed. Unless told to hurry, it waits for a second read with
// the same result: the file may be half copied.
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
	changed := digest != l.Report().Keyring
	if changed && !hurry && digest != l.mu.changing {
		l.mu.changing = digest
		return false, nil
	}
	if changed && err == nil {
		if lost := l.neededLocked(next); len(lost) > 0 {
			problem = fmt.Sprintf("keyring-file has lost or changed %s, which data may need, so it keeps the previous keys until it restarts", names(lost))
			err = errors.New(problem)
		} else {
			l.mu.file, loaded = next, true
		}
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	if loaded || problem != l.mu.problem {
		l.mu.problem = problem
		l.publishLocked()
	}
	return loaded, err
}

// neededLocked returns the keys that next drops although no scan has found them unused.
func (l *Live) neededLocked(next *Ring) (lost []Key) {
	for _, k := range l.mu.file.keys {
		if slices.Contains(next.keys, k) {
			continue
		}
		if l.mu.roster == nil {
			lost = append(lost, k)
		} else if a := l.mu.roster.Find(k); a != nil && a.Unused.IsZero() || a == nil && k == l.view.Load().ring.Selected(store.SSES3, "") {
			lost = append(lost, k)
		}
	}
	return lost
}

func (l *Live) publishLocked() {
	file, roster := l.mu.file, l.mu.roster
	v := &view{ring: file, report: health.GatewayReport{Keyring: file.digest(), KeyNames: cmp.Or(names(file.keys), "no keys"), Problem: l.mu.problem, Waiting: l.mu.waiting}}
	if roster != nil {
		v.ring, v.withheld = file.limitedTo(roster), withheld(file, roster, l.mu.online)
		var missing []Key
		for _, a := range roster.Accepted {
			if a.Unused.IsZero() && !slices.Contains(file.keys, a.Key) {
				missing = append(missing, a.Key)
			}
		}
		if len(missing) > 0 && v.report.Problem == "" {
			v.report.Problem = fmt.Sprintf("its keyring lacks %s, which data may need", names(missing))
		}
	}
	l.view.Store(v)
}

func withheld(file *Ring, roster *Roster, online []health.Gateway) map[Key]string {
	all := map[Key]string{}
	for _, k := range file.pending(roster) {
		for _, g := range roster.Lacking(k) {
			if g.Keyring != "" && slices.ContainsFunc(online, func(o health.Gateway) bool { return o.Name == g.Name }) {
				all[k] = g.Lacks(k)
			}
		}
	}
	return all
}

// pending returns the keys that are not accepted yet.
func (r *Ring) pending(roster *Roster) []Key {
	return slices.DeleteFunc(slices.Clone(r.keys), func(k Key) bool { return roster.Find(k) != nil })
}

// limitedTo returns a keyring with the same keys that selects accepted ones where it can.
func (r *Ring) limitedTo(roster *Roster) *Ring {
	usable := func(k Key) bool { return slices.Contains(r.keys, k) && roster.Find(k) != nil }
	out := *r
	for _, k := range r.keys {
		if _, exact := r.master[k.Name]; k.Kind == KindS3 && exact && roster.Find(k) != nil {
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
