package daemon

import (
	"cmp"
	"os"

	"ashlar/daemon/internal/hostmem"
)

// How the services of this server divide the memory that they may use.

// GatewayGarbageBytes returns how much more heap garbage than usual a gateway may have.
func GatewayGarbageBytes() int64 { return hostmem.Garbage(os.DirFS("/")) }

// GatewayRequestBytes returns what the requests of a gateway may hold.
func GatewayRequestBytes() int64 { return hostmem.Requests(os.DirFS("/")) }

// GatewayBufferBytes returns the size of a gateway's two pools.
func GatewayBufferBytes() int64 { return 2 * hostmem.Gateway(os.DirFS("/")) }

// BufferBytes returns the size of the buffers of a daemon with so many disks, unless one is configured.
func BufferBytes(configured int64, disks int) int64 {
	return cmp.Or(configured, hostmem.Buffers(os.DirFS("/"), disks, BufferBytesDefault))
}

// callBytes returns what the metadata calls that a daemon serves may hold.
func callBytes() int64 { return hostmem.Calls(os.DirFS("/")) }

// HeapBytes returns the limit of Go's heap for a process with such buffers. It is false if the control
// group has no memory limit.
func HeapBytes(buffers int64) (int64, bool) { return hostmem.Heap(os.DirFS("/"), buffers) }
