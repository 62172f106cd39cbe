package wire

import (
	"context"

	"ashlar/daemon/transport"
)

// A disk computes the checksum of the bytes that it reads while it verifies them. Sending that one
// saves a pass over them, and also covers their time in the host's memory.
//
// The checksum returns through the context, because a second method that returned it would bypass every
// wrapper that overrides GetPiece. It is a result and no option.
// If none is reported, or one for other bytes, the server computes it.

type knownSumKey struct{}

// knownSum receives the CRC-32C of one buffer.
type knownSum struct {
	of    []byte
	sum   uint32
	known bool
}

// ReportSum tells the caller of GetPiece or ReadPiece, if it asked, that dst was filled with bytes
// of that CRC-32C. It must be called before that call returns.
func ReportSum(ctx context.Context, dst []byte, sum uint32) {
	if k, ok := ctx.Value(knownSumKey{}).(*knownSum); ok && len(dst) > 0 && len(dst) == len(k.of) && &dst[0] == &k.of[0] {
		k.sum, k.known = sum, true
	}
}

// fillSummed calls read and returns the CRC-32C of what it put into dst.
func fillSummed(ctx context.Context, dst []byte, read func(context.Context, []byte) error) (uint32, error) {
	k := &knownSum{of: dst}
	if err := read(context.WithValue(ctx, knownSumKey{}, k), dst); err != nil {
		return 0, err
	}
	if k.known {
		return k.sum, nil
	}
	return transport.Sum(dst), nil
}
