package replica

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
)

// claimStore rejects the store of another host or format, and records this host as the owner of any other.
//
// A placement quorum that was restored from a snapshot may give a host that it has forgotten another id.
// Nothing else in the store depends on the id, so it stays with the host of that name.
func (h *Host) claimStore() error {
	mark, errMark := h.valueOf(kindFormat)
	owner, errOwner := h.valueOf(kindOwner)
	if err := cmp.Or(errMark, errOwner); err != nil {
		return err
	}
	want := binary.LittleEndian.AppendUint32([]byte{formatVersion}, uint32(h.cfg.Host))
	sameID, sameOwner := bytes.Equal(mark, want), string(owner) == h.cfg.Owner
	switch {
	case sameID && sameOwner:
		return nil
	case sameID || mark == nil:
	case len(mark) != len(want) || mark[0] != formatVersion:
		return ashlar.E("meta: open", "", ashlar.Invalid, fmt.Errorf("the directory is marked % x: want % x (format version, host id)", mark, want))
	case !sameOwner || h.cfg.Owner == "":
		return ashlar.E("meta: open", "", ashlar.Invalid, fmt.Errorf(
			"the directory belongs to host %d, and this is host %d: check the host's name and state directory, or rename the directory to start with an empty one",
			binary.LittleEndian.Uint32(mark[1:]), h.cfg.Host))
	default:
		h.log.Warn("the host has a new id, and keeps its metadata store", "code", "meta-host-id", "was", binary.LittleEndian.Uint32(mark[1:]))
	}
	batch := h.db.NewBatch()
	defer batch.Close()
	if err := errors.Join(batch.Set([]byte{kindFormat}, want, nil), batch.Set([]byte{kindOwner}, []byte(h.cfg.Owner), nil)); err != nil {
		return err
	}
	return batch.Commit(pebble.Sync)
}

// valueOf returns the value of a key that is only a kind, or nil if there is none.
func (h *Host) valueOf(kind byte) ([]byte, error) {
	raw, closer, err := h.db.Get([]byte{kind})
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return bytes.Clone(raw), nil
}
