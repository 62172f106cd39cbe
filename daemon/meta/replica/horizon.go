package replica

// A recovery that continues a shard from one replica must record what it has seen of other histories
// (journal.Horizon), but the shard cannot commit anything yet. So the recovery stores the horizon beside that
// replica, and the first session commits it with its lineage.

import (
	"encoding/binary"
	"encoding/json"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

const (
	opHorizon      = "meta: horizon"
	horizonVersion = 1
)

// keepHorizon responds to wire.BackupHorizon.
func (h *Host) keepHorizon(request []byte) error {
	// The request is a replica's id and a horizon, which is decoded here only to check it.
	var horizon journal.Horizon
	if len(request) < 8 || json.Unmarshal(request[8:], &horizon) != nil {
		return ashlar.E(opHorizon, "", ashlar.Invalid, errors.New("the request is malformed"))
	}
	if err := h.pin(opHorizon); err != nil {
		return err
	}
	defer h.readers.RUnlock()
	id := ashlar.ReplicaID(binary.LittleEndian.Uint64(request))
	return h.db.Set(replicaKey(kindHorizon, id), append([]byte{horizonVersion}, request[8:]...), pebble.Sync)
}

// Horizon returns what a recovery has left for this replica. It is nil if there is none that this release reads.
func (t *Tenure) Horizon() (*journal.Horizon, error) {
	if err := t.h.pin(opHorizon); err != nil {
		return nil, err
	}
	defer t.h.readers.RUnlock()
	value, closer, err := t.h.db.Get(replicaKey(kindHorizon, t.r.id))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer closer.Close()
	var seen journal.Horizon
	if len(value) == 0 || value[0] != horizonVersion || json.Unmarshal(value[1:], &seen) != nil {
		return nil, nil
	}
	return &seen, nil
}

// DropHorizon deletes the stored horizon. Call it once the lineage has been committed.
func (t *Tenure) DropHorizon() error {
	if err := t.h.pin(opHorizon); err != nil {
		return err
	}
	defer t.h.readers.RUnlock()
	return t.h.db.Delete(replicaKey(kindHorizon, t.r.id), pebble.Sync)
}
