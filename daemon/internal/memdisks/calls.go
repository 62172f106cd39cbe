package memdisks

import (
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/segment"
)

// Op is the kind of a call.
type Op string

// The kinds of calls.
const (
	Dial     Op = "dial"
	Has      Op = "has"
	List     Op = "list"
	Read     Op = "read"
	Describe Op = "describe"
	Append   Op = "append"
	Delete   Op = "delete"
)

// Call names a call in a way that does not depend on the order of calls to other disks or pieces.
type Call struct {
	Op     Op
	Disk   int
	Key    segment.Key // zero for Dial, Has and List
	Bytes  int         // of a Read
	Repeat int         // how many equal calls came before
}

// ErrInjected is the error of a call that Fail or FailAll has chosen.
var ErrInjected = ashlar.E("memdisks", "", ashlar.Unavailable, errors.New("injected failure"))

// Intercept runs a function before each call, which fails if that does. Nil removes it. It also
// forgets the calls so far.
func (c *Cluster) Intercept(before func(context.Context, Call) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intercept, c.calls, c.contexts, c.repeats = before, nil, nil, map[Call]int{}
}

// Fail intercepts one call.
func (c *Cluster) Fail(failing Call) {
	c.Intercept(func(_ context.Context, call Call) error {
		if call == failing {
			return ErrInjected
		}
		return nil
	})
}

// FailAll intercepts the calls of one kind to one disk.
func (c *Cluster) FailAll(op Op, disk int) {
	c.Intercept(func(_ context.Context, call Call) error {
		if call.Op == op && call.Disk == disk {
			return ErrInjected
		}
		return nil
	})
}

// Calls returns the calls of some kinds, or all calls.
func (c *Cluster) Calls(ops ...Op) []Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.calls), func(call Call) bool { return len(ops) > 0 && !slices.Contains(ops, call.Op) })
}

// Leaked returns the calls whose deadline is still running. Once an operation has returned, each of
// them is a timer that nobody has stopped.
func (c *Cluster) Leaked() (calls []Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, ctx := range c.contexts {
		if _, limited := ctx.Deadline(); limited && ctx.Err() == nil {
			calls = append(calls, c.calls[i])
		}
	}
	return calls
}

func (c *Cluster) enter(ctx context.Context, first Call) error {
	c.mu.Lock()
	call, before := first, c.intercept
	call.Repeat = c.repeats[first]
	c.repeats[first]++
	c.calls, c.contexts = append(c.calls, call), append(c.contexts, ctx)
	c.mu.Unlock()
	if before == nil {
		return nil
	}
	return before(ctx, call)
}
