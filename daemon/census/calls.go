package census

// The messages between the hosts of a check. They travel as JSON; fields are only ever added.

import (
	"context"
	"encoding/json"
	"errors"

	"ashlar"
	"ashlar/daemon/internal/expected"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
)

// request has at most one step set. Without any it asks whether the host takes part.
type request struct {
	Table   tableID
	Sort    []ashlar.ShardID `json:",omitempty"`
	Page    *pageRequest     `json:",omitempty"`
	Owner   *ownerRequest    `json:",omitempty"`
	Release bool             `json:",omitempty"`
	Merge   *merge           `json:",omitempty"`
	// Block asks the coordinator for a part of the list of partitions of the task in Table.
	Block *int `json:",omitempty"`
	// Partitions goes with Sort, and names the list of those on its shards.
	Partitions *source `json:",omitempty"`
}

type pageRequest struct {
	From, To ashlar.StripeID
	Max      int
}

type ownerRequest struct {
	Ref     uint64
	Ordinal uint32
}

// merge asks a host to compare a share of the ranges with the rows.
type merge struct {
	wire.CountRequest
	// Epoch and GroupBits are those of the coordinator's map.
	Epoch     ashlar.Epoch
	GroupBits uint8
	Sources   []source
	// Complete: the sources have all rows.
	Complete bool
	// Awaited are the positions that their hosts report as filled. Nobody else looks for what they still lack.
	Awaited []health.Filled
	// OneOf is about how many such shares the host gets in this check, or 0 if it gets only this one.
	OneOf int `json:",omitempty"`
	// Silent hosts have made the check incomplete already, and are not waited for again.
	Silent []string `json:",omitempty"`
}

// source is a list and the host that has it.
type source struct {
	Host ashlar.HostID
	Task int
}

type reply struct {
	Sorted sorted        `json:",omitzero"`
	Page   []byte        `json:",omitempty"`
	More   bool          `json:",omitempty"`
	Owner  *ashlar.Owner `json:",omitempty"`
	Count  *wire.Count   `json:",omitempty"`
	Found  *findings     `json:",omitempty"` // once the count has ended
}

// CheckStripes implements wire.Checker.
func (c *Census) CheckStripes(_ context.Context, b []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(b, &req); err != nil {
		return nil, ashlar.E("census: check", "", ashlar.Invalid, err)
	}
	r, err := c.serve(req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(r)
}

// serve performs the step that a request names.
func (c *Census) serve(req request) (r reply, err error) {
	switch {
	case c.cfg.Rows == nil:
		err = ashlar.E("census: check", "", ashlar.Invalid, errors.New("this host cannot read rows"))
	case req.Sort != nil:
		r.Sorted, err = c.sortRows(req)
	case req.Block != nil:
		r.Page, r.More, err = c.partitionBlock(req.Table, *req.Block)
	case req.Page != nil:
		err = c.read(req.Table, func(t *expected.Table) (err error) {
			r.Page, r.More, err = t.Page(req.Page.From, req.Page.To, min(max(req.Page.Max, pageMin), pageMax))
			return err
		})
	case req.Owner != nil:
		err = c.read(req.Table, func(t *expected.Table) error {
			owner, err := t.Owner(req.Owner.Ref, req.Owner.Ordinal)
			r.Owner = &owner
			return err
		})
	case req.Release:
		c.releaseTable(req.Table)
	case req.Merge != nil:
		var t *tally
		if t, err = c.begin(req.Merge.CountRequest, req.Merge, nil); err == nil {
			count := t.count()
			r.Count = &count
			if !count.Ended.IsZero() {
				found := t.findings()
				r.Found = &found
			}
		}
	}
	return r, err
}

// call sends a request to a host, which may be this one.
func (c *Census) call(ctx context.Context, id ashlar.HostID, req request) (r reply, err error) {
	if c.cfg.Rows == nil || id == c.cfg.Self() {
		return c.serve(req)
	}
	b, err := json.Marshal(req)
	if err != nil {
		return r, err
	}
	if b, err = peer.Call(ctx, c.cfg.Dial, id, callMax, wire.Checker.CheckStripes, b); err != nil {
		return r, err
	}
	return r, json.Unmarshal(b, &r)
}
