package faketest

import (
	"context"
	"math/rand/v2"
	"sync"

	"ashlar"
	"ashlar/daemon/meta"
)

// Meta is a meta.Store with faults: commit may replace a commit, pages may
// be cut short.
type Meta struct {
	meta.Store
	Mu     sync.Mutex
	commit func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn, next func() error) error
	get    func(key []byte)
	scan   func(req meta.ScanRequest)
	Rand   *rand.Rand // cuts pages short if set
}

func (h *Meta) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	h.Mu.Lock()
	hook := h.get
	h.Mu.Unlock()
	if hook != nil {
		hook(key)
	}
	return h.Store.Get(ctx, shard, key)
}

func (h *Meta) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	h.Mu.Lock()
	hook := h.commit
	h.Mu.Unlock()
	next := func() error { return h.Store.Commit(ctx, shard, txn) }
	if hook != nil {
		return hook(ctx, shard, txn, next)
	}
	return next()
}

func (h *Meta) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	h.Mu.Lock()
	if h.Rand != nil && req.Limit > 1 {
		req.Limit = 1 + h.Rand.IntN(req.Limit)
	}
	hook := h.scan
	h.Mu.Unlock()
	if hook != nil {
		hook(req)
	}
	return h.Store.Scan(ctx, shard, req)
}

func (h *Meta) OnCommit(fn func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn, next func() error) error) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.commit = fn
}

func (h *Meta) OnScan(fn func(req meta.ScanRequest)) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.scan = fn
}

func (h *Meta) OnGet(fn func(key []byte)) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.get = fn
}
