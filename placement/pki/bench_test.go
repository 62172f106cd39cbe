package pki

import (
	"context"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/wire"
)

// BenchmarkBytes sends pieces over one connection as hosts do, unencrypted and with TLS; cpu-s/GB
// counts both ends.
func BenchmarkBytes(b *testing.B) {
	ca, err := NewAuthority("c", time.Now())
	if err != nil {
		b.Fatal(err)
	}
	dir := b.TempDir()
	files, err := ca.Issue(wire.RoleStorage, "b1", time.Now(), Life)
	if err == nil {
		err = files.Save(dir, false)
	}
	if err != nil {
		b.Fatal(err)
	}
	secure, err := wire.OpenIdentity(dir, "", wire.RoleStorage, nil)
	if err != nil {
		b.Fatal(err)
	}
	for name, id := range map[string]*wire.Identity{"clear": nil, "tls": secure} {
		b.Run(name, func(b *testing.B) {
			raw, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			ln := id.Listen(raw)
			defer ln.Close()
			done := make(chan struct{})
			go func() { // ends with the connection
				defer close(done)
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{conn}, make([]byte, 256*ashlar.KiB))
			}()
			conn, err := net.Dial("tcp", raw.Addr().String())
			if err == nil {
				conn, err = id.Client(context.Background(), conn, "", wire.RoleStorage)
			}
			if err != nil {
				b.Fatal(err)
			}
			piece := make([]byte, 256*ashlar.KiB)
			b.SetBytes(int64(len(piece)))
			before := cpu(b)
			for b.Loop() {
				if _, err := conn.Write(piece); err != nil {
					b.Fatal(err)
				}
			}
			conn.Close()
			<-done
			b.ReportMetric((cpu(b)-before).Seconds()/float64(b.N)/float64(len(piece))*1e9, "cpu-s/GB")
		})
	}
}

func cpu(b *testing.B) time.Duration {
	var use syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &use); err != nil {
		b.Fatal(err)
	}
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}
