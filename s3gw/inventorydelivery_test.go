package s3gw

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/inventory"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// reporting is a bucket with an inventory whose turns the test takes, on a clock of its own.
type reporting struct {
	*gateway
	inventory.Gateway
	t         *testing.T
	feed      *store.Feed
	reporter  *inventory.Reporter
	registry  *prometheus.Registry
	now       time.Time
	log       strings.Builder
	delivered func()
}

func startReporting(t *testing.T) *reporting {
	t.Parallel()
	r := &reporting{gateway: startReal(t, "bucket"), t: t, registry: prometheus.NewRegistry(), now: time.Date(2030, 1, 2, 3, 4, 0, 0, time.UTC), delivered: func() {}}
	r.call("PUT", "/reports", "")
	for _, key := range []string{"k1", "k2", "other"} {
		r.call("PUT", "/bucket/"+key, "abc")
	}
	r.allow("bucket")
	r.call("PUT", "/bucket?inventory&id=list", inventoryDocument("reports"))
	var err error
	if r.feed, err = r.server.backend.OpenFeed(t.Context(), "bucket"); err != nil {
		t.Fatal(err)
	}
	r.reporter = r.server.inventoryReporter(&Options{Metrics: r.registry})
	r.Gateway, r.reporter.Gateway = r.reporter.Gateway, r
	r.reporter.Now, r.reporter.Log = func() time.Time { return r.now }, slog.New(slog.NewTextHandler(&r.log, nil))
	return r
}

func (r *reporting) Deliver(ctx context.Context, source *inventory.Source, v *s3.Inventory, f inventory.File) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	defer r.delivered()
	return r.Gateway.Deliver(ctx, source, v, f)
}

func (r *reporting) call(method, target, body string) string {
	r.t.Helper()
	a := r.do(r.t, testCall{method: method, target: target, body: body})
	if a.status >= 300 {
		r.t.Fatalf("%s %s: %s\n%s", method, target, a.body, &r.log)
	}
	return a.body
}

func (r *reporting) allow(source string) {
	r.call("PUT", "/reports?policy", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"Service":"s3.amazonaws.com"},
		"Action":"s3:PutObject","Resource":"arn:aws:s3:::reports/*","Condition":{"ArnLike":{"aws:SourceArn":"arn:aws:s3:::`+source+`"},
		"StringEquals":{"aws:SourceAccount":"`+testAccount+`","s3:x-amz-acl":"bucket-owner-full-control"}}}}`)
}

func (r *reporting) turn(later time.Duration, want bool) {
	r.t.Helper()
	r.now = r.now.Add(later)
	if tried, err := r.reporter.Turn(r.t.Context(), r.feed); tried != want || err != nil {
		r.t.Fatalf("at %v: tried %t, %v", r.now, tried, err)
	}
}

func (r *reporting) wantRows(folder string, want ...string) {
	r.t.Helper()
	var m struct{ Files []struct{ Key string } }
	if err := json.Unmarshal([]byte(r.call("GET", "/reports/in/bucket/list/"+folder+"/manifest.json", "")), &m); err != nil || len(m.Files) != 1 {
		r.t.Fatal(m, err)
	}
	z, err := gzip.NewReader(strings.NewReader(r.call("GET", "/reports/"+m.Files[0].Key, "")))
	if err != nil {
		r.t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if got := slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(string(text), `"`, ""))); err != nil || !slices.Equal(got, want) {
		r.t.Errorf("rows %q, %v; want %q", got, err, want)
	}
}

func (r *reporting) wantNoManifest() {
	r.t.Helper()
	if list := r.call("GET", "/reports", ""); strings.Contains(list, "manifest") || strings.Contains(list, "symlink") {
		r.t.Fatal(list)
	}
}

func TestInventoryIsDeliveredDaily(t *testing.T) {
	r := startReporting(t)
	r.turn(0, true)
	r.wantRows("2030-01-02T03-04Z", "bucket,k1,3", "bucket,k2,3")
	r.call("DELETE", "/bucket/k1", "")
	r.call("PUT", "/bucket/k3", "x")
	r.call("PUT", "/bucket?inventory&id=list", inventoryDocument("reports"))
	r.turn(20*time.Hour, false)
	for slot := range r.feed.Slots() {
		head, _ := r.feed.Head(t.Context(), slot)
		if sub, err := r.feed.Subscription(t.Context(), inventory.Reader.Name, slot); err != nil || sub.Done != head {
			t.Errorf("slot %d holds back changes before %v: %+v, %v", slot, head, sub, err)
		}
	}
	r.turn(time.Hour, true)
	r.wantRows("2030-01-03T00-04Z", "bucket,k2,3", "bucket,k3,1")
	r.call("PUT", "/bucket?inventory&id=list", strings.Replace(inventoryDocument("reports"), ">k<", ">o<", 1))
	r.turn(time.Minute, true)
	r.wantRows("2030-01-03T00-05Z", "bucket,other,3")
	r.call("PUT", "/bucket?inventory&id=list", strings.Replace(inventoryDocument("reports"), "true", "false", 1))
	r.turn(48*time.Hour, false)
	r.call("DELETE", "/bucket?inventory&id=list", "")
	if _, err := r.feed.Position(t.Context()); !errors.Is(err, store.ErrNoFeed) {
		t.Errorf("the feed without a configuration: %v", err)
	}
}

func TestInventoryNeedsThePolicyOfTheDestination(t *testing.T) {
	r := startReporting(t)
	r.call("DELETE", "/reports?policy", "")
	r.turn(0, true)
	r.allow("another")
	r.turn(time.Minute, true)
	r.turn(0, false)
	if strings.Contains(r.call("GET", "/reports", ""), "<Key>") || !strings.Contains(r.log.String(), "policy of bucket reports must allow") {
		t.Errorf("delivered, or not logged: %s", &r.log)
	}
	r.allow("bucket")
	r.turn(time.Minute, true)
	r.wantRows("2030-01-02T03-06Z", "bucket,k1,3", "bucket,k2,3")
	all, err := r.registry.Gather()
	got := ""
	for _, f := range all {
		got += fmt.Sprintln(f.GetName(), f.Metric[0].Counter.GetValue())
	}
	if err != nil || got != "ashlar_inventory_failures_total 2\nashlar_inventory_reports_total 1\nashlar_inventory_rows_total 2\n" {
		t.Error(got, err)
	}
}

func TestInventoryThatBreaksOffIsWrittenAgain(t *testing.T) {
	r := startReporting(t)
	ctx, cancel := context.WithCancel(t.Context())
	r.delivered = cancel
	if _, err := r.reporter.Turn(ctx, r.feed); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	r.wantNoManifest()
	r.turn(0, true)
	r.wantRows("2030-01-02T03-04Z", "bucket,k1,3", "bucket,k2,3")
}

func TestInventoryEndsWithItsConfiguration(t *testing.T) {
	r := startReporting(t)
	r.delivered = func() { r.call("DELETE", "/bucket?inventory&id=list", "") }
	r.turn(0, true)
	r.wantNoManifest()
}
