package content

import (
	"context"
	"fmt"
	"io"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/compress"
	"ashlar/s3gw/sse"
)

// Encoding says how new content is to be stored.
type Encoding struct {
	// Key, if set, encrypts it with a new salt.
	Key *Key
	// Compress compresses those of its blocks that shrink.
	Compress bool
}

// Write stores a body as one extent, or as none if it is empty. req.Bytes is the length of the body, or -1.
// A result has its extent beside an error too, if that was stored: the caller then discards it.
func Write(ctx context.Context, stripes wire.Stripes, req wire.WriteRequest, body io.Reader, how Encoding) (c Content, err error) {
	c.Encrypted = how.Key != nil
	length := req.Bytes
	if length == 0 {
		return c, nil
	}
	var encoder *compress.Encoder
	var tried Compression
	if how.Compress {
		encoder = compress.NewEncoder(body, length)
		if req.Bytes, err = encoder.Length(); err != nil {
			return c, err
		}
		body, tried.Bytes = encoder, uint64(max(length, 0))
	}
	var salt []byte
	if c.Encrypted {
		salt = sse.NewSalt()
		body = sse.NewSealer(body, how.Key.Data, salt, how.Key.Place)
		req.Bytes = sealedLength(req.Bytes)
	}
	if req.Bytes != 0 {
		x, err := stripes.WriteStripes(ctx, Request(req, c.Encrypted, tried), body)
		if err != nil {
			return c, err
		}
		if x.Bytes > 0 {
			c.Extents, c.Salts = []ashlar.Extent{x}, salt
		}
	}
	if encoder == nil {
		return c, nil
	}
	l := encoder.Layout()
	if stored := c.Bytes(); stored != l.Stored { // without Compression, it is the length of the stream
		return c, ashlar.E("store: write", req.Key, ashlar.Internal, fmt.Errorf("compressed to %d bytes, stored %d", l.Stored, stored))
	}
	if l.Bytes > 0 {
		c.Compression = []Compression{{Bytes: l.Bytes, Plain: l.Plain}}
	}
	if length > 0 && l.Bytes != uint64(length) { // the writer of the stripes has not seen that length
		return c, storeerr.ErrBodyLength
	}
	return c, nil
}

// Request adds to the write of an extent what tells the length of its content, by which its code is chosen.
func Request(req wire.WriteRequest, encrypted bool, k Compression) wire.WriteRequest {
	req.Expected = int64(k.Bytes)
	if encrypted {
		req.TagBytes, req.Expected = uint8(sse.SealedBytes(wire.TagInterval)-wire.TagInterval), sealedLength(req.Expected)
	}
	return req
}

// sealedLength keeps a length that is not known negative.
func sealedLength(n int64) int64 {
	if n < 0 {
		return n
	}
	return int64(sse.SealedBytes(uint64(n)))
}
