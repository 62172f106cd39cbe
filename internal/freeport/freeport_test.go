package freeport

import (
	"net"
	"os/exec"
	"runtime"
	"sync"
	"testing"

	"ashlar/internal/integrationtest"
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

func TestPortOfAServerIsNotFree(t *testing.T) {
	port, err := Take()
	if err != nil {
		t.Fatal(err)
	}
	server, err := net.Listen("tcp", Address(port))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if isFree(port) {
		t.Errorf("port %d counts as free", port)
	}
}

func TestTakenPortIsFreeWhileProgramsStart(t *testing.T) {
	integrationtest.Needs(t, "the program true")
	var starting sync.WaitGroup
	t.Cleanup(starting.Wait)
	for range 4 {
		starting.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 500 {
		port, err := Take()
		if err != nil {
			t.Fatal(err)
		}
		server, err := net.Listen("tcp", Address(port))
		if err != nil {
			t.Fatal(err)
		}
		server.Close()
	}
}
