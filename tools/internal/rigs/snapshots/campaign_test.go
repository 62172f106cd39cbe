//go:build integration

package snapshots

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/segmenttest"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// sample is what runs without flags, the longest cases first.
var sample = []string{
	"1of1-running-meta+placement+config+device",
	"2of3-running-meta+placement",
	"3of3-running-index+meta+placement+config+device",
	"1of1-stopped-index+meta+placement+config",
	"1of1-running-meta+placement",
	"1of1-running-device",
	"1of1-running-index+meta+placement",
}

var (
	caseList = flag.String("snapshots.cases", strings.Join(racetest.Scaled(sample, sample[:4]), ","), "all, any:40, or a list of numbers, ranges such as 1-31, and names such as '2of3-running-*'")
	seed     = flag.Uint64("snapshots.seed", 1, "selects the servers, the devices, the changes and the objects")
	atOnce   = flag.Int("snapshots.parallel", devtest.AtOnce(5), "cases that run at once")
	program  = flag.String("snapshots.program", "", "absolute path of the ashlar binary (default: that of this tree)")
	logsDir  = flag.String("snapshots.logs", "", "directory that keeps the logs of all cases (default: a temporary one, for those that fail)")
)

// caseBytes bounds the files of a case. Most of it is the log that etcd preallocates.
const caseBytes = 600 * ashlar.MiB

func TestMain(m *testing.M) { clustertest.MainOnSmallServers(m) }

func TestRestores(t *testing.T) {
	integrationtest.Slow(t, "starts clusters")
	cases, err := selectCases(*caseList)
	if err != nil {
		t.Fatal(err)
	}
	binary := *program
	if binary == "" {
		binary = devtest.Program(t)
	}
	dir, inMemory := segmenttest.MakeMemoryDir(uint64(*atOnce) * caseBytes)
	if inMemory {
		defer os.RemoveAll(dir)
	} else {
		dir = t.TempDir()
	}

	defer debug.SetGCPercent(debug.SetGCPercent(800)) // reading the devices makes much garbage beside a small heap
	began, turns := time.Now(), make(chan struct{}, max(*atOnce, 1))
	var total totals
	var wg sync.WaitGroup
	for _, c := range cases {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			t.Run(c.String(), func(t *testing.T) {
				r := newRun(t, c, binary, filepath.Join(dir, fmt.Sprint(c.number)))
				defer r.finish(&total)
				r.play()
			})
		})
	}
	wg.Wait()
	total.print(time.Since(began))
}

// totals are the counts of a campaign.
type totals struct {
	sync.Mutex
	cases, changed, commands int
	acknowledged, lost       int
	failed                   []int
	cpu                      time.Duration // of the clusters and the commands
}

// finish ends a case, prints its line, and removes all its files but the logs that are wanted.
func (r *run) finish(total *totals) {
	r.cluster.close()
	defer os.RemoveAll(r.dir)
	result := "ok"
	if r.t.Failed() {
		result = "FAILED"
		r.t.Logf("to repeat it: go test -tags integration ./tools/internal/rigs/snapshots -run TestRestores -v -snapshots.seed %d -snapshots.cases %s", *seed, r.restoreCase)
	}
	if r.t.Failed() || *logsDir != "" {
		r.keepLogs()
	}
	fmt.Printf("%-6s %3d %-48s changes %-16s %3d writes, %2d named as lost, %3.0f s, CPU %4.1f s, remedies: %s\n",
		result, r.number, r.restoreCase, r.changes, r.model.acknowledged, r.namedLost, time.Since(r.began).Seconds(), r.cpuTime().Seconds(),
		cmp.Or(strings.Join(r.remedies, "; "), "-"))

	total.Lock()
	defer total.Unlock()
	total.cases++
	total.commands += len(r.remedies)
	total.acknowledged += r.model.acknowledged
	total.lost += r.namedLost
	total.cpu += r.cpuTime()
	if r.changes != 0 {
		total.changed++
	}
	if r.t.Failed() {
		total.failed = append(total.failed, r.number)
	}
}

func (r *run) keepLogs() {
	var err error
	if *logsDir != "" {
		err = os.MkdirAll(*logsDir, 0o700)
	}
	kept := ""
	if err == nil {
		kept, err = os.MkdirTemp(*logsDir, fmt.Sprintf("ashlar-snapshots-%d-", r.number))
	}
	if err == nil {
		err = os.CopyFS(kept, os.DirFS(r.logDir()))
	}
	if err != nil {
		r.t.Errorf("keeping the logs: %v", err)
		return
	}
	r.t.Logf("the logs are in %s; begin with %s", kept, transcriptName)
}

func (total *totals) print(took time.Duration) {
	var self syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &self) // cannot fail with these arguments
	cpu := total.cpu + time.Duration(self.Utime.Nano()+self.Stime.Nano())
	fmt.Printf("seed %d: %d cases, %d with changes, %d failed; %d acknowledged writes, %d named as lost; %d remedies; %.0f s, CPU %.1f s a case with the clients\n",
		*seed, total.cases, total.changed, len(total.failed), total.acknowledged, total.lost, total.commands, took.Seconds(), cpu.Seconds()/float64(max(total.cases, 1)))
	if len(total.failed) > 0 {
		slices.Sort(total.failed)
		fmt.Println("failed:", strings.ReplaceAll(strings.Trim(fmt.Sprint(total.failed), "[]"), " ", ","))
	}
}
