package metadb

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/storeerr"
)

// Reads is what a bucket allows beside linearizable reads.
type Reads struct {
	// Follower: HEAD, GET and listings may be answered by any replica whose state
	// is at most FollowerAgeMax old and includes what the client's session has seen.
	Follower bool
	// Stale: when no such state can be had, as in a partition, the last one that a
	// replica has is given, with its age.
	Stale bool
}

// FollowerAgeMax bounds the age of a response of a follower.
const FollowerAgeMax = time.Second

// The words of a stored Reads.
const (
	wordFollower = "follower"
	wordStale    = "stale"
)

// ParseReads reads what String prints: "follower", "stale", both with a comma,
// or "none".
func ParseReads(text string) (r Reads, err error) {
	if text == "none" {
		return r, nil
	}
	for word := range strings.SplitSeq(text, ",") {
		switch word {
		case wordFollower:
			r.Follower = true
		case wordStale:
			r.Stale = true
		default:
			return Reads{}, storeerr.Invalid("reads %q: want follower, stale, follower,stale or none", text)
		}
	}
	return r, nil
}

func (r Reads) String() string {
	var words []string
	if r.Follower {
		words = append(words, wordFollower)
	}
	if r.Stale {
		words = append(words, wordStale)
	}
	if words == nil {
		return "none"
	}
	return strings.Join(words, ",")
}

const (
	// Patience is how long a newer state is waited for before a stale one is
	// given; while leaders were out of reach a moment ago, shortPatience.
	Patience = 3 * time.Second
)

// Trouble remembers when a newer state could not be had last.
type Trouble struct{ at atomic.Int64 }

func (t *Trouble) Patience() time.Duration {
	if at := t.at.Load(); at != 0 && time.Since(time.Unix(0, at)) < troubleFor {
		return shortPatience
	}
	return Patience
}

func (t *Trouble) Saw(ok bool) {
	if ok {
		t.at.Store(0)
	} else {
		t.at.Store(time.Now().UnixNano())
	}
}

const (
	shortPatience = 300 * time.Millisecond
	troubleFor    = 10 * time.Second
)

// Following is a read that need not be linearizable.
type Following struct {
	Session *Session
	Reads   Reads
	Store   meta.Followers
}

// read asks for a state as the bucket allows it: ask with a bound, or newest
// without one, and if that is not to be had, ask for any.
func (f *Following) read(ctx context.Context, s *DB, shard ashlar.ShardID,
	newest func(context.Context) error, ask func(context.Context, meta.At) (meta.Seen, error),
) error {
	try := ctx
	if f.Reads.Stale {
		var cancel context.CancelFunc
		try, cancel = context.WithTimeout(ctx, s.Trouble.Patience())
		defer cancel()
	}
	var err error
	if f.Reads.Follower {
		err = f.noted(try, shard, FollowerAgeMax, ask)
	} else {
		err = newest(try)
	}
	unreachable := ashlar.Is(err, ashlar.Unavailable)
	if !f.Reads.Stale || !unreachable || ctx.Err() != nil {
		s.Trouble.Saw(!unreachable)
		return err
	}
	s.Trouble.Saw(false)
	if stale := f.noted(ctx, shard, 0, ask); !ashlar.Is(stale, ashlar.Unavailable) {
		return stale
	}
	return err
}

// noted asks, and notes in the session what the response is of. A missing row is
// a response too.
func (f *Following) noted(ctx context.Context, shard ashlar.ShardID, ageMax time.Duration, ask func(context.Context, meta.At) (meta.Seen, error)) error {
	at := meta.At{Index: f.Session.Has(shard), MaxAge: ageMax, OrNewest: true}
	seen, err := ask(ctx, at)
	if err == nil || ashlar.Is(err, ashlar.NotFound) {
		if seen.Index < at.Index { // from before a recovery; the response is the newest there is
			f.Session.forget(shard, at.Index)
		}
		f.Session.Note(shard, seen.Index)
		f.Session.NoteAge(seen.Age)
	}
	return err
}

func (db *DB) getRow(ctx context.Context, guard meta.Guard, f *Following, shard ashlar.ShardID, key []byte) (r meta.Row, err error) {
	if f == nil {
		return db.bound(guard).Get(ctx, shard, key)
	}
	err = f.read(ctx, db, shard, func(ctx context.Context) (err error) {
		r, err = db.bound(guard).Get(ctx, shard, key)
		return err
	}, func(ctx context.Context, at meta.At) (seen meta.Seen, err error) {
		r, seen, err = meta.BindFollowers(f.Store, db.metaOptions(guard)).GetAt(ctx, shard, key, at)
		return seen, err
	})
	return r, err
}

func (db *DB) scanRows(ctx context.Context, guard meta.Guard, f *Following, shard ashlar.ShardID, req meta.ScanRequest) (page meta.ScanPage, err error) {
	if f == nil {
		return db.bound(guard).Scan(ctx, shard, req)
	}
	err = f.read(ctx, db, shard, func(ctx context.Context) (err error) {
		page, err = db.bound(guard).Scan(ctx, shard, req)
		return err
	}, func(ctx context.Context, at meta.At) (seen meta.Seen, err error) {
		page, seen, err = meta.BindFollowers(f.Store, db.metaOptions(guard)).ScanAt(ctx, shard, req, at)
		return seen, err
	})
	return page, err
}
