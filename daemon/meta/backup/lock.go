package backup

// See "Encryption" in the package comment.

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"ashlar"
	"ashlar/internal/namekey"
	"ashlar/placement/topology"
)

// ErrLocked is in the error for an encrypted backup whose key is not at hand.
var ErrLocked = errors.New("the backup is encrypted")

// Lock is the unencrypted part of an encrypted backup.
type Lock struct {
	Cluster ashlar.ID `json:"cluster"`
	Name    string    `json:"name"`
	KeyID   uint32    `json:"key_id"`
	// Sealed is what keyring.ParseSealed reads. A keyring of that time or the key server opens it, and no secret.
	Sealed json.RawMessage `json:"sealed"`
}

// Fits reports whether the backup is encrypted with a names key, which may be nil.
func (l Lock) Fits(names []byte) bool { return len(names) > 0 && namekey.New(names).ID() == l.KeyID }

// Unlock returns the names key of a backup. If it has none, its error says what to supply, and wraps ErrLocked.
type Unlock func(Lock) ([]byte, error)

// WithKey is for a caller who has the names key, if there is one.
func WithKey(names []byte) Unlock { return func(Lock) ([]byte, error) { return names, nil } }

// lockOf returns nil if the cluster has no names key.
func lockOf(m *topology.Map) (*Lock, error) {
	if m.NamesKey() == nil {
		return nil, nil
	}
	// Nothing that the root secret seals is copied: a backup would let its reader guess the secret,
	// and a replaced secret would still open the keyring.
	var copies struct {
		Format  json.RawMessage `json:"format"`
		ByKeys  json.RawMessage `json:"by_keys,omitempty"`
		ByVault json.RawMessage `json:"by_vault,omitempty"`
	}
	if json.Unmarshal([]byte(m.Keys.Sealed), &copies) != nil {
		return nil, ashlar.E("backup: create", "", ashlar.Unavailable, errors.New("the data disks have no sealed keys, so nothing would open the backup: "+
			"start a gateway with its keyring, and try again when `ashlar status` shows no KEYS_NOT_ON_DISKS"))
	}
	sealed, err := json.Marshal(copies)
	return &Lock{ashlar.ID(m.Cluster), m.Name, namekey.New(m.NamesKey()).ID(), sealed}, err
}

// crypter encrypts the frames of one backup. Without a key, it changes nothing.
type crypter struct {
	key    *namekey.Key
	backup ashlar.ID
}

// label binds a ciphertext to its backup, its type of frame and its shard.
func (c crypter) label(kind byte, shard []byte) []byte {
	return slices.Concat([]byte(magic), c.backup[:], []byte{kind}, shard)
}

// shardBytes is the length of the shard's number, which stays readable.
func shardBytes(kind byte) int {
	if kind == framePage {
		return 4
	}
	return 0
}

// seal overwrites the payload of an M or P frame.
func (c crypter) seal(kind byte, payload []byte) []byte {
	if c.key == nil {
		return payload
	}
	n := shardBytes(kind)
	tag := c.key.Seal(c.label(kind, payload[:n]), payload[n:])
	return append(payload, tag[:]...)
}

func (c crypter) open(kind byte, payload []byte) ([]byte, error) {
	if c.key == nil {
		return payload, nil
	}
	if n, end := shardBytes(kind), len(payload)-namekey.TagBytes; end >= n {
		if text, ok := c.key.Open(c.label(kind, payload[:n]), payload[n:end], namekey.Tag(payload[end:])); ok {
			return slices.Concat(payload[:n], text), nil
		}
	}
	return nil, corrupt("a frame of type %q does not decrypt", kind)
}

// unlock reads the K frame, if there is one.
func (d *reader) unlock(unlock Unlock) error {
	if b, _ := d.r.Peek(1); d.version < formatNewest || !bytes.Equal(b, []byte{frameLock}) { // the next read reports an error
		return nil
	}
	b, err := d.want(frameLock, -1)
	if err != nil {
		return err
	}
	if d.info.Lock = new(Lock); json.Unmarshal(b, d.info.Lock) != nil {
		return corrupt("the sealed key does not decode")
	}
	var names []byte
	if unlock != nil {
		if names, err = unlock(*d.info.Lock); err != nil {
			return err
		}
	}
	if !d.info.Lock.Fits(names) {
		return ashlar.E("backup: read", "", ashlar.Invalid, errors.Join(ErrLocked, errors.New("its key is not that of this cluster")))
	}
	d.crypter = crypter{namekey.New(names), d.info.ID}
	return nil
}

// Verify is Read without a visitor. If unlock lacks the key, it still checks every checksum, and then
// returns an Info without a map, and an error with ErrLocked.
func Verify(r io.Reader, unlock Unlock) (Info, error) {
	d := newReader(r)
	locked := d.run(Visitor{Unlock: unlock})
	if !errors.Is(locked, ErrLocked) {
		return d.info, locked
	}
	for open := d.info.Shards; open > 0; {
		kind, b, _, err := d.next()
		if err != nil {
			return d.info, err
		}
		if kind == frameEnd && len(b) == 12 {
			d.info.Rows += binary.LittleEndian.Uint64(b[4:])
			open--
		}
	}
	if err := d.end(); err != nil {
		return d.info, err
	}
	return d.info, locked
}
