package journaling

// Which records are encrypted. The key is chosen for each record, so that none waits for a new session.

import (
	"bytes"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/internal/namekey"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// refreshMax bounds how long a record waits for the placement quorum, while names are about to be hidden.
const refreshMax = 500 * time.Millisecond

// names is what a session knows of the encryption of its records.
type names struct {
	secret []byte
	key    *namekey.Key // of secret
	// sinceCheckpoint becomes head.NamesKey when the checkpoint that is being written is complete.
	sinceCheckpoint uint32
}

// keyOf returns the key with which records are written under a map, or nil.
func (n *names) keyOf(m *topology.Map) *namekey.Key {
	if !m.HidesNames() {
		return nil
	}
	if !bytes.Equal(n.secret, m.NamesKey()) {
		n.secret, n.key = m.NamesKey(), namekey.New(m.NamesKey())
	}
	return n.key
}

// keyOfChanges returns the key for a record whose rows have just been read, and notes its use. A gateway may have
// written those rows under a newer map, which hides names. So while that is imminent, it asks the quorum.
func (s *session) keyOfChanges(ctx context.Context) *namekey.Key {
	if m := s.w.cfg.Maps(); m.NamesKey() != nil && !m.HidesNames() && s.w.cfg.RefreshMap != nil {
		ctx, cancel := context.WithTimeout(ctx, refreshMax)
		_ = s.w.cfg.RefreshMap(ctx) // the journal must continue without a quorum
		cancel()
	}
	key := s.names.keyOf(s.w.cfg.Maps())
	for _, id := range []*uint32{&s.head.NamesKey, &s.names.sinceCheckpoint} {
		if *id != key.ID() {
			*id = 0
		}
	}
	return key
}

// showsNames reports whether the journal depends on records that are not encrypted as the map demands.
func (s *session) showsNames(m *topology.Map) bool {
	key := s.names.keyOf(m)
	return key != nil && key.ID() != s.head.NamesKey
}

// encodeMap returns the record of a map. It has the names key only if it will be encrypted. It never has the sealed
// keys: the disks keep those beside their labels, where a replaced secret leaves no copy.
func encodeMap(m *topology.Map) ([]byte, error) {
	saved := *m
	saved.Keys = topology.DiskKeys{}
	if m.HidesNames() {
		saved.Keys.Names = m.Keys.Names
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(wire.FromMap(&saved))
}
