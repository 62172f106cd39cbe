// Package ctxleak lets a test find contexts that are never cancelled.
//
// A context with a deadline or a cancel function stays registered with its parent until it is
// cancelled. Below a parent that lives as long as the process, that is a leak of memory or timers.
// A test passes a Parent to the operation, and requires that nothing is left afterwards.
//
// Only direct children are seen: not those below context.WithValue or context.WithoutCancel.
package ctxleak

import (
	"context"
	"sync/atomic"
)

// Parent is a context that never ends. It is safe for concurrent use.
type Parent struct {
	context.Context
	never    chan struct{}
	children atomic.Int64
}

// New returns a Parent without children.
func New() *Parent { return &Parent{Context: context.Background(), never: make(chan struct{})} }

// Done is not nil, because package context would otherwise not register the children.
func (p *Parent) Done() <-chan struct{} { return p.never }

// AfterFunc is how package context registers a child. It calls stop when that is cancelled.
func (p *Parent) AfterFunc(func()) (stop func() bool) {
	p.children.Add(1)
	var stopped atomic.Bool
	return func() bool {
		if stopped.Swap(true) {
			return false
		}
		p.children.Add(-1)
		return true
	}
}

// Left returns the number of children that have not ended.
func (p *Parent) Left() int { return int(p.children.Load()) }
