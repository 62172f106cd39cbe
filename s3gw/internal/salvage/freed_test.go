package salvage

import (
	"context"
	"slices"
	"testing"

	"ashlar"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/content"
	"ashlar/s3gw/internal/keytxn"
	"ashlar/s3gw/store/row"
)

func TestOnlyTheSameBytesReplaceAFreedExtent(t *testing.T) {
	const freed, copied ashlar.WriteID = 1, 2
	version := func(write ashlar.WriteID) keytxn.Version {
		code := ashlar.Code{K: 4, M: 2}
		return keytxn.Version{
			Row: &row.Object{EtagMd5: []byte("etag")},
			Content: content.Content{
				Sums: []byte("sums"), Salts: []byte("salts"),
				Extents: []ashlar.Extent{{Part: 1, Write: write, Bytes: 100, StripeBytes: 1024, Large: code, Small: code}},
			},
		}
	}
	adopter := &Adopter{}
	adopter.CountPiecesWith(func(_ context.Context, s ashlar.Stripe) (held, lacking int) {
		if s.ID.Write() == freed {
			return 0, s.Code.Pieces()
		}
		return s.Code.Pieces(), 0
	})
	for differs, change := range map[string]func(*keytxn.Version){
		"nothing":         func(*keytxn.Version) {},
		"the part number": func(v *keytxn.Version) { v.Extents[0].Part++ },
		"the length":      func(v *keytxn.Version) { v.Extents[0].Bytes++ },
		"a further part":  func(v *keytxn.Version) { v.Extents = append(v.Extents, v.Extents[0]) },
		"the ETag":        func(v *keytxn.Version) { v.Row.EtagMd5[0]++ },
		"a checksum":      func(v *keytxn.Version) { v.Sums[0]++ },
		"a salt":          func(v *keytxn.Version) { v.Salts[0]++ },
	} {
		own, other := version(freed), version(copied)
		change(&other)
		want := own.Extents
		if differs == "nothing" {
			want = other.Extents
		}
		got := adopter.usableExtents(t.Context(), &keytxn.Change{Bucket: &catalog.Bucket{}, Key: "key"}, own, other)
		if !slices.Equal(got, want) {
			t.Errorf("if %s differs: %+v, want %+v", differs, got, want)
		}
	}
}
