package importer

import (
	"context"
	"net/http"
	"strconv"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// predictCopy reports what copyVersion would, from the first byte of a version. Only damaged data
// and a full destination remain unknown.
func (b *bucket) predictCopy(ctx context.Context, p *pair) error {
	if !p.marker() && !b.opt.Quick {
		if err := retry(ctx, func() error { return b.probe(ctx, p) }); err != nil {
			return err
		}
	}
	b.Bytes.Add(p.Size)
	return nil
}

// probe makes the checks that a copy would, with requests that transfer no more than a byte.
func (b *bucket) probe(ctx context.Context, p *pair) error {
	if _, err := s3.ParseKey(p.Key); err != nil {
		return err
	}
	get := b.read(http.MethodGet, p)
	if p.Size > 0 {
		get.Header.Set("Range", "bytes=0-0")
	}
	resp, err := b.from.open(ctx, get)
	if err != nil {
		return err
	}
	discard(resp)
	if _, err := b.headers(ctx, p, resp.Header); err != nil {
		return err
	}
	parts, known := partsOf(p), p.Size <= store.PutBytesMax
	if parts > 0 {
		head := b.read(http.MethodHead, p)
		head.Query.Set("partNumber", strconv.Itoa(parts))
		h, _, err := b.from.do(ctx, head)
		known = err == nil && (parts == 1 || h.Get("Content-Range") != "" || contentLength(h) < p.Size)
		if err != nil && !unknownParts(err) {
			return err
		}
	}
	if !known {
		b.newETag(p, errLayout.Error())
	} else if !b.verifiable(p, resp.Header) && !b.opt.IgnoreETags {
		b.newETag(p, notADigest)
	}
	return nil
}
