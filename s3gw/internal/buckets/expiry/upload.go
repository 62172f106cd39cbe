package expiry

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// visitUpload ends an upload if that is due, or enters when it will be.
func (s *Service) visitUpload(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, e row.AgendaEntry) error {
	key, id, ok := strings.Cut(e.Subject, "\x00")
	if !ok || len(id) != len(row.VersionID{}) {
		return storeerr.ErrNothing
	}
	return s.replanUpload(ctx, b, pt, key, row.VersionID([]byte(id)), e.Due)
}

func (s *Service) replanUpload(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, key string, id row.VersionID, due int64) error {
	s.Visits.Add(1)
	fenced := s.DB.With(s.DB.Fence())
	life, err := s.Catalog.ReadRules(ctx, pt)
	if err != nil {
		return err
	}
	r, err := s.DB.GetIn(ctx, pt, pt.Upload(key, id))
	if err == nil && r == nil {
		err = storeerr.ErrNothing
	}
	if err != nil {
		return err
	}
	m := &row.Upload{}
	if err := row.Decode(r.Key, r.Value, m); err != nil {
		return err
	}
	if due != anyDue && m.DueNs != due {
		return storeerr.ErrNothing
	}
	abort := life.Abort(key, rowconv.FromNS(m.StartedNs), s.Txns.Days)
	if abort.Reached(s.DB.Now()) {
		if paused, err := s.isPaused(ctx, b); paused || err != nil {
			return cmp.Or(err, storeerr.ErrIdle)
		}
		switch err = s.AbortUpload(ctx, b.Name, key, id.String(), &life); {
		case err == nil:
			s.Aborted.Add(1)
		case errors.Is(err, storeerr.ErrNoSuchUpload):
			err = storeerr.ErrNothing
		case err == storeerr.ErrStale: // it ended, or there are other rules
			err = nil
		}
		return err
	}
	var at keytxn.Soonest
	at.Due(abort)
	if int64(at) == m.DueNs {
		return storeerr.ErrIdle
	}
	txn := &meta.Txn{Conds: []meta.Cond{life.Cond(pt), {Key: r.Key, Kind: meta.CondVersion, Version: r.Version}}}
	if m.DueNs != 0 {
		txn.Deletes = [][]byte{pt.Agenda(m.DueNs, row.AgendaUpload, row.UploadSubject(key, id))}
	}
	if err := s.Txns.PlanUpload(txn, pt, key, id, m, life); err != nil {
		return err
	}
	err = fenced.CommitIn(ctx, pt, txn)
	if _, _, changed := metadb.ConditionAt(err); changed {
		return nil // it ended, or there are other rules, which come with a build of their own
	}
	return err
}
