package row

import (
	"slices"
	"testing"

	"ashlar"
)

func TestRowWithAnotherTableHasItsOwnFormat(t *testing.T) {
	for _, m := range []interface {
		Message
		withExtents
	}{&Object{Format: Format, Extents: &Extents{}}, &Manifest{Format: Format, Extents: &Extents{}}, &Part{Format: Format, Extents: &Extents{}}} {
		for _, c := range []struct{ table, format uint32 }{{3, FormatWithTable}, {0, Format}} {
			want := []ashlar.Extent{{Write: 1, Bytes: 5}, {Write: 2, Bytes: 5, Table: uint8(c.table)}}
			x, columns := m.GetExtents(), FromExtents(want)
			x.Layouts, x.Layout, x.Write, x.Part, x.Bytes = columns.Layouts, columns.Layout, columns.Write, columns.Part, columns.Bytes
			value, err := Encode(m)
			if err == nil {
				err = Decode(nil, value, m)
			}
			if got, _ := m.GetExtents().List(); err != nil || m.GetFormat() != c.format || !slices.Equal(got, want) {
				t.Errorf("%T: format %d, extents %+v: %v", m, m.GetFormat(), got, err)
			}
		}
	}
}
