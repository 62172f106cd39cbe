package rowrepair

// A gap can leave the row of a version without its manifest. Requests take that for a change in progress, so
// they could neither read, replace nor delete the key.

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// repairManifests gives each version on a damaged shard the manifest that it lacks, if Prepare was given one.
// Otherwise it removes the version, whose pieces are then kept and named like all without a row.
//
// It needs no guard and writes no redo log, because Reopen has ended every copy that could miss its changes.
func (a *Adopter) repairManifests(ctx context.Context, b *catalog.Bucket, damage split.Damage, report func(Adoption) error) error {
	running, err := a.s.Splits.RunningIn(ctx, b.ID)
	if err == nil {
		b, err = a.s.Catalog.Read(ctx, b.Name) // a switch may have ended
	}
	if err != nil || !b.Exists() {
		return err
	}
	partitions := slices.Clone(b.Partitions())
	for _, op := range running {
		for _, t := range op.Targets {
			if op.Phase == row.Relocation_SWITCHING {
				partitions = append(partitions, op.Partition(t))
			}
		}
	}
	for _, pt := range partitions {
		if !slices.Contains(damage.Shards, pt.Shard) {
			continue
		}
		lost, err := a.restoreManifests(ctx, pt.Place)
		if err == nil && len(lost) > 0 {
			result := Adoption{Bucket: b.Name}
			for _, v := range lost {
				result.Removed = append(result.Removed, v.key)
			}
			err = report(result)
		}
		for i := 0; err == nil && i < len(lost); i++ {
			err = a.s.remove(ctx, pt.Place, lost[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lostVersion is one whose manifest is nowhere.
type lostVersion struct {
	key          string
	id, manifest []byte
}

// restoreManifests returns the versions for which it has none.
func (a *Adopter) restoreManifests(ctx context.Context, at metadb.Place) (lost []lostVersion, err error) {
	db := a.s.DB
	err = db.EachRow(ctx, at.Shard, at.Header(row.KindObject), func(r *meta.Row) error {
		m, err := rowconv.DecodeObject(r)
		if err != nil || len(m.Manifest) == 0 {
			return nil // the data check names a row that cannot be decoded
		}
		key := at.Manifest(m.Manifest)
		if found, err := db.Get(ctx, at.Shard, key); err != nil || found != nil {
			return err
		}
		txn := &meta.Txn{Conds: []meta.Cond{sameAs(r), {Key: key, Kind: meta.CondAbsent}}}
		other, err := a.manifests.get(key)
		if err != nil {
			return err
		}
		if other != nil {
			txn.Puts = []meta.Put{{Key: key, Value: other.Value}}
		}
		err = db.Commit(ctx, at.Shard, txn)
		if _, _, replaced := metadb.ConditionAt(err); replaced { // by a client, between the two reads
			return nil
		}
		name, _, _ := row.UserKey(r.Key)
		if other == nil {
			lost = append(lost, lostVersion{name, m.Version, m.Manifest})
		}
		return err
	})
	return lost, err
}

func sameAs(r *meta.Row) meta.Cond {
	return meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version}
}

// remove deletes a version. If it is the current one, the next takes its place.
func (s *Service) remove(ctx context.Context, at metadb.Place, v lostVersion) error {
	for n := range metadb.AttemptsMax {
		txn, err := s.removal(ctx, at, v)
		if txn != nil && err == nil {
			err = s.DB.Commit(ctx, at.Shard, txn)
		}
		if _, _, changed := metadb.ConditionAt(err); !changed {
			return err
		}
		_ = metadb.Backoff.Sleep(ctx, n)
	}
	return storeerr.ErrContended
}

// removal returns nil if the version is gone, or has another manifest.
func (s *Service) removal(ctx context.Context, at metadb.Place, v lostVersion) (*meta.Txn, error) {
	txn, counts := &meta.Txn{}, map[byte]int64{}
	// first returns the first version under a prefix, or nil. The transaction depends on its row.
	first := func(prefix []byte) (*row.Object, error) {
		page, err := s.DB.Scan(ctx, at.Shard, metadb.Under(prefix, 1))
		if err != nil || len(page.Rows) == 0 {
			return nil, err
		}
		txn.Conds = append(txn.Conds, sameAs(&page.Rows[0]))
		return rowconv.DecodeObject(&page.Rows[0])
	}
	current, err := first(at.Object(v.key))
	if current == nil {
		return nil, err
	}
	lost, nullAt := current, current.NullAt
	if bytes.Equal(current.Version, v.id) {
		current, err = first(at.OldObjects(v.key))
		rowconv.CountVersion(counts, lost, true, -1)
		txn.Deletes = [][]byte{at.Object(v.key)}
		if current != nil {
			rowconv.CountVersion(counts, current, false, -1)
			rowconv.CountVersion(counts, current, true, 1)
			txn.Deletes = [][]byte{at.OldObject(v.key, row.VersionID(current.Version))}
		}
	} else if lost, err = first(at.OldObject(v.key, row.VersionID(v.id))); lost != nil {
		rowconv.CountVersion(counts, lost, false, -1)
		txn.Deletes = [][]byte{at.OldObject(v.key, row.VersionID(v.id))}
	}
	if err != nil || !bytes.Equal(lost.GetManifest(), v.manifest) {
		return nil, err
	}
	for _, counter := range slices.Sorted(maps.Keys(counts)) {
		txn.Adds = append(txn.Adds, meta.Add{Key: at.Counter(counter), Delta: counts[counter]})
	}
	if current == nil {
		return txn, nil
	}
	current.NullAt = nullAt
	if current.NullVersion || lost.NullVersion {
		current.NullAt = nil
	}
	value, err := row.Encode(current)
	txn.Puts = []meta.Put{{Key: at.Object(v.key), Value: value}}
	return txn, err
}
