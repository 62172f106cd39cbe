package rowrepair

import (
	"context"
	"reflect"
	"testing"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

func TestOnlyTheSameContentReplacesAFreedExtent(t *testing.T) {
	const freed, copied ashlar.WriteID = 1, 2
	version := func(write ashlar.WriteID) keytxn.Version {
		code := ashlar.Code{K: 4, M: 2}
		return keytxn.Version{
			Row: &row.Object{EtagMd5: []byte("etag"), Encryption: &row.Encryption{Mode: row.Encryption_SSE_S3, Sealed: []byte("key")}},
			Content: content.Content{
				Sums: []byte("sums"), Encrypted: true, Salts: make([]byte, sse.SaltBytes),
				Extents: []ashlar.Extent{{Part: 1, Write: write, Bytes: sse.SealedBytes(100), StripeBytes: 1024, Large: code, Small: code}},
			},
		}
	}
	convert := func(v *keytxn.Version) {
		v.Salts[0]++
		v.Extents[0].Bytes, v.Compression = sse.SealedBytes(40), []content.Compression{{Bytes: 100}}
	}
	rewrap := func(v *keytxn.Version) { v.Row.Encryption.Sealed[0]++ }
	adopter := &Adopter{}
	adopter.CountPiecesWith(func(_ context.Context, s ashlar.Stripe) (held, lacking int) {
		if s.ID.Write() == freed {
			return 0, s.Code.Pieces()
		}
		return s.Code.Pieces(), 0
	})
	for differs, c := range map[string]struct {
		change          func(*keytxn.Version)
		takes, takesKey bool
	}{
		"nothing":              {change: func(*keytxn.Version) {}, takes: true},
		"the compression":      {change: convert, takes: true},
		"the seal":             {change: rewrap, takes: true},
		"compression and seal": {change: func(v *keytxn.Version) { convert(v); rewrap(v) }, takes: true, takesKey: true},
		"the part number":      {change: func(v *keytxn.Version) { v.Extents[0].Part++ }},
		"the length":           {change: func(v *keytxn.Version) { v.Extents[0].Bytes++ }},
		"the content's length": {change: func(v *keytxn.Version) { convert(v); v.Compression[0].Bytes++ }},
		"a further part":       {change: func(v *keytxn.Version) { v.Extents = append(v.Extents, v.Extents[0]) }},
		"the ETag":             {change: func(v *keytxn.Version) { v.Row.EtagMd5[0]++ }},
		"a checksum":           {change: func(v *keytxn.Version) { v.Sums[0]++ }},
		"the encryption":       {change: func(v *keytxn.Version) { v.Row.Encryption.Mode = row.Encryption_SSE_C }},
	} {
		own, other := version(freed), version(copied)
		c.change(&other)
		want, wantKey := version(freed).Content, own.Row.Encryption
		if c.takes {
			want = other.Content
		}
		if c.takesKey {
			wantKey = other.Row.Encryption
		}
		got, key := adopter.usableContent(t.Context(), &keytxn.Change{Bucket: &catalog.Bucket{}, Key: "key"}, own, other)
		if !reflect.DeepEqual(got, want) || key != wantKey {
			t.Errorf("if %s differs: %+v under %v, want %+v under %v", differs, got, key, want, wantKey)
		}
	}

	// Each history has converted another part, and one has been rewrapped.
	own, other, converted := version(freed), version(copied), version(copied)
	convert(&converted)
	convert(&other)
	rewrap(&other)
	own.Append(1, converted.Content)
	other.Append(1, version(freed).Content)
	got, _ := adopter.usableContent(t.Context(), &keytxn.Change{Bucket: &catalog.Bucket{}, Key: "key"}, own, other)
	if !reflect.DeepEqual(got.Part(0), other.Part(0)) || !reflect.DeepEqual(got.Part(1), own.Part(1)) {
		t.Errorf("two halves make %+v", got)
	}

	// Each history may have received the version by itself, and encrypted it with another data key.
	replica, imported := &row.Replication{Replica: true}, &row.Replication{Imported: true}
	for _, origin := range [][2]*row.Replication{{replica, replica}, {imported, imported}, {nil, replica}, {imported, nil}} {
		own, other := own, other
		own.Row.Replication, other.Row.Replication = origin[0], origin[1]
		for _, c := range []struct {
			common content.Content
			mixes  bool
		}{{content.Content{}, false}, {version(copied).Content, true}} {
			own.Append(1, c.common)
			other.Append(1, c.common)
			got, _ := adopter.usableContent(t.Context(), &keytxn.Change{Bucket: &catalog.Bucket{}, Key: "key"}, own, other)
			if mixes := got.Extents[0].Write != freed; mixes != c.mixes {
				t.Errorf("%v with the common part %+v: the parts are mixed: %t", origin, c.common, mixes)
			}
		}
	}
}
