package client

import (
	"context"
	"errors"
	"io"

	"ashlar"
	"ashlar/daemon/wire"
)

// Reader reads objects from the hosts of their pieces, without a coordinator in between. It may
// decline or fail any request.
type Reader interface {
	ReadStripes(context.Context, wire.ReadRequest) (io.ReadCloser, error)
	Close()
}

// ReadWith makes reads try direct first. What
// it does not deliver is read through a coordinator. With a nil reader, everything is.
func (s *Stripes) ReadWith(direct Reader, hosts *Hosts) *Stripes {
	s.direct, s.hosts = direct, hosts
	return s
}

// openDirect reports whether the direct reader has accepted the rest of the request.
func (r *resuming) openDirect() bool {
	if r.s.direct == nil || r.relayed {
		return false
	}
	tell := wire.RecorderOf(r.ctx).Begin(wire.Step{Kind: wire.StepOpen})
	body, err := r.s.direct.ReadStripes(r.ctx, r.req)
	if err != nil {
		tell.Forget() // reads that failed have steps of their own
		return false
	}
	tell.End(nil)
	r.body = body
	return true
}

// ReadPiece calls wire.PieceReader of a host. One that lags is Unavailable at once: parity
// replaces its pieces, or a coordinator, which may have a better link to it, reads them.
func (h *Hosts) ReadPiece(ctx context.Context, id ashlar.HostID, r wire.PieceRead, dst []byte) error {
	if h.Lags(id) {
		return unknown(id, errors.New("its responses are late or missing"))
	}
	host, err := h.Stripes(id)
	if err != nil {
		return err
	}
	reader, ok := host.(wire.PieceReader)
	if !ok {
		return unknown(id, errors.New("it does not serve pieces to gateways"))
	}
	return reader.ReadPiece(ctx, r, dst)
}
