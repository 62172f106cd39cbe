package split

import (
	"bytes"
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// count adds the target's next rows to its counters. Nothing changes them meanwhile.
func (c *copier) count(ctx context.Context, b *batch, p *row.Copy) error {
	pages := 0
	for _, kind := range []byte{row.KindObject, row.KindPart, row.KindUpload} {
		req := meta.ScanRequest{Start: c.to.Header(kind), End: row.Successor(c.to.Header(kind)), Limit: CountRows}
		if bytes.Compare(p.Cursor, req.Start) > 0 {
			req.Start = p.Cursor
		}
		for req.Start != nil && bytes.Compare(req.Start, req.End) < 0 {
			pages++
			if pages > CountPages {
				p.Cursor = req.Start
				return nil
			}
			page, err := c.s.DB.Scan(ctx, c.to.Shard, req)
			for i := 0; i < len(page.Rows) && err == nil; i++ {
				err = countRow(b.adds, &page.Rows[i])
			}
			if err != nil {
				return err
			}
			req.Start = page.Next
		}
	}
	p.Stage, p.Cursor = row.Copy_FOLLOWING, nil
	return nil
}

func countRow(counts map[byte]int64, r *meta.Row) error {
	switch r.Key[0] {
	case row.KindObject:
		m, err := rowconv.DecodeObject(r)
		if err != nil {
			return err
		}
		_, suffix, _ := row.UserKey(r.Key)
		rowconv.CountVersion(counts, m, len(suffix) == 1, 1)
	case row.KindPart:
		part, err := rowconv.DecodePart(r)
		counts[row.CountPartBytes] += int64(part.Row.GetBytes())
		return err
	default:
		counts[row.CountUploads]++
	}
	return nil
}
