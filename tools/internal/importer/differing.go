package importer

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

// Files have no tags or locks to compare, so the copy of a final run has work only where the plan has
// found a difference. If that is at few keys, it needs no walk. The check finds what has changed since.

// differingMax is the number of keys above which a walk, with its bulk writes, is used.
const differingMax = 256

// differingKeys is what the plan has found in a directory.
type differingKeys struct {
	mu    sync.Mutex
	names []string
	equal int64
	// known says that names has all of them.
	known bool
}

func (d *differingKeys) note(k *key, m matched) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !m.incomplete() && len(m.extra) == 0 {
		d.equal += int64(len(m.pairs))
	} else if len(d.names) <= differingMax {
		d.names = append(d.names, k.name)
	}
}

// importDiffering replaces the walk of the first pass. It reads each differing key from both sides again.
func (b *bucket) importDiffering(ctx context.Context) error {
	b.Present.Add(b.differing.equal)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(b.opt.Parallel)
	for _, name := range b.differing.names {
		group.Go(func() error {
			k := &key{name: name}
			_, err := b.refresh(ctx, k, nil)
			if err == nil {
				err = b.importKey(ctx, k)
			}
			return b.settle(ctx, name, err)
		})
	}
	return group.Wait()
}
