package alerter

// The settings have passwords and tokens, so whatever stores them is sealed with a key that the member's
// directory lacks: a container's supplied key, or else one that follows from the server's keyring. Members
// tell each other the latter, because a keyring changes on one server at a time, and a server may have none.

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"ashlar/internal/secrets"
)

const keyringName = "the keyring"

// sealer is safe for concurrent use.
type sealer struct {
	mu sync.Mutex
	// own follows from the current key of the keyring's file, while there is one.
	own *secrets.Key
	// borrowed are the own keys of the other members, by their names.
	borrowed map[string]secrets.Key
	// kept has sealed the stored settings. It stays in use while no file yields a key, but no restart brings it back.
	kept *secrets.Key
	// allHeard is set if every member has responded to the last exchange.
	allHeard bool
	// known are all keys since the start, by id, so that a removed key opens what is not sealed again yet.
	known      map[string]secrets.Key
	unreadable bool
}

func newSealer() *sealer {
	return &sealer{borrowed: map[string]secrets.Key{}, known: map[string]secrets.Key{}}
}

// forAlerts derives a key that opens no objects.
func forAlerts(k secrets.Key) secrets.Key {
	return secrets.Key{From: keyringName, Secret: k.Derive("alerts")}
}

// follow reads the keyring, unless read is nil.
func (s *sealer) follow(read func() ([]byte, error), log *slog.Logger) {
	if read == nil {
		return
	}
	text, err := read()
	s.mu.Lock()
	defer s.mu.Unlock()
	unreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	if unreadable && !s.unreadable {
		log.Warn("the keyring cannot seal the settings of alerts: let the member's user read it", "error", err)
	}
	s.unreadable = unreadable
	all, current := secrets.InKeyring(text, keyringName)
	for _, k := range all {
		k = forAlerts(k)
		s.known[k.ID()] = k
	}
	s.own = nil
	if current != nil {
		s.own = new(forAlerts(*current))
	}
}

// offer returns share.Key and share.KeyInFile.
func (s *sealer) offer() (key []byte, inFile bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := cmp.Or(s.own, s.kept); k != nil {
		key = k.Secret
	}
	return key, s.own != nil
}

// hear takes the key from the share of another member.
func (s *sealer) hear(text []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hearLocked(text)
}

// hearAll takes the result of an exchange. It forgets members that have left the quorum, but not silent ones.
func (s *sealer) hearAll(replies [][]byte, silent []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.borrowed, func(member string, _ secrets.Key) bool { return !slices.Contains(silent, member) })
	for _, text := range replies {
		s.hearLocked(text)
	}
	s.allHeard = len(silent) == 0
}

func (s *sealer) hearLocked(text []byte) {
	var other share
	if json.Unmarshal(text, &other) != nil {
		return
	}
	k := secrets.Key{From: keyringName, Secret: other.Key}
	if len(k.Secret) > 0 {
		s.known[k.ID()] = k
	}
	delete(s.borrowed, other.Member)
	if len(k.Secret) > 0 && other.KeyInFile {
		s.borrowed[other.Member] = k
	}
}

// keep follows the stored settings, so that all members stop sealing once those are stored unencrypted.
func (s *sealer) keep(stored []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(stored) > 0 && !secrets.IsSealed(stored) {
		s.kept = nil
	}
	for _, k := range s.known {
		if k.Seals(stored) {
			s.kept = &k
		}
	}
}

// lacksFile reports whether neither this member nor, as far as it knows, another has a key that outlasts a restart.
func (s *sealer) lacksFile() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return secrets.Supplied() == nil && s.own == nil && len(s.borrowed) == 0
}

// release gives up the kept key, unless a silent member may have the file.
func (s *sealer) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.allHeard {
		s.kept = nil
	}
}

// current is nil if no member has a keyring, and the settings are not sealed.
func (s *sealer) current() *secrets.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := cmp.Or(secrets.Supplied(), s.own)
	if k == nil && len(s.borrowed) > 0 {
		return new(s.borrowed[slices.Min(slices.Collect(maps.Keys(s.borrowed)))])
	}
	return cmp.Or(k, s.kept)
}

func (s *sealer) seal(text []byte) []byte {
	if k := s.current(); k != nil {
		return k.Seal(text)
	}
	return text
}

// isCurrent reports whether seal would use the same key as the stored bytes have.
func (s *sealer) isCurrent(stored []byte) bool {
	if k := s.current(); k != nil {
		return k.Seals(stored)
	}
	return !secrets.IsSealed(stored)
}

// open also accepts bytes that are not sealed, as version 6 stored them.
func (s *sealer) open(stored []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.known {
		if k.Seals(stored) {
			return k.Open(stored)
		}
	}
	return secrets.Open(stored)
}

// decode fails for a value that is sealed with a key which this member lacks.
func (s *sealer) decode(stored []byte, into any) error {
	text, err := s.open(stored)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// Seals reports whether the member has a key for the settings.
func (a *Alerter) Seals() bool { return a.sealer.current() != nil }
