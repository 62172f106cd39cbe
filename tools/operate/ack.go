package operate

import (
	"context"
	"fmt"
	"io"

	"ashlar/daemon/wire"
	"ashlar/s3gw/store"
)

// Acknowledged is the response to BucketAck: how durable an object is when its PUT is acknowledged.
type Acknowledged struct {
	Bucket string `json:"bucket"`
	// Ack is all, quorum or fast; Pieces are those of a large and of a small object that
	// are durable then, for example "10 of 12".
	Ack   string `json:"ack"`
	Large string `json:"large_pieces"`
	Small string `json:"small_pieces"`
}

// ack changes the bucket's setting if args say so, and returns the current one.
func (c *Cluster) ack(ctx context.Context, args []string) (*Acknowledged, error) {
	s := c.openStore(store.Options{})
	defer s.Close()
	if len(args) == 2 {
		a, err := wire.ParseAck(args[1])
		if err != nil {
			return nil, err
		}
		if err := s.SetBucketAck(ctx, args[0], a); err != nil {
			return nil, err
		}
	}
	a, err := s.BucketAck(ctx, args[0])
	if err != nil {
		return nil, err
	}
	access, err := s.Access(ctx, args[0])
	if err != nil {
		return nil, err
	}
	codes, _ := c.Maps().Class(access.DefaultClass())
	return &Acknowledged{
		Bucket: args[0], Ack: a.String(),
		Large: fmt.Sprintf("%d of %d", a.Pieces(codes.Large), codes.Large.Pieces()),
		Small: fmt.Sprintf("%d of %d", a.Pieces(codes.Small), codes.Small.Pieces()),
	}, nil
}

// Render prints it for people.
func (a *Acknowledged) Render(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s: %s. A PUT is acknowledged when %s pieces of a large object are durable, %s of a small one.\n",
		a.Bucket, a.Ack, a.Large, a.Small)
	return err
}
