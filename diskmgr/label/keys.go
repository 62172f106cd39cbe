package label

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/diskstate"
)

// The sealed keys. The package comment has their table.
const (
	keysMagic       = "ASHLARky"
	keysOffset      = 64 * ashlar.KiB // from a copy of the label
	keysAreaBytes   = 192 * ashlar.KiB
	keysHeaderBytes = 44

	atKeysChecksum, atKeysFormat, atKeysLength, atKeysVersion, atKeysCluster = 8, 12, 16, 20, 28
)

// Keys are the sealed keys of a cluster. This package does not know what is in them.
type Keys struct {
	// Version grows with every change. It is 0 if there are none.
	Version uint64
	Sealed  string
}

func (k Keys) encode(cluster ashlar.ClusterID) []byte {
	b := make([]byte, keysHeaderBytes, keysHeaderBytes+len(k.Sealed))
	copy(b, keysMagic)
	binary.LittleEndian.PutUint32(b[atKeysFormat:], 1)
	binary.LittleEndian.PutUint32(b[atKeysLength:], uint32(len(k.Sealed)))
	binary.LittleEndian.PutUint64(b[atKeysVersion:], k.Version)
	copy(b[atKeysCluster:], cluster[:])
	b = append(b, k.Sealed...)
	binary.LittleEndian.PutUint32(b[atKeysChecksum:], crc32.Checksum(b[atKeysFormat:], castagnoli))
	return b
}

// readKeys returns the zero value for a copy that is absent, damaged or of another cluster.
func readKeys(dev blockdev.IO, cluster ashlar.ClusterID, off int64) (Keys, error) {
	b := blockdev.Aligned(dev.BlockBytes())
	if _, err := dev.ReadAt(b, off); err != nil || string(b[:len(keysMagic)]) != keysMagic {
		return Keys{}, err
	}
	end := keysHeaderBytes + int64(binary.LittleEndian.Uint32(b[atKeysLength:]))
	if end > keysAreaBytes {
		return Keys{}, nil
	}
	if end > int64(len(b)) {
		b = blocksFor(dev, int(end))
		if _, err := dev.ReadAt(b, off); err != nil {
			return Keys{}, err
		}
	}
	if crc32.Checksum(b[atKeysFormat:end], castagnoli) != binary.LittleEndian.Uint32(b[atKeysChecksum:]) || ashlar.ClusterID(b[atKeysCluster:keysHeaderBytes]) != cluster {
		return Keys{}, nil
	}
	if format := binary.LittleEndian.Uint32(b[atKeysFormat:]); format != 1 {
		return Keys{}, ashlar.E("label: read keys", "", ashlar.Invalid, fmt.Errorf("they have format %d, which needs a later release", format))
	}
	return Keys{binary.LittleEndian.Uint64(b[atKeysVersion:]), string(b[keysHeaderBytes:end])}, nil
}

func blocksFor(dev blockdev.IO, n int) []byte {
	return blockdev.Aligned((n + dev.BlockBytes() - 1) / dev.BlockBytes() * dev.BlockBytes())
}

// ReadKeys returns the newest keys on a device whose label is l, and whether every readable copy has them.
// It fails if the device may have keys, but none can be read.
func ReadKeys(dev blockdev.IO, l Label) (newest Keys, complete bool, err error) {
	var read []Keys
	for _, at := range l.Places() {
		k, failed := readKeys(dev, l.Cluster, at+keysOffset)
		if ashlar.Is(failed, ashlar.Invalid) {
			return Keys{}, false, failed
		} else if failed != nil {
			err = failed
			continue
		}
		read = append(read, k)
		if k.Version > newest.Version {
			newest = k
		}
	}
	complete = len(read) > 0
	for _, k := range read {
		complete = complete && k == newest
	}
	if newest.Version != 0 {
		err = nil
	}
	return newest, complete, err
}

// WriteKeys overwrites the keys on a device whose label is l. It leaves out the copies on bad blocks, as long
// as one is written. After an error or a power cut, the device has the old or the new keys.
func WriteKeys(dev blockdev.IO, l Label, k Keys) error {
	const op = "label: write keys"
	encoded := k.encode(l.Cluster)
	if len(encoded) > keysAreaBytes {
		return ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d bytes are too many", len(encoded)))
	}
	b := blocksFor(dev, len(encoded))
	copy(b, encoded)
	at, badMax := l.Places(), Copies-1
	for _, pair := range [][2]int{{0, 2}, {1, 3}} {
		for _, i := range pair {
			_, err := dev.WriteAt(b, at[i]+keysOffset)
			if errors.Is(err, diskstate.ErrBadBlock) && badMax > 0 {
				badMax--
			} else if err != nil {
				return ashlar.E(op, fmt.Sprintf("copy=%d", i), ashlar.KindOf(err), err)
			}
		}
		if err := dev.Flush(); err != nil {
			return ashlar.E(op, "", ashlar.KindOf(err), err)
		}
	}
	return nil
}

// DropKeysAtEnd destroys the copies of the keys at the end of a disk that is about to grow. Otherwise they would
// stay in its data area, where a replaced secret still opens them. The caller flushes.
func DropKeysAtEnd(dev blockdev.IO, l Label) error {
	at, zeros := l.Places(), blockdev.Aligned(dev.BlockBytes())
	for _, place := range at[Copies/2:] {
		if _, err := dev.WriteAt(zeros, place+keysOffset); err != nil {
			return err
		}
	}
	return nil
}
