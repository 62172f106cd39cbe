//go:build integration

package outage

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/gateway/auditing"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/signed"
)

var auditKills = flag.Int("audit.kills", 1, "how often TestAuditSurvivesKills kills: all processes, then the gateways, then a host and the quorum, in turns")

// Each acknowledged change has one record. Any other has one if it took effect, and else none.
func TestAuditSurvivesKills(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Smallest(t)
	cfg.Gateways, cfg.TLSInside = 2, true
	p := clustertest.StartMany(t, cfg)
	gateway := func(n int) *signed.Client {
		return &signed.Client{Endpoint: p.Gateways()[n%2], Keys: signed.Keys{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey, Region: "us-east-1"}}
	}
	eventually := func(f func() error) { t.Helper(); devtest.Eventually(t, clustertest.HealBound, f) }
	eventually(func() error {
		_, err := auditing.Ask(t.Context(), gateway(0), http.MethodPost, url.Values{"bucket": {"audit-log"}, "days": {"1"}})
		return err
	})
	user := func(ctx context.Context, n int, action, name string) (status int, err error) {
		resp, err := gateway(n).Open(ctx, signed.Call{Method: http.MethodPost, Service: "iam", Body: []byte("Action=" + action + "&UserName=" + name),
			Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}})
		if err != nil {
			return 0, err
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK { // the status is the acknowledgement
			err = fmt.Errorf("%s: %s", resp.Status, body)
		}
		return resp.StatusCode, err
	}
	statusOf := func(name string) int {
		ctx, cancel := context.WithTimeout(t.Context(), clustertest.RequestBound)
		defer cancel()
		status, _ := user(ctx, 0, "GetUser", name)
		return status
	}
	changes := []func(ctx context.Context, n int) (name string, err error){
		func(ctx context.Context, n int) (string, error) {
			_, err := user(ctx, n, "CreateUser", fmt.Sprint("u", n))
			return fmt.Sprint("u", n), err
		},
		func(ctx context.Context, n int) (string, error) {
			return fmt.Sprint("bucket-", n), gateway(n).Do(ctx, http.MethodPut, fmt.Sprint("bucket-", n), nil)
		},
		func(ctx context.Context, n int) (string, error) {
			_, err := p.Placement().SetMoveBytes(ctx, uint64(1e8+n))
			return fmt.Sprint(int(1e8) + n), err
		},
	}
	var attempts, lastErrors sync.Map
	var next atomic.Int64
	var done [3]atomic.Int64
	var clients sync.WaitGroup
	load, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	for _, kind := range []int{0, 0, 0, 0, 1, 1, 2} {
		clients.Go(func() {
			for load.Err() == nil {
				ctx, cancel := context.WithTimeout(t.Context(), clustertest.RequestBound)
				name, err := changes[kind](ctx, int(next.Add(1)))
				cancel()
				lastErrors.Store(kind, err)
				attempts.Store(name, err == nil)
				if err == nil {
					done[kind].Add(1)
				}
				if err != nil || kind == 2 {
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
	}
	for round := range *auditKills + 1 {
		for kind, more := range []int64{100, 10, 2} {
			want := done[kind].Load() + more
			eventually(func() error {
				if done[kind].Load() < want {
					last, _ := lastErrors.Load(kind)
					return fmt.Errorf("round %d lacks %d of %d changes of kind %d; the last one ended with %v", round, want-done[kind].Load(), more, kind, last)
				}
				return nil
			})
		}
		for _, name := range [][]string{append(p.HostNames(), "p1", "g1", "g2"), {"g1", "g2"}, {p.HostNames()[round/3%3], "p1"}}[round%3] {
			if round < *auditKills && !p.Kill(name) && round == 0 {
				t.Errorf("%s was not killed", name)
			}
		}
	}
	stop()
	clients.Wait()

	eventually(func() error { // the gateway may not have reached the quorum again yet
		var log bytes.Buffer
		err := auditing.Printer{Out: &log, Err: t.Output(), JSON: true}.Print(t.Context(), gateway(0), audit.Query{})
		records := map[string]int{}
		for line := range bytes.Lines(log.Bytes()) {
			var r audit.Record
			if json.Unmarshal(line, &r) == nil && r.Result == audit.OK {
				records[r.Bucket+r.Resource+r.Details["bytes"]]++
			}
		}
		for key, acknowledged := range attempts.Range {
			name := key.(string)
			if n := records[name]; n > 1 || acknowledged == true && n == 0 ||
				acknowledged == false && name[0] == 'u' && statusOf(name) != []int{http.StatusNotFound, http.StatusOK}[n] {
				return fmt.Errorf("%s (acknowledged: %v) has %d records; %v", name, acknowledged, n, err)
			}
		}
		return err
	})
	var report auditing.Report
	if err := report.Cluster(t.Context(), gateway(0), 0); err != nil || !report.Intact {
		t.Errorf("verify: %v, %v", report.Problems, err)
	}
	t.Logf("%d rounds of kills, %d attempts: %d users, %d buckets and %d commands acknowledged; %d records, %d locked objects",
		*auditKills, next.Load(), done[0].Load(), done[1].Load(), done[2].Load(), report.Records, report.Anchors)
}
