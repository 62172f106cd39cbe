package placement

import (
	"bytes"

	"ashlar/placement/topology"
)

// A member must not lead on a map of a format that it does not know: it would drop the
// fields that it cannot read. Every release parses keyScheduler before it leads, so the format
// is stored there, as a prefix that older releases fail to parse, in the transaction that
// writes the map. They log the value, so it ends with the remedy.
//
//	format  prefix       leads
//	1       none         every release
//	2       "changes "   version 2 and later
//	3       "format 3 "  version 3 and later
//	4       "format 4 "  version 3 and later
//	5       "format 5 "  version 3 and later
//	6       "format 6 "  version 4 and later
//	7       "format 7 "  version 5 and later
//	8       "format 8 "  version 7 and later
var claimFormats = map[int]struct{ prefix, remedy string }{
	topology.FormatMoves: {changesPrefix, "version 1 cannot use this cluster map: start a newer release, " +
		"let moves finish, resume them, set their budget to the default, and cancel drains"},
	topology.FormatMaintenance: {"format 3 ", "versions 1 and 2 cannot use this cluster map: start a newer release, " +
		"and end the maintenance of all hosts"},
	topology.FormatRecovery: {"format 4 ", "versions 1 and 2 cannot use this cluster map: start a newer release, " +
		"and let ashlar recover finish"},
	topology.FormatClasses:    {"format 5 ", "versions 1 and 2 cannot use this cluster map: start a newer release"},
	topology.FormatGeneration: {"format 6 ", "versions 1 to 3 cannot use this cluster map: start a newer release"},
	topology.FormatStored:     {"format 7 ", "versions 1 to 4 would misread the metadata of this cluster: start a newer release"},
	topology.FormatKeys:       {"format 8 ", "versions 1 to 6 cannot read the data disks of this cluster: start a newer release"},
}

// cutFormat splits a value of keyScheduler into its format and the mandate.
func cutFormat(value []byte) (format int, rest []byte) {
	for format, f := range claimFormats {
		if rest, ok := bytes.CutPrefix(value, []byte(f.prefix)); ok {
			return format, rest
		}
	}
	return topology.FormatFirst, value
}

// value is what keyScheduler holds for a format.
func (m mandate) value(member string, format int) string {
	f, ok := claimFormats[format]
	if !ok {
		return m.text(member)
	}
	return f.prefix + m.text(member) + "\n" + f.remedy
}

// needs returns the format that keyScheduler must name, with or without a keyChange.
func (c *claim) needs(change bool) int {
	if change {
		return max(c.mapFormat, topology.FormatMoves)
	}
	return c.mapFormat
}
