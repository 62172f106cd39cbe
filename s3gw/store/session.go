package store

import (
	"context"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Reads is what a bucket allows beside linearizable reads.
type Reads = metadb.Reads

// FollowerAgeMax bounds the age of an answer of a follower.
const FollowerAgeMax = metadb.FollowerAgeMax

// ParseReads reads what String prints: "follower", "stale", both with a comma,
// or "none".
func ParseReads(text string) (r Reads, err error) {
	parsed, err := metadb.ParseReads(text)
	return parsed, err
}

// BucketReads returns what a bucket allows. Errors: ErrNoSuchBucket.
func (s *Store) BucketReads(ctx context.Context, name string) (Reads, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return Reads{}, fail("reads", name, err)
	}
	return b.Reads(), nil
}

// SetBucketReads changes what a bucket allows. Gateways see it within two
// seconds. Errors: ErrNoSuchBucket.
func (s *Store) SetBucketReads(ctx context.Context, name string, r Reads) error {
	if r == (Reads{}) {
		return s.PutSetting(ctx, name, catalog.SettingReads, nil)
	}
	return s.PutSetting(ctx, name, catalog.SettingReads, []byte(r.String()))
}

// Session is what one client has seen of the shards: its reads from followers
// see at least that much. Requests that carry one may run at the same time.
//
// Its field Newest makes its reads linearizable: the request changes something.
type Session metadb.Session

// NewSession returns the session that a token stands for; an empty token is a
// new one. Anything else is Invalid.
func NewSession(token string) (*Session, error) {
	s, err := metadb.NewSession(token)
	return (*Session)(s), err
}

// Token is what the client is to send with its next request; empty where the
// buckets that were named allow only linearizable reads.
func (s *Session) Token() string {
	return (*metadb.Session)(s).Token()
}

// Age is at least the time since what was read was the newest there was; false
// if every read was linearizable.
func (s *Session) Age() (time.Duration, bool) {
	return (*metadb.Session)(s).Age()
}

// WithSession lets the calls that get the context read and grow the session.
func WithSession(ctx context.Context, s *Session) context.Context {
	return metadb.WithSession(ctx, (*metadb.Session)(s))
}

// String is for logs.
func (s *Session) String() string {
	return (*metadb.Session)(s).String()
}
