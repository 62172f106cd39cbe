package directory

// A generated key that is no longer among its user's last deleted ones leaves only a hash of its id, in a row that it
// shares with others. That tells a restore whether it was deleted, or only dropped by an earlier restore.

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

const (
	// forgottenMax bounds the hashes of one row, and so those of all rows to 64 MiB.
	forgottenMax = 128
	// unlisted is the hash of all ids that version 6 has forgotten, or that have given way.
	unlisted = 0
)

// forgottenKeyRow is shared by the ids with the same short hash, which bounds these rows. No access key has a space.
func forgottenKeyRow(id string) []byte {
	sum := sha256.Sum256([]byte(id))
	return deletedKeyRow(fmt.Sprintf(" %x", sum[:2]))
}

func forgottenHash(id string) uint64 {
	sum := sha256.Sum256([]byte(id))
	return binary.BigEndian.Uint64(sum[2:])
}

func isForgottenKeyRow(key string) bool {
	return strings.HasPrefix(key, string(deletedKeyRow(" "))) && !strings.HasPrefix(key, string(revokedPrefix))
}

// hashes returns those of a stored row. Version 6 writes none.
func (f *DeletedKey) hashes() []uint64 {
	if len(f.Forgotten) == 0 {
		return []uint64{unlisted}
	}
	return f.Forgotten
}

func (f *DeletedKey) hasUnlisted() bool { return slices.Contains(f.hashes(), unlisted) }

func (f *DeletedKey) addHashes(nowNs int64, hashes ...uint64) {
	for _, hash := range hashes {
		if !slices.Contains(f.Forgotten, hash) {
			f.Forgotten = append(f.Forgotten, hash)
		}
	}
	if len(f.Forgotten) > forgottenMax {
		listed := slices.DeleteFunc(f.Forgotten, func(hash uint64) bool { return hash == unlisted })
		f.Forgotten = append([]uint64{unlisted}, listed[len(listed)-forgottenMax+1:]...)
		f.SecretNs, f.Spared = max(nowNs, f.SecretNs+1), nil
	}
}

func (ch *change) forget(id string) error {
	f := &DeletedKey{}
	there, err := ch.read(forgottenKeyRow(id), f)
	if unlessCorrupt(err) != nil {
		return err
	}
	if there || err != nil {
		f.Forgotten = f.hashes()
	}
	f.Format = format
	f.addHashes(ch.d.clock().UnixNano(), forgottenHash(id))
	return ch.put(forgottenKeyRow(id), f)
}

// spare records that a key is not among the unlisted ones of its row.
func (ch *change) spare(id string) error {
	f := &DeletedKey{}
	if there, err := ch.read(forgottenKeyRow(id), f); err != nil || !there || slices.Contains(f.Spared, forgottenHash(id)) {
		return err
	}
	f.Spared = append(f.Spared, forgottenHash(id))
	return ch.put(forgottenKeyRow(id), f)
}

// addForgotten adds to a row what a later state of it says.
func (ch *change) addForgotten(key []byte, ours, theirs *DeletedKey) error {
	ours.Forgotten, ours.SecretNs, ours.Spared = ours.hashes(), max(ours.SecretNs, theirs.SecretNs), theirs.Spared
	ours.addHashes(ch.d.clock().UnixNano(), theirs.hashes()...)
	return ch.put(key, ours)
}
