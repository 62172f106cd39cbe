package meta

import (
	"context"
	"iter"

	"ashlar"
)

// Scanner returns one page of one shard. Callers wrap [Store.Scan] in it, with their deadline for a page.
type Scanner func(context.Context, ScanRequest) (ScanPage, error)

// Shard returns the Scanner of one shard of a store.
func Shard(store Store, shard ashlar.ShardID) Scanner {
	return func(ctx context.Context, req ScanRequest) (ScanPage, error) { return store.Scan(ctx, shard, req) }
}

// Pages yields the pages of req's range; req.Limit is the size of a page. An error is yielded once, and last.
// Each page is linearizable, but together they are no snapshot.
func (scan Scanner) Pages(ctx context.Context, req ScanRequest) iter.Seq2[ScanPage, error] {
	return func(yield func(ScanPage, error) bool) {
		for req := req; ; {
			page, err := scan(ctx, req)
			if !yield(page, err) || err != nil || page.Next == nil {
				return
			}
			req.Start = page.Next
		}
	}
}

// Rows yields the rows of [Scanner.Pages].
func (scan Scanner) Rows(ctx context.Context, req ScanRequest) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		for page, err := range scan.Pages(ctx, req) {
			if err != nil {
				yield(Row{}, err)
				return
			}
			for _, row := range page.Rows {
				if !yield(row, nil) {
					return
				}
			}
		}
	}
}
