package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/pebbledir"
)

// A damaged store.
//
// A damaged block costs the replicas on this host, but the host keeps running, and their shards have other
// replicas. When Pebble finds the damage, the store fails, all replicas here count as lost, and the placement
// quorum creates successors on other hosts. The next start renames the directory and begins with an empty one.
// It marks the old replicas there as lost, so that they do not start again without their state.
//
// A store that holds the only voter of any shard is kept in use instead, with all its replicas. Rows that cannot be
// read are errors, until a recovery has the store put aside, or a newer map shows another voter for every shard.

// These files tell the next start of the damage: the store is to be put aside, or stays in use.
const (
	damagedMark = "DAMAGED"
	inUseMark   = "DAMAGED-IN-USE"
)

// asideSuffix names the directory that a damaged store is kept in, for inspection.
const asideSuffix = ".damaged"

func (h *Host) files() vfs.FS {
	if h.cfg.fs != nil {
		return h.cfg.fs
	}
	return vfs.Default
}

// ours returns the replicas that the newest map gives this host.
func (h *Host) ours() (ids []ashlar.ReplicaID) {
	for _, shard := range h.newest.Load().Shards {
		for _, r := range shard.All() {
			if r.Host == h.cfg.Host {
				ids = append(ids, r.ID)
			}
		}
	}
	return ids
}

// irreplaceable reports whether a shard may have its rows nowhere else. A replica that is being added does not
// count, because a damaged store sends it no snapshot.
func (h *Host) irreplaceable() bool { return h.newest.Load().MayHaveOnlyVoterOn(h.cfg.Host) }

var errDamaged = errors.New("a damaged file in the metadata store")

// damaged is called by Pebble, from any goroutine, while the store is open.
func (h *Host) damaged(info pebble.DataCorruptionInfo) {
	known := h.hasDamage.Swap(true) // before the map is read: a concurrent Update does the two in the other order
	if h.stopIfReplaceable(fmt.Errorf("%w: %s: %w", errDamaged, info.Path, info.Details)) {
		return
	}
	if !known {
		h.noteDamage(inUseMark)
	}
	h.log.Error("a file of the metadata store is damaged, and its rows cannot be read; `ashlar recover` brings them back from the data disks",
		"code", "meta-store-damaged", "file", info.Path, "error", info.Details)
}

// stopIfReplaceable stops a damaged store unless it has the only voter of a shard. It reports whether it did.
func (h *Host) stopIfReplaceable(cause error) bool {
	if !h.Damaged() || h.irreplaceable() {
		return false
	}
	h.noteDamage(damagedMark)
	h.fail(cause)
	return true
}

func (h *Host) noteDamage(mark string) {
	if err := h.mark(mark); err != nil {
		h.log.Warn("the damage cannot be noted for the next start", "code", "meta-store-damaged", "error", err)
	}
}

func (h *Host) mark(name string) error {
	fs := h.files()
	f, err := fs.Create(fs.PathJoin(h.cfg.Dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (h *Host) marked(name string) bool {
	_, err := h.files().Stat(h.files().PathJoin(h.cfg.Dir, name))
	return err == nil
}

// Damaged reports whether the open store is known to have a damaged file.
func (h *Host) Damaged() bool { return h.hasDamage.Load() }

// SetAside reports whether a replica that the map still names was set aside with a damaged store.
func (h *Host) SetAside() bool {
	for id := range *h.byID.Load() {
		if h.gone[id] {
			return true
		}
	}
	return false
}

// discard has the next start put a damaged store aside.
func (h *Host) discard() error {
	if !h.Damaged() {
		return ashlar.E("meta: discard", h.cfg.Dir, ashlar.Denied, errors.New("the metadata store is not damaged"))
	}
	return h.mark(damagedMark)
}

// openStore opens the store, or puts a damaged one aside and begins with an empty one.
func (h *Host) openStore() (*core, error) {
	fs := h.files()
	if !h.marked(damagedMark) {
		h.hasDamage.Store(h.marked(inUseMark))
		core, err := h.openOnce()
		if h.cfg.Map != nil && h.failed.Load() == nil {
			h.stopIfReplaceable(errDamaged) // its shards may have gained replicas since it was marked as in use
		}
		// Without a journal, nothing could take the place of the only replicas.
		if h.irreplaceable() && h.cfg.Journal == nil || h.failed.Load() == nil && !isDamage(err) {
			return core, err
		}
		if err == nil {
			h.closePebble()
		} else {
			h.log.Error("the metadata store cannot be opened", "code", "meta-store-damaged", "error", err)
		}
	}
	dir, err := pebbledir.Hold(fs, h.cfg.Dir) // the files of a store that is in use may look damaged
	if err != nil {
		return nil, err
	}
	aside := h.cfg.Dir + asideSuffix
	for n := 2; ; n++ { // an earlier one may be all that is left of a shard
		if _, err := fs.Stat(aside); err != nil {
			break
		}
		aside = fmt.Sprint(h.cfg.Dir, asideSuffix, "-", n)
	}
	h.log.Error("the metadata store is damaged; it is renamed, and its replicas are copied from other hosts; if there are none, run `ashlar recover`",
		"code", "meta-store-damaged", "dir", h.cfg.Dir, "kept", aside)
	if err := errors.Join(fs.Rename(h.cfg.Dir, aside), dir.Lock.Close()); err != nil {
		return nil, err
	}
	h.failed.Store(nil)
	h.hasDamage.Store(false)
	core, err := h.openOnce()
	if err != nil {
		return nil, err
	}
	batch := h.db.NewBatch()
	defer batch.Close()
	for _, id := range h.ours() {
		if err := batch.Set(replicaKey(kindLost, id), nil, nil); err != nil {
			return nil, err
		}
	}
	if err := batch.Commit(pebble.Sync); err != nil {
		return nil, err
	}
	return core, h.loadGone()
}

// loadGone reads which replicas were here before and left nothing but the mark.
func (h *Host) loadGone() error {
	h.gone = map[ashlar.ReplicaID]bool{}
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: []byte{kindLost}, UpperBound: successor([]byte{kindLost})})
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if len(it.Key()) == prefixBytes {
			h.gone[ashlar.ReplicaID(binary.BigEndian.Uint64(it.Key()[1:]))] = true
		}
	}
	return it.Close()
}

func (h *Host) openOnce() (*core, error) {
	h.ctx, h.cancel = context.WithCancel(context.WithoutCancel(cmp.Or(h.cfg.Values, context.Background()))) // first: opening the store may already find damage
	if err := checkFiles(h.files(), h.cfg.Dir); err != nil {
		return nil, err
	}
	if err := h.openPebble(); err != nil {
		return nil, err
	}
	core, err := h.load()
	if err == nil {
		err = h.loadGone()
	}
	if err != nil {
		h.closePebble()
		return nil, err
	}
	return core, nil
}
