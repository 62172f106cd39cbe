package journaling

// The journal may have been drained to disks that an older configuration does not name, and have continued
// there. Its checkpoint is then on no known disk, which compare.go notices. But if one device went back in
// time too, it still has a piece, and hides that. The drained disks show it all the same:
//
//   - The head names the disks that had the checkpoint, and most of them lack it now.
//   - The head names no disks for changes, and one of version 4 none at all. But a stripe is written to
//     most of its positions, and the disks at those are now entirely empty.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// holdersWait bounds how long a slow disk delays the commit of a checkpoint. The next check asks it again.
const holdersWait = 250 * time.Millisecond

var errDrained = errors.New("its journal has left most of its disks: the disks that have it now may be missing from daemon.toml")

// notes is what a comparison needs of a replica.Tenure to keep a finding.
type notes interface {
	Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error)
	Note(ctx context.Context, value []byte) error
}

// drained fails if the journal has been drained to unknown disks.
//
// Repair soon copies the old pieces back to the drained disks, and so erases the evidence. The finding is
// therefore kept in the shard's note: the last session, and the disks of the map that responded or had the
// checkpoint. It holds until another disk has a piece of the checkpoint, or the shard has served.
func (c *comparison) drained(ctx context.Context) error {
	row, err := c.notes.Get(ctx, c.shard, replica.NoteKey())
	if err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return err
	}
	if !c.old.usable() {
		return nil
	}
	note := binary.LittleEndian.AppendUint64(nil, c.last)
	if disks, noted := bytes.CutPrefix(row.Value, note); noted && !c.hasMovedBeyond(ctx, disks) {
		return errDrained
	}
	if !c.isDrained(ctx) {
		return nil
	}
	for _, d := range c.m.Disks {
		if c.responds[d.ID] || slices.Contains(c.old.Holders, d.ID) {
			note = append(note, d.ID[:]...)
		}
	}
	for c.notes.Note(ctx, note) != nil { // retry here: the next comparison may come after that repair
		if ashlar.Sleep(ctx, pauseMax) != nil {
			break
		}
	}
	return errDrained
}

// hasMovedBeyond reports whether a piece of the checkpoint is on a disk whose id is not among those noted.
func (c *comparison) hasMovedBeyond(ctx context.Context, noted []byte) bool {
	first := c.old.Checkpoint.first()
	return slices.ContainsFunc(c.find(ctx, []ashlar.Stripe{first})[first.ID], func(h holder) bool {
		return !bytes.Contains(noted, h.At.Disk[:])
	})
}

// holders returns the disks that have a piece of a checkpoint's first stripe at their position.
func (w *Writer) holders(ctx context.Context, x *extent) (all []ashlar.DiskID) {
	ctx, cancel := context.WithTimeout(ctx, holdersWait)
	defer cancel()
	m, first := w.cfg.Maps(), x.first()
	found := w.newCheck().find(ctx, m, []ashlar.Stripe{first})
	for i := range first.Code.Pieces() {
		if at, ok := found[wire.PieceID{Stripe: first.ID, Index: uint8(i)}]; ok && at.Disk == m.Seat(first.ID, i).Disk {
			all = append(all, at.Disk)
		}
	}
	return all
}

// isDrained reports whether a stripe that the head lists has left most of its positions, and is not elsewhere.
func (c *comparison) isDrained(ctx context.Context) bool {
	last := c.old.last()
	stripes := []ashlar.Stripe{c.old.Checkpoint.first()}
	if last.Code == c.m.Settings.JournalCopies() {
		stripes = append(stripes, c.changes(last.Session, last.From, min(last.End-last.From, window))...)
	}
	found, empty := c.find(ctx, stripes), map[ashlar.HostID][]ashlar.DiskID{}
	for n, st := range stripes {
		positions := st.Code.Pieces()
		if 2*len(found[st.ID]) > positions {
			continue
		}
		vacated := 0
		for i := range positions {
			at := c.m.Seat(st.ID, i)
			if !c.isSettled(st, i) {
				continue
			}
			has := slices.ContainsFunc(found[st.ID], func(h holder) bool { return h.At.Disk == at.Disk })
			if n == 0 && !has && slices.Contains(c.old.Holders, at.Disk) { // stripe 0 is the checkpoint's
				vacated++
				continue
			}
			if _, asked := empty[at.Host]; !asked {
				empty[at.Host] = c.emptyDisks(ctx, at.Host)
			}
			if slices.Contains(empty[at.Host], at.Disk) {
				vacated++
			}
		}
		if 2*vacated > positions {
			return true
		}
	}
	return false
}

// isSettled reports whether the disk at a position responds, and the map expects it to have all its pieces.
func (c *comparison) isSettled(st ashlar.Stripe, position int) bool {
	at := c.m.Seat(st.ID, position)
	_, filling := c.m.Before(st.ID, position)
	d, _ := c.m.DiskByID(at.Disk)
	return d != nil && d.State == topology.DiskUp && d.Doubt == 0 && !filling && c.responds[at.Disk]
}

// emptyDisks returns the disks of a host that have no piece at all, or none if the host does not respond.
func (c *comparison) emptyDisks(ctx context.Context, host ashlar.HostID) (empty []ashlar.DiskID) {
	lists, _ := peer.Call(ctx, c.w.cfg.Counters, host, compareCall, wire.Counter.ListPieces, wire.ListRequest{Max: 1})
	for _, list := range lists {
		if len(list.Pieces) == 0 && !list.More {
			empty = append(empty, list.Disk)
		}
	}
	return empty
}
