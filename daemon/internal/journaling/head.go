package journaling

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

const headVersion = 1

var headKey = []byte{journal.RowKind, 'h'}

// head is the row that says what the journal of a shard consists of. Its value is JSON.
//
// Invariants; a stored head that violates one is replaced by a new history:
//   - Changes has one span for each session and each stripe that shows a successor, oldest first, and no span ends before it begins.
//   - The first span begins at the stripe that follows the checkpoint.
//   - Neither the checkpoint nor a stripe of Changes is listed as old. (A map that has lost pieces may be.)
type head struct {
	Version int `json:"version"`
	// Run is that of the map's last restore. A head with another one came with a backup.
	Run ashlar.ID `json:"run"`
	// Root is the first session after that restore, or after an operator last overrode the journal.
	Root uint64 `json:"root"`
	// Restores is the number of restore markers that the history knows (restores.go). Version 4 stored none.
	Restores uint32 `json:"restores,omitempty"`
	// Overridden is the shard's Overridden in the cluster map, as of the beginning of the newest session.
	Overridden ashlar.Epoch `json:"overridden,omitempty"`
	// Consecutive says that the next session will leave a stripe under a predictable number. Version 3 does not.
	Consecutive bool `json:"consecutive,omitempty"`
	// Changes follow the checkpoint, up to log index Index. The last span is that of the newest session,
	// which may have written more. Weight is their cost, to compare with the bytes of a checkpoint.
	Changes []span `json:"changes"`
	Index   uint64 `json:"index"`
	Weight  uint64 `json:"weight"`
	// Checkpoint is nil until there is one. Map is only for shard 0.
	Checkpoint *extent `json:"checkpoint"`
	Map        *extent `json:"map"`
	// Holders are the disks on which the first stripe of Checkpoint was last seen (drained.go). Version 4 stored none.
	Holders []ashlar.DiskID `json:"holders,omitempty"`
	// MapMark is the mark of the cluster map in Map (savedmap.go). Version 4 stored none.
	MapMark topology.Mark `json:"map_mark,omitzero"`
	// NamesKey is the id of the key with which the checkpoint and all changes after it are encrypted (names.go).
	// It is zero if some are not. Version 6 drops it.
	NamesKey uint32 `json:"names_key,omitempty"`
	// Broken says that the checkpoint and the changes do not add up to the shard, so a checkpoint is due.
	Broken bool `json:"broken"`
	// OldChanges and OldExtents are no longer needed. They are deleted once this head is committed.
	OldChanges []span   `json:"old_changes"`
	OldExtents []extent `json:"old_extents"`
}

// span is the stripes of a session's changes with the numbers from From up to, but excluding, End.
type span struct {
	Session uint64      `json:"session"`
	From    uint32      `json:"from"`
	End     uint32      `json:"end"`
	Code    ashlar.Code `json:"code"`
}

// extent is a checkpoint or a map.
type extent struct {
	Stream  journal.Stream `json:"stream"`
	Extent  ashlar.Extent  `json:"extent"`
	Written time.Time      `json:"written"`
}

// extent returns stripe n as an extent of its own. The length is not recorded, nor needed to name it.
func (s span) extent(n uint32) ashlar.Extent {
	return ashlar.Extent{Write: ashlar.JournalWrite, Part: n, Bytes: 1, StripeBytes: 1, Large: s.Code, Small: s.Code}
}

func (h *head) last() *span { return &h.Changes[len(h.Changes)-1] }

// check names the invariant that the head violates.
func (h *head) check() error {
	for i, c := range h.Changes {
		if c.From > c.End || i > 0 && c.Session <= h.Changes[i-1].Session {
			return fmt.Errorf("invariant violated: the journal's changes are out of order: %+v", h.Changes)
		}
		for _, old := range h.OldChanges {
			if old.Session == c.Session && old.From < c.End && c.From < old.End {
				return fmt.Errorf("invariant violated: the journal needs the changes %+v, and would delete %+v", c, old)
			}
		}
	}
	if h.Checkpoint == nil {
		return nil
	}
	name, first := h.Checkpoint.Stream, h.Changes[0]
	if first.Session != name.Session || uint64(first.From) != name.Number {
		return fmt.Errorf("invariant violated: the journal's changes %+v do not follow %s", first, name.Key())
	}
	if slices.ContainsFunc(h.OldExtents, func(x extent) bool { return x.Stream == name }) {
		return fmt.Errorf("invariant violated: the journal would delete its checkpoint %s", name.Key())
	}
	return nil
}

// usable reports whether the shard can be recovered from what the head lists.
func (h *head) usable() bool { return h.Checkpoint != nil && !h.Broken }

type getter func(context.Context, ashlar.ShardID, []byte) (meta.Row, error)

// readHead returns the head of a shard, nil if its current history has none. Kind Invalid: a newer
// release wrote it.
func readHead(ctx context.Context, get getter, m *topology.Map, shard ashlar.ShardID) (*head, error) {
	h, err := readHeadRow(ctx, get, m, shard)
	return h.written(), err
}

// written returns the head, or nil if its history has only claimed a session number and lists no stripes.
func (h *head) written() *head {
	if h == nil || len(h.Changes) == 0 {
		return nil
	}
	return h
}

// upTo returns the head with which rows whose newest session is last are compared, or nil. If that session
// has only claimed its number, the result lists it without stripes, so that the disks are searched for them.
func (h *head) upTo(last uint64) *head {
	if h == nil || len(h.Changes) > 0 || h.Root != last {
		return h.written()
	}
	claimed := *h
	claimed.Changes = []span{{Session: last}}
	return &claimed
}

// readHeadRow is like readHead, but also returns a head that lists no stripes.
func readHeadRow(ctx context.Context, get getter, m *topology.Map, shard ashlar.ShardID) (*head, error) {
	row, err := get(ctx, shard, headKey)
	if ashlar.Is(err, ashlar.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return parseHead(row, m, shard)
}

// parseHead is readHeadRow for a row that exists.
func parseHead(row meta.Row, m *topology.Map, shard ashlar.ShardID) (*head, error) {
	var h head
	err := json.Unmarshal(row.Value, &h)
	if h.Version > headVersion {
		return nil, ashlar.E("journal: head", fmt.Sprintf("shard=%d", shard), ashlar.Invalid, fmt.Errorf("version %d needs a newer release", h.Version))
	}
	if err != nil || h.Run != m.Restore.Run {
		return nil, nil // a new history replaces it
	}
	return &h, nil
}

// Begun reports whether a shard has begun a history since the last restore of the map, and so may have served.
func Begun(ctx context.Context, store meta.Store, m *topology.Map, shard ashlar.ShardID) (bool, error) {
	h, err := readHeadRow(ctx, store.Get, m, shard)
	return h != nil, err
}

// Needed tells the orphan search whether the journal needs a stripe. In any doubt it does. The head is
// read linearizably.
func Needed(ctx context.Context, store meta.Store, m *topology.Map, owner ashlar.Owner) (bool, error) {
	stream, ok := journal.ParseKey(owner.Key)
	bypassed, isBypass := journal.ParseBypassKey(owner.Key)
	revoked, session, isRevocation := journal.ParseRevokedKey(owner.Key)
	if isRevocation {
		stream, ok = journal.Stream{Session: session}, true
	}
	if isBypass {
		stream, ok = bypassed, true
	}
	if !ok || int(stream.Shard) >= len(m.Shards) {
		return true, nil
	}
	h, err := readHead(ctx, store.Get, m, stream.Shard)
	if err != nil || h == nil || h.check() != nil {
		return true, err
	}
	// The journal of before a restore may be all that is left of what was written after the backup.
	if stream.Session < h.Root && !m.Restore.Created.IsZero() {
		return true, nil
	}
	if isRevocation && revoked == journal.RevokedCertificates {
		return h.Map == nil || h.Map.Stream.Session <= session, nil
	}
	if isRevocation {
		return !h.usable() || h.last().Session <= session || h.last().End == 0, nil
	}
	if isBypass { // a record of a later session replaces it
		return h.last().Session <= stream.Session || h.last().End == 0, nil
	}
	return h.needs(stream, owner.Part), nil
}

// needs reports whether the head lists a stripe, or that may have been written since the head was committed.
func (h *head) needs(stream journal.Stream, part uint32) bool {
	newest := h.last()
	if !h.usable() || stream.Session > newest.Session {
		return true
	}
	if stream.Kind == journal.Changes {
		return slices.ContainsFunc(h.Changes, func(s span) bool {
			return s.Session == stream.Session && part >= s.From && (part < s.End || s.Session == newest.Session)
		})
	}
	current := h.Checkpoint
	if stream.Kind == journal.Map {
		current = h.Map
	}
	if current == nil || stream == current.Stream {
		return true
	}
	// The newest session may be writing this one to replace the current one.
	return stream.Session == newest.Session && (current.Stream.Session < stream.Session || current.Stream.Number < stream.Number)
}

// replace makes a checkpoint of the newest session the current one, and lists all that precedes it as old.
// Weight is that of the changes before it.
func (h *head) replace(c extent, weight uint64) {
	if h.Checkpoint != nil {
		h.OldExtents = append(h.OldExtents, *h.Checkpoint)
	}
	rest := *h.last()
	rest.From = uint32(c.Stream.Number)
	h.last().End = rest.From
	h.OldChanges = append(h.OldChanges, h.Changes...)
	h.Checkpoint, h.Changes, h.Broken = &c, []span{rest}, false
	h.Weight -= weight
}
