// Package statusbench measures how long the status of a large cluster takes.
//
// It runs a placement member with its store in a temporary directory, and asks it over loopback
// with the client of `ashlar status`. The hosts are modelled: they send real heartbeats, and
// have no disks or metadata. One disk fails halfway, so that the cluster map changes.
// `ashlar bench status` calls it.
package statusbench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/ui"
)

const (
	formMax      = 5 * time.Minute
	requestEvery = 100 * time.Millisecond
	diskBytes    = 20e12
	segmentBytes = 256 * ashlar.MiB
)

// Options are the size of the cluster and the length of the measurement.
type Options struct {
	Hosts, DisksPerHost int
	Duration            time.Duration
}

// Result is what was measured. Fields are only ever added.
type Result struct {
	Disks    int           `json:"disks"`
	Groups   int           `json:"placement_groups"`
	Requests int           `json:"requests"`
	Median   time.Duration `json:"median_ns"`
	P99      time.Duration `json:"p99_ns"`
	Max      time.Duration `json:"max_ns"`
	// OldestSeconds is the highest age of a status. Noticed is how long the failed disk took to
	// show, zero if it did not.
	OldestSeconds int64         `json:"oldest_seconds"`
	Noticed       time.Duration `json:"failure_shown_after_ns"`
}

// Render prints the result for people.
func (r Result) Render(out io.Writer) error {
	w := ui.NewTable(out)
	w.Line("DISKS\tGROUPS\tREQUESTS\tMEDIAN\tP99\tMAX\tOLDEST\tFAILURE SHOWN AFTER")
	ms := func(d time.Duration) string { return fmt.Sprintf("%.1f ms", d.Seconds()*1000) }
	noticed := "-"
	if r.Noticed > 0 {
		noticed = fmt.Sprintf("%.1f s", r.Noticed.Seconds())
	}
	w.Line("%d\t%d\t%d\t%s\t%s\t%s\t%d s\t%s", r.Disks, r.Groups, r.Requests, ms(r.Median), ms(r.P99), ms(r.Max), r.OldestSeconds, noticed)
	return w.Flush()
}

// Run forms the cluster, measures, and removes everything.
func Run(ctx context.Context, o Options) (Result, error) {
	switch {
	case o.Hosts < 3 || o.Hosts > 1000:
		return Result{}, fmt.Errorf("--host-count %d: want 3 to 1000", o.Hosts)
	case o.DisksPerHost < 4 || o.DisksPerHost > 60:
		return Result{}, fmt.Errorf("--disks-per-host %d: want 4 to 60", o.DisksPerHost)
	case o.Duration <= 0 || o.Duration > time.Hour:
		return Result{}, fmt.Errorf("--duration %v: want more than 0 and at most 1h", o.Duration)
	}
	dir, err := os.MkdirTemp("", "ashlar-bench-status-")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)
	var addrs [2]string
	for i := range addrs {
		var release func()
		if addrs[i], release, err = placement.HoldPort(); err != nil {
			return Result{}, err
		}
		defer release()
	}
	member, err := placement.Start(ctx, placement.Config{
		Name: "p1", Dir: dir, Cluster: "bench", SharePorts: true,
		Peers: map[string]string{"p1": "http://" + addrs[0]}, RPC: map[string]string{"p1": addrs[1]},
		New: placement.NewCluster{
			ExpectHosts: o.Hosts, ExpectDisks: o.Hosts * o.DisksPerHost, Shards: min((o.Hosts+2)/3, 134),
			DownAfter: placement.Duration(time.Minute), // all hosts share this machine's cores
		},
	})
	if err != nil {
		return Result{}, err
	}
	defer member.Stop()
	conn, err := grpc.NewClient(addrs[1], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(), grpc.WithUnaryInterceptor(withoutMap))
	if err != nil {
		return Result{}, err
	}
	defer conn.Close()
	clients := make([]*client.Client, o.Hosts+1)
	for i := range clients {
		cfg := client.Config{Members: addrs[1:]}
		if i > 0 {
			cfg.Dial = func(string) grpc.ClientConnInterface { return conn }
		}
		if clients[i], err = client.New(cfg); err != nil {
			return Result{}, err
		}
		defer clients[i].Close()
	}
	ctx, stop := context.WithCancelCause(ctx)
	var hosts sync.WaitGroup
	defer hosts.Wait()
	defer stop(nil)
	var failed atomic.Bool
	for i, c := range clients[1:] {
		hosts.Go(func() { stop(o.beat(ctx, c, i, &failed)) })
	}
	return o.measure(ctx, clients[0], &failed)
}

// withoutMap keeps the hosts from fetching the cluster map: real ones decode it on their own cores.
func withoutMap(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, conn, opts...)
	if r, ok := reply.(*wire.HeartbeatReply); ok {
		r.Epoch = 0
	}
	return err
}

// beat sends the heartbeats of a host whose disks are half full.
func (o Options) beat(ctx context.Context, c *client.Client, n int, failed *atomic.Bool) error {
	name := fmt.Sprint("h", n+1)
	self := client.Self{Name: name, Zone: fmt.Sprint("z", n%3+1), Boot: ashlar.BootID(ashlar.NewID()), Addr: name + ".invalid:1", RPC: name + ".invalid:2"}
	const free = uint32(int64(diskBytes) / 2 / segmentBytes)
	disks := make([]client.Disk, o.DisksPerHost)
	for i := range disks {
		disks[i] = client.Disk{
			ID: ashlar.DiskID(ashlar.NewID()), Name: fmt.Sprintf("%s/d%02d", name, i+1), CapacityBytes: diskBytes, UsedBytes: diskBytes / 2,
			FreeSegments: free, Room: health.DiskRoom{Segments: free, SegmentBytes: segmentBytes},
		}
	}
	if err := ashlar.Sleep(ctx, time.Duration(n)*2500*time.Microsecond); err != nil { // real hosts do not beat in step
		return err
	}
	return c.Heartbeat(ctx, self, time.Second, func() client.Report {
		r := client.Report{Disks: slices.Clone(disks)}
		if n == 0 && failed.Load() {
			r.Disks[0].Failed, r.Disks[0].Reason = true, "the benchmark has failed it"
		}
		return r
	})
}

func (o Options) measure(ctx context.Context, c *client.Client, failed *atomic.Bool) (r Result, _ error) {
	forming, cancel := context.WithTimeout(ctx, formMax)
	defer cancel()
	for {
		st, err := c.RecentStatus(forming)
		if err == nil && st.Formed && st.AsOf == "" && st.Disks.Up == o.Hosts*o.DisksPerHost {
			r.Disks, r.Groups = st.Disks.Up, st.Groups
			break
		}
		if ashlar.Sleep(forming, requestEvery) != nil {
			return r, fmt.Errorf("the cluster has not formed: %w", errors.Join(context.Cause(forming), err))
		}
	}
	var all []time.Duration
	var failedAt time.Time
	for began := time.Now(); len(all) == 0 || time.Since(began) < o.Duration; {
		if time.Since(began) >= o.Duration/2 && !failed.Swap(true) {
			failedAt = time.Now()
		}
		asked := time.Now()
		st, err := c.RecentStatus(ctx)
		if err != nil {
			return r, err
		}
		all, r.OldestSeconds = append(all, time.Since(asked)), max(r.OldestSeconds, st.AgeSeconds)
		if failed.Load() && r.Noticed == 0 && st.Disks.Up < r.Disks {
			r.Noticed = time.Since(failedAt)
		}
		if err := ashlar.Sleep(ctx, requestEvery); err != nil {
			return r, err
		}
	}
	slices.Sort(all)
	r.Requests, r.Median, r.P99, r.Max = len(all), all[len(all)/2], all[len(all)*99/100], all[len(all)-1]
	return r, nil
}
