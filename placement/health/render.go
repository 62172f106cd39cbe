package health

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"ashlar"
)

// Line is one line of a status for people: what it is about, and what is said.
type Line struct{ Label, Text string }

// Render prints the status for people: the verdict, what the cluster survives
// now, and what to do next. It returns the first error of w.
func (st Status) Render(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s   %s · epoch %d · %s\n", st.Verdict, st.Cluster, st.Epoch, st.Counts())
	for _, l := range st.Lines() {
		fmt.Fprintf(&b, "  %-14s %s\n", l.Label, l.Text)
	}
	for _, code := range st.Codes {
		mark := "!"
		if code.Note {
			mark = "·"
		}
		if code.Muted {
			code.Code += " (muted)"
		}
		fmt.Fprintf(&b, "  %s %s  %s\n", mark, code.Code, code.Summary)
	}
	if next := st.Next(); next != "" {
		fmt.Fprintf(&b, "Next:  %s\n", next)
	}
	for _, step := range st.Then() {
		fmt.Fprintf(&b, "Then:  %s\n", step)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Counts says how many disks, hosts and zones there are, and how many of them answer.
func (st Status) Counts() string {
	counts := st.Disks.of("disk") + ", " + st.Hosts.of("host") + ", " + st.Zones.of("zone")
	if st.Verdict == Unknown {
		return "last known: " + counts
	}
	return counts
}

// Lines are what stands between the verdict and the codes.
func (st Status) Lines() (lines []Line) {
	line := func(label, format string, args ...any) {
		lines = append(lines, Line{label, fmt.Sprintf(format, args...)})
	}
	if st.AsOf != "" {
		line("As of", "%s", st.AsOf)
	} else if st.AgeSeconds > 0 {
		line("As of", "%s ago", plural(int(st.AgeSeconds), "second"))
	}
	if why := st.unknownBecause(); why != "" { // the other lines would rely on the map too
		line("Survives now", "unknown: %s", why)
		line("New writes", "unknown")
		line("Placement", "%s", st.Placement)
		return lines
	}
	if st.Formed {
		line("Survives now", "%s", st.survivesNow())
		line("New writes", "%s", st.goOn())
	}
	c := st.Capacity
	line("Capacity", "%s stored of %s usable (%s of %s raw, %s)", Size(c.StoredBytes), Size(c.UsableBytes), Size(c.UsedBytes), Size(c.RawBytes), st.Code)
	switch full := st.fullStateVolumes(); {
	case st.Room == nil:
	case len(full) > 0 && len(full) >= st.Hosts.Up: // the disks' figure would contradict "New writes"
		line("Free space", "nothing more can be written until the state volume has free space")
	default:
		line("Free space", "%s", st.Room.of(st.Groups))
	}
	lines = append(lines, st.classLines()...)
	line("Placement", "%s", st.Placement)
	if st.Journal != nil {
		line("Journal", "%s", st.Journal)
	}
	if st.Scrub != nil {
		line("Scrub", "%s", st.Scrub)
	}
	if !st.LastBackup.IsZero() {
		line("Last backup", "%s", st.LastBackup.UTC().Format("2006-01-02 15:04:05 UTC"))
	}
	if p := st.Moves; p != nil {
		line(p.label(), "%s", p)
	}
	if st.Verifying != nil && !st.rebuilds() {
		line("Verifying", "%s", st.Verifying)
	}
	if st.RepairPieces > 0 {
		line("Activity", "%s to repair", plural(int(st.RepairPieces), "piece"))
	}
	if n := st.HostsChecking; n > 0 {
		line("Consistency", "%s for missing pieces after a host or disk changed state",
			agreeing(n, "host", "checks", "check"))
	}
	if hosts := st.HostsComparing; len(hosts) > 0 {
		line("Comparing", "the disks of %s with the metadata: it is unknown whether they have newer changes", list(hosts))
	}
	if text := st.checkLine(); text != "" {
		line("Data check", "%s", text)
	}
	if text := st.trashLine(); text != "" {
		line("Trash", "%s", text)
	}
	if st.Unauthenticated != nil {
		line("Warning", "%s", st.Unauthenticated)
	}
	return lines
}

// Next is what to do first, empty if there is nothing to do.
func (st Status) Next() string {
	waiting, noted := "", ""
	for i, code := range st.Codes {
		switch {
		case code.Muted:
		case code.Code == StripesUnreadable:
			// This advice may never end, and lost objects cannot be replaced while requests are rejected.
			if n := slices.IndexFunc(st.Codes[i+1:], Code.rejectsRequests); n >= 0 {
				return st.Codes[i+1+n].Next
			}
			return code.Next
		case code.Severity() == Warning && code.onlyWaits(): // it must not hide what a person can do
			waiting = cmp.Or(waiting, code.Next)
		case !code.Note && code.Next != "":
			return code.Next
		case code.Note && noted == "" && code.wantsAction():
			noted = code.Next
		}
	}
	return cmp.Or(waiting, noted)
}

// of prints "24 disks", or "23 of 24 disks" if some are away.
func (c Count) of(noun string) string {
	if c.Up == c.Total {
		return plural(c.Total, noun)
	}
	return fmt.Sprintf("%d of %s", c.Up, plural(c.Total, noun))
}

func (p Placement) String() string {
	if p.Leader == "" {
		return fmt.Sprintf("no leader among %d members", p.Members)
	}
	return fmt.Sprintf("%d of %d voting, leader %s", p.Voting, p.Members, p.Leader)
}

// goOn says which further losses leave every PUT its quorum.
func (st Status) goOn() string {
	var only []string
	if why := st.rejected(); why != "" {
		return "rejected" + why
	}
	if n := st.Worst.Unwritable; n > 0 {
		only = append(only, fmt.Sprintf("in %d of %s", st.Groups-n, plural(st.Groups, "group")))
	} else if st.Room != nil && st.Room.Handoff {
		only = append(only, "with handoff disks")
	} else if st.Room != nil && st.Room.GroupsFull > 0 {
		only = append(only, fmt.Sprintf("in %d of %s", st.Groups-st.Room.GroupsFull, plural(st.Groups, "group")))
	}
	if n := st.Worst.withoutMajority(); n > 0 {
		only = append(only, fmt.Sprintf("for keys of %d of %s", st.Shards-n, plural(st.Shards, "metadata shard")))
	}
	switch {
	case st.Shards > 0 && st.Worst.withoutMajority() == st.Shards:
		return "rejected: no metadata shard is available"
	case st.Worst.ShardsDamaged > 0 && len(only) > 0:
		return "accepted " + strings.Join(only, ", ") + " only, and unreliable: " + st.damagedShards()
	case st.Worst.ShardsDamaged > 0:
		return "unreliable: " + st.damagedShards()
	case len(only) > 0:
		return "accepted " + strings.Join(only, ", ") + " only"
	case st.ShardsUnconfirmed > 0:
		return fmt.Sprintf("unknown: waiting for %d of %s to report a leader that serves", st.ShardsUnconfirmed, plural(st.Shards, "metadata shard"))
	case st.Writes.Disks == 0:
		return "accepted; one more disk failure can stop them"
	}
	// PUTs can outlast the stored data, by using handoff disks. Showing that would promise too much.
	writes := st.Writes
	if st.Reads.Disks > 0 {
		writes.Disks = min(writes.Disks, st.Reads.Disks)
	}
	return "accepted after losing " + st.survives(writes)
}

func (st Status) damagedShards() string {
	return fmt.Sprintf("%d of %s in a damaged store", st.Worst.ShardsDamaged, plural(st.Shards, "metadata shard"))
}

// fullStateVolumes names the hosts that reject new metadata.
func (st Status) fullStateVolumes() (hosts []string) {
	for _, c := range st.Codes {
		if c.Code == StateDirFull && c.Subject != "" {
			hosts = append(hosts, c.Subject)
		}
	}
	return hosts
}

// rejected says which PUTs fail although enough disks are online, and why. It is empty if none do.
func (st Status) rejected() string {
	full := st.fullStateVolumes()
	switch {
	case st.noGatewayHasKeys():
		return ": no gateway has the cluster's keyring"
	case len(full) > 0 && len(full) >= st.Hosts.Up: // disks in directories on that volume are full for the same reason
		return ": the state volume is full on " + list(full)
	case st.Room != nil && st.Room.GroupsFull == st.Groups && !st.Room.Handoff:
		return st.Room.inClass() + ": the disks are full"
	case st.Standby:
		return ": this site is a standby"
	case len(full) > 0:
		return " for metadata shards whose leader has a full state volume: " + list(full)
	case st.Room.tooSmall():
		return " for large objects" + st.Room.inClass() + ": the stripe size is too large for the disks"
	}
	return ""
}

// survivesNow is the second line: what may still be lost, and why not more.
func (st Status) survivesNow() string {
	var lost []string
	if n := st.Worst.Unreadable; n > 0 {
		lost = append(lost, fmt.Sprintf("%d of %s cannot be read", n, plural(st.Groups, "group")))
	}
	if n := st.Worst.withoutMajority(); n > 0 {
		lost = append(lost, fmt.Sprintf("%d of %s without a majority", n, plural(st.Shards, "metadata shard")))
	}
	if st.Worst.ShardsDamaged > 0 {
		lost = append(lost, st.damagedShards())
	}
	if len(lost) > 0 {
		return "nothing more: " + strings.Join(lost, ", ")
	}
	if n := st.Worst.Edge; n > 0 {
		return fmt.Sprintf("%s: %d of %s cannot lose one more piece", st.survives(st.Reads), n, plural(st.Groups, "group"))
	}
	if st.rebuilds() {
		return st.survives(st.Reads) + ", until the rebuild is done"
	}
	if st.Verifying != nil {
		return st.survives(st.Reads) + ", until the rebuild is verified"
	}
	if st.RepairPieces > 0 && st.Reads.Disks > 0 {
		when := "once"
		if st.Verdict == Degraded { // the figure counts the missing pieces
			when = "until"
		}
		return fmt.Sprintf("%s, %s %s repaired", st.survives(st.Reads), when,
			agreeing(int(st.RepairPieces), "piece", "is", "are"))
	}
	return st.survives(st.Reads)
}

func (st Status) rebuilds() bool { return st.Moves != nil && len(st.Moves.Rebuilding) > 0 }

// survives puts a Survival into words.
func (st Status) survives(s Survival) string {
	more, not := "", "not a "
	if st.Verdict != Healthy && (st.Disks.Up < st.Disks.Total || st.Hosts.Up < st.Hosts.Total) {
		more, not = "more ", "no further "
	}
	var yes, no []string
	for _, kind := range []struct {
		n, up int
		noun  string
	}{{s.Disks, st.Disks.Up, "disk"}, {s.Hosts, st.Hosts.Up, "host"}, {s.Zones, st.Zones.Up, "zone"}} {
		switch {
		case kind.n > 0:
			yes = append(yes, fmt.Sprintf("any %d %s%s", kind.n, more, strings.TrimPrefix(plural(kind.n, kind.noun), fmt.Sprint(kind.n, " "))))
		case kind.up > 1:
			no = append(no, kind.noun)
		}
	}
	switch {
	case len(yes)+len(no) == 0:
		return "no disk failure"
	case len(yes) == 0:
		return "no further " + or(no) + " failure"
	case len(no) == 0:
		return or(yes)
	}
	return or(yes) + "; " + not + or(no)
}

// or joins words: a; a or b; a, b, or c.
func or(words []string) string {
	switch n := len(words); n {
	case 0, 1, 2:
		return strings.Join(words, " or ")
	default:
		return strings.Join(words[:n-1], ", ") + ", or " + words[n-1]
	}
}

// Size writes bytes in binary units.
func Size(n uint64) string { return ashlar.FormatSize(n) }
