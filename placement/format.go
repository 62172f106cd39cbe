package placement

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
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
var claimFormats = map[int]struct{ prefix, remedy string }{
	topology.FormatMoves: {changesPrefix, "version 1 cannot use this cluster map: start a newer release, " +
		"let moves finish, resume them, set their budget to the default, and cancel drains"},
	topology.FormatMaintenance: {"format 3 ", "versions 1 and 2 cannot use this cluster map: start a newer release, " +
		"and end the maintenance of all hosts"},
	topology.FormatRecovery: {"format 4 ", "versions 1 and 2 cannot use this cluster map: start a newer release, " +
		"and let ashlar recover finish"},
	topology.FormatClasses:    {"format 5 ", "versions 1 and 2 cannot use this cluster map: start a newer release"},
	topology.FormatGeneration: {"format 6 ", "versions 1 to 3 cannot use the cluster map after a recovery of metadata: start a newer release"},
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

// doubtfulMember names a member that is not known to read FormatClasses, unless the map has that
// format already. There is no way back from it, so a member that is offline counts.
func (s *scheduler) doubtfulMember() string {
	if v := s.view.Load(); v != nil && v.m.Format() >= topology.FormatClasses {
		return ""
	}
	s.pings.Lock()
	defer s.pings.Unlock()
	for _, name := range s.m.names() {
		if name != s.m.cfg.Name && s.pings.levels[name] < topology.Level3 {
			return name
		}
	}
	return ""
}

// admitWatcher keeps a map from a service that would misread it.
func admitWatcher(who *wire.Service, m *topology.Map) error {
	if m == nil || who.GetMapFormat() >= topology.FormatClasses || m.Format() < topology.FormatClasses {
		return nil
	}
	return ashlar.E("placement: watch", "", ashlar.Denied, errors.New(claimFormats[topology.FormatClasses].remedy))
}

// requireFormat rejects a command whose effect a running member would forget.
func (s *scheduler) requireFormat(op string, format int) error {
	s.pings.Lock()
	defer s.pings.Unlock()
	var older []string
	for name, reply := range s.pings.reply {
		knows := max(int(reply.GetMapFormat()), topology.FormatFirst)
		if reply.GetMoves() {
			knows = max(knows, topology.FormatMoves)
		}
		if reply != nil && knows < format {
			older = append(older, name)
		}
	}
	if len(older) == 0 {
		return nil
	}
	return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("placement member %s runs an older release, which would forget this: upgrade it first", slices.Min(older)))
}
