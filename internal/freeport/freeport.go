// Package freeport chooses loopback ports that stay free while nobody listens on them, for servers
// that are told their port before they start, or that are started again.
//
// The ports lie below the range from which the kernel gives them to listeners on port 0 and to
// outgoing connections. Among the users of this package, a port belongs to one process until that
// ends: it holds a socket with the port's number in the abstract namespace, which leaves nothing behind.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// Take chooses a port that is at least Min and below Max.
const (
	Min = 20_000
	Max = 30_000
)

var held struct {
	sync.Mutex
	sockets []net.Listener // the garbage collector would close them
}

// Take returns a free port of 127.0.0.1, and holds it.
func Take() (int, error) {
	for range Max - Min {
		port := Min + rand.IntN(Max-Min)
		if Hold(port) && isFree(port) { // in this order, because the probe could make the owner's start fail
			return port, nil
		}
	}
	return 0, fmt.Errorf("no free port between %d and %d on 127.0.0.1", Min, Max)
}

// isFree probes a port as net.Listen does, but only binds it. A child that is forked meanwhile keeps the
// socket until it starts its program, and a socket that listens would block the port for that long.
func isFree(port int) bool {
	probe, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer syscall.Close(probe)
	if syscall.SetsockoptInt(probe, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) != nil {
		return false
	}
	return syscall.Bind(probe, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}) == nil
}

// Hold reserves a port for this process. It returns false if any process holds it already.
func Hold(port int) bool {
	socket, err := net.Listen("unix", fmt.Sprintf("@ashlar-dev-port-%d", port)) // as in earlier releases
	if err != nil {
		return false
	}
	held.Lock()
	defer held.Unlock()
	held.sockets = append(held.sockets, socket)
	return true
}

// Address returns the port's address on 127.0.0.1.
func Address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
