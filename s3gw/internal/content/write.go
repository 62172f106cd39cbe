package content

import (
	"context"
	"io"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/sse"
)

// Write stores a body as one extent, or as none if it is empty. req.Bytes is the length of the body, or -1.
// With a key, it is encrypted with a new salt.
func Write(ctx context.Context, stripes wire.Stripes, req wire.WriteRequest, body io.Reader, key *Key) (Content, error) {
	c := Content{Encrypted: key != nil}
	if req.Bytes == 0 {
		return c, nil
	}
	var salt []byte
	if c.Encrypted {
		salt = sse.NewSalt()
		body, req.Bytes = sse.NewSealer(body, key.Data, salt, key.Place), sealedLength(req.Bytes)
	}
	req.TagBytes = c.TagBytes()
	x, err := stripes.WriteStripes(ctx, req, body)
	if err == nil && x.Bytes > 0 {
		c.Extents, c.Salts = []ashlar.Extent{x}, salt
	}
	return c, err
}

// TagBytes is that of a wire.WriteRequest for one of the extents.
func (c Content) TagBytes() uint8 {
	if !c.Encrypted {
		return 0
	}
	return uint8(sse.SealedBytes(wire.TagInterval) - wire.TagInterval)
}

// sealedLength keeps a length that is not known negative.
func sealedLength(n int64) int64 {
	if n < 0 {
		return n
	}
	return int64(sse.SealedBytes(uint64(n)))
}
