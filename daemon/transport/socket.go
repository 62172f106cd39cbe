package transport

import (
	"net"

	"ashlar/internal/race"
)

// pairConn is a connection that can write two slices at once.
type pairConn struct{ net.Conn }

// writeBoth writes head and then p, if possible with one system call.
func (c pairConn) writeBoth(head, p []byte) (int, error) {
	if race.Enabled {
		// The detector knows that a write precedes the read that receives it, but does not see writev.
		_, _ = c.Write(nil) // writev fails too
	}
	parts := net.Buffers{head, p}
	n, err := parts.WriteTo(c.Conn)
	return int(n), err
}
