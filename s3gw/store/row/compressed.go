package row

// FormatCompressed is the format of an Object, Manifest or Part with a compressed extent. Versions 1 to 4
// would take the stored bytes for the content.
const FormatCompressed = 3

func hasCompressed(m Message) bool {
	if o, ok := m.(*Object); ok && o.SavedBytes != nil { // its extents may be in a manifest
		return true
	}
	x, ok := m.(withExtents)
	if !ok {
		return false
	}
	lengths, plain := x.GetExtents().GetContentBytes(), x.GetExtents().GetPlainBytes()
	for i := range min(len(lengths), len(plain)) {
		if plain[i] < lengths[i] {
			return true
		}
	}
	return false
}
