package s3

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"
	"testing"
)

func checksumOf(data []byte) string {
	h := crc32.NewIEEE()
	h.Write(data)
	return base64Sum(h)
}

// multipart accepts only the forms that aws-cli sends. The key is the upload's id.
func (s *testServer) multipart(w http.ResponseWriter, r *http.Request, objects map[string][]byte, key string, body []byte) {
	switch query := r.URL.Query(); {
	case query.Has("uploads") && r.Header.Get("X-Amz-Checksum-Algorithm") == "CRC32":
		s.uploads[key] = map[int][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", key)
	case query.Get("uploadId") != key:
		fail(w, 404, "NoSuchUpload")
	case r.Method == "PUT":
		data, sum := decodePart(r, body)
		if sum != checksumOf(data) || r.Header.Get("Expect") != "100-continue" {
			fail(w, 400, "BadDigest")
			return
		}
		n, _ := strconv.Atoi(query.Get("partNumber"))
		s.uploads[key][n] = data
		w.Header().Set("ETag", fmt.Sprint(n))
		w.Header().Set(checksumHeader, sum)
	case r.Method == "POST":
		var doc struct{ Part []part }
		xml.Unmarshal(body, &doc)
		for i, p := range doc.Part {
			data := s.uploads[key][i+1]
			if p != (part{fmt.Sprint(i + 1), i + 1, checksumOf(data)}) || i < len(doc.Part)-1 && len(data) != 8<<20 {
				fail(w, 400, "InvalidPart")
				return
			}
			objects[key] = append(objects[key], data...)
		}
		io.WriteString(w, "<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>")
		fallthrough
	default:
		delete(s.uploads, key)
	}
}

func decodePart(r *http.Request, body []byte) (data []byte, sum string) {
	if r.TLS == nil {
		if len(r.Header.Get("X-Amz-Content-Sha256")) != 64 {
			return nil, "unsigned"
		}
		return body, r.Header.Get(checksumHeader)
	}
	in := bufio.NewReader(bytes.NewReader(body))
	data, _ = io.ReadAll(httputil.NewChunkedReader(in))
	trailer, _ := io.ReadAll(in)
	if r.Header.Get("X-Amz-Decoded-Content-Length") != strconv.Itoa(len(data)) {
		return nil, "wrong length"
	}
	return data, strings.TrimSuffix(strings.TrimPrefix(string(trailer), r.Header.Get("X-Amz-Trailer")+":"), "\r\n\r\n")
}

func TestMultipartUploadsAreReadBack(t *testing.T) {
	for _, secure := range []bool{false, true} {
		s := unstartedTestServer(t)
		if secure {
			s.StartTLS()
		} else {
			s.Start()
		}
		o := s.options(Multipart)
		o.Bytes, o.Count, o.Concurrent, o.TLS = partBytes+awsChunkBytes+5, 1, 1, &tls.Config{InsecureSkipVerify: true}
		rep, err := Run(t.Context(), o)
		if err != nil || rep.Errors() != 0 || rep.ReadBack != 1 || s.counts["PUT object"] != 2 || len(s.buckets)+len(s.uploads) != 0 {
			t.Errorf("TLS %v: %v, %+v, requests %v", secure, err, rep, s.counts)
		}
	}
}
