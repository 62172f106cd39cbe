package label

import (
	"errors"
	"fmt"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/diskstate"
)

// Found is what Read found beside the label itself.
type Found struct {
	// Sound counts the places that hold the newest label; below Copies the next
	// Write repairs the others.
	Sound int
	// Damaged holds what is wrong with the other places that hold a label's
	// magic, in the order of the places.
	Damaged []error
	// Older counts the places with an earlier label.
	Older int
	// Unreadable holds the offsets of the places whose read failed.
	Unreadable []int64
}

// deviceBytes is D of the format.
func deviceBytes(dev blockdev.IO) int64 { return dev.Bytes() - dev.Bytes()%AreaBytes }

// places are the offsets of the copies on a device of size d.
func places(d int64) [Copies]int64 {
	return [Copies]int64{0, AreaBytes / 2, d - AreaBytes, d - AreaBytes/2}
}

// Places returns the offsets of the label's copies on its device.
func (l Label) Places() [Copies]int64 { return places(l.Geometry.Device) }

// Read finds the newest label. Kinds: NotFound (no place holds a label),
// Corrupt (labels, but none sound), Invalid (one is of a newer version, or the
// device is too small to hold a label), and what the device's ReadAt returns if
// no sound copy was found and a place could not be read.
func Read(dev blockdev.IO) (Label, Found, error) {
	const op = "label: read"
	d := deviceBytes(dev)
	if d < 2*AreaBytes {
		return Label{}, Found{}, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d bytes are too few for a label", dev.Bytes()))
	}
	s := scan{dev: dev, buf: blockdev.Aligned(dev.BlockBytes())}
	for i, off := range places(d) {
		s.look(i, off)
	}
	if was := s.best.Geometry.Device; s.Sound > 0 && was != d && was <= d {
		for i, off := range places(was) {
			if i >= Copies/2 {
				s.look(i, off)
			}
		}
	}
	return s.result()
}

func (s *scan) result() (Label, Found, error) {
	const op = "label: read"
	switch {
	case s.newer != nil:
		return Label{}, s.Found, ashlar.E(op, "", ashlar.Invalid, s.newer)
	case s.Sound > 0:
		return s.best, s.Found, nil
	case s.unread != nil:
		return Label{}, s.Found, ashlar.E(op, "", ashlar.KindOf(s.unread), s.unread)
	case len(s.Damaged) > 0:
		return Label{}, s.Found, ashlar.E(op, "", ashlar.Corrupt, errors.Join(s.Damaged...))
	default:
		return Label{}, s.Found, ashlar.E(op, "", ashlar.NotFound, errNoLabel)
	}
}

// ReadAny returns the first sound copy from number first on, which may be an earlier label of the
// disk. It spares a search the seconds that each further bad sector would take.
// The kinds are those of Read.
func ReadAny(dev blockdev.IO, first int) (Label, error) {
	s := scan{dev: dev, buf: blockdev.Aligned(dev.BlockBytes())}
	at := places(deviceBytes(dev))
	for n := 0; n < Copies && s.Sound == 0; n++ {
		i := (first + n) % Copies
		s.look(i, at[i])
		if s.Sound > 0 && s.best.Places()[i] != at[i] { // the device has grown, perhaps over another disk
			l, _, err := Read(dev)
			return l, err
		}
	}
	l, _, err := s.result()
	return l, err
}

// scan gathers what the places hold.
type scan struct {
	Found
	dev  blockdev.IO
	buf  []byte
	best Label
	// newer is the refusal of a sound label of an unknown version.
	newer error
	// unread is the first error of the device.
	unread error
}

func (s *scan) look(i int, off int64) {
	if _, err := s.dev.ReadAt(s.buf, off); err != nil {
		s.Unreadable = append(s.Unreadable, off)
		if s.unread == nil {
			s.unread = err
		}
		return
	}
	l, err := Decode(s.buf[:Bytes], i)
	switch {
	case ashlar.Is(err, ashlar.NotFound):
	case ashlar.Is(err, ashlar.Invalid):
		s.newer = err
	case err != nil:
		s.Damaged = append(s.Damaged, err)
	case s.Sound > 0 && l.Disk != s.best.Disk && l.Places()[i] != off: // left by an earlier user of added space
	case s.Sound == 0 || l.Sequence > s.best.Sequence:
		s.Older += s.Sound
		s.best, s.Sound = l, 1
	case l == s.best:
		s.Sound++
	default:
		s.Older++
	}
}

// Write makes l the label of the device, as the format says: it returns nil
// when all four copies are durable. The caller has set l.Sequence above that of
// every label on the device. On an error the label on the device is the old or
// the new one.
func Write(dev blockdev.IO, l Label) error { return writeCopies(dev, l, 0) }

// Update is Write for a disk that holds data: it leaves out the copies on bad
// blocks, as long as one is written.
func Update(dev blockdev.IO, l Label) error { return writeCopies(dev, l, Copies-1) }

func writeCopies(dev blockdev.IO, l Label, badMax int) error {
	const op = "label: write"
	d := deviceBytes(dev)
	if d < l.Geometry.Device {
		return ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("the device has %d bytes, the label says %d", d, l.Geometry.Device))
	}
	l.Claimed, l.Written = timeOf(nanos(l.Claimed)), timeOf(nanos(l.Written))
	l.Baseline.Measured = timeOf(nanos(l.Baseline.Measured))
	buf := blockdev.Aligned(dev.BlockBytes())
	at := places(l.Geometry.Device)
	for _, pair := range [][2]int{{0, 2}, {1, 3}} {
		for _, i := range pair {
			err := put(dev, &l, i, at[i], buf)
			if errors.Is(err, diskstate.ErrBadBlock) && badMax > 0 {
				badMax--
			} else if err != nil {
				return ashlar.E(op, fmt.Sprintf("copy=%d", i), ashlar.KindOf(err), err)
			}
		}
		if err := dev.Flush(); err != nil {
			return ashlar.E(op, "", ashlar.KindOf(err), err)
		}
	}
	return nil
}

// CopyToEnd adds copies of the present label l at the end of a device that has grown. It precedes the
// change of the geometry, in which a power cut would otherwise look like an overwritten end.
func CopyToEnd(dev blockdev.IO, l Label) error {
	buf, at := blockdev.Aligned(dev.BlockBytes()), places(deviceBytes(dev))
	for i := Copies / 2; i < Copies; i++ {
		if err := put(dev, &l, i, at[i], buf); err != nil {
			return err
		}
	}
	return dev.Flush()
}

// put writes one copy. What is about to be written is decoded first: a label
// that cannot be read back must never replace one that can.
func put(dev blockdev.IO, l *Label, i int, off int64, buf []byte) error {
	b, err := l.Encode(i)
	if err != nil {
		return err
	}
	if again, err := Decode(b, i); err != nil || again != *l {
		return ashlar.E("label: write", "", ashlar.Internal, errors.Join(errors.New("the encoded label does not decode to itself"), err))
	}
	copy(buf, b)
	_, err = dev.WriteAt(buf, off)
	return err
}

// Wipe writes zeros over the label space at both ends of the device, and over
// what lies behind it up to the very end, and flushes: no label, and no
// signature that an operating system looks for at the ends of a device, is left.
func Wipe(dev blockdev.IO) error {
	const op = "label: wipe"
	d := deviceBytes(dev)
	if d < 2*AreaBytes {
		return ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d bytes are too few for a label", dev.Bytes()))
	}
	zeros := blockdev.Aligned(2 * AreaBytes)
	for _, area := range [][2]int64{{0, AreaBytes}, {d - AreaBytes, dev.Bytes()}} {
		if _, err := dev.WriteAt(zeros[:area[1]-area[0]], area[0]); err != nil {
			return ashlar.E(op, "", ashlar.KindOf(err), err)
		}
	}
	if err := dev.Flush(); err != nil {
		return ashlar.E(op, "", ashlar.KindOf(err), err)
	}
	return nil
}
