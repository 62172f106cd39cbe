package s3

import (
	"bytes"
	"context"
	"fmt"
	"html"
	"net/url"
	"strconv"
	"time"
)

// listSet lists the whole set as `aws s3 ls` does, and wants each key and size in order. One
// operation has all pages, so that a server gains nothing by returning short ones.
func (w *worker) listSet() error {
	r := w.run
	first := "delimiter=%2F&encoding-type=url&list-type=2&prefix=" + escape(r.setPrefix(), false)
	listed := 0
	for query := first; ; {
		a, err := w.conn.send(&request{method: "GET", path: "/" + escape(r.Bucket, false), query: query}, time.Now())
		var page []byte
		if err == nil {
			page, err = w.conn.expect(200, a, listBytesMax)
		}
		if err != nil {
			return fmt.Errorf("LIST %s: %w", r.setPrefix(), err)
		}
		count, err := r.checkPage(page, listed)
		if err != nil {
			return w.wrongResult(fmt.Errorf("LIST %s: WRONG LISTING: %w", r.setPrefix(), err))
		}
		listed += count
		if truncated, _ := element(page, "IsTruncated"); string(truncated) != "true" {
			break
		}
		token, _ := element(page, "NextContinuationToken")
		next := "continuation-token=" + escape(html.UnescapeString(string(token)), false) + "&" + first
		if len(token) == 0 || next == query {
			return fmt.Errorf("LIST %s: a truncated page has no new continuation token", r.setPrefix())
		}
		query = next
	}
	if listed != r.Objects {
		return w.wrongResult(fmt.Errorf("LIST %s: WRONG LISTING: %d of %d objects", r.setPrefix(), listed, r.Objects))
	}
	return nil
}

// checkPage counts the objects of a page, which must be those of the set from number first on.
func (r *run) checkPage(page []byte, first int) (count int, err error) {
	wantSize := strconv.FormatInt(r.Bytes, 10)
	for {
		var entry []byte
		if entry, page = element(page, "Contents"); entry == nil {
			return count, nil
		}
		escaped, _ := element(entry, "Key")
		size, _ := element(entry, "Size")
		key, err := url.QueryUnescape(string(escaped))
		if n := first + count; err != nil || n >= r.Objects || key != r.setKey(n) || string(size) != wantSize {
			return count, fmt.Errorf("entry %d is %.200q with %.20q bytes", n+1, escaped, size)
		}
		count++
	}
}

// element returns the content of the first element of this name, or nil, and what follows it.
// Package xml would take longer to read a page than a server takes to write it.
func element(text []byte, name string) (content, rest []byte) {
	_, text, _ = bytes.Cut(text, []byte("<"+name+">"))
	content, rest, found := bytes.Cut(text, []byte("</"+name+">"))
	if !found {
		return nil, nil
	}
	return content, rest
}

// checkDeleted lists the set after a round of deletes. Those that were acknowledged must be gone.
func (r *run) checkDeleted(ctx context.Context, acknowledged int) error {
	left := 0
	for token := ""; ; {
		keys, next, err := r.workers[0].conn.list(ctx, r.Bucket, r.setPrefix(), token)
		if err != nil {
			return fmt.Errorf("listing after the deletes: %w", err)
		}
		left, token = left+len(keys), next
		if token == "" {
			break
		}
	}
	if left > r.Objects-acknowledged {
		return fmt.Errorf("NOT DELETED: %d of %d objects are listed after %d deletes", left, r.Objects, acknowledged)
	}
	return nil
}
