package transport

import (
	"errors"
	"strconv"

	"ashlar"
)

// On a Unix socket, a host may put the result of a Fetch into the connection's Window. The caller uses it
// there or copies it. The response has windowHeader, and a body of one byte; the connection takes no other
// call until the caller is done. There is no sum: the bytes cross no network.
const (
	// windowHeader has the bytes of all windows that the caller may hold at its clients' pace.
	windowHeader = "Ashlar-Window"
	// borrowMin is the length from which a saved copy is worth holding a connection.
	borrowMin = 256 * ashlar.KiB
	// borrowsMin is how many results must fit the limit in windowHeader for any to be borrowed. Otherwise a few
	// streams would force the others onto the socket.
	borrowsMin = 24
)

// Borrow receives a result in read-only shared memory, which is valid until it calls giveBack.
type Borrow func(bytes []byte, giveBack func())

// RespondInWindow responds to a Fetch whose result is at the beginning of the connection's Window. The caller
// may borrow windows of up to lendMax bytes in all.
func (in *Incoming) RespondInWindow(lendMax int64) error {
	in.w.Header().Set(windowHeader, strconv.FormatInt(lendMax, 10))
	return in.respond([]byte{0})
}

var errNoWindow = errors.New("the response names shared memory that the connection does not have")

// takeFromWindow fills dst from a response that has windowHeader, or lends the window to borrow.
func (r *response) takeFromWindow(dst []byte, borrow Borrow) error {
	local := AsLocal(r.conn.Conn)
	if local == nil || r.ContentLength != 1 {
		return errNoWindow
	}
	window := local.Window()
	if window == nil {
		return errNoWindow
	}
	r.conn.windowBytes = max(r.conn.windowBytes, int64(len(dst)))
	bytes, held := window.Bytes(len(dst)), r.conn.windowBytes
	err := r.drainAndHold()
	inUse := r.pool.windowsHeld.Add(held)
	giveBack := func() { r.pool.windowsHeld.Add(-held); window.Release(); r.free() }
	limit, _ := strconv.ParseInt(r.Header.Get(windowHeader), 10, 64) // without one, nothing is lent
	if err == nil && borrow != nil && len(bytes) >= borrowMin && borrowsMin*int64(len(bytes)) <= limit && inUse <= limit {
		borrow(bytes, giveBack)
		return nil
	}
	defer giveBack()
	if copy(dst, bytes) < len(dst) {
		return errNoWindow
	}
	return err
}
