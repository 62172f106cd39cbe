package keyring

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	rosterFormat  = 1
	rosterTimeout = 6 * time.Second
	attemptsMax   = 20
	// RememberFor is how long a gateway that is offline holds back a new key.
	RememberFor = 7 * 24 * time.Hour
)

var rosterKey = []byte{row.KindIdentity, 'w', 0}

// Roster records which keys each gateway has, and which keys may seal. It holds no secret.
type Roster struct {
	// Format is zero if there is no roster yet.
	Format   int        `json:"format"`
	Accepted []Accepted `json:"accepted"`
	Gateways []Gateway  `json:"gateways"`
	// Keyrings are the gateways' files, by their digests.
	Keyrings map[string][]Key `json:"keyrings"`
	// VaultKeys have sealed something. Version 4 and earlier drop this field and the following ones.
	VaultKeys []VaultKey `json:"vault_keys,omitempty"`
	// Generation is that of the cluster map when the roster was last compared with a sample of the rows.
	Generation uint64 `json:"generation,omitempty"`
	// Sought are the names of keys that a read or a scan has found rows for, and that Accepted does not demand.
	Sought []Key `json:"sought,omitempty"`
	// BeganHidden: the store was new under version 7 or later, so it accepts no write until it hides names.
	BeganHidden bool `json:"began_hidden,omitempty"`
	// Overwrite is the version of the keys on the data disks that an operator lets a replaced secret overwrite.
	Overwrite uint64 `json:"overwrite,omitempty"`
}

// neverCompared is a Generation that no cluster map has. Zero is that of a cluster without a recovery.
const neverCompared = math.MaxUint64

// Accepted is a key that may seal, because every gateway had it at one time, or that has sealed.
type Accepted struct {
	Key
	// Unused is when a scan of all metadata first found that nothing needs the key.
	Unused time.Time `json:"unused,omitzero"`
	// HeldUntil is until when gateways may begin a commit that names the key; see Live.Hold.
	HeldUntil time.Time `json:"held_until,omitzero"`
	// Replaced is set when a gateway has moved on to another key. Once such a key is unused, it is
	// remembered, so that an older file cannot bring it back. Version 4 and earlier drop this field
	// and the next.
	Replaced bool `json:"replaced,omitempty"`
	// Abandoned is set beside Unused if an operator has abandoned the key, although data may need it.
	Abandoned bool `json:"abandoned,omitempty"`
}

// needed reports whether every gateway must have the key.
func (a *Accepted) needed() bool { return a.Unused.IsZero() }

// retired reports whether gateways pass the key over when they choose one.
func (a *Accepted) retired() bool { return !a.needed() && (a.Replaced || a.Abandoned) }

// Gateway is the entry of one gateway.
type Gateway struct {
	// Name and Listen identify it.
	Name   string `json:"name"`
	Listen string `json:"listen,omitempty"`
	// Keyring is empty in the entry that an earlier release made for a gateway of version 2.
	Keyring string `json:"keyring,omitempty"`
	// Current seals for SSE-S3, Default for SSE-KMS. Both are zero if Vault seals, unless Current seals secrets.
	Current Key  `json:"current,omitzero"`
	Default Key  `json:"default,omitzero"`
	Vault   bool `json:"vault,omitempty"`
	// Switched is when Current or Default last changed. Seen is renewed every hour.
	Switched time.Time `json:"switched,omitzero"`
	Seen     time.Time `json:"seen"`
	// Moved is set while the gateway waits to drop another entry of its name. After a restart, it waits again.
	Moved time.Time `json:"moved,omitzero"`
}

// is reports whether an entry is that of this gateway.
func (g Gateway) is(entry Gateway) bool {
	return entry.Name == g.Name && entry.Listen == g.Listen && entry.Keyring != ""
}

// Find returns nil if the key is not accepted.
func (r *Roster) Find(k Key) *Accepted {
	if i := slices.IndexFunc(r.Accepted, func(a Accepted) bool { return a.Key == k }); i >= 0 {
		return &r.Accepted[i]
	}
	return nil
}

// Accept lets gateways seal with a key.
func (r *Roster) Accept(k Key) {
	if r.Find(k) == nil {
		r.Accepted = append(r.Accepted, Accepted{Key: k})
	}
}

// Need accepts a key, also one that was unused or abandoned. Every gateway must then have it.
func (r *Roster) Need(k Key) {
	r.Accept(k)
	a := r.Find(k)
	a.Unused, a.Abandoned = time.Time{}, false
}

// Abandon lets gateways serve without the keys of a name, and reports whether there are any. A key
// that was never accepted is found among the sought ones, or in the sampled rows.
func (r *Roster) Abandon(name string, sampled []store.SealedKey) (found bool) {
	inRows := slices.Clone(r.Sought)
	for _, s := range sampled {
		inRows = append(inRows, r.NeededBy(s))
	}
	for _, k := range inRows {
		if k.Name == name && !slices.ContainsFunc(r.Accepted, func(a Accepted) bool { return a.sameName(k) }) {
			r.Accept(k)
		}
	}
	if i := slices.IndexFunc(r.VaultKeys, func(k VaultKey) bool { return k.Name == name }); i >= 0 {
		r.VaultKeys = slices.Delete(r.VaultKeys, i, i+1)
		r.Accept(Key{Kind: kindVault, Name: name})
	}
	for i := range r.Accepted {
		if a := &r.Accepted[i]; a.Name == name {
			a.Unused, a.Abandoned, found = time.Now().UTC().Truncate(time.Second), true, true
			r.Format = rosterFormat
		}
	}
	return found
}

func (r *Roster) abandoned(k Key) bool {
	return slices.ContainsFunc(r.Accepted, func(a Accepted) bool { return a.Abandoned && a.sameName(k) })
}

// needsAny reports whether gateways must have some key.
func (r *Roster) needsAny() bool { return len(r.Missing(&Ring{})) > 0 }

// selectable reports whether a gateway may make a key its current or default one.
func (r *Roster) selectable(k Key) bool {
	a := r.Find(k)
	return a != nil && (a.needed() || !a.retired() && !r.RemovedSomewhere(k))
}

// RemovedSomewhere reports whether the file of some gateway is known to lack a key.
func (r *Roster) RemovedSomewhere(k Key) bool {
	return slices.ContainsFunc(r.Lacking(k), func(g Gateway) bool { return g.Keyring != "" })
}

// Lacking returns the gateways that are not known to have a key.
func (r *Roster) Lacking(k Key) []Gateway {
	return slices.DeleteFunc(slices.Clone(r.Gateways), func(g Gateway) bool { return slices.Contains(r.Keyrings[g.Keyring], k) })
}

// Lacks says why a gateway that Lacking returned holds a key back.
func (g Gateway) Lacks(k Key) string {
	if g.Keyring == "" {
		return fmt.Sprintf("gateway %s has not confirmed that it has %s", g.Name, k)
	}
	if g.Listen != "" {
		return fmt.Sprintf("gateway %s at %s does not have %s", g.Name, g.Listen, k)
	}
	return fmt.Sprintf("gateway %s does not have %s", g.Name, k)
}

// Resolve returns the kind and name of the key that a row or a bucket's setting names.
func (r *Roster) Resolve(mode store.EncryptionMode, id string) Key {
	if mode == store.SSES3 {
		return Key{Kind: KindS3, Name: id}
	}
	name := store.KeyName(id)
	master, isManaged := strings.CutPrefix(name, managed)
	switch {
	case name == id && !isManaged, r.hasKMS(id):
		return Key{Kind: KindKMS, Name: id}
	case isManaged && !r.hasKMS(name):
		return Key{Kind: KindS3, Name: master}
	}
	return Key{Kind: KindKMS, Name: name}
}

func (r *Roster) hasKMS(name string) bool {
	for _, keys := range r.Keyrings {
		if slices.ContainsFunc(keys, func(k Key) bool { return k.Kind == KindKMS && k.Name == name }) {
			return true
		}
	}
	return false
}

// prune drops the keyrings of no gateway, the unused keys of no keyring unless they are retired,
// and the sought keys that are now demanded or abandoned.
func (r *Roster) prune() {
	r.Sought = slices.DeleteFunc(r.Sought, func(k Key) bool {
		return slices.ContainsFunc(r.Accepted, func(a Accepted) bool { return a.sameName(k) && (a.needed() || a.Abandoned) })
	})
	maps.DeleteFunc(r.Keyrings, func(digest string, _ []Key) bool {
		return !slices.ContainsFunc(r.Gateways, func(g Gateway) bool { return g.Keyring == digest })
	})
	r.Accepted = slices.DeleteFunc(r.Accepted, func(a Accepted) bool {
		return !a.needed() && !a.retired() && len(r.Lacking(a.Key)) == len(r.Gateways)
	})
}

// ReadRoster returns the roster as it is now.
func ReadRoster(ctx context.Context, m meta.Store) (*Roster, error) {
	r, _, err := readRoster(ctx, m)
	return r, err
}

func readRoster(ctx context.Context, m meta.Store) (*Roster, meta.Row, error) {
	ctx, cancel := context.WithTimeout(ctx, rosterTimeout)
	defer cancel()
	r := &Roster{Keyrings: map[string][]Key{}}
	stored, err := m.Get(ctx, 0, rosterKey)
	if ashlar.Is(err, ashlar.NotFound) {
		return r, meta.Row{}, nil
	}
	if err != nil {
		return nil, stored, err
	}
	if err := json.Unmarshal(stored.Value, r); err != nil {
		return nil, stored, ashlar.E("keyring: read roster", "", ashlar.Corrupt, err)
	}
	if r.Format != rosterFormat {
		return nil, stored, ashlar.E("keyring: read roster", "", ashlar.Invalid, errors.New("it was written by a newer version"))
	}
	return r, stored, nil
}

// UpdateRoster changes the roster by compare-and-set, and returns it as it is stored. Change
// may run again; if it changes nothing, nothing is written.
func UpdateRoster(ctx context.Context, m meta.Store, change func(*Roster) error) (*Roster, error) {
	for range attemptsMax {
		r, stored, err := readRoster(ctx, m)
		if err != nil {
			return nil, err
		}
		if err := change(r); err != nil {
			return nil, err
		}
		r.prune()
		value, err := json.Marshal(r)
		if err != nil || r.Format == 0 || bytes.Equal(value, stored.Value) {
			return r, err
		}
		cond := meta.Cond{Key: rosterKey, Kind: meta.CondAbsent}
		if stored.Version != 0 {
			cond.Kind, cond.Version = meta.CondVersion, stored.Version
		}
		call, cancel := context.WithTimeout(ctx, rosterTimeout)
		err = m.Commit(call, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{cond}, Puts: []meta.Put{{Key: rosterKey, Value: value}}})
		cancel()
		if err == nil {
			return r, nil
		}
		if conflict := (*meta.ConditionError)(nil); !errors.As(err, &conflict) {
			return nil, err
		}
	}
	return nil, ashlar.E("keyring: update roster", "", ashlar.Busy, errors.New("too many concurrent changes"))
}
