package cost

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/dev/internal/clustertest"
	"ashlar/tools/internal/auditing"
)

var (
	auditCostGets   = flag.Int("auditcost.gets", 256, "GETs of 4 KiB in a turn of TestAuditCost")
	auditCostRounds = flag.Int("auditcost.rounds", 1, "rounds of TestAuditCost, each a turn with recording and one without")
)

// TestAuditCost prints, with -v, what recording adds to a GET, and checks that each was recorded.
// CPU is that of the whole cluster and a minimal client. A turn ends when its records are stored and chained.
func TestAuditCost(t *testing.T) {
	t.Parallel()
	c, _ := startFeedCost(t)
	keys := min(*auditCostGets, 1000)
	c.send(c.signPuts(clustertest.BucketName, 0, keys, 4*ashlar.KiB))
	set := func(params url.Values) {
		devtest.Eventually(t, clustertest.RequestBound, func() error {
			_, err := auditing.Ask(t.Context(), c.client, http.MethodPost, params)
			return err
		})
	}
	set(url.Values{"bucket": {"audit-log"}, "days": {"1"}})
	var off, on, ratios []float64
	for round := range 1 + *auditCostRounds {
		requests := slices.Repeat(c.sign(http.MethodGet, clustertest.BucketName, 0, keys, 0), *auditCostGets/keys+1)[:*auditCostGets]
		var micros [2]float64
		for _, side := range []int{round % 2, 1 - round%2} {
			set(url.Values{"of": {clustertest.BucketName}, "requests": {[]string{"off", "on"}[side]}})
			_, cpu := c.measure(func() {
				c.send(requests)
				c.must(auditing.Printer{Out: io.Discard, Err: t.Output()}.Print(t.Context(), c.client, audit.Query{Requests: true, Since: time.Now().Add(time.Hour)}))
			})
			micros[side] = cpu.Seconds() * 1e6 / float64(len(requests))
		}
		if round > 0 { // the first warms up
			off, on, ratios = append(off, micros[0]), append(on, micros[1]), append(ratios, micros[1]/micros[0])
		}
	}
	quartile := func(v []float64, n int) float64 { slices.Sort(v); return v[len(v)*n/4] }
	t.Logf("CPU of a GET of 4 KiB, medians of %d rounds: not recorded %.1f µs, recorded %.1f µs; ratio %.3f (quartiles %.3f and %.3f)",
		len(ratios), quartile(off, 2), quartile(on, 2), quartile(ratios, 2), quartile(ratios, 1), quartile(ratios, 3))
	devtest.Eventually(t, clustertest.HealBound, func() error { // a request is recorded after its response
		var report auditing.Report
		c.must(report.Cluster(t.Context(), c.client, 0))
		if want := int64(*auditCostGets * (1 + *auditCostRounds)); !report.Intact || report.Requests != want {
			return fmt.Errorf("%d of %d requests are recorded: %v", report.Requests, want, report.Problems)
		}
		return nil
	})
}
