package transport

import (
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"strconv"

	"ashlar"
)

// In HTTP/1.1 a call is this, with little-endian numbers:
//
//	POST /bytes/1/<name>
//	u32 length of the request | the request: timeout, arguments | payload
//
// The arguments have the length and the CRC-32C of a payload. The request of an Upload is in
// requestHeader instead, so that the host can reject it before it asks for the body. The bodies of
// Upload and Download are frames (frame.go). A response other than 200 has its kind in kindHeader and
// its text in the body.
const (
	pathPrefix    = "/bytes/1/"
	kindHeader    = "Ashlar-Kind"
	requestHeader = "Ashlar-Request"
	// sumHeader has the CRC-32C of a request or a result.
	sumHeader = "Ashlar-Crc32c"
	// classHeader has the caller's class (classOf), unless that is 0. A host that does not
	// know the header serves the call like a client's.
	classHeader = "Ashlar-Io-Class"

	// requestBytesMax bounds a request: 10,000 extents, or 100,000 ids of pieces.
	requestBytesMax = 4 * ashlar.MiB
	// textBytesMax bounds the text of an error, and the result of an Upload.
	textBytesMax = 4 * ashlar.KiB
)

var (
	errSum  = errors.New("the bytes changed on the way: their sum differs")
	errTorn = errors.New("the stream was cut off")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum returns the CRC-32C of b, with which all carriers verify it.
func Sum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// readSummed fills dst and returns its sum, computed while the bytes are in the CPU's cache.
func readSummed(r io.Reader, dst []byte) (sum uint32, err error) {
	for part := range slices.Chunk(dst, frameBytes) {
		if _, err := io.ReadFull(r, part); err != nil {
			return 0, err
		}
		sum = crc32.Update(sum, castagnoli, part)
	}
	return sum, nil
}

func formatSum(sum uint32) string { return strconv.FormatUint(uint64(sum), 16) }

// changed reports whether the header has a sum that is not that of b.
func changed(h http.Header, b []byte) bool {
	sent := h.Get(sumHeader)
	return sent != "" && sent != formatSum(Sum(b))
}

// statusOf is the HTTP status of a kind, for people and proxies: between our
// processes the kind itself decides.
func statusOf(kind ashlar.Kind) int {
	switch kind {
	case ashlar.NotFound:
		return http.StatusNotFound
	case ashlar.Exists, ashlar.Stale:
		return http.StatusConflict
	case ashlar.Full:
		return http.StatusInsufficientStorage
	case ashlar.Busy, ashlar.Unavailable:
		return http.StatusServiceUnavailable
	case ashlar.Denied:
		return http.StatusForbidden
	case ashlar.Invalid:
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}
