package piece

// While the cluster map hides names, the owner of a piece is encrypted on its way to the log, and decrypted
// on its way back. The bucket id is encrypted too: with it, a guessed key could be tested against the stripe id.
// The owners of the journal's stripes stay readable, because a recovery finds the journal by them.

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/namekey"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// A put waits up to newerMapWait for its sender's map, if that may be the first to hide names.
const (
	newerMapWait = 2 * time.Second
	newerMapPoll = 5 * time.Millisecond
)

// Owners decrypts the owners of records. The zero value is ready, and safe for concurrent use.
type Owners struct{ last atomic.Pointer[derivedKey] }

type derivedKey struct {
	secret []byte
	key    *namekey.Key
}

// key returns the names key of a map, or nil.
func (o *Owners) key(m *topology.Map) *namekey.Key {
	last := o.last.Load()
	if last == nil || !bytes.Equal(last.secret, m.NamesKey()) {
		last = &derivedKey{m.NamesKey(), namekey.New(m.NamesKey())}
		o.last.Store(last)
	}
	return last.key
}

// Of returns the owner of a record. If the map lacks its key, the owner is zero, which means unknown, and the
// second result has what the record says.
func (o *Owners) Of(m *topology.Map, rec *segment.Record) (ashlar.Owner, wire.EncryptedOwner) {
	if rec.NamesKey == 0 {
		return rec.Owner, wire.EncryptedOwner{}
	}
	if key := o.key(m); key.ID() == rec.NamesKey {
		return xor(key, rec.Stripe, rec.Owner), wire.EncryptedOwner{}
	}
	return ashlar.Owner{}, wire.EncryptedOwner{NamesKey: rec.NamesKey, Owner: rec.Owner}
}

func xor(key *namekey.Key, stripe ashlar.StripeID, o ashlar.Owner) ashlar.Owner {
	b := make([]byte, 0, len(o.Bucket)+len(o.Key))
	b = append(append(b, o.Bucket[:]...), o.Key...)
	key.XOROwner(stripe, b)
	o.Bucket, o.Key = ashlar.BucketID(b), string(b[len(o.Bucket):])
	return o
}

// storedOwner returns the owner of a piece as its record gets it, and the id of the key that has encrypted it.
func (s *Store) storedOwner(ctx context.Context, p *wire.Piece) (_ ashlar.Owner, namesKey uint32, _ error) {
	if p.Encrypted.NamesKey != 0 {
		return p.Encrypted.Owner, p.Encrypted.NamesKey, nil
	}
	if p.Stripe.IsJournal() || p.Owner == (ashlar.Owner{}) {
		return p.Owner, 0, nil
	}
	m, err := s.mapFor(ctx, p.Epoch)
	if err != nil || !m.HidesNames() {
		return p.Owner, 0, err
	}
	key := s.owners.key(m)
	return xor(key, p.Stripe, p.Owner), key.ID(), nil
}

// mapFor returns the map that decides whether a put of an epoch is encrypted.
func (s *Store) mapFor(ctx context.Context, epoch ashlar.Epoch) (*topology.Map, error) {
	for waited := time.Duration(0); ; waited += newerMapPoll {
		if m := s.maps(); m.NamesKey() == nil || m.HidesNames() || m.Epoch >= epoch {
			return m, nil
		}
		if waited >= newerMapWait || ashlar.Sleep(ctx, newerMapPoll) != nil {
			return nil, ashlar.E("piece: put", "", ashlar.Unavailable, errors.New("this host's map is older than the sender's"))
		}
	}
}
