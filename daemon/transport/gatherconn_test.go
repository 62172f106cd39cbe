package transport

import (
	"io"
	"net"
	"testing"
	"time"
)

// A server that stops closes its connections one after the other, and TLS writes an alert to each.
func TestAlertDoesNotWaitForAStalledGather(t *testing.T) {
	server, client := net.Pipe()
	defer client.Close()
	server.SetDeadline(time.Now().Add(10 * time.Second))
	conn, gathered := NewGatherConn(server), make(chan error, 1)
	go func() {
		defer conn.Close()
		gathered <- conn.Gather(func() error { _, err := io.WriteString(conn, "body"); return err })
	}()
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, " alert"); err != nil {
		t.Fatal(err)
	}
	if rest, _ := io.ReadAll(client); string(rest) != "ody alert" {
		t.Errorf("the client reads %q", rest)
	}
	if err := <-gathered; err != nil {
		t.Error(err)
	}
}

// readCounter serves reads from memory, and counts them.
type readCounter struct {
	net.Conn
	unread []byte
	reads  int
}

func (c *readCounter) Read(p []byte) (int, error) {
	n := copy(p, c.unread)
	c.unread, c.reads = c.unread[n:], c.reads+1
	return n, nil
}

func TestReadAheadKeepsWhatItHasRead(t *testing.T) {
	below := &readCounter{unread: []byte("abcdef")}
	conn := NewGatherConn(below)
	read := func(want string, reads int) {
		t.Helper()
		p := make([]byte, 2)
		if n, _ := conn.Read(p); string(p[:n]) != want || below.reads != reads {
			t.Errorf("got %q after %d reads, want %q after %d", p[:n], below.reads, want, reads)
		}
	}
	read("ab", 1)
	end := conn.ReadAhead()
	read("cd", 2)
	end()
	read("ef", 2)
	if conn.blocks.from != nil {
		t.Error("an idle connection holds a block")
	}
}
