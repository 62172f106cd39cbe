//go:build integration

package cost

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/audit"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/gateway/auditing"
	"ashlar/tools/internal/rigs/clustertest"
)

var auditCostTime = flag.Duration("auditcost.time", 0, "how long TestAuditCost measures; it then fails unless recording adds at most 5 %")

// auditJobWait outlasts the turn of the audit job that a stored batch causes, a quarter of a second later.
const auditJobWait = 280 * time.Millisecond

// TestAuditCost prints, with -v, what recording adds to a GET, and checks that each was recorded.
// CPU is that of the entire cluster without the client. Two buckets take short turns, and exchange
// their roles at half time. A round fills about one batch, and ends when the job has dealt with it.
func TestAuditCost(t *testing.T) {
	keys, turns := 128, 50
	if *auditCostTime == 0 {
		t.Parallel()
		keys, turns = 64, 2
	}
	c, _ := startFeedCost(t)
	set := func(params url.Values) {
		devtest.Eventually(t, clustertest.RequestBound, func() error {
			_, err := auditing.Ask(t.Context(), c.client, http.MethodPost, params)
			return err
		})
	}
	set(url.Values{"bucket": {"audit-log"}, "days": {"1"}})
	buckets := []string{"one", "two"}
	for _, bucket := range buckets {
		c.must(c.client.Do(t.Context(), http.MethodPut, bucket, nil))
		c.send(c.signPuts(bucket, 0, keys, 4*ashlar.KiB))
	}
	turn := c.getTurns()
	settle := func() time.Duration {
		_, cpu := c.measure(func() {
			storesBatch := audit.Query{Requests: true, Since: time.Now().Add(time.Hour)}
			c.must(auditing.Printer{Out: io.Discard, Err: t.Output()}.Print(t.Context(), c.client, storesBatch))
			time.Sleep(auditJobWait)
		})
		return cpu
	}
	micros := func(cpu time.Duration) float64 { return cpu.Seconds() * 1e6 / float64(keys*turns) }
	random := seedtest.Rand(t)
	var rounds [][2]float64 // not recorded, recorded
	for range buckets {
		var requests [2][][]byte
		for side, state := range []string{"off", "on"} {
			set(url.Values{"of": {buckets[side]}, "requests": {state}})
			requests[side] = c.sign(http.MethodGet, buckets[side], 0, keys, 0)
			turn(requests[side]) // warms up
		}
		settle()
		for end, more := time.Now().Add(*auditCostTime/2), true; more; more = time.Now().Before(end) {
			var round [2]float64
			turn(requests[0]) // the first after a pause costs more
			for range turns {
				for _, side := range random.Perm(2) { // periodic work must not keep falling on one side
					round[side] += micros(turn(requests[side]))
				}
			}
			round[1] += micros(settle())
			round[1] -= micros(settle()) // what reading the log and waiting cost without a batch
			rounds = append(rounds, round)
		}
		slices.Reverse(buckets)
	}
	var report auditing.Report
	devtest.Eventually(t, clustertest.HealBound, func() error {
		report = auditing.Report{}
		c.must(report.Cluster(t.Context(), c.client, 0))
		if want := int64(keys * (len(buckets) + turns*len(rounds))); !report.Intact || report.Requests != want {
			return fmt.Errorf("%d of %d requests are recorded: %v", report.Requests, want, report.Problems)
		}
		return nil
	})
	if *auditCostTime == 0 {
		return
	}
	off, on := meansOf(rounds)
	low, high := ratioInterval(random, rounds)
	t.Logf("CPU of a GET of 4 KiB, means of %d rounds: not recorded %.2f µs, recorded %.2f µs; ratio %.3f (95 %% interval %.3f to %.3f); %d requests, %d chained records in %d objects",
		len(rounds), off, on, on/off, low, high, report.Requests, report.Records, report.Anchors)
	if high > 1.05 || len(rounds) < 15 { // with fewer, the interval is too narrow
		t.Error("want 15 rounds or more, and an interval below 1.05; if it is wide, measure for longer on an idle machine")
	}
}

// getTurns returns a function that sends requests, 64 at a time, and returns the cluster's CPU time.
func (c *feedCost) getTurns() func(requests [][]byte) time.Duration {
	conns, readers := make([]net.Conn, 64), make([]*bufio.Reader, 64)
	for i := range conns {
		conn, err := net.Dial("tcp", strings.TrimPrefix(c.client.Endpoint, "http://"))
		c.must(err)
		c.Cleanup(func() { conn.Close() })
		conns[i], readers[i] = conn, bufio.NewReaderSize(conn, 16<<10)
	}
	otherThreads := func() time.Duration {
		var process, thread unix.Timespec
		c.must(unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &thread))
		c.must(unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &process))
		return time.Duration(process.Nano() - thread.Nano())
	}
	return func(requests [][]byte) time.Duration {
		runtime.LockOSThread() // so that the client's CPU is known
		defer runtime.UnlockOSThread()
		for _, conn := range conns {
			c.must(conn.SetDeadline(time.Now().Add(clustertest.RequestBound)))
		}
		before := otherThreads()
		for wave := range slices.Chunk(requests, len(conns)) {
			for i, request := range wave {
				if _, err := conns[i].Write(request); err != nil {
					c.Fatal(err)
				}
			}
			for i := range wave {
				resp, err := http.ReadResponse(readers[i], nil)
				if err != nil || resp.StatusCode != http.StatusOK || resp.Body.Close() != nil { // Close reads the body
					c.Fatal(resp, err)
				}
			}
		}
		time.Sleep(time.Millisecond) // a request is recorded after its response
		return otherThreads() - before
	}
}

// meansOf takes no medians, which would leave out rare work such as archiving.
func meansOf(rounds [][2]float64) (off, on float64) {
	for _, r := range rounds {
		off, on = off+r[0], on+r[1]
	}
	return off / float64(len(rounds)), on / float64(len(rounds))
}

// ratioInterval returns the 95 % bootstrap interval of the ratio of the means.
func ratioInterval(random *rand.Rand, rounds [][2]float64) (low, high float64) {
	ratios, sample := make([]float64, 4000), slices.Clone(rounds)
	for i := range ratios {
		for j := range sample {
			sample[j] = rounds[random.IntN(len(rounds))]
		}
		off, on := meansOf(sample)
		ratios[i] = on / off
	}
	slices.Sort(ratios)
	return ratios[len(ratios)/40], ratios[len(ratios)*39/40]
}
