package wire

import (
	"context"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"
)

// On a Unix socket, a host reads a long piece straight into the connection's transport.Window.
const (
	// windowMin is the length from which a piece is worth a window.
	windowMin = 64 * ashlar.KiB
	// windowsSpare is the memory that idle windows always leave to other calls: the longest record.
	windowsSpare = 32 * ashlar.MiB
)

// payForWindow charges a window's pages to the handler's memory. They stay with an idle
// connection, so all windows together get at most half of it, and none waits.
func (h *bytesHandler) payForWindow(bytes int) (refund func()) {
	n := int64(bytes)
	if h.windowBytes.Add(n) <= h.windowsMax() {
		if release := h.cfg.Memory.TryCharge(n); release != nil {
			return func() { release(); h.windowBytes.Add(-n) }
		}
	}
	h.windowBytes.Add(-n)
	return nil
}

func (h *bytesHandler) windowsMax() int64 {
	budget := h.cfg.Memory.Budget()
	return min(budget/2, budget-windowsSpare)
}

// serveInWindow reports false if the piece has to be sent through the connection.
func (h *bytesHandler) serveInWindow(ctx context.Context, in *incoming, n int, read func(context.Context, []byte) error) (bool, error) {
	if n < windowMin {
		return false, nil
	}
	window := transport.WindowOf(ctx)
	if window == nil {
		return false, nil
	}
	defer window.Release()
	dst := window.Reserve(int(buffer.Size(n)), h.payForWindow)
	if dst == nil {
		return false, nil
	}
	if err := read(ctx, dst[:n]); err != nil {
		return true, err
	}
	return true, in.RespondInWindow(h.windowsMax() * 3 / 4)
}
