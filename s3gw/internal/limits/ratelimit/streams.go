package ratelimit

import "sync"

// These limits hold for each operation. The first SharedStreams streams are open to anybody. As many
// again are reserved for users who have fewer than assuredStreams, and no account gets more than half
// of those. So neither one user nor one account can keep the others from their streams.
const (
	SharedStreams  = 64
	assuredStreams = 4
)

// Reader is who reads a stream.
type Reader struct{ Operation, Account, User string }

// scopes returns the three counts that a stream is part of: its user's, its account's, and its operation's.
func (r Reader) scopes() [3]Reader {
	return [...]Reader{r, {Operation: r.Operation, Account: r.Account}, {Operation: r.Operation}}
}

// Streams counts the responses that stay open, such as change feeds. The zero value is ready for use.
type Streams struct {
	mu   sync.Mutex
	open map[Reader]int // by scope; guarded by mu
}

// Open counts a stream. It returns false, and counts nothing, if there are too many.
func (s *Streams) Open(r Reader) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	scopes := r.scopes()
	user, account, all := s.open[scopes[0]], s.open[scopes[1]], s.open[scopes[2]]
	if all >= SharedStreams && (user >= assuredStreams || account >= SharedStreams*3/2 || all >= SharedStreams*2) {
		return false
	}
	if s.open == nil {
		s.open = map[Reader]int{}
	}
	for _, scope := range scopes {
		s.open[scope]++
	}
	return true
}

// Close ends a stream that Open has counted.
func (s *Streams) Close(r Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scope := range r.scopes() {
		s.open[scope]--
		if s.open[scope] == 0 {
			delete(s.open, scope)
		}
	}
}
