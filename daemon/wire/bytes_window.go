package wire

import (
	"context"
	"errors"
	"io"
	"net/http"

	"ashlar"
	"ashlar/daemon/buffer"
	secure "ashlar/placement/wire"
)

// On a Unix socket, a host reads a long piece into the connection's secure.Window, and the gateway
// copies it from there. The response has windowHeader, and a body of one byte that keeps the
// connection from the next call until then. It has no sum: the bytes cross no network.
const (
	windowHeader = "Ashlar-Window"
	// windowMin is the length from which a piece is worth a window.
	windowMin = 64 * ashlar.KiB
	// windowsSpare is the memory that idle windows always leave to other calls: the longest record.
	windowsSpare = 32 * ashlar.MiB
)

// payForWindow charges a window's pages to the handler's memory. They stay with an idle
// connection, so all windows together get at most half of it, and none waits.
func (h *bytesHandler) payForWindow(bytes int) (refund func()) {
	n, budget := int64(bytes), h.cfg.Memory.Budget()
	if h.windowBytes.Add(n) <= min(budget/2, budget-windowsSpare) {
		if release := h.cfg.Memory.TryCharge(n); release != nil {
			return func() { release(); h.windowBytes.Add(-n) }
		}
	}
	h.windowBytes.Add(-n)
	return nil
}

// serveInWindow reports false if the piece has to be sent through the connection.
func (h *bytesHandler) serveInWindow(ctx context.Context, in *incoming, n int, read func(context.Context, []byte) error) (bool, error) {
	if n < windowMin {
		return false, nil
	}
	window := secure.WindowOf(ctx)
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
	in.w.Header().Set(windowHeader, "1")
	return true, in.ok([]byte{0})
}

var errNoWindow = errors.New("the response names shared memory that the connection does not have")

// copyFromWindow fills dst from a response that has windowHeader.
func copyFromWindow(resp *http.Response, dst []byte) error {
	body, ok := resp.Body.(*inlineBody)
	if !ok || body.conn.local == nil || resp.ContentLength != 1 {
		return errNoWindow
	}
	window := body.conn.local.Window()
	if window == nil {
		return errNoWindow
	}
	defer window.Release()
	if copy(dst, window.Bytes(len(dst))) < len(dst) {
		return errNoWindow
	}
	body.conn.windowUsed = true
	_, err := io.Copy(io.Discard, body)
	return err
}
