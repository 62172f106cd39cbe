package store

import (
	"context"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/objectdata/rewrites"
)

// Rewriter finds the versions whose data is not stored as their class or their bucket's compression demands,
// and those that a lifecycle rule moves to another class. Package s3gw/rewrite decides when they are rewritten.
type Rewriter struct{ rewriter *rewrites.Rewriter }

// Rewriter returns one. Its methods may be called from many goroutines.
func (s *Store) Rewriter() *Rewriter {
	return &Rewriter{s.rewrites.Rewriter()}
}

// Task is the rewrite of one version, or the transitions of one key.
type Task struct {
	// At is where a scan begins that finds it again.
	At []byte
	// Class is where Extents are to go. Both are zero for a transition, and for a row that
	// could not be read.
	Class      topology.Class
	Extents    []ashlar.Extent
	Conversion Conversion
	run        func(context.Context, Admit) (Rewritten, error)
}

// Conversion is what a task compresses or decompresses. The zero value is nothing.
type Conversion struct {
	Compress bool
	// Bytes is how long that is stored now. Growth is how much decompressing it adds.
	Bytes, Growth uint64
}

// Run does what is still to be done. It changes nothing that a client can see but the class
// of a transition, and may be repeated or run twice at once.
func (t Task) Run(ctx context.Context, admit Admit) (Rewritten, error) {
	return t.run(ctx, admit)
}

// Tasks is one page of a scan.
type Tasks struct {
	List []Task
	// Next continues the scan; it is nil at the end.
	Next []byte
	// Versions and Bytes count all that Outdated has looked at, delete markers too.
	Versions, Bytes uint64
	// CustomerEncrypted counts the versions that cannot be converted, because they have SSE-C.
	CustomerEncrypted uint64
}

func tasksOf(page rewrites.Tasks) Tasks {
	out := Tasks{Next: page.Next, Versions: page.Versions, Bytes: page.Bytes, CustomerEncrypted: page.CustomerEncrypted}
	for _, t := range page.List {
		run := func(ctx context.Context, admit Admit) (Rewritten, error) {
			done, err := t.Run(ctx, rewrites.Admit(admit))
			return Rewritten(done), err
		}
		out.List = append(out.List, Task{At: t.At, Class: t.Class, Extents: t.Extents, Conversion: Conversion(t.Conversion), run: run})
	}
	return out
}

// Outdated looks at up to limit versions of a shard. From is nil, a Task's At, or the Next of a page.
func (r *Rewriter) Outdated(ctx context.Context, shard ashlar.ShardID, from []byte, limit int) (out Tasks, err error) {
	page, err := r.rewriter.Outdated(ctx, shard, from, limit)
	return tasksOf(page), err
}

// Stored returns the number of versions on a shard and their bytes, from its counters.
func (r *Rewriter) Stored(ctx context.Context, shard ashlar.ShardID) (versions, bytes uint64, err error) {
	return r.rewriter.Stored(ctx, shard)
}

// Lease takes or extends a shard's lease of that name, and reports false if another Store has
// it. A length of zero gives it back. A lease only saves work.
func (r *Rewriter) Lease(ctx context.Context, shard ashlar.ShardID, name string, length time.Duration) (bool, error) {
	return r.rewriter.Lease(ctx, shard, name, length)
}

// Admit is asked before extents are copied into a class. It may wait, or stop the rewrite with
// an error. Done is called when the copy has ended.
type Admit func(ctx context.Context, to topology.Class, extents []ashlar.Extent) (done func(), err error)

// Rewritten counts the versions that were completed, and the bytes that were switched.
type Rewritten struct{ Versions, Bytes uint64 }

// Transitions returns up to limit keys of a shard's transition queue. From is nil, a Task's At,
// or the Next of a page.
func (r *Rewriter) Transitions(ctx context.Context, shard ashlar.ShardID, from []byte, limit int) (Tasks, error) {
	page, err := r.rewriter.Transitions(ctx, shard, from, limit)
	return tasksOf(page), err
}
