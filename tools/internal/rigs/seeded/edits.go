package seeded

// edit replaces a text that occurs once in a file of the standard library. If old is empty, it
// adds the file.
//
// The other packages were compiled against the original, and the linker verifies that they still
// fit. So line numbers and the numbers of symbols must stay: new files come last by name, and new
// functions are generic, because those are linked by name.
type edit struct{ file, old, new string }

var edits = []edit{
	// Only select, timers and math/rand advance the generator. Maps just read it, because a
	// process also makes maps for caches that it fills only once.
	{"runtime/zseeded.go", "", `package runtime

import _ "unsafe"

//go:linkname seeded
var seeded = struct {
	linked, on bool
	mutexes    bool
	state      uint64
}{linked: true}

var seededRetake int64

//go:nosplit
func seededHere[_ int]() bool {
	gp := getg()
	return seeded.on && (gp.bubble != nil || gp != gp.m.curg)
}

//go:nosplit
func seededValue[_ int]() uint64 { // SplitMix64
	x := (seeded.state ^ seeded.state>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func seededNext[_ int]() uint64 {
	if seededHere[int]() {
		seeded.state += 0x9e3779b97f4a7c15
	}
	return rand()
}
`},
	{"runtime/rand.go", "func rand() uint64 {", "func rand() uint64 { if seededHere[int]() { return seededValue[int]() }"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "uint32(seededNext[int]() >> 32 * uint64(norder+1) >> 32)"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(seededNext[int]())"},
	{"runtime/rand.go", "func legacy_fastrand64() uint64 {\n\treturn rand()", "func legacy_fastrand64() uint64 {\n\treturn seededNext[int]()"},
	{"math/rand/v2/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.fastrand64"},
	{"math/rand/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.fastrand64"},

	// Names of temporary files must differ between processes that run the same seed.
	{"os/tempfile.go", "runtime_rand runtime.rand", "runtime_rand runtime.cheaprand64"},

	// A select starts its timers in the order of its cases, not of the addresses of their channels.
	{"runtime/select.go", "\t\t\tblockTimerChan(c)", ""},
	{"runtime/select.go", "gp.parkingOnChan.Store(true)", "for i := range scases { if c := scases[i].c; c != nil && c.timer != nil { blockTimerChan(c) } }; gp.parkingOnChan.Store(true)"},

	// The keys of the hash functions, with and without AES instructions.
	{"internal/runtime/maps/runtime_alg.go", "key[i] = bootstrapRand()", "key[i] = uint64(i+1) * 0x9e3779b97f4a7c15"},
	{"internal/runtime/maps/runtime_alg.go", "uintptr(bootstrapRand())", "uintptr(uint64(i+1) * 0x9e3779b97f4a7c15)"},

	// Only a goroutine that spins for seconds is preempted. The local and the global queue form
	// one line, so goroutines outside the bubble do not reorder those in it. A mutex does not
	// measure how long its waiters wait.
	{"runtime/proc.go", "func retake(now int64) uint32 {", "func retake(now int64) uint32 { if seeded.on && now < seededRetake+10e9 { return 0 }; seededRetake = now"},
	{"runtime/proc.go", "if !haveSysmon && next {", "if !haveSysmon || seeded.on && gp.bubble == nil {"},
	{"runtime/proc.go", "if t-h < uint32(len(pp.runq)) {", "if seeded.on && (t-h == uint32(len(pp.runq)) || !sched.runq.empty()) { lock(&sched.lock); globrunqput(gp); unlock(&sched.lock); return }; if t-h < uint32(len(pp.runq)) {"},
	{"runtime/proc.go", "if pp.schedtick%61 == 0 &&", "if !seeded.on && pp.schedtick%61 == 0 &&"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "func internal_sync_nanotime() int64 { if seeded.on { return 1 }"},

	// See SleepWithMutexes.
	{"runtime/synctest.go", "func synctestRun(f func()) {", "func synctestRun(f func()) { for w := waitReasonSyncMutexLock; w <= waitReasonSyncRWMutexLock; w++ { isIdleInSynctest[w] = seeded.mutexes }"},

	// The race detector does not shuffle the queues, so a seed repeats with it too.
	{"runtime/proc.go", "if randomizeScheduler && next &&", "if randomizeScheduler && !seeded.on && next &&"},
	{"runtime/proc.go", "if randomizeScheduler {\n\t\toff :=", "if randomizeScheduler && !seeded.on {\n\t\toff :="},
	// For speed: memory is kept for the next run, in huge pages, and few stacks have to grow.
	{"runtime/mgcscavenge.go", "if lastHeapGoal == 0 {", "if true {"},
	{"runtime/mem_linux.go", "if debug.disablethp != 0 {\n\t\tsysNoHugePageOS(v, n)", "if debug.disablethp == 0 {\n\t\tsysHugePageOS(v, n)"},
	{"runtime/stack.go", "startingStackSize = uint32(round2(int32(avg)))", "startingStackSize = 32 << 10"},
	{"runtime/stack.go", "if debug.gcshrinkstackoff > 0 {", "if true {"},
	{"runtime/proc.go", "newg = malg(stackMin)", "newg = malg(int32(startingStackSize - stackSystem))"},

	// A context cancels its children in the order of their creation, not of their addresses.
	{"context/context.go", "p.children[child] = struct{}{}", "p.children[child] = struct{}{}; numberChild[int](child)"},
	{"context/context.go", "delete(p.children, child)", "delete(p.children, child); takeNumber[int](child)"},
	{"context/context.go", "for child := range c.children {", "for _, child := range inOrder[int](c.children) {"},
	{"context/zseeded.go", "", `package context

import "sync"

var (
	numbersMu  sync.Mutex
	numbers    map[canceler]uint64
	lastNumber uint64
)

func numberChild[_ int](c canceler) {
	numbersMu.Lock()
	if numbers == nil {
		numbers = map[canceler]uint64{}
	}
	lastNumber++
	numbers[c] = lastNumber
	numbersMu.Unlock()
}

func takeNumber[_ int](c canceler) uint64 {
	numbersMu.Lock()
	n := numbers[c]
	delete(numbers, c)
	numbersMu.Unlock()
	return n
}

func inOrder[_ int](children map[canceler]struct{}) (all []canceler) {
	var ns []uint64
	for c := range children {
		all, ns = append(all, c), append(ns, takeNumber[int](c))
		for i := len(ns) - 1; i > 0 && ns[i] < ns[i-1]; i-- {
			all[i], all[i-1], ns[i], ns[i-1] = all[i-1], all[i], ns[i-1], ns[i]
		}
	}
	return all
}
`},
}
