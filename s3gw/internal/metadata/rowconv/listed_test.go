package rowconv

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

func listedRows() []*row.Object {
	id := bytes.Repeat([]byte{7}, 16)
	extents := &row.Extents{Layouts: []*row.Layout{{StripeBytes: 8}}, Write: []uint64{1}, Part: []uint32{0}, Bytes: []uint64{5}}
	return []*row.Object{
		{
			Format: row.Format, Version: id, Bytes: 5, ModifiedNs: 9, EtagMd5: id, EtagParts: 2, Owner: "owner", Extents: extents,
			Checksum: &row.Checksum{Algorithm: "CRC32", Value: id[:4]}, Acl: []byte("acl"), NullAt: id,
			Attributes: &row.Attributes{ContentType: []byte("text/plain"), Tags: []*row.Tag{{Key: []byte("k"), Value: []byte("v")}}},
			Lock:       &row.Lock{Hold: row.Lock_ON}, Encryption: &row.Encryption{Mode: row.Encryption_SSE_S3, BucketKey: true},
		},
		{Format: row.Format, Version: id, DeleteMarker: true},
		{Format: row.FormatWithTable, Version: id, Extents: &row.Extents{Layouts: []*row.Layout{{Table: 1}}}},
		{Format: row.FormatCompressed, Version: id, SavedBytes: new(int64(3)), Manifest: id},
		{Format: row.FormatCompressed + 1, Version: id, Extents: extents},
		{Version: id},
		{Format: row.Format, Version: id[:3]},
	}
}

// One decoder reads all rows and their truncations, so a field that stays from an earlier row shows too.
func TestListDecoderAgreesWithDecodeObject(t *testing.T) {
	var d ListDecoder
	for i, m := range listedRows() {
		value, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		for _, cut := range slices.Backward(prefixes(value)) {
			r := &meta.Row{Key: []byte("key"), Value: cut}
			want, wantErr := DecodeObject(r)
			got, err := d.Decode(r)
			if wantErr != nil {
				// A row that ends before its extents has lost the reason for its format, which a listing does not need.
				if err == nil && (len(cut) == len(value) || m.Format == row.Format) {
					t.Errorf("row %d, %d bytes: accepted, want %v", i, len(cut), wantErr)
				}
				continue
			}
			want.Extents = nil
			if want.Attributes == nil {
				want.Attributes = &row.Attributes{}
			}
			if err != nil || !proto.Equal(got, want) {
				t.Errorf("row %d, %d bytes: %v, %v; want %v", i, len(cut), got, err, want)
			}
		}
	}
}

func prefixes(b []byte) (all [][]byte) {
	for n := range len(b) + 1 {
		all = append(all, b[:n])
	}
	return all
}

func TestListDecoderKeepsWhatAnEarlierRowPointsTo(t *testing.T) {
	first := listedRows()[0]
	second := proto.CloneOf(first)
	second.Acl, second.Checksum.Value, second.Encryption.BucketKey = []byte("new"), []byte{1, 2, 3, 4}, false
	var d ListDecoder
	decode := func(m *row.Object) *row.Object {
		value, err := proto.Marshal(m)
		if err == nil {
			m, err = d.Decode(&meta.Row{Value: value})
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	m := decode(first)
	acl, sum, encryption := m.Acl, m.Checksum, m.Encryption
	decode(second)
	if !bytes.Equal(acl, first.Acl) || !proto.Equal(sum, first.Checksum) || !proto.Equal(encryption, first.Encryption) {
		t.Errorf("the next row has changed %q, %v and %v", acl, sum, encryption)
	}
}
