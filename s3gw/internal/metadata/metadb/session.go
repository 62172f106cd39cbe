package metadb

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
)

// Session is what one client has seen of the shards: its reads from followers
// see at least that much. Requests that carry one may run at the same time.
type Session struct {
	// Newest makes its reads linearizable: the request changes something.
	Newest bool

	mu      sync.Mutex
	seen    map[ashlar.ShardID]uint64
	age     time.Duration // the largest of a response
	aged    bool          // a response had an age
	allowed bool          // a bucket that was named allows more than linearizable reads
}

// sessionMark begins every token.
const sessionMark = "a1"

// sessionShardsMax bounds a token.
const sessionShardsMax = 1024

var errBadSession = errors.New("not a session token of this store")

// NewSession returns the session that a token stands for; an empty token is a
// new one. Anything else is Invalid.
func NewSession(token string) (*Session, error) {
	s := &Session{}
	if token == "" {
		return s, nil
	}
	bad := ashlar.E("store: session", "", ashlar.Invalid, errBadSession)
	raw, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(raw) < len(sessionMark) || string(raw[:len(sessionMark)]) != sessionMark {
		return nil, bad
	}
	s.seen = map[ashlar.ShardID]uint64{}
	for raw = raw[len(sessionMark):]; len(raw) > 0; {
		shard, n := binary.Uvarint(raw)
		if n <= 0 || shard > 1<<32-1 || len(s.seen) == sessionShardsMax {
			return nil, bad
		}
		index, m := binary.Uvarint(raw[n:])
		if m <= 0 {
			return nil, bad
		}
		s.seen[ashlar.ShardID(shard)] = index
		raw = raw[n+m:]
	}
	return s, nil
}

// Token is what the client is to send with its next request; empty where the
// buckets that were named allow only linearizable reads.
func (s *Session) Token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.allowed {
		return ""
	}
	raw := []byte(sessionMark)
	shards := make([]ashlar.ShardID, 0, len(s.seen))
	for shard := range s.seen {
		shards = append(shards, shard)
	}
	slices.Sort(shards)
	for _, shard := range shards {
		raw = binary.AppendUvarint(raw, uint64(shard))
		raw = binary.AppendUvarint(raw, s.seen[shard])
	}
	return base64.RawURLEncoding.EncodeToString(raw)
}

// Age is at least the time since what was read was the newest there was; false
// if every read was linearizable.
func (s *Session) Age() (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.age, s.aged
}

// Note records that the client has seen a shard up to an index.
func (s *Session) Note(shard ashlar.ShardID, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index <= s.seen[shard] {
		return
	}
	if s.seen == nil {
		s.seen = map[ashlar.ShardID]uint64{}
	}
	if len(s.seen) < sessionShardsMax {
		s.seen[shard] = index
	}
}

// forget drops an index that the shard does not have.
func (s *Session) forget(shard ashlar.ShardID, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen[shard] == index {
		delete(s.seen, shard)
	}
}

func (s *Session) NoteAge(age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.age, s.aged = max(s.age, age), true
}

// Has returns up to which index the client has seen a shard.
func (s *Session) Has(shard ashlar.ShardID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen[shard]
}

func (s *Session) Allow(r Reads) {
	if r == (Reads{}) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allowed = true
}

type sessionKey struct{}

// WithSession lets the calls that get the context read and grow the session.
func WithSession(ctx context.Context, s *Session) context.Context {
	return context.WithValue(ctx, sessionKey{}, s)
}

func SessionOf(ctx context.Context) *Session {
	s, _ := ctx.Value(sessionKey{}).(*Session)
	return s
}

// String is for logs.
func (s *Session) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprint(s.seen)
}
