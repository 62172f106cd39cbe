package placement

import (
	"bytes"

	"ashlar/placement/topology"
)

// A member must not lead on a map of a format that it does not know: it would drop the
// fields that it cannot read. Every release parses keyScheduler before it leads, so the format
// is stored there, as a prefix that older releases fail to parse, in the transaction that
// writes the map. They log the value, so it ends with the remedy.
type claimFormat struct{ prefix, remedy string }

var (
	// formatShared is the newest one that version 6 parses. Version 5 does too, but no service accepts its maps.
	formatShared = claimFormat{"format 7 ", "versions 1 to 5 cannot run this cluster: stop all services, and start the newer release"}
	// formatKeys is that of a map whose Map.Stored rules out version 6, which would drop Map.Keys.
	formatKeys = claimFormat{"format 8 ", "versions 1 to 6 cannot read the data disks of this cluster: start a newer release"}
)

// formerPrefixes are those that earlier releases have stored, besides none.
var formerPrefixes = []string{"changes ", "format 3 ", "format 4 ", "format 5 ", "format 6 "}

// formatOf returns the format that a member must know to change a map.
func formatOf(m *topology.Map) claimFormat {
	if m.Stored.LevelMin() >= topology.Level7 {
		return formatKeys
	}
	return formatShared
}

// cutFormat splits a value of keyScheduler into the mandate and the format that its successor gets.
func cutFormat(value []byte) (_ claimFormat, rest []byte) {
	if rest, ok := bytes.CutPrefix(value, []byte(formatKeys.prefix)); ok {
		return formatKeys, rest
	}
	for _, prefix := range append([]string{formatShared.prefix}, formerPrefixes...) {
		if rest, ok := bytes.CutPrefix(value, []byte(prefix)); ok {
			return formatShared, rest
		}
	}
	return formatShared, value
}

// value is what keyScheduler holds for a format.
func (m mandate) value(member string, f claimFormat) string {
	return f.prefix + m.text(member) + "\n" + f.remedy
}
