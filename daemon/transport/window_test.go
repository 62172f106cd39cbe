package transport

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyTheDaemonChangesAWindow(t *testing.T) {
	daemon, fd, err := newWindow()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	defer daemon.Release()
	gateway, err := mapWindow(fd, unix.PROT_READ)
	if err != nil {
		t.Fatal(err)
	}
	defer gateway.Release()
	copy(daemon.Bytes(5), "piece")
	_, mapped := mapWindow(fd, unix.PROT_READ|unix.PROT_WRITE)
	_, written := unix.Pwrite(fd, []byte("other"), 0)
	for change, err := range map[string]error{
		"map": mapped, "write": written,
		"protect": unix.Mprotect(gateway.bytes, unix.PROT_READ|unix.PROT_WRITE),
		"shrink":  unix.Ftruncate(fd, 0),
		"punch":   unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, windowBytes),
	} {
		if err == nil {
			t.Errorf("%s is permitted", change)
		}
	}
	if got := string(gateway.Bytes(5)); got != "piece" {
		t.Errorf("the gateway reads %q", got)
	}
}

func TestWindowDeclinesPagesThatWouldFault(t *testing.T) {
	fd, err := unix.MemfdCreate("one-page", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	page := os.Getpagesize()
	if err := unix.Ftruncate(fd, int64(page)); err != nil { // the second page raises SIGBUS
		t.Fatal(err)
	}
	w, err := mapWindow(fd, unix.PROT_READ|unix.PROT_WRITE)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Release()
	if unix.Madvise(w.Bytes(page), unix.MADV_POPULATE_WRITE) == unix.EINVAL {
		t.Skip("this needs Linux 5.14")
	}
	paid := 0
	pay := func(n int) func() { paid += n; return func() { paid -= n } }
	if one, two := w.Reserve(page, pay), w.Reserve(2*page, pay); len(one) != page || two != nil || paid != page {
		t.Errorf("got %d and %d bytes, and paid for %d", len(one), len(two), paid)
	}
}
