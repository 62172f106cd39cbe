package wire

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
