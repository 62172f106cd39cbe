package keyring

// The comparison of a gateway's keys with those that the cluster uses.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
)

// addKeys never advises to replace the file. That may have the last copy of a key which the roster
// and the sample have missed.
const addKeys = "run `ashlar keyring recover`, or add the cluster's keys to keyring-file in their order, and keep a copy of any line that you replace"

// remedy tells an operator what to do about ErrMismatch.
const remedy = addKeys + "; `ashlar keyring status` shows what needs each key; " +
	"if a key is lost permanently, run `ashlar keyring forget --accept-lost-key NAME`"

// ErrMismatch is in the errors of a gateway that lacks a key that the cluster uses.
var ErrMismatch = errors.New("the encryption keys of this gateway are not the cluster's")

var errNotCompared = errors.New("the gateway has not compared its encryption keys with the cluster's yet: check that metadata shard 0 responds")

// errUnproven holds a new key back. The file that has it may turn out to be the wrong one, and an
// operator may then overwrite it.
var errUnproven = errors.New("some metadata shards do not respond, and may need keys that this keyring lacks")

// mismatchError says why a gateway's keys are not the cluster's.
type mismatchError struct{ why string }

func (e *mismatchError) Error() string { return fmt.Sprintf("%v: %s; %s", ErrMismatch, e.why, remedy) }
func (e *mismatchError) Unwrap() error { return ErrMismatch }

// Check returns nil if the gateway has every key that the cluster uses. Otherwise the error is
// Unavailable, and the gateway must not acknowledge a write. After a start or a recovery, Check
// waits for the comparison.
func (l *Live) Check(ctx context.Context) error {
	_, err := l.checkedView(ctx)
	return err
}

// Mismatched reports whether the last comparison found that the gateway lacks a key.
func (l *Live) Mismatched() bool { return l.view.Load().mismatch != nil }

func (l *Live) checkedView(ctx context.Context) (*view, error) {
	const op = "keyring: check"
	v := l.view.Load()
	if l.outdated(v) {
		ctx, cancel := context.WithTimeout(ctx, 2*rosterTimeout)
		defer cancel()
		for l.hurry(); l.outdated(v); v = l.view.Load() {
			select {
			case <-v.replaced:
			case <-ctx.Done():
				return nil, ashlar.E(op, "", ashlar.Unavailable, errNotCompared)
			}
		}
	}
	if v.mismatch != nil {
		return nil, ashlar.E(op, "", ashlar.Unavailable, v.mismatch)
	}
	return v, l.awaitDisks(ctx)
}

// compareNow returns nil if a view has every key that the cluster uses. Its own comparison may be
// older than the acceptance of a key, or than the file.
func (l *Live) compareNow(ctx context.Context, v *view) error {
	if v.mismatch != nil {
		return v.mismatch
	}
	if l.cluster == nil {
		return nil
	}
	roster, err := ReadRoster(ctx, l.cluster.Meta)
	if err != nil {
		return fmt.Errorf("%w: %v", errNotCompared, err)
	}
	if err = l.mismatch(v.ring, roster.Missing(v.ring)); err != nil {
		l.hurry()
	}
	return err
}

// outdated reports whether the metadata may have been replaced since a view was compared with it.
func (l *Live) outdated(v *view) bool {
	if l.cluster == nil {
		return false
	}
	m := l.cluster.Maps()
	return v.roster == nil || m != nil && m.Generation != v.generation
}

// WhileMatching runs a task whenever the gateway has the cluster's keys, until ctx ends. The
// task's context ends at a mismatch, so that it leaves its leases to other gateways.
func (l *Live) WhileMatching(ctx context.Context, task func(context.Context)) {
	matching := func(v *view) bool { return v.roster != nil && v.mismatch == nil }
	for l.await(ctx, matching) {
		running, stop := context.WithCancel(ctx)
		go func() { // ends with running
			l.await(running, func(v *view) bool { return !matching(v) })
			stop()
		}()
		task(running)
		<-running.Done()
	}
}

// await returns false if ctx ends before a view is wanted.
func (l *Live) await(ctx context.Context, wanted func(*view) bool) bool {
	for ctx.Err() == nil {
		v := l.view.Load()
		if wanted(v) {
			return true
		}
		select {
		case <-v.replaced:
		case <-ctx.Done():
		}
	}
	return false
}

// Missing returns the keys that the cluster may need and a keyring lacks.
func (r *Roster) Missing(file *Ring) (missing []Key) {
	for _, a := range r.Accepted {
		if a.needed() && !slices.Contains(file.keys, a.Key) {
			missing = append(missing, a.Key)
		}
	}
	return missing
}

// mismatch describes the missing keys. It is nil if there are none.
func (l *Live) mismatch(file *Ring, missing []Key) error {
	var absent, different, ofVault []Key
	for _, k := range missing {
		group := &absent
		if k.Kind == kindVault {
			group = &ofVault
		} else if slices.ContainsFunc(file.keys, k.sameName) {
			group = &different
		}
		if !slices.ContainsFunc(*group, k.sameName) {
			*group = append(*group, k)
		}
	}
	var why []string
	switch {
	case len(absent) > 0 && l.path == "":
		why = append(why, "it has no keyring-file, but the cluster uses "+names(absent))
	case len(absent) > 0:
		why = append(why, "its keyring lacks "+names(absent)+", which the cluster uses")
	}
	if len(different) > 0 {
		why = append(why, "its keyring has a different key than the cluster under the name "+names(different))
	}
	switch {
	case len(ofVault) > 0 && l.Vault == nil:
		why = append(why, "its gateway.toml has no [vault], but the cluster uses "+names(ofVault))
	case len(ofVault) > 0:
		why = append(why, "the server under [vault] in its gateway.toml does not have the cluster's "+names(ofVault))
	}
	if len(why) == 0 {
		return nil
	}
	return &mismatchError{strings.Join(why, "; ")}
}

// sample is some sealed keys from the rows. It is the evidence where the roster is absent, or
// may be older than other shards.
type sample struct {
	keys       []store.SealedKey
	complete   bool // every shard has responded
	taken      time.Time
	generation uint64
}

// withEarlier adds to an incomplete list the rows of this sample whose key names it lacks. A shard
// that has stopped responding still needs their keys.
func (s sample) withEarlier(keys []store.SealedKey) []store.SealedKey {
	type name struct {
		mode store.EncryptionMode
		id   string
	}
	listed := map[name]bool{}
	for _, k := range keys {
		listed[name{k.Mode, k.KeyID}] = true
	}
	for _, k := range s.keys {
		if !listed[name{k.Mode, k.KeyID}] {
			keys = append(keys, k)
		}
	}
	return keys
}

// NeededBy returns the kind and name of the key that opens a sealed key.
func (r *Roster) NeededBy(s store.SealedKey) Key {
	if transit.Sealed(s.Sealed) {
		return Key{Kind: kindVault, Name: s.KeyID}
	}
	return r.Resolve(s.Mode, s.KeyID)
}

// try returns the keys of a file that open sampled rows, and the names under which it opens none.
func (s sample) try(ctx context.Context, r *Roster, file *Ring) (opening, missing []Key) {
	opens := map[Key]bool{}
	for _, sealed := range s.keys {
		if k := r.NeededBy(sealed); k.Kind != kindVault && !opens[k] && !r.abandoned(k) {
			if _, err := file.Open(ctx, sealed.Mode, sealed.KeyID, sealed.Sealed, sealed.AAD); err == nil {
				opens[k], opening = true, append(opening, file.Selected(sealed.Mode, sealed.KeyID))
			} else if !slices.Contains(missing, k) {
				missing = append(missing, k)
			}
		}
	}
	return opening, slices.DeleteFunc(missing, func(k Key) bool { return opens[k] })
}
