package store

import (
	"bytes"
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Continuing a listing inside the versions of one key. Their ids descend, but their rows move:
// the newest one lies in the key's current row, whatever its id. So a row key is no position.

// versionPosition lies behind all versions of a key whose id is not below id.
type versionPosition struct {
	slot int
	key  string
	id   row.VersionID
}

// currentRow reads the current version of a key without its extents, nil if there is none.
func currentRow(ctx context.Context, db *metadb.DB, sl metadb.Partition, key string) (*row.Object, error) {
	r, err := db.GetIn(ctx, sl, sl.Object(key))
	if err != nil || r == nil {
		return nil, err
	}
	return rowconv.DecodeObject(r)
}

// fetchVersions reads the next page of a walk over all versions.
func (st *stream) fetchVersions(ctx context.Context) error {
	page, err := st.scanVersions(ctx)
	if err != nil {
		return err
	}
	st.rows, st.start = page.Rows, page.Next
	behind := st.behind
	if behind != nil {
		if st.rows, err = behind.trim(st.rows); err != nil {
			return err
		}
	}
	st.behind = nil
	switch key, suffix, _ := row.UserKey(page.Next); {
	case len(suffix) <= 1: // the next page begins with a key, or there is none
	case len(st.rows) == 0:
		st.behind = behind
	default:
		m, err := rowconv.DecodeObject(&st.rows[len(st.rows)-1])
		if err != nil {
			return err
		}
		st.behind = &versionPosition{st.sl.Number, key, row.VersionID(m.Version)}
	}
	return nil
}

// scanVersions returns a page that misses no version behind the stream's position. It may
// begin with versions before that.
func (st *stream) scanVersions(ctx context.Context) (meta.ScanPage, error) {
	s, sl, p := st.s, st.sl, st.behind
	from := func(start []byte) (meta.ScanPage, error) {
		s.stats.listScans.Add(1)
		return s.db.ScanIn(ctx, sl, meta.ScanRequest{Start: start, End: st.end, Limit: st.limit})
	}
	if p == nil {
		return from(st.start)
	}
	for n := range metadb.AttemptsMax {
		newest, err := currentRow(ctx, s.db, sl, p.key)
		if err != nil {
			return meta.ScanPage{}, err
		}
		if bytes.Compare(newest.GetVersion(), p.id[:]) < 0 {
			return from(sl.Object(p.key))
		}
		// As long as that version exists, none behind the position can be current.
		page, err := from(append(sl.OldObject(p.key, p.id), 0))
		if err != nil {
			return page, err
		}
		if ok, err := stillExists(ctx, s.db, sl, p.key, newest.Version); ok || err != nil {
			return page, err
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return meta.ScanPage{}, ashlar.E("store: list", p.key, ashlar.Busy, storeerr.ErrContended)
}

// stillExists looks for a version that was current. It can miss one that moves meanwhile.
func stillExists(ctx context.Context, db *metadb.DB, sl metadb.Partition, key string, id []byte) (bool, error) {
	cur, err := currentRow(ctx, db, sl, key)
	if err != nil || bytes.Equal(cur.GetVersion(), id) {
		return err == nil, err
	}
	old, err := db.GetIn(ctx, sl, sl.OldObject(key, row.VersionID(id)))
	return old != nil, err
}

// trim removes the rows before the position.
func (p *versionPosition) trim(rows []meta.Row) ([]meta.Row, error) {
	for ; len(rows) > 0; rows = rows[1:] {
		if key, _, _ := row.UserKey(rows[0].Key); key != p.key {
			break
		}
		m, err := rowconv.DecodeObject(&rows[0])
		if err != nil {
			return nil, err
		}
		if bytes.Compare(m.Version, p.id[:]) < 0 {
			break
		}
	}
	return rows, nil
}
