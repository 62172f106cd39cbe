package wire

import (
	"bytes"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
)

// A stream to a host that fell silent ends soon after the map has it down, not after the
// minute that a slow client may take.
func TestStreamsToAHostThatIsDownEnd(t *testing.T) {
	integrationtest.Slow(t, "waits for real connections to time out")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() // it takes connections and never responds
	var down atomic.Bool
	var bad atomic.Int64
	conn := DialPeer(l.Addr().String(), Peer{Down: down.Load, Seen: func(timely bool) {
		if !timely {
			bad.Add(1)
		}
	}})
	defer conn.Close()
	time.AfterFunc(time.Second, func() { down.Store(true) })
	isDown := func(err error) bool {
		return ashlar.Is(err, ashlar.Unavailable) && strings.Contains(err.Error(), "the host is down")
	}
	if _, err := conn.WriteStripes(t.Context(), WriteRequest{Bytes: 9}, bytes.NewReader(make([]byte, 9))); !isDown(err) {
		t.Errorf("write: %v", err)
	}
	if _, err := conn.ReadStripes(t.Context(), ReadRequest{Length: 9}); !isDown(err) {
		t.Errorf("read: %v", err)
	}
	if bad.Load() != 2 {
		t.Errorf("%d calls seen to go wrong, want 2", bad.Load())
	}
}
