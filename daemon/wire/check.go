package wire

import (
	"context"

	"ashlar"
)

// Checker is a host that takes part in comparing the metadata rows with the disks. Request and
// reply are messages of package census.
type Checker interface {
	CheckStripes(ctx context.Context, request []byte) (reply []byte, err error)
}

const checkReplyMax = 64 * ashlar.MiB

func (h *bytesHandler) check(in *incoming) error {
	checker, ok := h.cfg.Pieces.(Checker)
	if !ok {
		return ashlar.E(in.op, "", ashlar.Invalid, errNoCounter)
	}
	var request string
	return in.respond(func(c *codec) { c.string(&request) }, func(ctx context.Context) ([]byte, error) {
		return checker.CheckStripes(ctx, []byte(request))
	})
}

// CheckStripes implements Checker.
func (b *bytesConn) CheckStripes(ctx context.Context, request []byte) ([]byte, error) {
	text := string(request)
	return b.simple(ctx, callCheck, func(c *codec) { c.string(&text) }, nil, checkReplyMax)
}
