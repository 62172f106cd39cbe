package installed

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/bench/s3"
)

// sampleBytes of an object are searched for in a server's files. They are from its start, which
// every server keeps in one piece.
const sampleBytes = 32

// verify checks from outside that a server has the TLS and the encryption that were asked for.
func (s *side) verify(ctx context.Context) error {
	for _, endpoint := range s.Endpoints {
		if !strings.HasPrefix(endpoint, s.scheme()+"://") {
			return fmt.Errorf("its endpoint is %s, want %s", endpoint, s.scheme())
		}
	}
	for _, at := range s.internal {
		var nc net.Conn
		if err := s.await(ctx, func() (err error) { nc, err = net.Dial("tcp", at); return err }); err != nil {
			return err
		}
		if secure := servesTLS(ctx, nc); secure && s.TLS == TLSNone {
			return fmt.Errorf("its internal address %s uses TLS", at)
		} else if !secure && s.TLS != TLSNone {
			return fmt.Errorf("its internal address %s does not use TLS", at)
		}
	}
	trust, err := s3.Trust(s.CAFile, false)
	if err != nil {
		return err
	}
	// Servers store small and large objects in different ways.
	for _, size := range []int64{4 * ashlar.KiB, 2 * ashlar.MiB} {
		o := s3.Options{Endpoints: s.Endpoints, AccessKey: s.AccessKey, SecretKey: s.SecretKey, TLS: trust,
			Encryption: s.Server.Encryption, KMSKey: s.KMSKey, Bytes: size}
		if err := s3.Probe(ctx, o, s.inspect); err != nil {
			return fmt.Errorf("an object of %s: %w", ashlar.FormatSize(size), err)
		}
	}
	return nil
}

// servesTLS reports whether the peer presents a certificate, and closes the connection.
func servesTLS(ctx context.Context, nc net.Conn) (presented bool) {
	defer nc.Close()
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error {
		presented = true
		return errors.New("nothing to send") // so the peer's identity does not matter
	}}
	_ = tls.Client(nc, config).HandshakeContext(ctx) // it fails either way
	return presented
}

// inspect checks how an object was stored. Without encryption its content must be found, which
// shows that the search works.
func (s *side) inspect(p s3.Probed) error {
	if p.Encryption != s.Server.Encryption {
		return fmt.Errorf("the response names the encryption %q, want %q", p.Encryption, s.Server.Encryption)
	}
	switch {
	case p.MD5:
		s.traits[md5] = "computed, as the ETag shows"
	case s.traits[md5] == "":
		s.traits[md5] = "not the ETag, so presumably skipped"
	}
	switch path, err := findInFiles(s.dir, p.Content[:sampleBytes]); {
	case err != nil:
		return err
	case path != "" && p.Encryption != "":
		return fmt.Errorf("its content is in %s unencrypted", path)
	case path == "" && p.Encryption == "":
		return fmt.Errorf("its content is in no file below %s, so it was encrypted or not written", s.dir)
	}
	return nil
}

// eachFile visits the regular files below dir. Those that disappear meanwhile are skipped.
func eachFile(dir string, visit func(path string) error) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// findInFiles returns a file below dir that contains the sample, or nothing.
func findInFiles(dir string, sample []byte) (found string, err error) {
	buf := make([]byte, 64*ashlar.KiB+len(sample))
	err = eachFile(dir, func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		// Read-ahead would turn preallocated space into data, for SEEK_DATA.
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)
		for off := int64(0); ; {
			if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) { // only holes follow
				return nil
			} else if err != nil {
				return err
			}
			from := max(0, off-int64(len(sample)))
			n, err := f.ReadAt(buf, from)
			if bytes.Contains(buf[:n], sample) {
				found = path
				return fs.SkipAll
			}
			if errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			off = from + int64(n)
		}
	})
	return found, err
}
