package transport

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

// A stopping host fails its calls with any kind of error. Their callers must try another host.
func TestEndingPipeSendsNoResponse(t *testing.T) {
	for name, end := range map[string]func(*servedPipe, context.CancelFunc){
		"the server is closed": func(_ *servedPipe, stop context.CancelFunc) { stop() },
		"the pipe ends":        func(p *servedPipe, _ context.CancelFunc) { go p.end() },
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			conn := slowToClose{far, make(chan struct{})}
			server, stop := context.WithCancel(t.Context())
			hang := func(ctx context.Context, _ PacketType, _, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			p := newServedPipe(server, conn, func(call func()) { go call() }, hang)
			request := newPipeRequest(t.Context(), Call{}, nil)
			request.seal(1, FirstCall)
			p.start(request)
			synctest.Wait()
			end(p, stop)
			_ = near.SetReadDeadline(time.Now().Add(2 * callMax))
			if response, err := readPacket(near, textBytesMax); err == nil {
				t.Errorf("%s: the caller got %q", name, response.body())
			}
			if len(p.slots) > 0 {
				t.Errorf("%s: the call still runs", name)
			}
			close(conn.may)
			p.end()
			stop()
		})
	}
}

// slowToClose is like TLS to a peer that does not read.
type slowToClose struct {
	net.Conn
	may chan struct{}
}

func (c slowToClose) Close() error {
	<-c.may
	return c.Conn.Close()
}

func TestDamagedPacketIsRejected(t *testing.T) {
	p := newPacket()
	p.b = append(p.b, "body"...)
	p.seal(7, FirstCall)
	if got, err := readPacket(bytes.NewReader(p.b), 4); err != nil || got.id() != 7 || string(got.body()) != "body" {
		t.Fatal(got, err)
	}
	for bit := range 8 * len(p.b) {
		b := bytes.Clone(p.b)
		b[bit/8] ^= 1 << (bit % 8)
		if _, err := readPacket(bytes.NewReader(b), pipeRequestBytesMax); err == nil {
			t.Errorf("bit %d may change", bit)
		}
	}
}

// A host that responds to pings keeps its pipe, however long a call takes.
func TestSilentHostLosesItsPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		d := newPipeDialer("host:1", func(context.Context) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				in := bufio.NewReader(far)
				http.ReadRequest(in)
				io.WriteString(far, pipeAccepted)
				for p, err := readPacket(in, 99); err == nil; p, err = readPacket(in, 99) {
					if p.kind() == packetPing && !silent.Load() {
						far.Write(p.b)
					}
				}
			}()
			return near, nil
		})
		defer d.stop()
		open := func() *pipeClient { d.pipe(); synctest.Wait(); return d.open.Load() }
		p, ended := open(), make(chan error, 1)
		call := func() error {
			_, err := p.exchange(t.Context(), FirstCall, newPipeRequest(t.Context(), Call{}, nil))
			return err
		}
		go func() { ended <- call() }()
		time.Sleep(time.Minute)
		if len(ended) > 0 {
			t.Fatalf("a slow call ended with %v", <-ended)
		}
		silent.Store(true)
		began := time.Now()
		time.Sleep(3*lookEvery + time.Millisecond)
		if err := call(); err != ErrNoPipe {
			t.Errorf("a call while a ping is overdue: %v", err)
		}
		if err := <-ended; err != ErrPipeLost || time.Since(began) > pipeSilenceMax+2*lookEvery {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		time.Sleep(2 * pipeRetry)
		if open() == nil {
			t.Error("no new pipe opens")
		}
		time.Sleep(idleMax + 2*lookEvery)
		if d.open.Load() != nil {
			t.Error("an idle pipe stays open")
		}
	})
}

func TestMalformedPipeRequestIsInvalid(t *testing.T) {
	for _, body := range [][]byte{{}, {0xff}, {0}, {0, 0xff}, {0, 0x80, 2}} {
		if _, _, _, err := openRequest(body); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("%x: %v", body, err)
		}
	}
}
