package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/placement/topology"
)

// stalledAfter is how long moves may make no progress before they count as stalled. A write that was
// in flight can delay the end of a rebuild by 40 s.
const stalledAfter = 2 * time.Minute

// stalledByFullAfter is that time when a host reports failures and a target is full.
const stalledByFullAfter = 10 * time.Second

// movesPaused is Progress.Stalled after `ashlar moves pause`.
const movesPaused = "moves are paused"

// Progress describes the rebuilds and moves that are running. Fields are only ever added.
type Progress struct {
	// Rebuilding names the offline disks whose pieces are rebuilt on others, and Moving those whose
	// pieces are copied. A host that is marked out stands for its disks.
	Rebuilding []string `json:"rebuilding,omitempty"`
	Moving     []string `json:"moving,omitempty"`
	// Seats counts the positions that still lack pieces.
	Seats int `json:"seats"`
	// BytesDone were brought to their disks so far, as seen by the current leader. BytesLeft is
	// counted or estimated, and SecondsLeft follows from the bytes and pieces of the last minutes; both
	// are 0 if they are not known.
	BytesDone      uint64 `json:"bytes_done"`
	BytesLeft      uint64 `json:"bytes_left"`
	BytesPerSecond uint64 `json:"bytes_per_second"`
	SecondsLeft    int64  `json:"seconds_left"`
	// Stalled says why there is no progress; empty if there is.
	Stalled string `json:"stalled,omitempty"`
	// FullTarget names a disk that is being filled and has no free space, so that the end
	// cannot be predicted.
	FullTarget string `json:"full_target,omitempty"`

	remedy string // of Stalled
}

// seats counts the positions of the group table, by disk and by state.
type seats struct {
	// For each disk, has counts its own positions, and from the positions of other disks that are
	// being filled from it.
	has, from []int
	// to counts those of its own positions that are being filled.
	to []int
	// filling counts the positions that lack pieces, and waiting those on a disk that they should leave.
	filling, waiting int
	// gaps counts the positions that lack what a move's target had received when it was lost.
	gaps int
	// gapsNamed: the map says which disks those were. Version 5 did not record that.
	gapsNamed bool
}

func newSeats(m *topology.Map) *seats {
	t := &seats{has: make([]int, len(m.Disks)), from: make([]int, len(m.Disks)), to: make([]int, len(m.Disks))}
	for g := range m.Groups {
		group := &m.Groups[g]
		for i, n := range group.Disks {
			t.has[n]++
			t.waiting += one(gone(m, n) || m.Disks[n].Drain && group.Fill(i) == nil)
		}
		for _, f := range group.Fills {
			t.from[f.From]++
			t.to[group.Disks[f.Position]]++
			t.filling++
			t.gaps += one(f.Gap)
		}
	}
	t.gapsNamed = slices.ContainsFunc(m.Disks, func(d topology.Disk) bool { return d.LeftGap })
	return t
}

// mayFillGap reports whether a disk that is offline may have the pieces that a position with a gap lacks.
func (t *seats) mayFillGap(m *topology.Map, i int) bool {
	d := &m.Disks[i]
	return t.gaps > 0 && (d.LeftGap || !t.gapsNamed && m.Host(d.Host) != nil)
}

// needed reports whether a failed disk has data that was not rebuilt.
func (t *seats) needed(m *topology.Map, i int) bool {
	return !t.free(i) || t.mayFillGap(m, i) || !m.Formed() && m.Host(m.Disks[i].Host) != nil
}

// gone reports whether a disk or its host is marked out, or its host was removed.
func gone(m *topology.Map, n topology.DiskNum) bool {
	h := m.Host(m.Disks[n].Host)
	return m.Disks[n].State == topology.DiskOut || h == nil || h.State == topology.HostOut
}

// free reports whether nobody needs the disk: it has no position, and none is being filled from it.
func (t *seats) free(i int) bool { return t.has[i] == 0 && t.from[i] == 0 }

// missed reports whether a host that is offline still has a position, or a replica of a metadata shard.
func (t *seats) missed(m *topology.Map, h topology.Host) bool {
	if h.State == topology.HostUp {
		return false
	}
	for i, d := range m.Disks {
		if d.Host == h.ID && t.has[i] > 0 {
			return true
		}
	}
	return slices.ContainsFunc(m.Shards, func(s topology.Shard) bool {
		return slices.ContainsFunc(s.All(), func(r topology.Replica) bool { return r.Host == h.ID })
	})
}

// replaced reports whether a host is marked out, and all its data is on other hosts.
func (t *seats) replaced(m *topology.Map, h topology.Host) bool {
	for i, d := range m.Disks {
		if d.Host == h.ID && t.from[i] > 0 {
			return false
		}
	}
	return h.State == topology.HostOut && !t.missed(m, h)
}

// progress returns nil if no position is being filled.
func (t *seats) progress(m *topology.Map, f Facts) *Progress {
	if t.filling == 0 {
		return nil
	}
	p := &Progress{Seats: t.filling, BytesDone: f.Moves.Bytes, BytesPerSecond: f.Moves.Rate}
	for i, d := range m.Disks {
		if t.from[i] == 0 {
			continue
		}
		name := d.Name
		if h := m.Host(d.Host); h != nil && h.State == topology.HostOut {
			name = h.Name
		}
		names := &p.Moving
		if !m.Live(topology.DiskNum(i)) {
			names = &p.Rebuilding
		}
		if !slices.Contains(*names, name) {
			*names = append(*names, name)
		}
	}
	unlisted := t.unlisted(m, f)
	p.BytesLeft = f.Moves.Listed.Left.Bytes + unlisted.Bytes
	p.Stalled, p.remedy = stalled(m, f, p)
	p.FullTarget = fullTarget(m, f)
	partlyPaused := m.Settings.MovesPaused && len(p.Moving) > 0 // BytesLeft includes what waits
	if p.Stalled == "" && p.FullTarget == "" && !partlyPaused {
		p.SecondsLeft = p.estimate(f.Moves, unlisted)
	}
	return p
}

func fullTarget(m *topology.Map, f Facts) string {
	for g := range m.Groups {
		for _, fill := range m.Groups[g].Fills {
			if n := m.Groups[g].Disks[fill.Position]; m.Live(n) && f.Disks[n].Room.full() {
				return m.Disks[n].Name
			}
		}
	}
	return ""
}

// stalled says why the positions are not being filled, and the remedy.
func stalled(m *topology.Map, f Facts, p *Progress) (why, remedy string) {
	if m.Settings.MovesPaused && len(p.Rebuilding) == 0 {
		return movesPaused, "ashlar moves resume"
	}
	long := f.Moves.Idle >= stalledAfter
	switch {
	case f.Check.Awaited < p.Seats:
	case f.Unreadable > 0:
		return "some stripes have too few pieces to be rebuilt",
			"bring the failed disks back; if they are destroyed, `ashlar recover` offers earlier content, or says what prevents that; " +
				"act on its report before you delete the versions that stay unreadable"
	case long && f.Check.Error != "", f.Check.stalled():
		return f.Check.obstacle()
	default:
		return "", ""
	}
	if !long && (f.Moves.Idle < stalledByFullAfter || len(f.Moves.Stalled) == 0) {
		return "", ""
	}
	for g := range m.Groups {
		for _, fill := range m.Groups[g].Fills {
			switch n := m.Groups[g].Disks[fill.Position]; {
			case long && !m.Live(n):
				return m.Disks[n].Name + ", the target, does not respond", "bring it back, or wait until it is marked out"
			case f.Disks[n].Room.full():
				return m.Disks[n].Name + ", the target, is full", "add disks, or " + makeRoom
			}
		}
	}
	if !long {
		return "", ""
	}
	if len(f.Moves.Stalled) > 0 {
		s := f.Moves.Stalled[0]
		return s.Host + " says: " + s.Why, "journalctl -u ashlar-daemon on " + s.Host
	}
	return "no progress for " + span(int64(f.Moves.Idle/time.Second)), "journalctl -u ashlar-daemon on the hosts"
}

const addDisks = "add a disk or a host, or free space on the existing ones"

// unlessBlocked returns advice that relies on the rebuilds and moves. If those cannot finish, it returns the
// remedy for that instead.
func (r *raiser) unlessBlocked(advice string) string {
	switch p := r.st.Moves; {
	case r.seats.waiting > 0 && r.f.Moves.NoDisk != "":
		for i, d := range r.m.Disks {
			if d.State != topology.DiskUp && r.seats.has[i] > 0 && r.m.Host(d.Host) != nil && !d.Replaced() {
				return r.afterFailure(i)
			}
		}
		return addDisks
	case p != nil && p.Stalled != "":
		return p.remedy
	case p != nil && p.FullTarget != "":
		return "add disks, or " + makeRoom
	}
	return advice
}

// moves raises what keeps positions from being filled, or from finding a disk.
func (r *raiser) moves() {
	p, f := r.st.Moves, r.f.Moves
	if r.seats.waiting > 0 && f.NoDisk != "" {
		r.add(GroupsNoDisk, "", addDisks,
			"Pieces of %s must move, but no disk is eligible: %s.", plural(r.seats.waiting, "group"), f.NoDisk)
	}
	if p != nil && p.Stalled != "" {
		r.add(MovesStalled, "", p.remedy, "Data movement has stalled: %s.", p.Stalled)
		if m := r.m; m.Settings.MovesPaused && len(p.Rebuilding) == 0 {
			r.note()
		}
	}
}

// label is the word for the kind of work in progress.
func (p *Progress) label() string {
	if len(p.Rebuilding) > 0 {
		return "Rebuilding"
	}
	return "Moving"
}

// String is the line that the status prints.
func (p *Progress) String() string {
	var b strings.Builder
	switch {
	case len(p.Rebuilding) == 0:
		fmt.Fprintf(&b, "from %s: ", few(p.Moving))
	case len(p.Moving) == 0:
		fmt.Fprintf(&b, "%s: ", few(p.Rebuilding))
	default:
		fmt.Fprintf(&b, "%s, and moving from %s: ", few(p.Rebuilding), few(p.Moving))
	}
	left := plural(p.Seats, "group") + " to go"
	if p.BytesLeft > 0 {
		left = "about " + Size(p.BytesLeft) + " left"
	}
	switch {
	case p.Stalled == movesPaused:
		fmt.Fprintf(&b, "%s; %s", left, p.Stalled)
		return b.String()
	case p.Stalled != "":
		fmt.Fprintf(&b, "stalled, %s: %s", left, p.Stalled)
		return b.String()
	case p.BytesDone > 0:
		fmt.Fprintf(&b, "%s done, ", Size(p.BytesDone))
	}
	b.WriteString(left)
	if p.FullTarget != "" {
		fmt.Fprintf(&b, "; it cannot finish while %s is full", p.FullTarget)
	} else if p.SecondsLeft > 0 {
		fmt.Fprintf(&b, ", %s/s, ready in %s", Size(p.BytesPerSecond), span(p.SecondsLeft))
	}
	return b.String()
}

// few lists up to three names.
func few(names []string) string { return listUpTo(3, names) }
