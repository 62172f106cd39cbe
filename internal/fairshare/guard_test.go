package fairshare

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestGuardClosesTheConnectionsOfTheHeaviestAddress(t *testing.T) {
	const limit, flood = 8, 40
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	Guard(server.Config, limit)
	server.Start()
	defer server.Close()
	dial := func(from byte) net.Conn { return dialFrom(t, server, from) }
	served := func(conn net.Conn) bool {
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err == nil {
			_, err = io.Copy(io.Discard, response.Body)
		}
		return err == nil
	}

	earlier := dial(2)
	var silent []net.Conn
	for range flood {
		silent = append(silent, dial(3))
	}
	if later := dial(4); !served(later) || !served(earlier) {
		t.Error("another address is not served")
	}
	open := 0
	for _, conn := range silent {
		if served(conn) {
			open++
		}
	}
	if open != limit-2 {
		t.Errorf("the flood has kept %d connections, want %d", open, limit-2)
	}
}

func TestGuardEndsTheRequestOfAClosedConnection(t *testing.T) {
	begun, ended := make(chan struct{}), make(chan struct{})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		select { // with an unread body, so net/http does not watch the connection
		case <-r.Context().Done():
			close(ended)
		case <-t.Context().Done():
		}
	}))
	Guard(server.Config, 2)
	server.Start()
	t.Cleanup(server.Close)
	fmt.Fprint(dialFrom(t, server, 2), "PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n")
	<-begun
	// All are equally heavy, so each newcomer costs any of them its connection.
	for from := byte(3); from < 250; from++ {
		dialFrom(t, server, from)
	}
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Error("the request still runs")
	}
}

func dialFrom(t *testing.T, server *httptest.Server, from byte) net.Conn {
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, from)}}).Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}
