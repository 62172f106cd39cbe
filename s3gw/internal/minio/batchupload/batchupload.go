// Package batchupload reads the batch uploads of MinIO's SDKs.
//
// Such an upload is the PUT of a tar archive with [Header]. The archive may be compressed with gzip,
// Snappy or S2. Each file and directory in it becomes an object, and its PAX records
// minio.metadata.NAME are that object's headers. The package knows nothing of permissions or
// storage: the gateway writes the objects as it writes those of a bulk write.
package batchupload

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/s2"
	"golang.org/x/net/http/httpguts"

	"ashlar/s3gw/bulk"
	"ashlar/s3gw/s3"
)

// Header asks for the extraction.
const Header = "X-Amz-Meta-Snowball-Auto-Extract"

const (
	prefixHeader     = "X-Amz-Meta-Minio-Snowball-Prefix"
	ignoreDirsHeader = "X-Amz-Meta-Minio-Snowball-Ignore-Dirs"

	// bytesMax bounds the unpacked archive, which stays in memory until the request's digests are verified.
	bytesMax = 64 << 20
	// entryBytes counts for each entry and each of its headers, beside their text and data.
	entryBytes = 512
	// decoderBytes is the memory of the largest blocks of S2.
	decoderBytes = 9 << 20
)

// IsOption reports whether a header controls the extraction, and so is no metadata.
func IsOption(name string) bool {
	return name == Header || strings.HasPrefix(name, "X-Amz-Meta-Minio-Snowball-")
}

// Read returns the objects of an archive. Of several entries with one name, the last counts. It calls
// reserve before it uses more memory. The errors are those of reserve and body, or an *s3.Error.
func Read(body io.Reader, options http.Header, reserve func(bytes int64) error) ([]bulk.Object, error) {
	objects, err := read(body, options, reserve)
	if err != nil && !errors.As(err, new(*s3.Error)) {
		err = s3.E(s3.InvalidRequest, "With x-amz-meta-snowball-auto-extract, the body must be a tar archive, "+
			"uncompressed or compressed with gzip, Snappy or S2: "+err.Error()+".")
	}
	return objects, err
}

func read(body io.Reader, options http.Header, reserve func(int64) error) (objects []bulk.Object, err error) {
	plain, err := decompress(bufio.NewReader(body), reserve)
	if err != nil {
		return nil, err
	}
	plain = http.MaxBytesReader(nil, io.NopCloser(plain), 4*bytesMax) // for what lies between and after the entries
	archive, index, left := tar.NewReader(plain), map[string]int{}, int64(bytesMax)
	for {
		entry, err := archive.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, plain) // checksums come last
			return objects, err
		} else if err != nil {
			return nil, err
		}
		size := memoryOf(entry)
		if size > left {
			return nil, s3.E(s3.EntityTooLarge, "With x-amz-meta-snowball-auto-extract, an archive has at most 64 MiB unpacked. Send smaller batches.")
		}
		left -= size
		if err := reserve(size); err != nil {
			return nil, err
		}
		o, err := objectOf(entry, archive, options)
		switch at, repeated := index[o.Key]; {
		case err != nil:
			return nil, err
		case repeated:
			objects[at] = o
		case o.Key != "":
			index[o.Key] = len(objects)
			objects = append(objects, o)
		}
	}
}

func decompress(body *bufio.Reader, reserve func(int64) error) (io.Reader, error) {
	switch magic, err := body.Peek(4); {
	case err != nil && err != io.EOF:
		return nil, err
	case bytes.HasPrefix(magic, []byte{0x1f, 0x8b}):
		return gzip.NewReader(body)
	case bytes.Equal(magic, []byte{0xff, 6, 0, 0}):
		return s2.NewReader(body), reserve(decoderBytes)
	}
	return body, nil
}

func memoryOf(entry *tar.Header) int64 {
	size := entryBytes + len(entry.Name)
	for name, value := range entry.PAXRecords {
		size += entryBytes + len(name) + len(value)
	}
	return int64(size) + min(max(entry.Size, 0), bytesMax)
}

// objectOf returns no key for an entry that stands for no object.
func objectOf(entry *tar.Header, data io.Reader, options http.Header) (o bulk.Object, err error) {
	unsupported := func(what string) error {
		return s3.E(s3.NotImplemented, fmt.Sprintf("The entry %.200q of the snowball archive %s, which is not supported. Nothing was stored.", entry.Name, what))
	}
	name := options.Get(prefixHeader) + "/" + entry.Name
	key := strings.TrimPrefix(path.Clean("/"+name), "/")
	switch isDir := entry.Typeflag == tar.TypeDir; {
	case slices.Contains(strings.Split(name, "/"), ".."):
		return o, unsupported("has .. in its name")
	case entry.PAXRecords["minio.versionId"] != "":
		return o, unsupported("chooses its version id")
	case entry.Typeflag == tar.TypeXGlobalHeader, isDir && (key == "" || strings.EqualFold(options.Get(ignoreDirsHeader), "true")):
		return o, nil
	case isDir:
		key += "/"
	case key == "":
		return o, unsupported("has no name")
	case entry.Typeflag != tar.TypeReg && entry.Typeflag != tar.TypeGNUSparse:
		return o, unsupported("is a link or a special file")
	default:
		o.Data = make([]byte, entry.Size)
	}
	o.Key, o.Header = key, http.Header{}
	if kind, _, _ := strings.Cut(mime.TypeByExtension(path.Ext(key)), ";"); kind != "" {
		o.Header.Set("Content-Type", kind)
	}
	for record, value := range entry.PAXRecords {
		if header, ok := strings.CutPrefix(record, "minio.metadata."); ok {
			if !httpguts.ValidHeaderFieldName(header) || !httpguts.ValidHeaderFieldValue(value) {
				return o, unsupported("has metadata that is no HTTP header")
			}
			o.Header.Set(header, value)
		}
	}
	_, err = io.ReadFull(data, o.Data)
	return o, err
}
