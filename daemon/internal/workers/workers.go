// Package workers runs short calls on goroutines whose stacks have grown already.
//
// A new goroutine copies its stack several times on the way to a disk or a socket, which is a
// noticeable part of a small request. A Pool keeps the goroutines of finished calls for the next
// ones. It sets no limit and has no queue: if none is idle, a call gets a new goroutine, so calls
// may wait for each other.
package workers

import (
	"context"
	"sync/atomic"
)

// idleMax is the number of goroutines that a pool keeps.
const idleMax = 128

// Pool is safe for concurrent use.
type Pool struct {
	ended <-chan struct{}
	work  chan func() // to an idle worker; never closed
	idle  atomic.Int32
}

// New returns a pool that keeps idle goroutines until ctx ends. It runs calls afterwards too.
func New(ctx context.Context) *Pool { return &Pool{ended: ctx.Done(), work: make(chan func())} }

// Go is the go statement.
func (p *Pool) Go(call func()) {
	select {
	case p.work <- call:
	default:
		go p.worker(call)
	}
}

func (p *Pool) worker(call func()) {
	for ; call != nil; call = p.next() {
		call()
	}
}

func (p *Pool) next() func() {
	defer p.idle.Add(-1)
	if p.idle.Add(1) > idleMax {
		return nil
	}
	select {
	case call := <-p.work:
		return call
	case <-p.ended:
		return nil
	}
}
