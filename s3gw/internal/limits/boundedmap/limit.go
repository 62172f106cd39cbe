package boundedmap

import (
	"runtime/debug"
	"sync"
)

// heapLimit is Go's memory limit, which is set before the first request if at all.
var heapLimit = sync.OnceValue(func() int64 { return debug.SetMemoryLimit(-1) })

// Within returns the size of a cache: usual, but at most that fraction of Go's memory limit.
func Within(usual, divisor int) int { return int(min(int64(usual), heapLimit()/int64(divisor))) }
