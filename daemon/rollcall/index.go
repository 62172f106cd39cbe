package rollcall

// Reading the indexes of the local disks.

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/segment"
)

func heldOn(disk ashlar.DiskID, i segment.Info) Held {
	id := wire.PieceID{Stripe: i.Stripe, Index: i.Piece}
	return Held{PieceID: id, Disk: disk, Code: i.Code, Bytes: i.StripeBytes, Written: i.Written}
}

func (h *Held) key() segment.Key { return segment.Key{Stripe: h.Stripe, Piece: h.Index} }

// log returns the log of a local disk, and nil for any other disk.
func (r *Roll) log(disk ashlar.DiskID) Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.logs[disk]
}

func (r *Roll) logs() map[ashlar.DiskID]Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.mu.logs)
}

// ListPieces lists a range of stripes on the local disks, for the data check and the journal. A disk
// that cannot be read now is left out.
func (r *Roll) ListPieces(ctx context.Context, req wire.ListRequest) (all []wire.DiskList, _ error) {
	most := max(int(req.Max), ashlar.PiecesMax)
	for id, log := range r.logs() {
		l := wire.DiskList{Disk: id}
		err := log.EachFrom(ctx, req.From, func(i segment.Info) bool {
			if req.To != (ashlar.StripeID{}) && bytes.Compare(i.Stripe[:], req.To[:]) >= 0 {
				return false
			}
			if len(l.Pieces) == most {
				l.More = true
				return false
			}
			r.cfg.Seen(id, i)
			l.Pieces = append(l.Pieces, wire.ListedPiece{
				PieceID: wire.PieceID{Stripe: i.Stripe, Index: i.Piece}, Code: i.Code, Bytes: i.StripeBytes, Written: i.Written,
			})
			return true
		})
		if ctx.Err() != nil {
			return nil, ashlar.E("rollcall: list", "", ashlar.Unavailable, context.Cause(ctx))
		}
		if err == nil {
			all = append(all, l)
		}
	}
	return all, nil
}

// compareIndexes compares the settled local pieces that were written from a time on. After each
// page of an index it calls pace with the number of entries that it has read.
func (c *comparison) compareIndexes(ctx context.Context, from time.Time, pace func(entries int)) {
	var batch []Held // of many pages: each batch costs calls to other hosts
	for id, log := range c.r.logs() {
		for next, more := (ashlar.StripeID{}), true; more && ctx.Err() == nil; {
			entries := 0
			more = false
			err := log.EachFrom(ctx, next, func(i segment.Info) bool {
				if entries == batchLen {
					next, more = i.Stripe, true
					return false
				}
				entries++
				c.r.cfg.Seen(id, i)
				if !i.Written.Before(from) && c.includes(i.Written) {
					batch = append(batch, heldOn(id, i))
				}
				return true
			})
			if err != nil {
				c.failed, c.unlisted = true, true
				break
			}
			if len(batch) >= batchLen {
				c.compare(ctx, batch[:batchLen])
				batch = batch[batchLen:]
			}
			pace(entries)
		}
	}
	for rest := range slices.Chunk(batch, batchLen) {
		c.compare(ctx, rest)
	}
	c.confirmAll(ctx)
}

// cursor is a place among the local pieces of a placement group.
type cursor struct {
	holder int             // an index of the group's Holders
	next   ashlar.StripeID // zero before the holder's first piece
	ended  bool
}

// compareNext compares the next batch of a placement group's local pieces.
func (c *comparison) compareNext(ctx context.Context, g ashlar.GroupID, at *cursor) {
	holders := c.m.Groups[g].Holders()
	id, from := c.m.Disks[holders[at.holder]].ID, at.next
	bits := c.m.Settings.GroupBits
	if bits > 0 && from == (ashlar.StripeID{}) {
		binary.BigEndian.PutUint64(from[:8], uint64(g)<<(64-bits))
	}
	at.next = ashlar.StripeID{}
	var batch []Held
	if log := c.r.log(id); log != nil {
		err := log.EachFrom(ctx, from, func(i segment.Info) bool {
			if group, _ := c.m.Group(i.Stripe); group != g {
				return i.Stripe.Group(bits) == from.Group(bits) // the tables share their ranges of ids
			}
			if len(batch) == batchLen {
				at.next = i.Stripe
				return false
			}
			if c.includes(i.Written) {
				batch = append(batch, heldOn(id, i))
			}
			return true
		})
		if err != nil {
			c.failed, c.unlisted, at.ended = true, true, true
			return
		}
	}
	if at.next == (ashlar.StripeID{}) {
		at.holder++
		at.ended = at.holder == len(holders)
	}
	c.compare(ctx, batch)
}
