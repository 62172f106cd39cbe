package keytxn

import (
	"context"
	"sync"
	"time"
)

// lineWaitMax also empties a line whose shard does not respond.
const lineWaitMax = 10 * time.Second

// lines lets the writers of one key go one at a time, once they keep losing against each other. Otherwise
// hundreds would repeat their rounds for each one that succeeds.
type lines struct {
	mu  sync.Mutex
	all map[string]*line // by the key of the row
}

type line struct {
	turn    chan struct{}
	writers int // under the lock of lines
}

// join waits for the caller's turn, which lasts until leave is called. Leave may be repeated, and is never nil.
func (ls *lines) join(ctx context.Context, key string) (leave func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, lineWaitMax)
	defer cancel()
	l := ls.count(key, 1)
	select {
	case l.turn <- struct{}{}:
		return sync.OnceFunc(func() { <-l.turn; ls.count(key, -1) }), nil
	case <-ctx.Done():
		ls.count(key, -1)
		return func() {}, ctx.Err()
	}
}

func (ls *lines) count(key string, writers int) *line {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.all == nil {
		ls.all = map[string]*line{}
	}
	l := ls.all[key]
	if l == nil {
		l = &line{turn: make(chan struct{}, 1)}
		ls.all[key] = l
	}
	l.writers += writers
	if l.writers == 0 {
		delete(ls.all, key)
	}
	return l
}
