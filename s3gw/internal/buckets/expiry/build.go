package expiry

import (
	"bytes"
	"context"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// The build of an agenda: when rules are set, what was there before is entered.

const (
	// buildRows is how many keys or uploads a step of a build looks at.
	buildRows = 500
)

// build takes one step over the keys of a partition, and when they are done over its
// uploads, and writes down how far it came.
func (s *Service) build(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, r *meta.Row) error {
	var m row.Agenda
	if err := row.Decode(r.Key, r.Value, &m); err != nil {
		return err
	}
	start := m.After
	if len(start) == 0 {
		start = pt.Header(row.KindObject)
	}
	next, err := s.buildStep(ctx, b, pt, start)
	if err != nil {
		return err
	}
	if next == nil && start[0] == row.KindObject {
		next = pt.Header(row.KindUpload)
	}
	if next == nil {
		return s.DB.DeleteUnlessChanged(ctx, pt.Shard, r)
	}
	value, err := row.Encode(&row.Agenda{Format: row.Format, After: next})
	if err != nil {
		return err
	}
	err = s.DB.CommitIn(ctx, pt, &meta.Txn{
		Conds: []meta.Cond{{Key: r.Key, Kind: meta.CondVersion, Version: r.Version}},
		Puts:  []meta.Put{{Key: r.Key, Value: value}},
	})
	if _, _, changed := metadb.ConditionAt(err); changed {
		return nil // another worker took the step as well
	}
	return err
}

// buildStep visits the next keys or uploads, and returns where to continue, nil
// behind the last of the kind.
func (s *Service) buildStep(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, start []byte) ([]byte, error) {
	req := meta.ScanRequest{Start: start, End: row.Successor(pt.Header(start[0])), Limit: buildRows}
	if start[0] == row.KindObject {
		req.Collapse = []meta.Collapse{{Delim: []byte{0}, From: row.HeaderBytes}}
	}
	page, err := s.DB.ScanIn(ctx, pt, req)
	if err != nil {
		return nil, err
	}
	for i := range page.Rows {
		err := s.enter(ctx, b, pt, &page.Rows[i])
		if err != nil && err != storeerr.ErrNothing && err != storeerr.ErrIdle && !s.passesOver(b.Name, err) {
			return nil, err
		}
	}
	return bytes.Clone(page.Next), nil
}

// enter visits one key or upload of a build, if a rule could want it or did.
func (s *Service) enter(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, r *meta.Row) error {
	key, suffix, ok := row.UserKey(r.Key)
	if !ok {
		return ashlar.E("store: agenda", "", ashlar.Corrupt, fmt.Errorf("row key %x has no terminator", r.Key))
	}
	if r.Key[0] == row.KindUpload {
		if len(suffix) != len(row.VersionID{}) {
			return ashlar.E("store: agenda", "", ashlar.Corrupt, fmt.Errorf("row key %x is not that of an upload", r.Key))
		}
		return s.replanUpload(ctx, b, pt, key, row.VersionID(suffix), anyDue)
	}
	m, err := rowconv.DecodeObject(r)
	if err != nil {
		return err
	}
	rules, err := s.Catalog.RulesOf(ctx, b, pt)
	if err != nil || m.DueNs == 0 && !rules.Touches(key) {
		return err
	}
	return s.visitKey(ctx, b, key, anyDue)
}
