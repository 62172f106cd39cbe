package wire

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"ashlar"
	"ashlar/daemon/buffer"
	secure "ashlar/placement/wire"
)

// On a Unix socket, a host reads a long piece into the connection's secure.Window, and the gateway
// uses it there or copies it. The response has windowHeader, and a body of one byte; the connection
// takes no other call until the gateway is done. There is no sum: the bytes cross no network.
const (
	// windowHeader has the bytes of all windows that the gateway may hold at its clients' pace.
	windowHeader = "Ashlar-Window"
	// windowMin is the length from which a piece is worth a window.
	windowMin = 64 * ashlar.KiB
	// borrowMin is the length from which a saved copy is worth holding a connection.
	borrowMin = 256 * ashlar.KiB
	// borrowsMin is how many pieces must fit the limit in windowHeader for any to be borrowed. Otherwise a few
	// streams would force the others onto the socket.
	borrowsMin = 24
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
	in.w.Header().Set(windowHeader, strconv.FormatInt(h.windowsMax()*3/4, 10))
	return true, in.ok([]byte{0})
}

var errNoWindow = errors.New("the response names shared memory that the connection does not have")

// takeFromWindow fills dst from a response that has windowHeader, or lends the window to into.
func takeFromWindow(resp *http.Response, dst []byte, into *buffer.Buf) error {
	body, ok := resp.Body.(*inlineBody)
	if !ok || body.conn.local == nil || resp.ContentLength != 1 {
		return errNoWindow
	}
	t, conn := body.t, body.conn
	window := conn.local.Window()
	if window == nil {
		return errNoWindow
	}
	conn.windowBytes = max(conn.windowBytes, int64(len(dst)))
	bytes, held := window.Bytes(len(dst)), conn.windowBytes
	free, err := body.drainAndHold()
	inUse := t.windowsHeld.Add(held)
	giveBack := func() { t.windowsHeld.Add(-held); window.Release(); free() }
	limit, _ := strconv.ParseInt(resp.Header.Get(windowHeader), 10, 64) // without one, nothing is lent
	if err == nil && into != nil && len(bytes) >= borrowMin && borrowsMin*int64(len(bytes)) <= limit && inUse <= limit {
		into.Borrow(bytes, giveBack)
		return nil
	}
	defer giveBack()
	if copy(dst, bytes) < len(dst) {
		return errNoWindow
	}
	return err
}
