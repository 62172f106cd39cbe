package directory

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/metadata/dircache"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store/row"
)

// identityReader reads the rows from which an identity is derived.
//
// Access keys and tenants stay cached until one of those rows changes (package dircache). If the cache
// did not know of a row, a revoked permission would remain in force. So the functions that derive an
// identity are methods of this type, which records each row that it reads. It has no reference to the
// Directory, so that they cannot read a row without recording it by mistake.
type identityReader struct {
	configured *iam.Static
	meta       meta.Store
	clock      func() time.Time
	maps       func() *topology.Map
	texts      *parsed
	// sources receives the rows. It is nil if the result does not go into that cache.
	sources *dircache.Sources
}

// trackingReader returns a reader that records its rows in sources.
func (d *Directory) trackingReader(sources *dircache.Sources) identityReader {
	return identityReader{configured: d.Static, meta: d.meta, clock: d.clock, maps: d.maps, texts: &d.texts, sources: sources}
}

// untrackedReader returns a reader for results that are kept for keepFor at most.
func (d *Directory) untrackedReader() identityReader { return d.trackingReader(nil) }

// get fills m with the row under key. It returns the row's version, 0 if there is none.
func (r identityReader) get(ctx context.Context, key []byte, m record) (version uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	found, err := r.meta.Get(ctx, shard, key)
	r.track(key, found)
	if ashlar.Is(err, ashlar.NotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return found.Version, decode(&found, m)
}

// track records the result of a read. An identity that lacks one of its rows is not cached, because the
// cache does not notice new rows.
func (r identityReader) track(key []byte, found meta.Row) {
	switch {
	case r.sources == nil || key[0] != row.KindIdentity:
	case found.Version == 0:
		r.sources.Expire(time.Time{})
	default:
		r.sources.Add(key, len(found.Value))
	}
}

// expireAt records that the result is valid only until a Unix time. Zero means no limit.
func (r identityReader) expireAt(seconds int64) {
	if r.sources != nil && seconds != 0 {
		r.sources.Expire(time.Unix(seconds, 0))
	}
}

func (d *Directory) loadAndCacheKey(ctx context.Context, accessKey string) (sigv4.Credential, error) {
	from := d.unchanged.Begin()
	cred, err := d.loadKey(ctx, d.trackingReader(&from), accessKey)
	if err == nil {
		d.unchanged.Put(accessKey, cred, from)
	}
	return cred, err
}
