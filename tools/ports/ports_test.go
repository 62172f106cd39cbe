package ports

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestPortsOfThisProcess(t *testing.T) {
	talks := httptest.NewServer(http.NotFoundHandler())
	defer talks.Close()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	go func() {
		for {
			conn, err := silent.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	listening, err := Listening(fmt.Sprintf("/proc/%d", os.Getpid()))
	if err != nil {
		t.Fatal(err)
	}
	for text, responds := range map[string]bool{talks.Listener.Addr().String(): true, silent.Addr().String(): false} {
		addr := netip.MustParseAddrPort(text)
		if !slices.Contains(listening, addr) {
			t.Errorf("%v is not among %v", addr, listening)
		}
		said, err := Answer(addr)
		if err != nil || strings.Contains(said, "404 Not Found") != responds || !responds && said != "" {
			t.Errorf("%v says %q, answers: %v, %v", addr, said, responds, err)
		}
	}
}

func TestAddressesAsTheKernelPrintsThem(t *testing.T) {
	for text, want := range map[string]string{
		"0100007F:1BBD":                         "127.0.0.1:7101",
		"0000000000000000FFFF00000100007F:1BBD": "127.0.0.1:7101",
		"00000000000000000000000001000000:0050": "[::1]:80",
	} {
		if got, err := address(text); err != nil || got.String() != want {
			t.Errorf("%s is %v, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0100007F", "01:1BBD", "0100007F:1BBD0"} {
		if got, err := address(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}
