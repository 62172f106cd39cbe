package rewrap

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	saveEvery       = 10 * time.Second
	positionVersion = 1
)

// positionKey follows that of the roster, on shard 0.
var positionKey = []byte{row.KindIdentity, 'w', 1}

type positionRow struct {
	Version int `json:"version"`
	// Target names the keys that were sealed with.
	Target string   `json:"target"`
	Shards [][]byte `json:"shards"`
}

// position is how far the first pass is in each shard. It only saves work: a pass that continues
// from it proves nothing, so one that is lost or wrong does no harm.
type position struct {
	rows meta.Store
	from [][]byte // nil unless an earlier command is continued

	mu      sync.Mutex
	row     positionRow
	saved   time.Time
	stored  bool // there may be a row
	changed bool // a pass that only reads must be complete, so it stores nothing
}

func (c *Cluster) loadPosition(ctx context.Context, req Request) *position {
	target := fmt.Sprint(req.Ring.Selected(store.SSES3, "").Name, " ", req.KMS, req.Vault != nil)
	p := &position{rows: c.Meta, saved: time.Now(), row: positionRow{positionVersion, target, make([][]byte, c.Shards)}}
	ctx, cancel := context.WithTimeout(ctx, saveEvery)
	defer cancel()
	var was positionRow
	r, err := c.Meta.Get(ctx, 0, positionKey)
	if p.stored = err == nil; p.stored && json.Unmarshal(r.Value, &was) == nil && was.Version == positionVersion && was.Target == target {
		c.Say("Continuing where the last command was interrupted.")
		p.from = was.Shards
		copy(p.row.Shards, was.Shards)
	}
	return p
}

// track makes a pass continue from the position, and advance it.
func (p *position) track(ctx context.Context, pass *store.ResealPass) {
	reseal := pass.Reseal
	note := sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.changed = true
	})
	pass.From = p.from
	pass.Reached = func(shard ashlar.ShardID, at []byte) { p.reach(ctx, shard, at) }
	pass.Reseal = func(k *store.SealedKey) (bool, error) {
		changed, err := reseal(k)
		if changed {
			note()
		}
		return changed, err
	}
}

func (p *position) reach(ctx context.Context, shard ashlar.ShardID, at []byte) {
	var value []byte
	p.mu.Lock()
	p.row.Shards[shard] = slices.Clone(at)
	if p.changed && time.Since(p.saved) >= saveEvery {
		value, _ = json.Marshal(p.row) // it has only bytes and numbers
		p.saved, p.stored = time.Now(), true
	}
	p.mu.Unlock()
	if value != nil {
		p.commit(ctx, &meta.Txn{Puts: []meta.Put{{Key: positionKey, Value: value}}})
	}
}

// remove is for when the pass has ended.
func (p *position) remove(ctx context.Context) {
	if p.stored {
		p.commit(ctx, &meta.Txn{Deletes: [][]byte{positionKey}})
	}
}

func (p *position) commit(ctx context.Context, txn *meta.Txn) {
	ctx, cancel := context.WithTimeout(ctx, saveEvery)
	defer cancel()
	txn.ID = ashlar.RequestID(ashlar.NewID())
	_ = p.rows.Commit(ctx, 0, txn) // see position
}
