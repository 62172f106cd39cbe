package freeport

import (
	"net"
	"runtime"
	"testing"
)

func TestTakenPortIsHeldAndCanBeUsedRepeatedly(t *testing.T) {
	port, err := Take()
	if err != nil || port < Min || port >= Max {
		t.Fatalf("port %d: %v", port, err)
	}
	for range 2 {
		listener, err := net.Listen("tcp", Address(port))
		if err != nil {
			t.Fatal(err)
		}
		listener.Close()
		runtime.GC()
		if Hold(port) {
			t.Error("the port could be held twice")
		}
	}
}
