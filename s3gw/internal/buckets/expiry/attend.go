package expiry

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

const (
	// visitTimeout bounds the work on one entry.
	visitTimeout = 2 * time.Minute
)

// attend does what one agenda row asks for. It reports whether the agenda
// changed, so that it is worth another look at once.
func (s *Service) attend(ctx context.Context, shard ashlar.ShardID, r *meta.Row) (again bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	e, ok := row.ParseAgenda(r.Key)
	if !ok {
		return false, ashlar.E("store: agenda", "", ashlar.Corrupt, errors.New("a row key of another form"))
	}
	// Read again: nothing else checks a lookup that ends without a transaction.
	pt, rules, err := s.Catalog.RulesAt(ctx, shard, e.Slot)
	if err == storeerr.ErrPartitionMoved {
		err = storeerr.ErrNothing
	}
	var b *catalog.Bucket
	if err == nil && rules.Version == 0 {
		err = storeerr.ErrNoSuchBucket
	} else if err == nil {
		b, err = s.Catalog.LookupID(ctx, rules.Bucket, pt.Bucket)
	}
	if err == nil {
		switch e.What {
		case row.AgendaKey:
			err = s.visitKey(ctx, b, e.Subject, e.Due)
		case row.AgendaUpload:
			err = s.visitUpload(ctx, b, pt, e)
		case row.AgendaBuild:
			err = s.build(ctx, b, pt, r)
		default:
			return false, nil // of a newer program
		}
	}
	switch {
	case err == storeerr.ErrNothing || errors.Is(err, storeerr.ErrNoSuchBucket):
		err = s.DB.DeleteUnlessChanged(ctx, shard, r)
	case err == catalog.ErrFilling, errors.Is(err, storeerr.ErrQueueFull):
		return false, errLater
	case err == storeerr.ErrIdle, err == storeerr.ErrPartitionMoved, s.passesOver("", err):
		return false, nil
	}
	return err == nil, err
}

// passesOver reports whether an error is that of one row that cannot be read: it
// must not keep the worker from the others.
func (s *Service) passesOver(bucket string, err error) bool {
	if !ashlar.Is(err, ashlar.Corrupt) {
		return false
	}
	s.Unreadable.Add(1)
	s.DB.Log.Error("store: lifecycle: a row cannot be read and is passed over", "bucket", bucket, "error", err)
	return true
}
