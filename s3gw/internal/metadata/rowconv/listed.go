package rowconv

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// extentsField is the number of an object row's extents, which take half the time of decoding it.
var extentsField = new(row.Object).ProtoReflect().Descriptor().Fields().ByName("extents").Number()

// ListDecoder decodes the object rows of a listing, which shows no extents. The zero value is ready for use.
type ListDecoder struct {
	object     row.Object
	attributes row.Attributes
	value      []byte // the row without its extents
}

// Decode is DecodeObject without the extents. The next call overwrites the result and its Attributes,
// but nothing else that they point to.
func (d *ListDecoder) Decode(r *meta.Row) (*row.Object, error) {
	d.attributes = row.Attributes{}
	d.object = row.Object{Attributes: &d.attributes}
	d.value = appendWithout(d.value[:0], r.Value, extentsField)
	m := &d.object
	err := proto.UnmarshalOptions{Merge: true}.Unmarshal(d.value, m)
	if err != nil || m.Format < row.Format || m.Format > row.FormatCompressed || !hasValidIDs(m) {
		return DecodeObject(r) // it names the fault
	}
	return m, nil
}

// appendWithout appends an encoded message without one of its fields. What it cannot parse stays.
func appendWithout(dst, message []byte, field protowire.Number) []byte {
	for rest := message; ; {
		number, _, n := protowire.ConsumeField(rest)
		if n < 0 {
			return append(dst, message...)
		}
		if number == field {
			return append(append(dst, message[:len(message)-len(rest)]...), rest[n:]...)
		}
		rest = rest[n:]
	}
}
