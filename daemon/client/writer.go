package client

import (
	"context"
	"errors"
	"io"

	"ashlar"
	"ashlar/daemon/wire"
)

// Writer writes objects to the hosts of their pieces, without a coordinator in between.
type Writer interface {
	// TryWrite is WriteStripes. If it does not accept the request, it has not touched the body.
	TryWrite(context.Context, wire.WriteRequest, io.Reader) (_ ashlar.Extent, accepted bool, _ error)
	Close()
}

// WriteWith offers every write to direct first. A nil writer changes nothing.
func (s *Stripes) WriteWith(direct Writer) *Stripes {
	s.writer = direct
	return s
}

// Creator returns a host as the receiver of a Writer's pieces. It does not block.
func (h *Hosts) Creator(id ashlar.HostID) (wire.PieceCreator, error) {
	host, err := h.Stripes(id)
	if err != nil {
		return nil, err
	}
	creator, ok := host.(wire.PieceCreator)
	if !ok {
		return nil, unknown(id, errors.New("it does not accept pieces from gateways"))
	}
	return creator, nil
}
