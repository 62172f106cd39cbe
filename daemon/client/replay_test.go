package client

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
)

func noise(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestBodyOutlivesTwoHosts(t *testing.T) {
	data := noise(1_000_000)
	stops := []int64{0, replayMax, replayMax + 1, replayMax + chunkBytes, 700_001, 1_000_000, 1_000_001}
	s, hosts := router(sixHosts(), "")
	for _, announced := range []int64{int64(len(data)), -1} {
		for _, first := range stops {
			for _, second := range stops {
				*hosts[1], *hosts[2], *hosts[3] = coordinator{err: away, reads: first}, coordinator{err: away, reads: second}, coordinator{}
				_, err := s.WriteStripes(t.Context(), wire.WriteRequest{Bytes: announced}, iotest.DataErrReader(bytes.NewReader(data)))
				if err != nil || !bytes.Equal(hosts[3].got, data) || s.kept.Used() != 0 {
					t.Fatalf("length %d, failures at %d and %d: %d bytes arrived, %d are held, %v",
						announced, first, second, len(hosts[3].got), s.kept.Used(), err)
				}
			}
		}
	}
}

func TestBodyThatIsNotSentAgain(t *testing.T) {
	data := noise(keptBytesMax + 1)
	for _, c := range []struct {
		name      string
		bytes     int
		budget    int64
		end, host error
	}{
		{"too long", len(data), keptBudgetBytes, io.EOF, away},
		{"too long, and the host lives", len(data), keptBudgetBytes, io.EOF, nil},
		{"no memory", ashlar.MiB, chunkBytes, io.EOF, away},
		{"no memory, and the host lives", ashlar.MiB, chunkBytes, io.EOF, nil},
		{"it fails itself", ashlar.MiB, keptBudgetBytes, io.ErrUnexpectedEOF, away},
		{"it crawls", ashlar.MiB, keptBudgetBytes, io.EOF, ashlar.E("test", "", ashlar.Busy, nil)},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, hosts := router(sixHosts(), "")
			pool := buffer.NewPool()
			defer pool.Close()
			s.kept = pool.Share(c.budget)
			hosts[1].err, hosts[1].reads = c.host, int64(c.bytes)+1
			_, err := s.WriteStripes(t.Context(), wire.WriteRequest{Bytes: -1}, io.MultiReader(bytes.NewReader(data[:c.bytes]), failing{c.end}))
			if got := called(hosts); err != c.host || !slices.Equal(got, []int{1}) || s.kept.Used() != 0 {
				t.Errorf("asked %v, %d bytes are held, %v", got, s.kept.Used(), err)
			}
			if err == nil && !bytes.Equal(hosts[1].got, data[:c.bytes]) {
				t.Errorf("%d wrong bytes arrived", len(hosts[1].got))
			}
		})
	}
}

// dying closes its server when it has read so many bytes of a body.
type dying struct {
	wire.Stripes
	reads  int64
	server io.Closer
}

func (d *dying) WriteStripes(_ context.Context, _ wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	io.CopyN(io.Discard, body, d.reads)
	return ashlar.Extent{}, d.server.Close()
}

func TestBodyOutlivesItsConnection(t *testing.T) {
	data := noise(keptBytesMax)
	for _, reads := range []int64{ashlar.MiB, keptBytesMax + 1} {
		t.Run(fmt.Sprint(reads), func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			first, second := &dying{reads: reads}, &coordinator{}
			server := wire.NewBytesServer(wire.BytesConfig{Stripes: first})
			first.server = server
			go server.Serve(l)
			defer server.Close()
			conn := wire.DialBytes(l.Addr().String())
			defer conn.Close()
			s := NewStripes(sixHosts, func(id ashlar.HostID) (wire.Stripes, error) {
				if id == 1 {
					return conn, nil
				}
				return second, nil
			}, "")
			_, err = s.WriteStripes(t.Context(), wire.WriteRequest{Bytes: keptBytesMax}, bytes.NewReader(data))
			if err != nil || !bytes.Equal(second.got, data) {
				t.Errorf("%d bytes arrived, %v", len(second.got), err)
			}
		})
	}
}

// pause is an empty body that takes its time.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

func TestHostIsToldOfASlowBeginning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for took, slow := range map[time.Duration]bool{time.Second / 2: false, 2 * time.Second: true} {
			s, hosts := router(sixHosts(), "")
			body := io.MultiReader(pause(took), bytes.NewReader(noise(2*replayMax)))
			if _, err := s.WriteStripes(t.Context(), wire.WriteRequest{Bytes: 2 * replayMax}, body); err != nil || hosts[1].pace.Slow != slow {
				t.Errorf("after %v: %+v, %v", took, hosts[1].pace, err)
			}
		}
	})
}
