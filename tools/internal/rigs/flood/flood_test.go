//go:build integration

package flood

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"ashlar"
	"ashlar/s3gw/s3client"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

var (
	duration      = flag.Duration("flood.duration", 0, "run the campaign, with each flood for this long after it has reached the server")
	memoryPercent = flag.Int64("flood.memory-percent", 100, "the services' memory, in percent of the sizing page's")
)

// slowdownMax bounds the quiet account's 99th percentile under a flood, to that on the idle store.
const slowdownMax = 10

func TestMain(m *testing.M) {
	if text := os.Getenv(orderVariable); text != "" {
		if err := runFlooder(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	clustertest.Main(m, "TestFlood")
}

func isCampaign() bool { return *duration > 0 }

func scaled[T any](campaign, sample T) T {
	if isCampaign() {
		return campaign
	}
	return sample
}

// call sends a request once, and returns the body of a successful response.
func call(ctx context.Context, c *s3client.Client, call s3client.Call) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, clustertest.RequestBound)
	defer cancel()
	resp, err := c.Open(ctx, call)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil, s3client.ErrorOf(resp)
	}
	return io.ReadAll(resp.Body)
}

// fill creates the buckets and objects that the floods use.
func (s server) fill(t *testing.T) {
	send := func(account string, calls ...s3client.Call) {
		c := s.client(account)
		defer c.HTTP.CloseIdleConnections()
		for _, one := range calls {
			devtest.Eventually(t, time.Minute, func() error { _, err := call(t.Context(), c, one); return err })
		}
	}
	put := func(bucket, key string, size int) s3client.Call {
		return s3client.Call{Method: "PUT", Bucket: bucket, Key: key, Body: clustertest.Content(1, key, 1, size)}
	}
	send(quiet, put(quiet, "", 0), put(quiet, "small", 4*ashlar.KiB))
	send(noisy, put(noisy, "", 0), put(guarded, "", 0), put(public, "", 0),
		put(noisy, "small", 4*ashlar.KiB), put(noisy, "large", scaled(64, 4)*ashlar.MiB), bulkOf(noisy, scaled(1000, 100)),
		document("PUT", guarded, "policy", costliestPolicy()),
		document("PUT", public, "publicAccessBlock", "<PublicAccessBlockConfiguration/>"),
		document("PUT", public, "policy", `{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::`+public+`/*"}}`))
}

// experience is what the quiet account has seen.
type experience struct {
	took     []time.Duration // sorted
	failures []error
}

func (e experience) percentile(p int) time.Duration { return e.took[(len(e.took)*p+99)/100-1] }

// beQuiet writes small objects and reads them back until done says so. Every tenth write opens a connection.
func (s server) beQuiet(ctx context.Context, done func() bool) (e experience) {
	c := s.client(quiet)
	defer c.HTTP.CloseIdleConnections()
	for i := 0; i == 0 || !done(); i++ {
		if i%10 == 0 {
			c.HTTP.CloseIdleConnections()
		}
		key := fmt.Sprint(i % 100)
		content := clustertest.Content(1, key, i, 4*ashlar.KiB)
		for _, one := range []s3client.Call{{Method: "PUT", Bucket: quiet, Key: key, Body: content}, {Method: "GET", Bucket: quiet, Key: key}} {
			began := time.Now()
			got, err := call(ctx, c, one)
			e.took = append(e.took, time.Since(began))
			if err == nil && one.Method == "GET" && !bytes.Equal(got, content) {
				err = fmt.Errorf("GET %s returned other bytes", key)
			}
			if err != nil {
				e.failures = append(e.failures, err)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	slices.Sort(e.took)
	return e
}

// afterwards returns a function that is true once d has passed since a channel was closed, or after two minutes.
func afterwards(closed <-chan struct{}, d time.Duration) func() bool {
	end := time.Now().Add(2 * time.Minute)
	return func() bool {
		select {
		case <-closed:
			end, closed = time.Now().Add(d), nil
		default:
		}
		return !time.Now().Before(end)
	}
}

// flood runs one kind, and checks everything but the timing.
func (s server) flood(t *testing.T, number int, k kind) (experience, damage, map[string]int) {
	endWatch := s.watch(t)
	arrived, endFlood := startFlood(t, order{target: s.target, Kind: number, Clients: scaled(k.clients, min(k.clients/25, 16))})
	e := s.beQuiet(t.Context(), afterwards(arrived, cmp.Or(*duration, 100*time.Millisecond)))
	outcomes := endFlood()
	if isCampaign() {
		time.Sleep(time.Second) // for the requests that are cut off
	}
	d := endWatch()
	if outcomes[k.want] == 0 {
		t.Errorf("the flood never had the outcome %s, only %v", k.want, outcomes)
	}
	if denied := strconv.Itoa(http.StatusForbidden); k.want != denied && outcomes[denied] > 0 {
		t.Errorf("the flood was denied: %v", outcomes)
	}
	if d.killed+d.down > 0 {
		t.Errorf("%d services were killed, and %d hosts marked down; the peaks were %v bytes", d.killed, d.down, d.peakBytes)
	}
	if len(e.failures) > 0 {
		t.Errorf("%d of the quiet account's %d requests failed, the first with: %v", len(e.failures), len(e.took), e.failures[0])
	}
	return e, d, outcomes
}

// TestFlood prints a row for each flood, and then the worst of all. -run TestFlood/NAME selects floods.
func TestFlood(t *testing.T) {
	s := startServer(t)
	s.fill(t)
	idleUntil := time.Now().Add(2 * *duration)
	idle := s.beQuiet(t.Context(), func() bool { return time.Now().After(idleUntil) })
	if len(idle.failures) > 0 {
		t.Fatal(idle.failures)
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "flood\tgateway MiB\tdaemon MiB\tquiet requests\tfailed\tmedian ms\tp99 ms\tlongest ms\tp99 to idle\tthe flood's outcomes")
	row := func(name string, e experience, d damage, outcomes map[string]int) (slowdown float64) {
		slowdown = e.percentile(99).Seconds() / idle.percentile(99).Seconds()
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%.1f\t%.1f\t%.1f\t%.1f\t%s\n", name, d.peakBytes["gateway"]/ashlar.MiB, d.peakBytes["daemon"]/ashlar.MiB,
			len(e.took), len(e.failures), 1000*e.percentile(50).Seconds(), 1000*e.percentile(99).Seconds(), 1000*e.percentile(100).Seconds(),
			slowdown, strings.TrimPrefix(fmt.Sprint(outcomes), "map"))
		return slowdown
	}
	row("none", idle, damage{}, nil)
	var killed, down, requests, failed int
	var worst float64
	for number, k := range kinds() {
		t.Run(k.name, func(t *testing.T) {
			e, d, outcomes := s.flood(t, number, k)
			slowdown := row(k.name, e, d, outcomes)
			killed, down, requests, failed, worst = killed+d.killed, down+d.down, requests+len(e.took), failed+len(e.failures), max(worst, slowdown)
			if isCampaign() && slowdown > slowdownMax {
				t.Errorf("the quiet account's 99th percentile is %.1f times that on the idle store, want at most %d", slowdown, slowdownMax)
			}
		})
	}
	fmt.Fprintf(table, "\nservices killed, hosts marked down\t%d, %d\n", killed, down)
	fmt.Fprintf(table, "the quiet account's requests that failed\t%d of %d\n", failed, requests)
	fmt.Fprintf(table, "its worst 99th percentile, to that on the idle store\t%.1f\n", worst)
	if isCampaign() {
		t.Run("losses", func(t *testing.T) { s.measureLosses(t, table) })
	}
	t.Run("clients under a limit", func(t *testing.T) { s.copyUnderLimits(t, table) })
	table.Flush()
	t.Log("\n" + text.String())
}
