package stripeio

import (
	"context"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/sse"
)

// ReadAttempts bounds how often a read is sent again with a newer map.
const (
	ReadAttempts = 4
	readPause    = 20 * time.Millisecond
)

// Read streams bytes of extents as they are stored.
func (s *Service) Read(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent, off, length uint64) (io.ReadCloser, error) {
	for n := 0; ; n++ {
		m, err := s.DB.Formed()
		if err != nil {
			return nil, err
		}
		r, err := s.ReadStripes(ctx, wire.ReadRequest{
			Bucket: bucket, Key: key, Extents: extents, Off: off, Length: length, Epoch: m.Epoch,
		})
		if !ashlar.Is(err, ashlar.Stale) || n == ReadAttempts-1 {
			return r, err
		}
		if (ashlar.Backoff{Min: readPause, Max: time.Second}).Sleep(ctx, n) != nil { // the newer map arrives soon
			return nil, err
		}
	}
}

// Open streams a range of an object's content. The data key is nil unless that is encrypted.
func (s *Service) Open(ctx context.Context, bucket ashlar.BucketID, key string, c content.Content, data *sse.Key, off, length uint64) (io.ReadCloser, error) {
	return c.Open(s.source(ctx, bucket, key, data), off, length)
}

// Verify is Open for all of the content. The stream ends with io.EOF only if every stored byte is intact.
func (s *Service) Verify(ctx context.Context, bucket ashlar.BucketID, key string, c content.Content, data *sse.Key) (io.ReadCloser, error) {
	from := s.source(ctx, bucket, key, data)
	from.Verify = true
	return c.Open(from, 0, c.Bytes())
}

func (s *Service) source(ctx context.Context, bucket ashlar.BucketID, key string, data *sse.Key) content.Source {
	fetch := func(extents []ashlar.Extent, off, length uint64) (io.ReadCloser, error) {
		return s.Read(ctx, bucket, key, extents, off, length)
	}
	return content.Source{Name: key, Fetch: fetch, Key: content.KeyOf(bucket, key, data)}
}
