package directory

import (
	"context"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/dircache"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store/row"
)

// The sources travel in the context, so that no read on the way to an identity can be left out.
type sourcesKey struct{}

func sourcesOf(ctx context.Context) *dircache.Sources {
	from, _ := ctx.Value(sourcesKey{}).(*dircache.Sources)
	return from
}

// noteSource records the result of a read. An identity that lacks one of its rows is not cached.
func noteSource(ctx context.Context, key []byte, r meta.Row) {
	switch from := sourcesOf(ctx); {
	case from == nil || key[0] != row.KindIdentity:
	case r.Version == 0:
		from.Expire(time.Time{})
	default:
		from.Add(key, len(r.Value))
	}
}

func (d *Directory) loadAndCacheKey(ctx context.Context, accessKey string) (sigv4.Credential, error) {
	from := d.unchanged.Begin()
	cred, err := d.loadKey(context.WithValue(ctx, sourcesKey{}, &from), accessKey)
	if err == nil {
		d.unchanged.Put(accessKey, cred, from)
	}
	return cred, err
}
