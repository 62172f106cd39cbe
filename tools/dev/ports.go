package dev

import (
	"fmt"
	"net"
	"sync"
)

// A cluster that is started again wants the ports that it had. Until this process ends no
// other cluster on this machine takes them: each is held by a socket with its number in the
// abstract namespace, which leaves nothing behind.

var held struct {
	sync.Mutex
	ports map[int]net.Listener
}

// hold reserves a port for this process, and reports whether it succeeded.
func hold(port int) bool {
	held.Lock()
	defer held.Unlock()
	if held.ports[port] != nil {
		return false
	}
	l, err := net.Listen("unix", fmt.Sprintf("@ashlar-dev-port-%d", port))
	if err != nil {
		return false
	}
	if held.ports == nil {
		held.ports = map[int]net.Listener{}
	}
	held.ports[port] = l
	return true
}
