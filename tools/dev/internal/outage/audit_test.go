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
	"ashlar/tools/dev/internal/clustertest"
	"ashlar/tools/internal/auditing"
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
	user := func(n int, action, name string) (status int) {
		resp, err := gateway(n).Open(t.Context(), signed.Call{Method: http.MethodPost, Service: "iam", Body: []byte("Action=" + action + "&UserName=" + name),
			Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}})
		if err != nil {
			return 0
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body) // the status is the acknowledgement
		return resp.StatusCode
	}
	changes := []func(n int) (name string, acknowledged bool){
		func(n int) (string, bool) {
			return fmt.Sprint("u", n), user(n, "CreateUser", fmt.Sprint("u", n)) == http.StatusOK
		},
		func(n int) (string, bool) {
			return fmt.Sprint("bucket-", n), gateway(n).Do(t.Context(), http.MethodPut, fmt.Sprint("bucket-", n), nil) == nil
		},
		func(n int) (string, bool) {
			_, err := p.Placement().SetMoveBytes(t.Context(), uint64(1e8+n))
			return fmt.Sprint(int(1e8) + n), err == nil
		},
	}
	var attempts sync.Map
	var next atomic.Int64
	var done [3]atomic.Int64
	var clients sync.WaitGroup
	load, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	for _, kind := range []int{0, 0, 0, 0, 1, 1, 2} {
		clients.Go(func() {
			for load.Err() == nil {
				name, ok := changes[kind](int(next.Add(1)))
				if attempts.Store(name, ok); ok {
					done[kind].Add(1)
				}
				if !ok || kind == 2 {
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
					return fmt.Errorf("changes of kind %d make no progress", kind)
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
				acknowledged == false && name[0] == 'u' && user(0, "GetUser", name) != []int{http.StatusNotFound, http.StatusOK}[n] {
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
