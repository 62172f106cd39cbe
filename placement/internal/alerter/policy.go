package alerter

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/alert"
	"ashlar/placement/topology"
)

const op = "placement: alerts"

// keyGrace is how long a stored policy that the member cannot open counts as newer than its own copy. During a
// rolling change of the key, other members can open it.
const keyGrace = 24 * time.Hour

// borrowTimeout keeps a silent member from using up the time of a command.
const borrowTimeout = time.Second

const noKeyring = "no placement member reads a keyring with an sse-s3 key"

// The remedies for settings that lack a key.
const (
	restoreKeyring = "put the keyring beside placement.toml, from a copy or with ashlar keyring recover"
	lostRemedy     = restoreKeyring + "; if that does not help, name the destinations again with ashlar alert set, or run ashlar alert off"
	keylessRemedy  = restoreKeyring + "; or " + createKeyring
	createKeyring  = "create one beside placement.toml with ashlar keyring add --keyring /etc/ashlar/keyring, and copy it to the other members"
)

// policy is what operators have decided. A value is never changed in place.
type policy struct {
	Settings alert.Settings `json:"settings,omitempty"`
	Mutes    []mute         `json:"mutes,omitempty"`
}

func (p policy) empty() bool { return len(p.Settings) == 0 && len(p.Mutes) == 0 }

func invalid(format string, args ...any) error {
	return ashlar.E(op, "", ashlar.Invalid, fmt.Errorf(format, args...))
}

// encode is for this package's types, which JSON always accepts.
func encode(v any) []byte {
	text, _ := json.Marshal(v)
	return text
}

// forQuorum seals a policy, except while members of version 6 may read it.
func (a *Alerter) forQuorum(text []byte) []byte {
	if a.quorum.Level() == topology.Level6 {
		return text
	}
	return a.sealer.seal(text)
}

func (a *Alerter) policy() policy {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.policy
}

// reload follows the quorum's policy. The member's copy stays in force if the quorum has none, as after its recovery.
func (a *Alerter) reload(ctx context.Context) {
	if err := a.change(ctx, a.quorum, nil, false); err != nil {
		a.cfg.Log.Debug("alerts use the member's copy of their settings", "error", err)
		a.savePolicy() // the key may have changed
	}
}

// Writer is Quorum.Store for one command, which may add its audit record to the transaction.
type Writer interface {
	Store(ctx context.Context, value []byte, revision int64) error
}

// change writes to the quorum only if edit changes something, or if a leader finds no policy there that has
// the current key. Edit may be nil. Within keyGrace, only an operator's command writes.
func (a *Alerter) change(ctx context.Context, to Writer, edit func(*policy) error, byOperator bool) error {
	a.changing.Lock()
	defer a.changing.Unlock()
	a.sealer.follow(a.cfg.Keyring, a.cfg.Log)
	stored, revision, err := a.quorum.Load(ctx)
	if a.policyFile.isLocked() || a.sealer.lacksFile() && (byOperator || secrets.IsSealed(stored)) {
		a.borrowKey(ctx)
		a.openPolicy()
	}
	if err != nil {
		return err
	}
	a.sealer.keep(stored)
	var p policy
	lost := a.sealer.decode(stored, &p) != nil
	if lost {
		p = a.policy()
		p.Mutes = slices.Clone(p.Mutes)
	}
	locked := lost && secrets.IsSealed(stored)
	if !locked || a.lockedAt.IsZero() || revision != a.lockedRevision {
		a.lockedAt, a.lockedRevision = time.Now(), revision
	}
	mayWrite := byOperator || !locked || time.Since(a.lockedAt) >= keyGrace
	// The copy in the map is the last resort. If that has no settings either, only an operator ends their loss.
	gone := lost && p.empty() && a.quorum.Copy() != "" && a.sealer.decode([]byte(a.quorum.Copy()), &p.Settings) != nil
	before := encode(p)
	if edit != nil {
		if err := edit(&p); err != nil {
			return err
		}
	}
	if gone && !p.empty() && edit != nil && len(destinations(p.Settings)) == 0 {
		return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("this would overwrite settings that are only unreadable now: %s", lostRemedy))
	}
	outdated := lost || !a.sealer.isCurrent(stored) && a.quorum.Level() >= topology.Level7
	if after := encode(p); mayWrite && (!bytes.Equal(before, after) || outdated && !p.empty() && a.quorum.Leads() || gone && edit != nil) {
		stored = a.forQuorum(after)
		if err := to.Store(ctx, stored, revision); err != nil {
			return err
		}
		a.sealer.keep(stored)
		lost, gone = false, false
	}
	if !lost {
		a.policyFile.supersede()
	}
	a.adoptPolicy(p, gone)
	if !lost {
		a.copySettings(ctx, p.Settings)
	}
	return nil
}

// borrowKey is for a member without a keyring.
func (a *Alerter) borrowKey(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, borrowTimeout)
	defer cancel()
	a.exchange(ctx)
}

// openPolicy reads the member's copy, unless it has done so, or has a newer policy. Its key may arrive after the start.
func (a *Alerter) openPolicy() {
	var p policy
	if stored := a.policyFile.open(&p); stored != nil {
		a.sealer.keep(stored)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.mu.policy = p
	}
}

// copySettings is repeated in every round, so a failure is only logged.
func (a *Alerter) copySettings(ctx context.Context, settings alert.Settings) {
	var stored []byte
	if len(settings) > 0 {
		stored = []byte(a.quorum.Copy()) // sealing again would give other bytes, and so a new map
		if text, _ := a.sealer.open(stored); !bytes.Equal(text, encode(settings)) || !a.sealer.isCurrent(stored) {
			stored = a.sealer.seal(encode(settings))
		}
	}
	if err := a.quorum.SetCopy(ctx, string(stored)); err != nil {
		a.cfg.Log.Debug("the cluster map lacks the newest settings of alerts", "error", err)
	}
}

// needsKey is false in a store whose operator has turned encryption off.
func (a *Alerter) needsKey(s alert.Settings) bool { return s.HasSecret() && a.quorum.Encrypts() }

func (a *Alerter) adoptPolicy(p policy, gone bool) {
	const sealing = "sealing of the alert settings"
	var f failure
	switch {
	case gone:
		f = failure{Destination: "delivery of alerts", Next: lostRemedy,
			Why: "their settings were lost with the placement members, or with the keyring that seals them"}
	case len(p.Settings) > 0 && a.sealer.lacksFile() && a.Seals():
		f = failure{Destination: sealing, Next: keylessRemedy, Why: noKeyring + ", so alerts stop once all members have restarted"}
	case a.needsKey(p.Settings) && !a.Seals():
		f = failure{Destination: sealing, Next: keylessRemedy, Why: noKeyring + ", so their password and URLs are stored unencrypted"}
	}
	a.mu.Lock()
	if f.Why != a.mu.endangered.Why {
		f.Member, f.Since = a.cfg.Name, time.Now()
		a.mu.endangered = f
	}
	if !bytes.Equal(encode(p.Settings), encode(a.mu.policy.Settings)) {
		clear(a.mu.retries)
	}
	a.mu.policy = p
	a.mu.Unlock()
	a.savePolicy()
}

func (a *Alerter) savePolicy() {
	a.policyFile.save(a.cfg.Log, func() []byte { return encode(a.policy()) })
}

// command changes the policy, and lets the health status show that at once.
func (a *Alerter) command(ctx context.Context, to Writer, edit func(*policy) error) (alert.Status, error) {
	if err := a.change(ctx, to, edit, true); err != nil {
		return alert.Status{}, err
	}
	return a.Status(ctx), nil
}

// Set changes settings. With replace, it removes all others. It rejects settings that need a key if there is none.
// Other settings stop using a key that a restart would lose.
func (a *Alerter) Set(ctx context.Context, to Writer, changes alert.Settings, replace bool) (alert.Status, error) {
	return a.command(ctx, to, func(p *policy) (err error) {
		if replace {
			p.Settings = nil
		}
		if p.Settings, err = p.Settings.With(changes); err != nil {
			return invalid("%w", err)
		}
		switch {
		case !a.needsKey(p.Settings):
			a.sealer.release()
		case !a.Seals():
			return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("the password and the URLs would be stored unencrypted, because %s: %s", noKeyring, keylessRemedy))
		}
		return nil
	})
}

// file is JSON in the member's directory, which is sealed. Alerts continue without it, because they must report a full volume.
type file struct {
	mu      sync.Mutex
	path    string
	sealer  *sealer
	written []byte
	// stored is written as the file has it. It is nil if there is no file that opens.
	stored []byte
	// locked is what the file had at the start, until that opens or is outdated.
	locked []byte
	failed bool
}

// load does not open the file. Until open does, it counts as having the value empty.
func (f *file) load(path string, s *sealer, empty any) {
	f.path, f.sealer, f.written = path, s, encode(empty)
	f.locked, _ = os.ReadFile(path) // the quorum and the other members have the same
}

// open returns the file's bytes, but only once, and not if they are damaged or their key is missing.
func (f *file) open(into any) (stored []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sealer.decode(f.locked, into) != nil {
		return nil
	}
	f.stored, f.written, f.locked = f.locked, encode(into), nil
	return f.stored
}

func (f *file) isLocked() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return secrets.IsSealed(f.locked)
}

// supersede lets the next save replace a file that has not opened.
func (f *file) supersede() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locked != nil {
		f.written, f.locked = nil, nil
	}
}

// save calls content with the file locked, so that an older one cannot replace a newer one.
func (f *file) save(log *slog.Logger, content func() []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	text := content()
	if bytes.Equal(text, f.written) && (f.stored == nil || f.sealer.isCurrent(f.stored)) {
		return
	}
	f.locked = nil
	stored := f.sealer.seal(text)
	err := ashlar.WriteFile(f.path, stored, 0o600)
	if err == nil {
		f.written, f.stored = text, stored
	} else if !f.failed {
		log.Warn("the state of alerts cannot be saved, so a restart may repeat a message", "error", err)
	}
	f.failed = err != nil
}
