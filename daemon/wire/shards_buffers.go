package wire

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"ashlar"
)

// gRPC clears a whole buffer for each message, and has no size between 32 KiB and 1 MiB. For the page of a
// listing, that is a tenth of the CPU time. The pool can only be replaced during initialization.
func init() {
	sizes := []int{256, 4 * ashlar.KiB}
	for size := 16 * ashlar.KiB; size <= ashlar.MiB; size *= 2 {
		sizes = append(sizes, size)
	}
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(sizes...))
}
