package miniomc

// Reading and writing one object or file.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"ashlar"
)

const (
	// partBytesMin is what an upload holds in memory, unless the object needs larger parts.
	partBytesMin  = 16 * ashlar.MiB
	partsMax      = 10_000
	userMetadata  = "X-Amz-Meta-"
	unpackArchive = userMetadata + "Snowball-Auto-Extract"
)

func isMetadata(name string) bool {
	return strings.HasPrefix(name, userMetadata) ||
		slices.Contains([]string{"Content-Type", "Cache-Control", "Content-Encoding", "Content-Disposition", "Content-Language", "Expires"}, name)
}

func metadataOf(header http.Header) http.Header {
	metadata := http.Header{}
	for name, values := range header {
		if isMetadata(name) && name != unpackArchive { // the target would unpack the copy
			metadata[name] = values
		}
	}
	return metadata
}

func metadataByName(name string) http.Header {
	contentType, _, _ := strings.Cut(mime.TypeByExtension(path.Ext(name)), ";")
	return http.Header{"Content-Type": {cmp.Or(contentType, "application/octet-stream")}}
}

// addOptions adds what the command line says about new objects.
func (s *session) addOptions(header http.Header) error {
	for _, item := range strings.FieldsFunc(s.Value("attr"), func(r rune) bool { return r == ';' }) {
		name, value, ok := strings.Cut(item, "=")
		if !ok || strings.ContainsAny(item, `"'`) {
			return errors.New("--attr: want NAME=VALUE;NAME=VALUE, without quotes inside")
		}
		name = http.CanonicalHeaderKey(strings.TrimSpace(name))
		if !isMetadata(name) && !strings.HasPrefix(name, "X-Amz-") {
			name = userMetadata + name
		}
		header.Set(name, value)
		if name == unpackArchive { // s3client would have it stored as it is
			header.Set("X-Ashlar-Verbatim-Keys", "false")
		}
	}
	for option, name := range map[string]string{"tags": "X-Amz-Tagging", "storage-class": "X-Amz-Storage-Class"} {
		if s.Has(option) {
			header.Set(name, s.Value(option))
		}
	}
	return nil
}

func (s *session) openContent(p place) (io.ReadCloser, http.Header, error) {
	if p.server == nil {
		in, err := s.Open(s.ctx, p.name)
		return in, metadataByName(p.name), err
	}
	if p.key == "" {
		return nil, nil, errNotFound
	}
	resp, err := p.open(p.objectCall(http.MethodGet))
	if err != nil {
		return nil, nil, err
	}
	header := metadataOf(resp.Header)
	if resp.Header.Get("X-Amz-Tagging-Count") != "" && s.verb != "cat" {
		var doc tagging
		if err := p.do(p.objectCall(http.MethodGet, "tagging", ""), &doc); err != nil {
			return nil, nil, cmp.Or(err, resp.Body.Close())
		}
		header.Set("X-Amz-Tagging", doc.encode())
	}
	return resp.Body, header, nil
}

// write stores content, and returns its length. expectedBytes is 0 if that is unknown.
func (s *session) write(p place, in io.Reader, expectedBytes int64, header http.Header) (written int64, err error) {
	if p.server == nil {
		return writeFile(p.file, in)
	}
	if p.bucket == "" || p.key == "" {
		return 0, fmt.Errorf("the target is %q: want ALIAS/BUCKET/KEY", p.name)
	}
	if err := s.addOptions(header); err != nil {
		return 0, err
	}
	partBytes := max(partBytesMin, expectedBytes/partsMax+1)
	first, err := io.ReadAll(io.LimitReader(in, partBytes))
	if err != nil {
		return 0, err
	}
	if int64(len(first)) == partBytes {
		return p.uploadInParts(io.MultiReader(bytes.NewReader(first), in), partBytes, header)
	}
	call := p.objectCall(http.MethodPut)
	call.Header, call.Body = header, first
	return int64(len(first)), p.do(call, nil)
}

func writeFile(name string, in io.Reader) (written int64, err error) {
	mode := os.FileMode(0o644)
	if info, err := os.Lstat(name); err == nil {
		if !info.Mode().IsRegular() {
			return 0, fmt.Errorf("%s is not a regular file: use `mc cat`", name)
		}
		mode = info.Mode()
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return 0, err
	}
	err = ashlar.ReplaceFile(name, mode, func(f *os.File) error {
		written, err = io.Copy(f, in)
		return err
	})
	return written, err
}

func (p place) uploadInParts(in io.Reader, partBytes int64, header http.Header) (int64, error) {
	var upload struct {
		ID string `xml:"UploadId"`
	}
	create := p.objectCall(http.MethodPost, "uploads", "")
	create.Header = header
	if err := p.do(create, &upload); err != nil {
		return 0, err
	}
	written, err := p.sendParts(upload.ID, in, partBytes)
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(p.ctx), probeTimeout)
		defer cancel()
		cleanup := server{ctx: ctx, client: p.client}
		_ = cleanup.do(p.objectCall(http.MethodDelete, "uploadId", upload.ID), nil) // the first error tells more
	}
	return written, err
}

func (p place) sendParts(id string, in io.Reader, partBytes int64) (written int64, err error) {
	type part struct {
		PartNumber int
		ETag       string
	}
	var doc struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []part
	}
	for number := 1; ; number++ {
		call := p.objectCall(http.MethodPut, "uploadId", id, "partNumber", strconv.Itoa(number))
		if call.Body, err = io.ReadAll(io.LimitReader(in, partBytes)); err != nil {
			return 0, err
		}
		if len(call.Body) == 0 {
			return written, p.sendXML(p.objectCall(http.MethodPost, "uploadId", id), doc)
		}
		resp, err := p.open(call)
		if err != nil {
			return 0, err
		}
		resp.Body.Close()
		written += int64(len(call.Body))
		doc.Part = append(doc.Part, part{number, resp.Header.Get("ETag")})
	}
}

func cat(s *session, p place) error {
	in, _, err := s.openContent(p)
	if err != nil {
		return err
	}
	defer in.Close()
	_, err = io.Copy(s.Out, in)
	return err
}

func pipe(s *session, p place) error {
	in, err := s.Open(s.ctx, "-")
	if err != nil {
		return err
	}
	written, err := s.write(p, in, 0, metadataByName(p.key))
	if err != nil {
		return err
	}
	return s.report(fields{"target": p.name, "size": written}, "%d bytes -> `%s`", written, p.name)
}
