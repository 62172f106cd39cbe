package wire

import (
	"bytes"
	"fmt"
	"math"

	"github.com/minio/crc64nvme"
	"google.golang.org/protobuf/encoding/protowire"

	"ashlar"
)

// Sum returns the checksum of an encoded map; it is 0 for none.
func Sum(encoded []byte) uint64 {
	if len(encoded) == 0 {
		return 0
	}
	return crc64nvme.Checksum(encoded)
}

// Change returns the difference that turns the encoded map from into the encoded map to. Neither may
// be modified afterwards. Entries that are equal in both are left out.
func Change(from, to []byte) *MapChange {
	c := &MapChange{Sum: Sum(to), Whole: len(from) == 0}
	if c.Whole {
		c.Splices = []*Splice{{Put: to}}
		return c
	}
	var s *Splice
	edit := func(keep, drop int, put []byte) {
		if s == nil || keep > 0 && (s.Drop > 0 || len(s.Put) > 0) {
			s = &Splice{}
			c.Splices = append(c.Splices, s)
		}
		s.Keep += uint64(keep)
		s.Drop += uint64(drop)
		s.Put = append(s.Put, put...)
	}
	// Entries are compared by their place among those of their field: tables grow at
	// their ends, and each is followed by other fields.
	for len(from) > 0 || len(to) > 0 {
		a, was := entry(from)
		b, is := entry(to)
		switch {
		case a == b && bytes.Equal(from[:was], to[:is]):
			edit(was, 0, nil)
		case a == b:
			edit(0, was, to[:is])
		case a < b:
			is = 0
			edit(0, was, nil)
		default:
			was = 0
			edit(0, 0, to[:is])
		}
		from, to = from[was:], to[is:]
	}
	return c
}

// entry returns the number of the first field and the length of what belongs to it.
func entry(b []byte) (protowire.Number, int) {
	if len(b) == 0 {
		return math.MaxInt32, 0
	}
	number, _, n := protowire.ConsumeField(b)
	if n < 0 {
		return 0, len(b)
	}
	return number, n
}

// Apply returns the encoded map that a change makes of another one, which it leaves as it
// is. An error has kind Corrupt: the change does not belong to that map.
func Apply(c *MapChange, from []byte) ([]byte, error) {
	fail := func(format string, args ...any) ([]byte, error) {
		return nil, ashlar.E("placement: change map", "", ashlar.Corrupt, fmt.Errorf(format, args...))
	}
	if c.GetWhole() {
		from = nil
	}
	size := len(from)
	for _, s := range c.GetSplices() {
		size += len(s.GetPut())
	}
	if size > 2*MapBytesMax {
		return fail("%d bytes", size)
	}
	to := make([]byte, 0, size)
	for _, s := range c.GetSplices() {
		left := uint64(len(from))
		if s.GetKeep() > left || s.GetDrop() > left-s.GetKeep() {
			return fail("it goes beyond the end of the map before")
		}
		to = append(append(to, from[:s.GetKeep()]...), s.GetPut()...)
		from = from[s.GetKeep()+s.GetDrop():]
	}
	if len(from) > 0 || Sum(to) != c.GetSum() {
		return fail("%d bytes come out that are not the map that was meant", len(to))
	}
	return to, nil
}
