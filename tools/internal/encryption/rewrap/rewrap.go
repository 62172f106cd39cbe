// Package rewrap finds what needs each key of the keyring, and seals it again with the current one.
//
// It reads every object version, multipart upload and access key of the cluster. Object data
// stays as it is: only the data keys in the metadata change. The first pass stores its position,
// and the last one reads everything again. A complete scan marks the keys that nothing needs in
// the roster, which lets gateways load a file without them. `ashlar keyring` calls it.
package rewrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
	"ashlar/tools/internal/cli/ui"
)

const (
	// settle exceeds the time that a gateway needs to commit a key that it has sealed.
	settle = 25 * time.Second
	// patience is how long gateways get to load and accept a file that was just copied.
	patience  = 15 * time.Second
	passesMax = 4
)

// Cluster is how the metadata and the quorum are reached.
type Cluster struct {
	Meta   meta.Store
	Shards int
	Status func(context.Context) (health.Status, error)
	// Say is told what is being waited for.
	Say func(format string, args ...any)
	// Progress may be nil.
	Progress *ui.Progress
}

// Bind returns the rows for one command, whose calls fail after a recovery. That gives the rows new
// versions, which can equal those that the command has read, and may bring back rows that it has passed.
func Bind(rows meta.Store, m *topology.Map) meta.Store {
	return meta.Bind(rows, meta.Options{Generation: &m.Generation})
}

// Request is what to re-wrap with.
type Request struct {
	Ring *keyring.Ring
	// Vault is nil unless the gateways seal with one.
	Vault *transit.Vault
	// KMS maps the names of SSE-KMS keys to their successors.
	KMS map[string]string
	// Force trusts that all gateways have the new keys.
	Force bool
}

// Rewrap seals everything that needs an old key with the current one, and returns what is left.
// It is Denied while a gateway may lack a new key.
func (c *Cluster) Rewrap(ctx context.Context, req Request) (*Report, error) {
	for deadline := time.Now().Add(patience); ; {
		err := c.check(ctx, req)
		if err == nil {
			break
		}
		if !ashlar.Is(err, ashlar.Denied) || time.Now().After(deadline) || ashlar.Sleep(ctx, time.Second) != nil {
			return nil, err
		}
	}
	rows := c.newHold(req.targets())
	if err := rows.renew(ctx); err != nil {
		return nil, err
	}
	if err := c.awaitSwitch(ctx, req); err != nil {
		return nil, err
	}
	var total int64
	var lastUse func(*keyring.Roster) time.Time // the first pass does not wait
	for pass, at := 1, c.loadPosition(ctx, req); ; pass, lastUse, at = pass+1, req.lastUse, nil {
		w := &wrapper{Request: req, ctx: ctx}
		report, err := c.survey(ctx, rows, w.wrap, lastUse, at)
		if err != nil {
			return nil, fmt.Errorf("%w; run the command again to continue", err)
		}
		total += report.Rewrapped
		if pass == passesMax || report.Rewrapped == 0 && (pass > 1 || report.Unsure == "" && !report.held) {
			report.Rewrapped, report.Failed, report.FirstFailure = total, w.failed, w.first
			return report, nil
		}
	}
}

// awaitSwitch gives the gateways that are online time to use the key that the hold has accepted.
// A scan before that finds the old key still current.
func (c *Cluster) awaitSwitch(ctx context.Context, req Request) error {
	st, err := c.status(ctx)
	if err != nil {
		return err
	}
	late := func(g keyring.Gateway) bool {
		return g.Keyring != "" && !g.Vault && g.Current != req.Ring.Selected(store.SSES3, "") &&
			slices.ContainsFunc(st.Gateways, func(o health.Gateway) bool { return o.Name == g.Name })
	}
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		r, err := keyring.ReadRoster(ctx, c.Meta)
		if err != nil || !slices.ContainsFunc(r.Gateways, late) {
			return err
		}
		if err := ashlar.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// lastUse returns until when gateways may have begun a commit with a key that is being replaced.
func (req Request) lastUse(r *keyring.Roster) time.Time {
	latest := switched(r)
	for _, a := range r.Accepted {
		_, replaced := req.KMS[a.Name]
		if a.Kind == keyring.KindS3 {
			replaced = a.Key != req.Ring.Selected(store.SSES3, "")
		}
		if replaced && a.HeldUntil.After(latest) {
			latest = a.HeldUntil
		}
	}
	return latest
}

// targets returns the keys of the keyring that Rewrap seals with.
func (req Request) targets() []keyring.Key {
	keys := []keyring.Key{req.Ring.Selected(store.SSES3, "")}
	for _, name := range slices.Sorted(maps.Values(req.KMS)) {
		keys = append(keys, req.Ring.Selected(store.SSEKMS, name))
	}
	return slices.DeleteFunc(keys, func(k keyring.Key) bool { return req.Vault != nil || k == keyring.Key{} })
}

// check makes sure that every gateway can open what Rewrap will write.
func (c *Cluster) check(ctx context.Context, req Request) error {
	reject := func(kind ashlar.Kind, format string, args ...any) error {
		return ashlar.E("keyring: rewrap", "", kind, fmt.Errorf(format, args...))
	}
	for old, name := range req.KMS {
		if _, chained := req.KMS[name]; chained || !req.Ring.Has(old) || req.Vault == nil && !req.Ring.Has(name) {
			return reject(ashlar.Invalid, "--move-kms %s=%s: both must be kms keys of the keyring, and the second must not be replaced too", old, name)
		}
	}
	st, err := c.status(ctx)
	if err != nil {
		return err
	}
	_, err = keyring.UpdateRoster(ctx, c.Meta, func(r *keyring.Roster) error {
		if !slices.ContainsFunc(r.Gateways, func(g keyring.Gateway) bool { return g.Keyring != "" }) {
			return reject(ashlar.Denied, "no gateway has reported its keys: start or upgrade one")
		}
		if why := strangerIn(st)(r); why != "" && !req.Force {
			return reject(ashlar.Denied, "%s: upgrade it, or pass --accept-unconfirmed-keyring if it has this keyring", why)
		}
		for _, g := range r.Gateways {
			if g.Keyring != "" && g.Vault != (req.Vault != nil) {
				return reject(ashlar.Denied, "only one of gateway %s and this server's gateway.toml has [vault]: configure all alike", g.Name)
			}
		}
		if missing := r.Missing(req.Ring); len(missing) > 0 {
			return reject(ashlar.Denied, "this keyring lacks %s, which the cluster uses: add its line from the cluster's newest keyring", missing[0])
		}
		if req.Vault != nil {
			if err := r.CheckVault(ctx, req.Vault); err != nil {
				return reject(ashlar.Denied, "%v: check [vault] in this server's gateway.toml", err)
			}
		}
		for _, k := range req.targets() {
			for _, g := range r.Lacking(k) {
				if g.Keyring != "" {
					return reject(ashlar.Denied, "%s: add its line there, or run `ashlar keyring forget --gateway %s` if it is gone", g.Lacks(k), g.Name)
				}
			}
		}
		for _, g := range r.Gateways {
			if want := req.Ring.Selected(store.SSES3, ""); g.Keyring != "" && req.Vault == nil && last(r.Keyrings[g.Keyring]) != want {
				return reject(ashlar.Denied, "the last sse-s3 line of this keyring is not that of gateway %s: use the gateways' file", g.Name)
			}
		}
		return nil
	})
	return err
}

func last(keys []keyring.Key) keyring.Key {
	for _, k := range slices.Backward(keys) {
		if k.Kind == keyring.KindS3 {
			return k
		}
	}
	return keyring.Key{}
}

// status returns a status that lists the gateways.
func (c *Cluster) status(ctx context.Context) (health.Status, error) {
	st, err := c.Status(ctx)
	if err == nil && st.AsOf != "" {
		err = errors.New("the placement quorum has no leader, so the gateways are not known")
	}
	return st, err
}

// strangerIn returns a function that names a gateway whose keys a roster does not have.
func strangerIn(st health.Status) func(*keyring.Roster) string {
	return func(r *keyring.Roster) string {
		for _, o := range st.Gateways {
			if o.KeyringMismatch { // it seals nothing
				continue
			}
			if !o.ReportsKeys || !slices.ContainsFunc(r.Gateways, func(g keyring.Gateway) bool { return g.Name == o.Name }) {
				return "gateway " + o.Name + " does not report its keys"
			}
		}
		if i := slices.IndexFunc(r.Gateways, func(g keyring.Gateway) bool { return g.Keyring == "" }); i >= 0 {
			return "gateway " + r.Gateways[i].Name + " does not report its keys"
		}
		return ""
	}
}

// wrapper is the store.Resealer of one pass.
type wrapper struct {
	Request
	ctx    context.Context
	mu     sync.Mutex
	failed int64
	first  string
}

// successor returns the name to seal with, and whether the key needs that.
func (w *wrapper) successor(k *store.SealedKey) (name string, due bool) {
	if transit.Sealed(k.Sealed) {
		return "", false
	}
	if name, ok := w.KMS[k.KeyID]; ok && k.Mode == store.SSEKMS {
		return name, true
	}
	if k.Mode == store.SSEKMS && w.Ring.Selected(k.Mode, k.KeyID).Kind != keyring.KindS3 {
		return "", false
	}
	if w.Vault != nil {
		return "", w.Vault.Seals(k.Mode)
	}
	current := w.Ring.Selected(store.SSES3, "").Name
	name = current
	if k.Mode == store.SSEKMS {
		name = "aws/s3/" + current
	}
	return name, current != "" && name != k.KeyID
}

func (w *wrapper) wrap(k *store.SealedKey) (bool, error) {
	name, due := w.successor(k)
	if !due {
		return false, nil
	}
	data, err := w.Ring.Open(w.ctx, k.Mode, k.KeyID, k.Sealed, k.AAD)
	if k.KeyID == "" && len(k.Sealed) == len(data) { // a secret from before the keyring
		data, err = sse.Key(k.Sealed), nil
	}
	if err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.failed++
		if w.first == "" {
			w.first = fmt.Sprintf("%q, sealed with %q: %v", k.Subject, k.KeyID, err)
		}
		return false, nil
	}
	var with store.Keys = w.Ring
	if w.Vault != nil {
		with = w.Vault
	}
	k.KeyID, k.Sealed, err = with.Seal(w.ctx, k.Mode, name, data, k.AAD)
	return err == nil, err
}

// Forget drops gateways from the roster and abandons keys, both by name.
func (c *Cluster) Forget(ctx context.Context, gateways, keys []string) error {
	sampled, err := c.rowsNaming(ctx, keys)
	if err != nil {
		return err
	}
	_, err = keyring.UpdateRoster(ctx, c.Meta, func(r *keyring.Roster) error {
		unknown := map[string]bool{}
		for _, name := range slices.Concat(gateways, keys) {
			unknown[name] = true
		}
		r.Gateways = slices.DeleteFunc(r.Gateways, func(g keyring.Gateway) bool {
			gone := slices.Contains(gateways, g.Name)
			if gone {
				delete(unknown, g.Name)
			}
			return gone
		})
		for _, name := range keys {
			if r.Abandon(name, sampled) {
				delete(unknown, name)
			}
		}
		if len(unknown) > 0 {
			return fmt.Errorf("%q is not known: `ashlar keyring status` lists the gateways and keys", slices.Sorted(maps.Keys(unknown))[0])
		}
		return nil
	})
	return err
}

// rowsNaming returns sealed keys from which Roster.Abandon can tell the kinds of the named keys. It
// reads all rows only for a name that neither the roster nor a sample has.
func (c *Cluster) rowsNaming(ctx context.Context, names []string) ([]store.SealedKey, error) {
	if len(names) == 0 {
		return nil, nil
	}
	// As the gateways do, leave out what does not respond.
	objects, _ := store.SampleSealedKeys(ctx, c.Meta, c.Shards)
	secrets, _ := directory.SampleSealedKeys(ctx, c.Meta)
	rows := append(objects, secrets...)
	trial, err := keyring.ReadRoster(ctx, c.Meta) // it is not stored
	if err != nil || !slices.ContainsFunc(names, func(name string) bool { return !trial.Abandon(name, rows) }) {
		return rows, err
	}
	var mu sync.Mutex
	seen := map[keyring.Key]bool{}
	collect := func(s *store.SealedKey) (bool, error) {
		mu.Lock()
		defer mu.Unlock()
		if k := trial.NeededBy(*s); !seen[k] {
			seen[k], rows = true, append(rows, *s)
		}
		return false, nil
	}
	err = c.scan(ctx, c.Meta, trial, collect, nil, &Report{})
	return rows, err
}
