package hostmem

import (
	"testing"
	"testing/fstest"

	"ashlar"
)

func TestBuffersFollowMemoryAndDisks(t *testing.T) {
	const large, small = "MemFree: 1 kB\nMemTotal:  268435456 kB\n", "MemTotal: 4194304 kB\n"
	for name, c := range map[string]struct {
		files map[string]string
		disks int
		mib   int64
	}{
		"unknown memory": {nil, 12, 512},
		"one disk":       {map[string]string{"proc/meminfo": large}, 1, 512},
		"twelve disks":   {map[string]string{"proc/meminfo": large}, 12, 3072},
		"upper bound":    {map[string]string{"proc/meminfo": large}, 106, 16384},
		"little RAM":     {map[string]string{"proc/meminfo": small}, 12, 1024},
		"limit of a parent group": {map[string]string{
			"proc/meminfo": large, "proc/self/cgroup": "0::/a/b\n",
			"sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.high": "8589934592\n",
		}, 12, 2048},
		"version 1, in a container": {map[string]string{
			"proc/meminfo": large, "proc/self/cgroup": "5:cpu:/x\n4:memory:/docker/1\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "536870912\n",
		}, 12, 256},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := Buffers(root, c.disks, 512*ashlar.MiB); got != c.mib*ashlar.MiB {
			t.Errorf("%s: %d MiB, want %d", name, got/ashlar.MiB, c.mib)
		}
	}
}

func TestGatewayBuffersFollowMemory(t *testing.T) {
	for meminfo, mib := range map[string]int64{"": 512, "MemTotal: 268435456 kB\n": 512, "MemTotal: 1048576 kB\n": 128} {
		if got := Gateway(fstest.MapFS{"proc/meminfo": {Data: []byte(meminfo)}}); got != mib*ashlar.MiB {
			t.Errorf("%q: %d MiB, want %d", meminfo, got/ashlar.MiB, mib)
		}
	}
}

func TestCallsFollowTheControlGroup(t *testing.T) {
	for limit, mib := range map[string]int64{"max": 1024, "2147483648": 256, "536870912": 64} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte(limit)}}
		if got := Calls(root); got != mib*ashlar.MiB {
			t.Errorf("a limit of %s gives %d MiB, want %d", limit, got/ashlar.MiB, mib)
		}
	}
}

func TestHeapLeavesTheBuffersTheirMemory(t *testing.T) {
	for limit, mib := range map[string]int64{"max": 0, "9223372036854771712": 0, "4294967296": 2150, "1073741824": 409, "536870912": 170} {
		root := fstest.MapFS{
			"proc/meminfo": {Data: []byte("MemTotal: 268435456 kB\n")}, "proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte(limit)},
		}
		if got, limited := Heap(root, Buffers(root, 1, 512*ashlar.MiB)+2*Gateway(root)); got/ashlar.MiB != mib || limited != (mib > 0) {
			t.Errorf("a limit of %s leaves %d MiB (%v), want %d", limit, got/ashlar.MiB, limited, mib)
		}
	}
}
