package row

import (
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// FormatWithTable is the format of a row with an extent outside table 0 of the placement groups.
// Versions 1 and 2 would compute other ids for its stripes.
const FormatWithTable = 2

type withExtents interface{ GetExtents() *Extents }

func inOtherTable(m Message) bool {
	x, ok := m.(withExtents)
	return ok && slices.ContainsFunc(x.GetExtents().GetLayouts(), func(l *Layout) bool { return l.GetTable() != 0 })
}

// withFormatOfExtents returns the message, or a copy with the format that its extents need.
func withFormatOfExtents(m Message) Message {
	have, want := m.GetFormat(), FormatOf(m)
	if _, ok := m.(withExtents); !ok || have == want || have != Format && have != FormatWithTable && have != FormatCompressed {
		return m
	}
	m = proto.CloneOf(m)
	r := m.ProtoReflect()
	r.Set(r.Descriptor().Fields().ByName("format"), protoreflect.ValueOfUint32(want))
	return m
}
