package health

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	// nearFullPercent of what fits raises NEARFULL. The rest is what a large failure needs
	// while it is repaired, and the weeks in which disks are bought; below it disks also
	// begin to compact more for each byte that is written.
	nearFullPercent = 85
	// recordHead is what a piece needs in a segment besides its bytes and their
	// checksums, with the longest key; recordSums of its bytes are one of checksums.
	recordHead, recordSums = 2048, 1024
)

// DiskRoom is what a disk can still take, as its host says. The host did not say if
// SegmentBytes is zero.
type DiskRoom struct {
	// Segments may be taken by pieces: they are free, or will be in time. SegmentBytes of records fit each.
	Segments     uint32
	SegmentBytes uint64
	// OpenBytes are left in the segments that are being written.
	OpenBytes uint64
}

// full reports whether the disk has no segment left that pieces may take.
func (d DiskRoom) full() bool { return d.SegmentBytes > 0 && d.Segments == 0 }

// isDirectory reports whether the drive is the disk file of a directory (diskmgr.DiskFile).
func (d Drive) isDirectory() bool { return path.Base(d.Path) == "ashlar.disk" }

// Room is how much can still be written. Bytes are user bytes of content like that
// which is stored (content.go), spread over the groups as keys spread them.
type Room struct {
	// WritableBytes fit until some PUT is refused because disks are full.
	WritableBytes uint64 `json:"writable_bytes"`
	// DegradedBytes of those would need handoff disks, because some disks have more than their share of
	// the groups and are full first. They do not count as usable.
	DegradedBytes uint64 `json:"degraded_bytes,omitempty"`
	// ReclaimableBytes fit on top when compaction has given back what was deleted.
	ReclaimableBytes uint64 `json:"reclaimable_bytes"`
	// RawBytes is what IntactBytes take on the disks, at RawPerByte each. Version 6 reports neither.
	RawBytes   uint64  `json:"raw_bytes"`
	RawPerByte float64 `json:"raw_per_byte"`
	// UsedPercent is the share of what fits that is taken, and will be after compaction.
	UsedPercent int `json:"used_percent"`
	// DisksFull take no more pieces; GroupsFull have too few others for a quorum, or lack a handoff disk for one.
	DisksFull  int `json:"disks_full"`
	GroupsFull int `json:"groups_full"`
	// GroupsWithQuorum are the full groups that only lack a handoff disk. They still store the journal.
	GroupsWithQuorum int `json:"groups_full_with_quorum,omitempty"`
	// Handoff: enough other disks have free space, so those groups still accept PUTs.
	Handoff bool `json:"puts_use_handoff_disks,omitempty"`
	// DisksTooSmall have segments that cannot hold a piece of a full stripe.
	DisksTooSmall int `json:"disks_too_small,omitempty"`
	// Class is the storage class that this is about, if the cluster has several tables.
	Class string `json:"class,omitempty"`
}

// rooms is what is needed to judge how full a cluster is.
type rooms struct {
	m     *topology.Map
	f     Facts
	slots []int // pieces that each disk gets of a large stripe in every group
	// member marks the table's disks. One that has only positions beyond those of large stripes has no slots.
	member []bool
	// load is slots for as many user bytes of the table's content, each of which takes rawPerByte.
	// hasSmall: some of that has the small code.
	load       []float64
	rawPerByte float64
	hasSmall   bool
	// worth converts a disk's raw bytes of that content into bytes of whole pieces. It is nil without content.
	worth []float64
	// arriving has the raw bytes that rebuilds and moves will write to each disk. It may be nil.
	arriving []float64

	piece uint64
	free  [][]topology.DiskNum // see withSpace
	// strict: PUTs end with the first full disk, for lack of a handoff disk.
	strict bool
}

func newRooms(m *topology.Map, f Facts) *rooms {
	large := m.Settings.Large
	r := &rooms{m: m, f: f, slots: slotsOf(m, large), member: make([]bool, len(m.Disks)), load: make([]float64, len(m.Disks))}
	for _, g := range m.Groups {
		for _, n := range g.Disks {
			r.member[n] = true
		}
	}
	if large.K > 0 {
		r.piece = uint64(m.Settings.StripeBytes) / uint64(large.K)
	}
	if r.piece > 0 {
		r.rawPerByte = float64(r.record()) * float64(large.Pieces()) / float64(r.piece*uint64(large.K))
	}
	for n, slots := range r.slots {
		r.load[n] = float64(slots)
	}
	return r
}

// record is about what a piece of a whole stripe takes up in a segment.
func (r *rooms) record() uint64 { return r.piece + r.piece/recordSums + recordHead }

// known reports whether the disk's host said what it can take.
func (r *rooms) known(n int) bool {
	return r.piece > 0 && r.f.Disks[topology.DiskNum(n)].Room.SegmentBytes > 0
}

// fits is how many bytes of pieces fit the disk when it is empty. Pieces do not span
// segments: where these are small, much of them stays empty.
func (r *rooms) fits(n int) uint64 {
	d := r.m.Disks[n].Bytes
	if !r.known(n) {
		return d
	}
	room := r.f.Disks[topology.DiskNum(n)].Room
	return d / room.SegmentBytes * (room.SegmentBytes / r.record()) * r.piece
}

// writable is how many bytes of pieces the disk can take now, later how many when
// what was deleted is given back.
func (r *rooms) writable(n int) (now, later uint64) {
	d := r.f.Disks[topology.DiskNum(n)]
	if !r.known(n) {
		now = (r.m.Disks[n].Bytes - min(d.UsedBytes, r.m.Disks[n].Bytes)) / r.record() * r.piece
		return now, now
	}
	now = uint64(d.Room.Segments) * (d.Room.SegmentBytes / r.record()) * r.piece
	if d.Drive.isDirectory() {
		// Its host rounds the free space and the capacity up to one segment, however little the file
		// system has left. The reported capacity may also lag by 2 %.
		if d.Room.Segments == 1 {
			now = 0
		}
		if r.m.Disks[n].Bytes <= d.Room.SegmentBytes+d.Room.SegmentBytes/50 {
			return now, now
		}
	}
	taken := d.UsedBytes + d.Pieces*footerEntry
	used, fits := taken/r.record()*r.piece, r.fits(n)
	if r.worth != nil {
		used = uint64(float64(taken) * r.worth[n])
		if now > 0 { // PUTs end with the first writer that finds no segment, so the others keep about half
			now += uint64(float64(d.Room.OpenBytes) / 2 * r.worth[n])
		}
	}
	return now, max(now, fits-min(used, fits))
}

// promised is how many bytes of pieces a disk needs for rebuilds and moves.
func (r *rooms) promised(n int) uint64 {
	switch {
	case r.arriving == nil:
		return 0
	case r.worth != nil:
		return uint64(r.arriving[n] * r.worth[n])
	}
	return uint64(r.arriving[n] / float64(r.record()) * float64(r.piece))
}

// usable is how many user bytes fit until the first disk is full: every group takes the
// same share of what comes.
func (r *rooms) usable() uint64 {
	perSlot := -1.0
	for i, n := range r.load {
		if fit := float64(r.fits(i)) / n; n > 0 && (perSlot < 0 || fit < perSlot) {
			perSlot = fit
		}
	}
	return r.userBytes(max(perSlot, 0))
}

// userBytes are those in the cluster when every group has taken perPiece bytes of each piece.
func (r *rooms) userBytes(perPiece float64) uint64 {
	return uint64(perPiece * float64(len(r.m.Groups)*int(r.m.Settings.Large.K)))
}

// room adds up what the hosts say; nil if none says it, one was not heard yet, or no
// group has enough disks of its own to write to. Of a
// disk that is not open yet only the bytes in use are known.
func (r *rooms) room(usable uint64) *Room {
	room := &Room{}
	now, later := make([]float64, len(r.m.Disks)), make([]float64, len(r.m.Disks))
	empty := make([]float64, len(r.m.Disks))
	fullest, fullestLater := math.Inf(1), math.Inf(1)
	said, first := false, topology.DiskNum(0)
	for i, load := range r.load {
		room.DisksFull += one(r.member[i] && r.isFull(topology.DiskNum(i)))
		if load == 0 || !r.m.Live(topology.DiskNum(i)) {
			continue
		}
		if _, heard := r.f.Disks[topology.DiskNum(i)]; !heard || r.piece == 0 {
			return nil
		}
		said = said || r.known(i)
		room.DisksTooSmall += one(r.known(i) && r.f.Disks[topology.DiskNum(i)].Room.SegmentBytes < r.record())
		n, l := r.writable(i)
		taken := r.promised(i)
		now[i], later[i] = float64(n-min(taken, n))/load, float64(l-min(taken, l))/load
		empty[i] = float64(r.fits(i)) / load
		if now[i] < fullest {
			first = topology.DiskNum(i)
		}
		fullest, fullestLater = min(fullest, now[i]), min(fullestLater, later[i])
	}
	if !said {
		return nil
	}
	rejects := false
	for i := range r.m.Groups {
		g := &r.m.Groups[i]
		stuck, noQuorum := room.DisksFull > 0 && !r.handsOff(g, r.isFull), r.groupFull(g)
		rejects = rejects || stuck
		room.GroupsFull += one(stuck || noQuorum)
		room.GroupsWithQuorum += one(stuck && !noQuorum)
	}
	r.strict = rejects || r.stopsPuts(first)
	worst := r.leastTaken(now)
	if worst < 0 { // a zone is away: what comes is spread over other disks than it will stay on
		return nil
	}
	room.Handoff = room.GroupsFull > 0 && !rejects
	room.WritableBytes = r.userBytes(worst)
	all := r.userBytes(r.leastTaken(later))
	room.ReclaimableBytes = all - room.WritableBytes
	// With handoff disks, more than the usable bytes can be accepted.
	beyond := max(r.userBytes(r.leastTaken(empty)), usable) - usable
	room.DegradedBytes = min(beyond, room.WritableBytes-r.userBytes(fullest))
	all -= min(beyond, all-r.userBytes(fullestLater))
	room.RawBytes, room.RawPerByte = uint64(float64(room.IntactBytes())*r.rawPerByte), r.rawPerByte
	if usable > 0 {
		room.UsedPercent = int((usable - min(all, usable)) * 100 / usable)
	}
	return room
}

// leastTaken is the least that a group takes; it is negative if all have too few disks.
func (r *rooms) leastTaken(perDisk []float64) float64 {
	least := -1.0
	for i := range r.m.Groups {
		takes, ok := r.takes(&r.m.Groups[i], r.m.Settings.Large, perDisk)
		if ok && r.hasSmall {
			if copies, has := r.takes(&r.m.Groups[i], r.m.Settings.Small, perDisk); has {
				takes = min(takes, copies)
			}
		}
		if ok && (least < 0 || takes < least) {
			least = takes
		}
	}
	return least
}

// takes is how much of each piece the group can take until a PUT with a code has too
// few disks; not ok: it has too few as it is.
func (r *rooms) takes(g *topology.Group, code ashlar.Code, perDisk []float64) (bytes float64, ok bool) {
	left := make([]float64, 0, 32) // on the stack, for all but the widest codes
	for _, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
		if r.m.Live(n) {
			left = append(left, perDisk[n])
		}
	}
	if len(left) < code.Quorum() || code.K == 0 {
		return 0, false
	}
	slices.Sort(left)
	if r.strict {
		return left[0], true
	}
	return left[len(left)-code.Quorum()], true
}

// groupFull reports whether the group would take a PUT of either code if no disk were full.
func (r *rooms) groupFull(g *topology.Group) bool {
	for _, code := range []ashlar.Code{r.m.Settings.Large, r.m.Settings.Small} {
		live, free := 0, 0
		for _, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
			up := r.m.Live(n)
			live += one(up)
			free += one(up && !r.f.Disks[n].Room.full())
		}
		if live >= code.Quorum() && free < code.Quorum() {
			return true
		}
	}
	return false
}

// IntactBytes can be written with all their pieces at their positions.
func (r *Room) IntactBytes() uint64 { return r.WritableBytes - r.DegradedBytes }

// near reports whether there is reason to act before PUTs are refused.
func (r *Room) near() bool { return r != nil && r.UsedPercent >= nearFullPercent }

// tooSmall reports whether PUTs of large objects are rejected because their pieces do not fit.
func (r *Room) tooSmall() bool { return r != nil && r.DisksTooSmall > 0 && r.WritableBytes == 0 }

// inRawBytes follows the free space in a message.
func (r *Room) inRawBytes() string {
	if r.RawPerByte == 0 {
		return ""
	}
	return " (" + Size(r.RawBytes) + " raw)"
}

// of says in words how much can still be written to so many groups.
func (r *Room) of(groups int) string {
	s := Size(r.IntactBytes()) + " more can be written" + r.inRawBytes()
	if r.tooSmall() {
		s = fmt.Sprintf("large objects get 503: a piece of a full stripe does not fit the segments of %s; "+
			"use larger disks, or set a smaller stripe size with `ashlar class set`", plural(r.DisksTooSmall, "disk"))
	} else if r.Handoff {
		s = fmt.Sprintf("%d of %s can be written only with handoff disks", r.GroupsFull, plural(groups, "group"))
	} else if r.GroupsFull > 0 {
		s = fmt.Sprintf("nothing more can be written to %d of %s", r.GroupsFull, plural(groups, "group"))
	}
	s += r.inClass()
	if r.ReclaimableBytes > 0 {
		s += fmt.Sprintf("; %s more after compaction", Size(r.ReclaimableBytes))
	}
	return s
}

// makeRoom is what helps.
const makeRoom = "delete objects, old versions or unfinished uploads; their space comes back after trash-grace, 15 minutes by default, or at once with `ashlar gc empty`"

// room raises the storage classes that are full, or soon will be.
func (r *raiser) room() {
	for _, room := range r.st.alarmingCapacities() {
		r.addRoom(room)
	}
}

// fullDisks names the full disks, and says what helps. Deletes free nothing on a disk that is offline.
func (r *raiser) fullDisks() (names []string, remedy string) {
	var hosts, indexing []string
	live := false
	for i, d := range r.m.Disks {
		switch n := topology.DiskNum(i); {
		case r.seats.has[i] == 0:
			continue
		case r.m.Live(n) && r.f.Disks[n].Room.full():
			live = true
		case r.m.Live(n) || !r.m.StaysFull(n):
			continue
		case r.m.Host(d.Host).State == topology.HostUp:
			indexing = append(indexing, d.Name)
		default:
			hosts = append(hosts, r.m.Host(d.Host).Name)
		}
		names = append(names, d.Name)
	}
	if len(hosts) > 0 {
		hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
		remedy = fmt.Sprintf("bring %s back, or if that is impossible, run `ashlar host declare-lost %s`; ", list(hosts), strings.Join(hosts, " "))
	}
	if len(indexing) > 0 {
		remedy += fmt.Sprintf("wait for %s to come online; ", list(indexing))
	}
	if remedy != "" && live {
		remedy += "for the full disks that are online, "
	} else if remedy != "" {
		remedy += "if disks are still full then, "
	}
	return names, remedy + makeRoom
}

func (r *raiser) addRoom(room *Room) {
	switch {
	case room.tooSmall() && room.GroupsFull == 0:
		r.add(Full, room.Class, "set a smaller stripe size with `ashlar class set "+cmp.Or(room.Class, topology.Standard)+" --stripe-size SIZE`, or use larger disks",
			"PUTs of large objects%s get 503: a piece of a full stripe does not fit the segments of %s.",
			room.inClass(), plural(room.DisksTooSmall, "disk"))
	case room.GroupsFull > 0:
		names, remedy := r.fullDisks()
		if room.Handoff {
			r.add(Full, room.Class, makeRoom, "%d of %s have too few disks with free space: %d of %s are full (%s). "+
				"New objects there go to handoff disks. When those are full too, PUTs get 503.", room.GroupsFull,
				plural(r.m.TableLen(), "group")+room.inClass(), room.DisksFull, plural(r.st.Disks.Total, "disk"), list(names))
			return
		}
		r.add(Full, room.Class, remedy, "PUTs to %d of %s get 503: %d of %s are full (%s). That stops neither reads nor deletes.", room.GroupsFull,
			plural(r.m.TableLen(), "group")+room.inClass(), room.DisksFull, plural(r.st.Disks.Total, "disk"), list(names))
	case room.near() && room.DegradedBytes > room.IntactBytes():
		r.add(NearFull, room.Class, "add disks where `ashlar plan` shows the limit, or "+makeRoom,
			"%d %% of the capacity is used: %s. Then new objects need handoff disks, or are rejected.", room.UsedPercent, room.of(len(r.m.Groups)))
	case room.near():
		r.add(NearFull, room.Class, makeRoom, "%d %% of the capacity is used: %s. Then PUTs are rejected.", room.UsedPercent, room.of(len(r.m.Groups)))
	}
}
