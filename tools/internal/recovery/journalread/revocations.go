package journalread

// Revocation records have the revocations for which the journal had no space (see package journal).

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

type revocationRecord struct {
	kind    journal.Revoked
	session uint64
	*stripe
}

// revocationStripe returns the stripe of a piece of a revocation record, and nil for any other piece.
func (s *Set) revocationStripe(p Piece) *stripe {
	kind, session, ok := journal.ParseRevokedKey(p.Owner.Key)
	if !ok {
		return nil
	}
	i, found := slices.BinarySearchFunc(s.revocations, p, func(r revocationRecord, p Piece) int {
		return cmp.Or(cmp.Compare(r.session, session), cmp.Compare(r.owner.Part, p.Owner.Part))
	})
	if !found {
		s.revocations = slices.Insert(s.revocations, i, revocationRecord{kind, session, s.newStripe(p)})
	}
	return s.revocations[i].stripe
}

// findAccess sets the shard's access records, once its other records are known.
func (w *walk) findAccess() {
	sh := w.sh
	for _, r := range sh.set.revocations {
		if sh.ID != 0 || r.kind != journal.RevokedAccess || r.session < sh.EndSession() {
			continue
		}
		st := (&readAhead{ctx: w.ctx, stripes: []*stripe{r.stripe}}).next()
		w.note(st.err) // a damaged one is a doubt that the bypass marker shows
		if st.err == nil && (r.session > sh.EndSession() || st.header.To > sh.End()) {
			sh.access = append(sh.access, record{stripes: []*stripe{r.stripe}, sum: st.sum[:], header: st.header})
		}
	}
}

// withBucketAccess returns fn for rows in which the buckets have the access settings of the access records.
func (sh *Shard) withBucketAccess(ctx context.Context, fn func(meta.Row) error) (func(meta.Row) error, error) {
	saved := map[string]*row.Bucket{}
	err := eachChange(ctx, sh.access, func(_ int, key, value []byte) error {
		if key[0] != row.KindAccess || value == nil {
			return nil
		}
		saved[string(key)] = new(row.Bucket)
		return row.Decode(key, value, saved[string(key)])
	})
	if len(saved) == 0 {
		return fn, err
	}
	return func(r meta.Row) (err error) {
		var rec row.Bucket
		if r.Key[0] != row.KindBucket || row.Decode(r.Key, r.Value, &rec) != nil {
			return fn(r)
		}
		if access := saved[string(row.AccessKey(rec.Id))]; access != nil {
			row.SetAccess(&rec, access)
			if r.Value, err = row.Encode(&rec); err != nil {
				return err
			}
		}
		return fn(r)
	}, err
}

// addRevoked gives a map the revocations of certificates that it lacks. Those are never undone, so any record counts.
func (s *Set) addRevoked(ctx context.Context, m *topology.Map) {
	for _, r := range s.revocations {
		if r.kind != journal.RevokedCertificates {
			continue
		}
		var revoked []topology.Revocation
		header, data, err := r.read(ctx)
		if s.noteMissingKey(err) || err != nil || header.Cluster != m.Cluster || json.Unmarshal(data, &revoked) != nil {
			continue
		}
		for _, v := range revoked {
			i := slices.IndexFunc(m.Revoked, func(has topology.Revocation) bool { return has.Role == v.Role && has.Name == v.Name })
			if i < 0 {
				m.Revoked = append(m.Revoked, v)
			} else if v.Until.After(m.Revoked[i].Until) {
				m.Revoked[i] = v
			}
		}
	}
}
