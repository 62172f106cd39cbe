//go:build integration

package cost

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store/row"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/feed"
	"ashlar/tools/find"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/signed"
)

var (
	feedCostKeys   = flag.Int("feedcost.keys", 300, "keys in the bucket of TestFeedCost and TestInventoryCost, 100 or more")
	feedCostPuts   = flag.Int("feedcost.puts", 32, "PUTs of 4 KiB in a turn of TestFeedCost")
	feedCostRounds = flag.Int("feedcost.rounds", 2, "rounds of TestFeedCost, each a turn with the feed and one without")
)

// feedCostTagged is how many objects have the tag that is searched.
const feedCostTagged = 100

type feedCost struct {
	*testing.T
	client *signed.Client
	keys   int
}

// startFeedCost starts a cluster with a full bucket.
func startFeedCost(t *testing.T) (*feedCost, *s3.Client) {
	if *feedCostKeys < feedCostTagged || *feedCostPuts < 1 || *feedCostRounds < 1 {
		t.Fatalf("want -feedcost.keys of %d or more, and -feedcost.puts and -feedcost.rounds above 0", feedCostTagged)
	}
	cfg := clustertest.Config(t)
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.DiskBytes, cfg.MetadataCache = 1, 2, 1, 4*ashlar.GiB, 512*ashlar.MiB
	cfg.MissingAfter = time.Hour // else the consistency check of one turn's pieces falls into another turn
	cluster := clustertest.StartOne(t, cfg)
	endpoint := cluster.S3()
	sdk := clustertest.S3Client(t, endpoint, cfg)
	clustertest.MakeBucket(t, sdk)
	c := &feedCost{t, &signed.Client{Endpoint: endpoint, Keys: signed.Keys{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey, Region: "us-east-1"}}, *feedCostKeys}
	c.report(fmt.Sprintf("fill of %d empty objects", c.keys), func() { c.fill(clustertest.Inspect(cluster).Meta) })
	return c, sdk
}

// TestFeedCost prints, with -v, what the feed and search cost. It checks the responses, not the
// times. CPU is that of this process: the cluster of `ashlar bench keys`, and the client.
func TestFeedCost(t *testing.T) {
	t.Parallel()
	c, sdk := startFeedCost(t)
	for i := range feedCostTagged {
		_, err := sdk.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(clustertest.BucketName), Key: new(c.key(i)), Tagging: new("rare=yes")})
		c.must(err)
	}
	c.snapshotAndDelta()
	c.report(fmt.Sprintf("index of %d objects, from its start to the first answer", c.keys), func() {
		c.must(find.Set(t.Context(), c.client, clustertest.BucketName, "start"))
		c.search()
	})
	times := make([]time.Duration, 51)
	for i := range times {
		times[i], _ = c.measure(c.search)
	}
	slices.Sort(times)
	t.Logf("search of a tag that %d have: median %v, slowest of %d %v", feedCostTagged, times[len(times)/2], len(times), slices.Max(times))
	c.putsInTurns()
}

func (c *feedCost) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *feedCost) measure(work func()) (wall, cpu time.Duration) {
	used := func() time.Duration {
		var u syscall.Rusage
		c.must(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	began, before := time.Now(), used()
	work()
	return time.Since(began).Round(time.Microsecond), used() - before
}

func (c *feedCost) report(what string, work func()) {
	wall, cpu := c.measure(work)
	c.Logf("%s: %.2f s, %.2f s of CPU", what, wall.Seconds(), cpu.Seconds())
}

// key scatters the numbers over the order of keys.
func (*feedCost) key(i int) string { return fmt.Sprintf("data/%08x/%09d.bin", uint32(i)*2654435761, i) }

// fill copies the row of one empty object to the other keys, since PUTs would take most of
// the run. The bucket's counters do not know of the copies.
func (c *feedCost) fill(shards meta.Store) {
	c.send(c.signPuts(clustertest.BucketName, 0, 1, 0))
	var b row.Bucket
	r, err := shards.Get(c.Context(), 0, row.BucketKey(clustertest.BucketName))
	c.must(cmp.Or(err, row.Decode(r.Key, r.Value, &b)))
	place := func(i int) (ashlar.ShardID, []byte) {
		id := ashlar.BucketID(b.Id)
		slot := row.Slot{Bucket: id, Slot: row.SlotOf(id, c.key(i), len(b.Slots))}
		return ashlar.ShardID(b.Slots[slot.Slot]), slot.Object(c.key(i))
	}
	var o row.Object
	shard, key := place(0)
	r, err = shards.Get(c.Context(), shard, key)
	c.must(cmp.Or(err, row.Decode(r.Key, r.Value, &o)))
	for i := 1; i < c.keys; {
		puts := map[ashlar.ShardID][]meta.Put{}
		for end := min(i+4000, c.keys); i < end; i++ {
			o.ModifiedNs -= int64(time.Millisecond)
			value, err := row.Encode(&o)
			c.must(err)
			shard, key := place(i)
			puts[shard] = append(puts[shard], meta.Put{Key: key, Value: value})
		}
		for shard, puts := range puts {
			txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: puts}
			devtest.Eventually(c.T, clustertest.RequestBound, func() error { return shards.Commit(c.Context(), shard, txn) })
		}
	}
}

// snapshotAndDelta reads a snapshot, adds a hundredth to the keys, and reads these changes.
func (c *feedCost) snapshotAndDelta() {
	c.must(feed.Start(c.Context(), c.client, clustertest.BucketName, time.Hour, changes.KeepChangesDefault))
	var end changes.Line
	lines, delta := map[string]int{}, c.keys/100
	read := func() {
		c.must(feed.Read(c.Context(), c.client, clustertest.BucketName, changes.Request{From: end.Position}, c.must, func(kind string, line []byte) error {
			lines[kind]++
			if kind == changes.End {
				return json.Unmarshal(line, &end)
			}
			return nil
		}))
	}
	c.report(fmt.Sprintf("snapshot of %d objects", c.keys), read)
	c.send(c.signPuts(clustertest.BucketName, c.keys, delta, 0))
	c.report(fmt.Sprintf("delta of %d changes", delta), read)
	if lines[changes.Object] != c.keys || lines[changes.Change] != delta {
		c.Fatalf("the feed has the lines %v: want %d objects and %d changes", lines, c.keys, delta)
	}
	c.keys += delta
}

func (c *feedCost) search() {
	found := 0
	c.must(find.Search(c.Context(), c.client, clustertest.BucketName, url.Values{"tag": {"rare=yes"}}, func(l *search.Line) error {
		if l.Type == search.Object {
			found++
		}
		return nil
	}))
	if found != feedCostTagged {
		c.Fatalf("found %d objects, want %d", found, feedCostTagged)
	}
}

// putsInTurns compares two new buckets beside the full one. Switching the feed of one bucket
// would put the removal of its rows into the turns without it.
func (c *feedCost) putsInTurns() {
	buckets := []string{"feed-off", "feed-on"}
	for _, bucket := range buckets {
		c.must(c.client.Do(c.Context(), http.MethodPut, bucket, nil))
	}
	c.must(feed.Start(c.Context(), c.client, buckets[1], time.Hour, changes.KeepChangesDefault))
	puts := *feedCostPuts
	var off, on, ratios []float64
	for round := range 1 + *feedCostRounds {
		var micros [2]float64
		for _, side := range []int{round % 2, 1 - round%2} {
			requests := c.signPuts(buckets[side], round*puts, puts, 4*ashlar.KiB)
			_, cpu := c.measure(func() { c.send(requests) })
			micros[side] = cpu.Seconds() * 1e6 / float64(len(requests))
		}
		if round > 0 { // the first warms up
			off, on, ratios = append(off, micros[0]), append(on, micros[1]), append(ratios, micros[1]/micros[0])
		}
	}
	median := func(v []float64) float64 { slices.Sort(v); return (v[len(v)/2] + v[(len(v)-1)/2]) / 2 }
	c.Logf("CPU of a PUT of 4 KiB, medians of %d rounds: feed off %.0f µs, on %.0f µs; on/off %.3f (%.3f to %.3f)",
		len(ratios), median(off), median(on), median(ratios), slices.Min(ratios), slices.Max(ratios))
}

// signPuts makes the requests of a turn beforehand, so that the client's CPU does not thin out the ratio.
func (c *feedCost) signPuts(bucket string, first, n, sizeBytes int) [][]byte {
	return c.sign(http.MethodPut, bucket, first, n, sizeBytes)
}

func (c *feedCost) sign(method, bucket string, first, n, sizeBytes int) [][]byte {
	const payload = "UNSIGNED-PAYLOAD"
	requests, signer := make([][]byte, n), v4.NewSigner()
	keys := aws.Credentials{AccessKeyID: c.client.AccessKey, SecretAccessKey: c.client.SecretKey}
	for i := range requests {
		key := c.key(first + i)
		r, err := http.NewRequest(method, c.client.Endpoint+"/"+bucket+"/"+key, bytes.NewReader(clustertest.Content(1, key, 1, sizeBytes)))
		c.must(err)
		r.Header.Set("X-Amz-Content-Sha256", payload)
		c.must(signer.SignHTTP(c.Context(), keys, r, payload, "s3", c.client.Region, time.Now()))
		var text bytes.Buffer
		c.must(r.Write(&text))
		requests[i] = text.Bytes()
	}
	return requests
}

// send has up to 64 requests in flight.
func (c *feedCost) send(requests [][]byte) {
	var all errgroup.Group
	for share := range slices.Chunk(requests, (len(requests)+63)/64) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(c.client.Endpoint, "http://"))
		c.must(err)
		all.Go(func() error {
			defer conn.Close()
			in, text := bufio.NewReaderSize(conn, 16<<10), new(bytes.Buffer)
			for _, request := range share {
				_ = conn.SetDeadline(time.Now().Add(clustertest.RequestBound)) // if it fails, so does the write
				if _, err := conn.Write(request); err != nil {
					return err
				}
				resp, err := http.ReadResponse(in, nil)
				if err != nil {
					return err
				}
				text.Reset()
				if _, err := text.ReadFrom(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
					return fmt.Errorf("%s %s, %v", resp.Status, text, err)
				}
			}
			return nil
		})
	}
	c.must(all.Wait())
}
