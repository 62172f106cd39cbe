package floor

import (
	"bufio"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"
)

const (
	payloadHeader  = "X-Amz-Content-Sha256"
	checksumHeader = "x-amz-checksum-crc32"
	trailerMax     = 1 << 10
)

// receive stores the body of a PUT or of a part, and checks the digests that came with it.
func (h *handler) receive(c *session, w http.ResponseWriter, r *http.Request) (*object, error) {
	o, body := &object{bytes: r.ContentLength}, io.Reader(r.Body)
	var framed *bufio.Reader
	if r.Header.Get("Content-Encoding") == "aws-chunked" { // without signatures, its chunks are those of HTTP
		framed = bufio.NewReader(body)
		body = httputil.NewChunkedReader(framed)
		o.bytes, _ = strconv.ParseInt(r.Header.Get("X-Amz-Decoded-Content-Length"), 10, 64) // else the content is too long
	}
	etag, sha, crc := md5.New(), sha256.New(), crc32.NewIEEE()
	hashes := []io.Writer{etag}
	wantSHA, wantCRC := r.Header.Get(payloadHeader), r.Header.Get(checksumHeader)
	signed, summed := len(wantSHA) == 2*sha256.Size, wantCRC != "" || framed != nil
	if signed {
		hashes = append(hashes, sha)
	}
	if summed {
		hashes = append(hashes, crc)
	}
	var err error
	if o.stripes, err = h.store.receive(c, io.TeeReader(body, io.MultiWriter(hashes...)), o.bytes); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(body, make([]byte, 1)); err != io.EOF {
		return nil, failure(http.StatusBadRequest)
	}
	if framed != nil {
		trailer, _ := io.ReadAll(io.LimitReader(framed, trailerMax)) // a short one does not match
		wantCRC = strings.TrimPrefix(strings.TrimSpace(string(trailer)), checksumHeader+":")
	}
	if signed && hex.EncodeToString(sha.Sum(nil)) != wantSHA || summed && base64.StdEncoding.EncodeToString(crc.Sum(nil)) != wantCRC {
		return nil, failure(http.StatusBadRequest)
	}
	if summed {
		w.Header().Set(checksumHeader, wantCRC)
	}
	o.etag = `"` + hex.EncodeToString(etag.Sum(nil)) + `"`
	w.Header().Set("ETag", o.etag)
	return o, nil
}

// serveUpload keeps one multipart upload for each path.
func (h *handler) serveUpload(c *session, w http.ResponseWriter, r *http.Request) error {
	path, query := r.URL.Path, r.URL.Query()
	h.mu.Lock()
	if query.Has("uploads") {
		h.mu.uploads[path] = map[int]*object{}
	}
	parts := h.mu.uploads[path]
	if r.Method != http.MethodPut && !query.Has("uploads") {
		delete(h.mu.uploads, path)
	}
	h.mu.Unlock()
	switch {
	case parts == nil:
		return failure(http.StatusNotFound)
	case query.Has("uploads"):
		io.WriteString(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		return h.complete(c, w, r, parts)
	case r.Method == http.MethodPut:
		number, err := strconv.Atoi(query.Get("partNumber"))
		if err != nil {
			return failure(http.StatusBadRequest)
		}
		part, err := h.receive(c, w, r)
		h.mu.Lock()
		defer h.mu.Unlock()
		parts[number] = part
		return err
	}
	return nil
}

func (h *handler) complete(c *session, w http.ResponseWriter, r *http.Request, parts map[int]*object) error {
	var doc struct {
		Part []struct {
			PartNumber int
			ETag       string
		}
	}
	if xml.NewDecoder(r.Body).Decode(&doc) != nil {
		return failure(http.StatusBadRequest)
	}
	whole, etags := &object{}, md5.New()
	for _, named := range doc.Part {
		h.mu.Lock()
		part := parts[named.PartNumber]
		h.mu.Unlock()
		if part == nil || part.etag != named.ETag {
			return failure(http.StatusBadRequest)
		}
		io.WriteString(etags, part.etag)
		whole.bytes, whole.stripes = whole.bytes+part.bytes, append(whole.stripes, part.stripes...)
	}
	if err := h.store.commit(c); err != nil {
		return err
	}
	whole.etag = fmt.Sprintf(`"%x-%d"`, etags.Sum(nil), len(doc.Part))
	h.insert(r.URL.Path, whole)
	fmt.Fprintf(w, "<CompleteMultipartUploadResult><ETag>%s</ETag></CompleteMultipartUploadResult>", whole.etag)
	return nil
}
