package journalread

// A stripe that cannot be decrypted may hold anything. It is no gap, and an older record is no substitute for it.

import (
	"errors"
	"fmt"
	"sync/atomic"

	"ashlar/daemon/meta/journal"
	"ashlar/internal/namekey"
)

// keys are shared by a Set, its stripes, and the sets that are selected from it.
type keys struct {
	all     []*namekey.Key
	missing atomic.Pointer[error] // of the first stripe that was needed, and could not be decrypted
}

// NewSet returns an empty Set that decrypts with some names keys. It ignores those that are nil.
func NewSet(namesKeys ...[]byte) *Set {
	s := &Set{}
	s.prepare()
	for _, secret := range namesKeys {
		s.keys.all = append(s.keys.all, namekey.New(secret))
	}
	return s
}

// noteMissingKey reports whether err says that a stripe cannot be decrypted.
func (s *Set) noteMissingKey(err error) bool {
	if !errors.Is(err, journal.ErrNoKey) {
		return false
	}
	s.keys.missing.CompareAndSwap(nil, &err)
	return true
}

// MissingKey fails if any method has needed a stripe that it could not decrypt. Some methods return what they
// could read and no error, so their results are valid only if this returns nil afterwards. A nil Set has no stripes.
func (s *Set) MissingKey() error {
	if s == nil || s.keys == nil || s.keys.missing.Load() == nil {
		return nil
	}
	return fmt.Errorf("%w\nThat key is sealed on the data disks. Run `ashlar recover` on a server that has some of them, "+
		"and give it the store's root secret or its keyring", *s.keys.missing.Load())
}
