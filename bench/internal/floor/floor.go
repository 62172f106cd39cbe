// Package floor is an HTTP server that does only the work that S3 and Ashlar's promises require.
// `ashlar bench peers --start-in` runs it as a process, and divides Ashlar's CPU time by its own.
// It stores nothing that survives it, and serves only the requests of package bench/s3.
//
// It uses net/http with HTTP/1.1 and crypto/tls, as the gateway does, and likewise sends and
// receives TLS records in batches. For each request it verifies the signature, with a key that it
// derives once for each connection. Then:
//
//	PUT, part  MD5 of the content; its SHA-256 if that is signed; its CRC-32 if that is sent.
//	           AES-256-GCM in packages of 64 KiB, if objects are encrypted.
//	           Three copies up to Options.SmallMax, and otherwise Reed-Solomon pieces of up to 1 MiB.
//	           CRC-32C of each distinct piece, and one direct write for each piece or copy.
//	           fdatasync of each disk that was written; concurrent requests share it.
//	GET        One direct read and the CRC-32C of each data piece, or of one copy. Decryption.
//	copy       A GET and a PUT in the same buffer, without a body and without MD5.
//	DELETE     One block of 4 KiB to three disks, flushed. Completing an upload does the same.
//	HEAD       A lookup in memory.
//	LIST       A binary search in memory, and the XML.
//
// Disks are sparse files. They are overwritten from the start once all buckets are deleted.
//
// It has no metadata on disk, no consensus, no policies, no sealed keys, no compaction, and no
// second process, so nothing is sent or encrypted between hosts.
//
// It is a floor of CPU time, not a limit on the rate: a request does its I/O one piece after the
// other. Ashlar can also use less in one step, because it hashes concurrent uploads together while
// this server uses crypto/md5.
package floor

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
)

// Options describe the server that the floor is compared with.
type Options struct {
	// Dir gets a file for each piece of the erasure code.
	Dir          string
	Data, Parity int
	// SmallMax is the size of the largest object that is stored as copies.
	SmallMax int64
	// Encryption is the algorithm that responses name. If it is empty, objects are not encrypted.
	Encryption string
	// CertFile and KeyFile turn on HTTPS.
	CertFile, KeyFile string
	SecretKey         string
}

// Serve listens on a free port of 127.0.0.1, calls ready with its URL, and serves until ctx ends.
func Serve(ctx context.Context, o Options, ready func(url string)) error {
	disks, err := openStore(o)
	if err != nil {
		return err
	}
	defer disks.close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	scheme := "http://"
	if o.CertFile != "" {
		certificate, err := tls.LoadX509KeyPair(o.CertFile, o.KeyFile)
		if err != nil {
			return err
		}
		config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}
		scheme, listener = "https://", tls.NewListener(batchingListener{listener}, config)
	}
	server := &http.Server{Handler: newHandler(o, disks), ConnContext: withSession, ReadHeaderTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	ready(scheme + listener.Addr().String())
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
