package locate

import "ashlar"

// HandedOff names the handoff disks of a stripe's pieces. The zero value names none. Equal content is equal.
//
// It has an entry of one byte and a disk id for each such piece, in the order of the pieces.
type HandedOff string

const entryBytes = 1 + len(ashlar.DiskID{})

// Len returns the number of pieces.
func (h HandedOff) Len() int { return len(h) / entryBytes }

// Disk returns the disk of piece i.
func (h HandedOff) Disk(i int) (id ashlar.DiskID, found bool) {
	_, entry, _ := h.cut(i)
	if entry != "" {
		copy(id[:], entry[1:])
	}
	return id, entry != ""
}

// With returns a copy in which piece i is on that disk.
func (h HandedOff) With(i int, disk ashlar.DiskID) HandedOff {
	before, _, after := h.cut(i)
	return before + HandedOff(append([]byte{byte(i)}, disk[:]...)) + after
}

// Without returns a copy that lacks piece i.
func (h HandedOff) Without(i int) HandedOff {
	before, _, after := h.cut(i)
	return before + after
}

// cut splits the entries around that of piece i, which may be empty.
func (h HandedOff) cut(i int) (before, entry, after HandedOff) {
	at := 0
	for at < len(h) && int(h[at]) < i {
		at += entryBytes
	}
	if at < len(h) && int(h[at]) == i {
		return h[:at], h[at : at+entryBytes], h[at+entryBytes:]
	}
	return h[:at], "", h[at:]
}
