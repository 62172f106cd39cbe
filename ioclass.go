package ashlar

import "context"

// IOClass says for whom a disk works. The scheduler of each disk shares its time by class.
type IOClass uint8

// The classes, most important first. The numbers travel between hosts: append only.
const (
	// IOClient is a request that a client waits for, and any I/O without a class.
	IOClient IOClass = iota
	// IOUrgentRepair rebuilds stripes that have little redundancy left, or that find no space otherwise.
	IOUrgentRepair
	// IORepair is other repair, drain and rebalancing.
	IORepair
	// IOScrub is scrub, compaction and other maintenance.
	IOScrub
)

func (c IOClass) String() string {
	return [...]string{"client", "urgent-repair", "repair", "scrub"}[min(c, IOScrub)]
}

type ioClassKey struct{}

// WithIOClass returns a context whose disk I/O has that class, on this host and on others.
//
// Like a deadline, the class belongs to the work as a whole and must reach every disk that it touches, so
// it is a context value. It only sets priority: it never decides what is durable, fenced or audited.
func WithIOClass(ctx context.Context, c IOClass) context.Context {
	return context.WithValue(ctx, ioClassKey{}, min(c, IOScrub))
}

// IOClassOf returns the class of a context, IOClient if it has none.
func IOClassOf(ctx context.Context) IOClass {
	c, _ := ctx.Value(ioClassKey{}).(IOClass)
	return c
}
