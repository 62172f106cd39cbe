package s3

// Multipart uploads as `aws s3 cp` of aws-cli 1.45 sends them with its defaults. Each part waits for
// 100 Continue and has a CRC-32. Over HTTP that is a header, and the part's SHA-256 is signed. Over
// HTTPS the part is unsigned and aws-chunked, inside a chunked body, and the CRC-32 is its trailer.

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net"
	"net/http/httputil"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
)

const (
	partBytes     = 8 * ashlar.MiB
	partsInFlight = 10
	awsChunkBytes = ashlar.MiB
	// httpChunkBytes of a part are in each chunk of the HTTP body.
	httpChunkBytes = 128 * ashlar.KiB

	checksumHeader   = "x-amz-checksum-crc32"
	streamingPayload = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
)

// part is an entry of CompleteMultipartUpload.
type part struct {
	ETag          string
	PartNumber    int
	ChecksumCRC32 string `xml:",omitempty"`
}

// upload stores one object in parts.
func (w *worker) upload(key string) error {
	path := w.pathOf(key)
	create := request{method: "POST", path: path, query: "uploads=", headers: []header{{"x-amz-checksum-algorithm", "CRC32"}}}
	created, err := w.conn.result(&create, "InitiateMultipartUploadResult", time.Now())
	if err != nil {
		return fmt.Errorf("create the upload of %s: %w", key, err)
	}
	query := "uploadId=" + escape(created.UploadID, false)
	parts, err := w.uploadParts(path, query, w.run.contentOf(key))
	if err == nil {
		err = w.conn.complete(path, query, parts)
	}
	if err != nil {
		w.aborts = append(w.aborts, request{method: "DELETE", path: path, query: query})
		return fmt.Errorf("upload %s: %w", key, err)
	}
	return nil
}

// uploadParts sends the next part on whichever of the worker's connections is free.
func (w *worker) uploadParts(path, query string, whole content) ([]part, error) {
	parts := make([]part, (w.run.Bytes+partBytes-1)/partBytes)
	failed := make([]error, len(w.conns))
	var begun atomic.Int64
	var sending sync.WaitGroup
	for i, c := range w.conns[:min(len(w.conns), len(parts))] {
		sending.Go(func() {
			for n := begun.Add(1) - 1; n < int64(len(parts)); n = begun.Add(1) - 1 {
				r := request{method: "PUT", path: path, query: fmt.Sprint("partNumber=", n+1, "&", query),
					content: whole.from(n * partBytes), bytes: min(partBytes, w.run.Bytes-n*partBytes)}
				parts[n].PartNumber = int(n + 1)
				if err := c.uploadPart(&r, &parts[n]); err != nil {
					failed[i] = fmt.Errorf("part %d: %w", n+1, err)
					return
				}
			}
		})
	}
	sending.Wait()
	return parts, errors.Join(failed...)
}

// uploadPart adds the headers of a part to the request, sends it, and fills in p from the response.
func (c *conn) uploadPart(r *request, p *part) error {
	r.awaitContinue, r.headers = true, []header{{"x-amz-sdk-checksum-algorithm", "CRC32"}}
	crc := crc32.NewIEEE()
	if c.to.tls != nil {
		r.payload, r.trailer = streamingPayload, crc
		r.headers = append(r.headers, header{"content-encoding", "aws-chunked"}, header{"x-amz-trailer", checksumHeader},
			header{"x-amz-decoded-content-length", strconv.FormatInt(r.bytes, 10)})
	} else {
		sha := sha256.New()
		r.content.write(io.MultiWriter(sha, crc), r.bytes, c.scratch())
		r.payload, r.headers = hex.EncodeToString(sha.Sum(nil)), append(r.headers, header{checksumHeader, base64Sum(crc)})
	}
	a, err := c.send(r, time.Now())
	if err != nil {
		return err
	}
	p.ETag, p.ChecksumCRC32 = string(a.etag), string(a.crc32)
	switch _, err := c.expect(200, a, 0); {
	case err != nil:
		return err
	case p.ETag == "":
		return errNoETag
	case p.ChecksumCRC32 != "" && p.ChecksumCRC32 != base64Sum(crc):
		return fmt.Errorf("the response has the CRC-32 %.20q, want %s", p.ChecksumCRC32, base64Sum(crc))
	}
	return nil
}

func base64Sum(h hash.Hash) string { return base64.StdEncoding.EncodeToString(h.Sum(nil)) }

// scratch returns ioBytes that are free until the next request is sent.
func (c *conn) scratch() []byte {
	if cap(c.out) < ioBytes {
		c.out = make([]byte, ioBytes)
	}
	return c.out[:ioBytes]
}

// writeChunked sends the content as aws-chunked, followed by its checksum.
func (c *conn) writeChunked(nc net.Conn, r *request) error {
	if c.chunkedOut == nil {
		c.chunkedOut = bufio.NewWriterSize(nc, ioBytes)
	}
	out := c.chunkedOut // it keeps its first error for Flush
	out.Reset(nc)
	body := httputil.NewChunkedWriter(out)
	for off := int64(0); off < r.bytes; off += awsChunkBytes {
		c.extend(nc, time.Now())
		size := min(awsChunkBytes, r.bytes-off)
		fmt.Fprintf(body, "%x\r\n", size)
		r.content.from(off).write(io.MultiWriter(body, r.trailer), size, c.scratch()[:httpChunkBytes])
		io.WriteString(body, "\r\n")
	}
	fmt.Fprintf(body, "0\r\n%s:%s\r\n\r\n", checksumHeader, base64Sum(r.trailer))
	body.Close()
	out.WriteString("\r\n")
	return out.Flush()
}

func (c *conn) complete(path, query string, parts []part) error {
	raw, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUpload"`
		Part    []part
	}{Part: parts})
	if err != nil {
		return err
	}
	r := request{method: "POST", path: path, query: query, raw: raw, bytes: int64(len(raw))}
	result, err := c.result(&r, "CompleteMultipartUploadResult", time.Now())
	if err == nil && result.ETag == "" {
		return errNoETag
	}
	return err
}

// abortUploads removes the parts of uploads that failed or were interrupted.
func (r *run) abortUploads(ctx context.Context, c *conn) error {
	for _, w := range r.workers {
		for i := range w.aborts {
			if _, err := c.call(ctx, &w.aborts[i]); err != nil && Status(err) != 404 {
				return fmt.Errorf("abort an upload: %w", err)
			}
		}
	}
	return nil
}
