package transport

import (
	"context"

	"ashlar"
	"ashlar/internal/diskstate"
)

// effortShift is where the diskstate.Effort of a call begins in the byte that has its ashlar.IOClass. Version 6 serves
// a call that has one with full effort and the lowest priority.
const effortShift = 4

// classOf returns that byte.
func classOf(ctx context.Context) uint64 {
	return uint64(ashlar.IOClassOf(ctx)) | uint64(diskstate.EffortOf(ctx))<<effortShift
}

// withClass is the inverse of classOf.
func withClass(ctx context.Context, sent uint64) context.Context {
	if class := ashlar.IOClass(sent % (1 << effortShift)); class != ashlar.IOClient {
		ctx = ashlar.WithIOClass(ctx, class)
	}
	return diskstate.WithEffort(ctx, diskstate.Effort(sent>>effortShift))
}
