//go:build integration

package cost

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

var (
	hardDiskObjects = flag.Int("harddisk.objects", 1, "objects of 32 MB in TestHardDisks; from 32 on it also measures scrub and rebuild")
	hardDiskStripe  = flag.Int64("harddisk.stripe", 16, "stripe size of TestHardDisks in MiB")
	hardDiskTime    = flag.Duration("harddisk.time", 5*time.Second, "how long TestHardDisks measures latency, idle and during a scrub; 0 leaves out all background work")
)

const megabyte = 1_000_000

// hardDisks is a cluster of 15 modelled hard disks: 8+4, encrypted, without a read cache.
type hardDisks struct {
	*testing.T
	cfg     dev.Config
	cluster *dev.Cluster
	client  *s3.Client
	random  *rand.Rand
}

// newHardDisks returns a cluster whose reads do not depend on how busy the machine is: a late piece is not
// hedged, and no GET finds a piece missing that is still being stored. Package stripe counts hedges, in
// virtual time.
func newHardDisks(t *testing.T, stripeBytes, smallMax int64, opt dev.Options) *hardDisks {
	h := &hardDisks{T: t, cfg: clustertest.Config(t), random: seedtest.Rand(t)}
	c := &h.cfg
	c.Hosts, c.Disks, c.Members, c.DiskBytes, c.Profile = 1, 5, 1, 4*ashlar.GiB, ashlar.Code{K: 8, M: 4}
	c.HardDisks, c.StripeBytes, c.SmallMax = true, stripeBytes, smallMax
	c.OutAfter, c.TrashGrace = 20*time.Second, time.Second
	opt.NoHedges = true
	h.start(opt)
	clustertest.MakeBucket(t, h.client)
	if _, err := h.cluster.Ask(t.Context(), operate.BucketAck, []string{clustertest.BucketName, "all"}); err != nil {
		t.Fatal(err)
	}
	return h
}

// TestHardDisks counts the requests that the daemons issue to their disks.
func TestHardDisks(t *testing.T) {
	if !devtest.IsCampaign() {
		t.Parallel()
	}
	// The journal may read its own pieces at any time, so only the campaign has it. That needs an idle machine:
	// a client that is short of CPU counts as slow, and gets each piece in several reads.
	n := *hardDiskObjects
	h := newHardDisks(t, *hardDiskStripe*ashlar.MiB, ashlar.MiB, dev.Options{NoJournal: n < 32})
	body := clustertest.Content(1, "large", 1, 32*megabyte)
	h.count("PUT of 1 MiB", 1, 1, func(i int) error { return h.put("round", i, body[:ashlar.MiB]) })
	h.count("PUT of 32 MB", n, 4, func(i int) error { return h.put("large", i, body) })
	if got := h.atMost(1, "GET of 1 MiB", 1, 1, func(i int) error { return h.get("round", i, "") }); got.bytesRead < ashlar.MiB || got.reads < 1 {
		t.Errorf("the disks counted %+v", got)
	}
	began := time.Now()
	h.atMost(16, "GET of 32 MB, 1 client", min(n, 8), 1, func(i int) error { return h.get("large", i, "") })
	if took := time.Since(began); took < 20*time.Millisecond {
		t.Errorf("eight hard disks read 4 MB each in %v", took)
	}
	short := func(i, at int) error { return h.get("large", i%n, fmt.Sprintf("bytes=%d-%d", at, at+64*ashlar.KiB-1)) }
	for _, at := range []int{100_000, 16*ashlar.MiB - 1000, len(body) - 64*ashlar.KiB} {
		h.atMost(2, fmt.Sprint("range of 64 KiB at ", at), 1, 1, func(i int) error { return short(i, at) })
	}
	if n < 32 {
		return
	}
	h.atMost(16, "GET of 32 MB, 32 clients", n, 32, func(i int) error { return h.get("large", i%n, "") })
	h.atMost(2, "range of 64 KiB", 32, 1, func(i int) error { return short(i, h.random.IntN(len(body)-64*ashlar.KiB)) })
	h.count("PUT of 32 MB in parts of 8 MiB", 2, 1, func(i int) error { return h.putParts(i, body) })
	h.atMost(32, "GET of the same", 2, 1, func(i int) error { return h.get("parts", i, "") })
	huge := bytes.Repeat(body[:25*megabyte], 8)
	h.count("PUT of 200 MB", 1, 1, func(i int) error { return h.put("huge", i, huge) })
	h.count("GET of 200 MB", 1, 1, func(i int) error { return h.get("huge", i, "") })
	if *hardDiskTime > 0 {
		h.count("PUT of 0.5 MB", smallObjects, 8, func(i int) error { return h.put("small", i, body[:megabyte/2]) })
		h.cluster.Close()
		h.start(dev.Options{}) // latency is measured with hedges
		h.background()
	}
	h.cluster.Close()
	h = newHardDisks(t, *hardDiskStripe*ashlar.MiB, ashlar.MiB, dev.Options{})
	h.count("PUT of 32 MB", n, 4, func(i int) error { return h.put("large", i, body) })
	h.Log("with objects of 32 MB alone:")
	if got := h.rebuild("a1/d02", false); got.reads > 5 {
		t.Errorf("%.2f reads for a rebuilt MB, want 5 or fewer", got.reads)
	}
}

const smallObjects = 128 // some for each disk

func (h *hardDisks) background() {
	timed := func() { time.Sleep(*hardDiskTime) }
	h.latency("idle", timed)

	h.scrub()
	before, began := h.counts(), time.Now()
	gets := h.latency("during a scrub", timed)
	h.Logf("scrub: %.0f MB/s a disk", (h.counts().minus(before).bytesRead/megabyte-float64(gets)/2)/15/time.Since(began).Seconds())
	h.cluster.Close()
	h.cfg.ScrubPeriod = 0
	h.start(dev.Options{})

	h.rebuild("b1/d02", true)
	h.rebuild("c1/d02", false)
}

// rebuild fails a disk and measures from the first write to the last. It returns the cost of a MB.
func (h *hardDisks) rebuild(disk string, withClients bool) diskCounts {
	h.pauseScrubs()
	h.awaitRest()
	before := h.counts()
	clustertest.Apply(h, h.cluster, dev.KillDisk, disk)
	h.await("the rebuild", func(now diskCounts) bool { return now.minus(before).bytesWritten > megabyte }) // more than the journal writes
	began := time.Now()
	var ended time.Time
	if withClients {
		h.latencyUntil("during a rebuild", func() time.Time { ended = h.awaitRest(); return ended })
	} else {
		ended = h.awaitRest()
	}
	got := h.counts().minus(before)
	mb := got.bytesWritten / megabyte
	h.Logf("rebuild, with clients %v: %.0f MB at %.1f MB/s", withClients, mb, mb/ended.Sub(began).Seconds())
	if !withClients {
		h.Logf("%-32s %v", "a rebuilt MB", got.per(mb))
		moved := mb + got.bytesRead/megabyte
		h.Logf("each of 13 disks moved %.0f MB/s, and %.0f MB per busy second", moved/13/ended.Sub(began).Seconds(), moved/got.seconds())
	}
	return got.per(mb)
}

// pauseScrubs keeps the scrub that follows a rebuild out of the counts.
func (h *hardDisks) pauseScrubs() {
	disks := make([]topology.DiskNum, len(h.cluster.Placement().Map().Disks))
	for n := range disks {
		disks[n] = topology.DiskNum(n)
	}
	if _, err := h.cluster.Placement().SetScrub(h.Context(), disks, false, time.Hour); err != nil {
		h.Fatal(err)
	}
}

func (h *hardDisks) await(what string, done func(diskCounts) bool) {
	devtest.Eventually(h, 2*time.Minute, func() error {
		if !done(h.counts()) {
			time.Sleep(50 * time.Millisecond)
			return fmt.Errorf("still waiting for %s", what)
		}
		return nil
	})
}

// awaitRest waits until nothing was written for two seconds, and returns when the last write was seen.
func (h *hardDisks) awaitRest() time.Time {
	last, at := h.counts().writes, time.Now()
	for time.Since(at) < 2*time.Second {
		time.Sleep(100 * time.Millisecond)
		if now := h.counts().writes; now != last {
			last, at = now, time.Now()
		}
	}
	return at
}

func (h *hardDisks) latency(when string, during func()) int {
	return h.latencyUntil(when, func() time.Time { during(); return time.Now() })
}

// latencyUntil starts 200 GETs of 0.5 MB a second, at random times, and reports on those that
// began before the time that during returns.
func (h *hardDisks) latencyUntil(when string, during func() time.Time) int {
	ctx, stop := context.WithCancel(h.Context())
	var wg sync.WaitGroup
	var all map[time.Time]time.Duration
	wg.Go(func() {
		all = h.timeRequests(ctx, 200, func() error { return h.get("small", h.random.IntN(smallObjects), "") })
	})
	end := during()
	stop()
	wg.Wait()
	var took []time.Duration
	for began, d := range all {
		if began.Before(end) {
			took = append(took, d.Round(100*time.Microsecond))
		}
	}
	slices.Sort(took)
	if len(took) > 0 {
		h.Logf("%d GETs of 0.5 MB %s: p50 %v, p99 %v", len(took), when, took[len(took)/2], took[len(took)*99/100])
	}
	return len(took)
}

// timeRequests starts requests at random times until ctx ends, and returns how long each took, by its start.
func (h *hardDisks) timeRequests(ctx context.Context, perSecond float64, request func() error) map[time.Time]time.Duration {
	var wg sync.WaitGroup
	defer wg.Wait()
	var mu sync.Mutex
	all := map[time.Time]time.Duration{}
	inFlight := make(chan struct{}, 32) // reached only on a machine that cannot keep up
	for next := time.Now(); ctx.Err() == nil; time.Sleep(time.Until(next)) {
		next = next.Add(time.Duration(h.random.ExpFloat64() / perSecond * float64(time.Second)))
		inFlight <- struct{}{}
		wg.Go(func() {
			defer func() { <-inFlight }()
			began := time.Now()
			if err := request(); err != nil {
				h.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			all[began] = time.Since(began)
		})
	}
	return all
}

// start waits for all disks, because a cluster serves without those that are slow to open.
func (h *hardDisks) start(opt dev.Options) {
	h.cluster = clustertest.StartOneWith(h, h.cfg, opt)
	h.client = clustertest.S3Client(h, h.cluster.S3(), h.cfg)
	devtest.Eventually(h, 2*time.Minute, func() error {
		m, live := h.cluster.Placement().Map(), 0
		for n := range m.Disks {
			if m.Live(topology.DiskNum(n)) {
				live++
			}
		}
		if live < 15 {
			return fmt.Errorf("%d of 15 disks are online", live)
		}
		return nil
	})
}

func (h *hardDisks) put(prefix string, i int, body []byte) error {
	return clustertest.Put(h.Context(), h.client, clustertest.Object{Key: fmt.Sprint(prefix, "/", i), Body: body})
}

func (h *hardDisks) putParts(i int, body []byte) error {
	bucket, key := aws.String(clustertest.BucketName), aws.String(fmt.Sprint("parts/", i))
	upload, err := h.client.CreateMultipartUpload(h.Context(), &s3.CreateMultipartUploadInput{Bucket: bucket, Key: key})
	if err != nil {
		return err
	}
	var parts []types.CompletedPart
	for part := range slices.Chunk(body, 8*ashlar.MiB) {
		number := aws.Int32(int32(len(parts) + 1))
		out, err := h.client.UploadPart(h.Context(), &s3.UploadPartInput{Bucket: bucket, Key: key, UploadId: upload.UploadId, PartNumber: number, Body: bytes.NewReader(part)})
		if err != nil {
			return err
		}
		parts = append(parts, types.CompletedPart{PartNumber: number, ETag: out.ETag})
	}
	_, err = h.client.CompleteMultipartUpload(h.Context(), &s3.CompleteMultipartUploadInput{
		Bucket: bucket, Key: key, UploadId: upload.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts},
	})
	return err
}

func (h *hardDisks) get(prefix string, i int, byteRange string) error {
	in := &s3.GetObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String(fmt.Sprint(prefix, "/", i))}
	if byteRange != "" {
		in.Range = &byteRange
	}
	out, err := h.client.GetObject(h.Context(), in)
	if err != nil {
		return err
	}
	defer out.Body.Close()
	_, err = io.Copy(io.Discard, out.Body)
	return err
}

// count runs n operations and reports what each cost the disks.
func (h *hardDisks) count(what string, n, clients int, do func(i int) error) diskCounts {
	before := h.steadyCounts()
	var all errgroup.Group
	all.SetLimit(clients)
	for i := range n {
		all.Go(func() error { return do(i) })
	}
	if err := all.Wait(); err != nil {
		h.Fatalf("%s: %v", what, err)
	}
	time.Sleep(200 * time.Millisecond) // a needless read may end after the response
	got := h.steadyCounts().minus(before).per(float64(n))
	h.Logf("%-32s %v", what, got)
	return got
}

// atMost is count for reads that have a limit.
func (h *hardDisks) atMost(reads float64, what string, n, clients int, do func(i int) error) diskCounts {
	got := h.count(what, n, clients, do)
	if got.reads > reads {
		h.Errorf("%s: %.2f reads, want %v or fewer", what, got.reads, reads)
	}
	return got
}

type diskCounts struct{ reads, writes, seeks, flushes, bytesRead, bytesWritten, used float64 }

func (c diskCounts) minus(b diskCounts) diskCounts {
	return diskCounts{c.reads - b.reads, c.writes - b.writes, c.seeks - b.seeks, c.flushes - b.flushes, c.bytesRead - b.bytesRead, c.bytesWritten - b.bytesWritten, c.used - b.used}
}

func (c diskCounts) per(n float64) diskCounts {
	return diskCounts{c.reads / n, c.writes / n, c.seeks / n, c.flushes / n, c.bytesRead / n, c.bytesWritten / n, c.used / n}
}

// seconds is the time of disks that others use too, so that each read and each flush costs a seek.
func (c diskCounts) seconds() float64 {
	return (c.reads+c.flushes)*0.008 + (c.bytesRead+c.bytesWritten)/(200*megabyte)
}

func (c diskCounts) String() string {
	return fmt.Sprintf("%6.2f reads %6.2f writes %6.2f seeks %6.2f flushes %7.2f MB read %7.1f ms of busy disks",
		c.reads, c.writes, c.seeks, c.flushes, c.bytesRead/megabyte, c.seconds()*1000)
}

// counts sums the metrics of all disks, without the periodic reads of their labels.
func (h *hardDisks) counts() diskCounts { return h.countsOf("") }

// steadyCounts is counts while no client reads. A scrape is no snapshot, and may have the read of a label in
// only one of its two metrics. So two in a row must agree.
func (h *hardDisks) steadyCounts() diskCounts {
	last := h.counts()
	for range 100 {
		now := h.counts()
		if now.reads == last.reads {
			return now
		}
		last = now
	}
	h.Fatal("the disks are read without a client")
	return last
}

// countsOf is counts for one disk, or for all if it has no name.
func (h *hardDisks) countsOf(disk string) (c diskCounts) {
	req, err := http.NewRequestWithContext(h.Context(), http.MethodGet, h.cluster.Admin()+"/metrics", nil)
	if err != nil {
		h.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+h.cfg.SecretKey)
	req.Header.Set("Accept-Encoding", "identity") // less CPU time
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		h.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		h.Fatal(err)
	}
	var labelReads float64
	sums := map[string]*float64{
		"ashlar_disk_label_reads_total ": &labelReads, "ashlar_disk_used_bytes ": &c.used,
		"ashlar_disk_io_seconds_count read": &c.reads, "ashlar_disk_io_seconds_count write": &c.writes, "ashlar_disk_io_seconds_count flush": &c.flushes,
		"ashlar_disk_seeks_total ": &c.seeks, "ashlar_disk_io_bytes_total read": &c.bytesRead, "ashlar_disk_io_bytes_total write": &c.bytesWritten,
	}
	for line := range strings.Lines(string(text)) {
		name, rest, _ := strings.Cut(strings.TrimSpace(line), "{")
		labels, value, _ := strings.Cut(rest, `"} `)
		_, op, _ := strings.Cut(labels, `,op="`)
		if sum := sums[name+" "+op]; sum != nil && (disk == "" || strings.Contains(labels+`"`, `disk="`+disk+`"`)) {
			n, err := strconv.ParseFloat(value, 64)
			if err != nil {
				h.Fatal(err)
			}
			*sum += n
		}
	}
	c.reads, c.seeks, c.bytesRead = c.reads-labelReads, c.seeks-labelReads, c.bytesRead-4096*labelReads
	return c
}
