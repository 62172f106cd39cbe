package s3gw

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/reports/delivery"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

func (w *town) putExport(t *testing.T, who credential, target, doc string) answer {
	t.Helper()
	return w.do(t, testCall{method: "PUT", target: target, body: doc, key: who.key, secret: who.secret, headers: map[string]string{"Content-Md5": md5Base64(doc)}})
}

func (w *town) wantPaused(t *testing.T, want ...string) {
	t.Helper()
	var settings audit.Settings
	if err := json.Unmarshal([]byte(w.as(t, rootOfHome, "GET", "/?x-ashlar-audit-settings", "").want(t, 200, "").body), &settings); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range settings.Paused {
		got = append(got, e.Bucket+": "+e.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("paused are %q, want %q", got, want)
	}
	if err := w.server.exports.Job().Turn(t.Context(), nil); (err != nil) != (len(want) > 0) {
		t.Errorf("with %q paused, the job's result is %v", want, err)
	}
}

// The exports are put before the log uses the bucket. Like those of version 4, they have no confirmation.
func TestExportsOfAnAuditBucketWaitForAnAuditor(t *testing.T) {
	w, _ := auditedTown(t)
	w.createLocked(t, "bucket")
	w.as(t, rootOfHome, "PUT", "/logs", "").want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/logs?policy", policyOfStatements(`{"Effect":"Allow","Principal":{"Service":["`+delivery.LogPrincipal+`","`+delivery.InventoryPrincipal+
		`"]},"Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/*"}`)).want(t, 204, "")
	backend, key := w.server.backend.(*store.Store), audit.Link{Seq: 1, Hash: strings.Repeat("ab", 32)}.Key()
	told := func(bucket, target string) error {
		result := auditexport.ErrPaused
		targets := w.server.exports.WithoutPausedEvents(map[string]store.Deliver{target: func(context.Context, *notify.Event) error { result = nil; return nil }})
		if err := targets[target](t.Context(), &notify.Event{Name: notify.Put, Bucket: bucket, Owner: iam.RootCanonical(), Key: key}); (result == nil) != (err == nil) || err != nil && !errors.Is(err, notifyqueue.ErrDiscarded) {
			t.Fatalf("the queue is told %v of an event whose fate is %v", err, result)
		}
		return result
	}
	exports := []struct {
		name, target, op string
		run              func() error
	}{
		{"notifications", "?notification", "PutBucketNotificationConfiguration", func() error { return told("bucket", "lake") }},
		{"access log", "?logging", "PutBucketLogging", func() error {
			return deliverLine(t, w.server)
		}},
		{"inventory i", "?inventory&id=i", "PutBucketInventoryConfiguration", func() error {
			source, err := w.server.deliveries.Source(t.Context(), "bucket")
			if err != nil {
				t.Fatal(err)
			}
			list, err := inventory.Of(source.Access)
			if err != nil {
				t.Fatal(err)
			}
			return w.server.deliveries.Deliver(t.Context(), source, list[0], inventory.File{Key: "report", Content: []byte("x")})
		}},
	}
	var paused []string
	for _, e := range exports {
		w.putExport(t, rootOfHome, "/bucket"+e.target, exporting[e.op])
		paused = append(paused, "bucket: "+e.name)
		if e.run() != nil {
			t.Fatalf("%s does not run in an ordinary bucket: %v", e.name, e.run())
		}
	}
	w.wantPaused(t)
	for _, name := range []string{"bucket", "next"} { // it is a former audit bucket then
		w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&days=1&bucket="+name, "").want(t, 200, "")
	}
	staff, auditor := w.userWith(t, "AdministratorAccess"), w.user(t, "auditor", policyOfStatements(allowAll))
	for i, e := range exports {
		w.putExport(t, staff, "/bucket"+e.target, exporting[e.op]).want(t, 403, "AccessDenied")
		w.wantPaused(t, paused[i:]...)
		if err := e.run(); err == nil || !strings.Contains(err.Error(), "paused") {
			t.Errorf("%s is not paused: %v", e.name, err)
		}
		w.putExport(t, auditor, "/bucket"+e.target, exporting[e.op])
		if err := e.run(); err != nil {
			t.Errorf("%s does not continue: %v", e.name, err)
		}
	}
	w.wantPaused(t)
	if told("bucket", "earlier") == nil || told("logs", "lake") != nil || told("deleted", "lake") != nil {
		t.Error("want only the event for an earlier target of the audit bucket discarded")
	}

	rules, err := backend.Notification(t.Context(), "bucket")
	if err != nil {
		t.Fatal(err)
	}
	changed := &notify.Config{Rules: slices.Clone(rules.Rules)}
	changed.Rules[0].ARN = notify.ARN("other", "webhook")
	if err := backend.SetNotification(t.Context(), "bucket", changed, false); err != nil { // as a gateway of version 4 does
		t.Fatal(err)
	}
	w.wantPaused(t, "bucket: notifications")
	if !errors.Is(told("bucket", "other"), auditexport.ErrPaused) {
		t.Error("the confirmation covers another configuration")
	}
	w.putExport(t, auditor, "/bucket?notification", "<NotificationConfiguration/>").want(t, 200, "")
	w.wantPaused(t)
}

func TestReplicationOfAnAuditBucketWaitsForAnAuditor(t *testing.T) {
	t.Parallel()
	destination := newReplicaSite(t).start(nil).withLock()
	w, _ := auditedTown(t, func(o *Options) { o.Replication = declare(t, false, destination) })
	w.createLocked(t, "bucket")
	rules := exporting["PutBucketReplication"]
	w.putExport(t, rootOfHome, "/bucket?replication", rules).want(t, 200, "")
	source := &replicaSite{gateway: w.gateway, t: t}
	source.work(w.server.replicator)
	source.await(upToDate) // the worker runs before the log uses the bucket

	key := w.useAuditBucket(t, "bucket")
	w.wantPaused(t, "bucket: replication")
	await := func(what string, done func() bool) {
		t.Helper()
		for end := time.Now().Add(90 * time.Second); !done(); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("still waiting for " + what)
			}
		}
	}
	await("the status to say why nothing is sent", func() bool {
		status := decodeLines[[]replicator.Status](t, source.call("GET", "/bucket?"+replicator.SubresourceStatus, ""))[0][0]
		return status.State == replicator.StateAway && status.LagObjects > 0 && strings.Contains(status.Error, audit.ResumeExport)
	})
	destination.call("HEAD", "/bucket/"+key, "").want(t, 404, "")

	w.putExport(t, rootOfHome, "/bucket?replication", rules).want(t, 200, "")
	w.wantPaused(t)
	await("the replica", func() bool { return destination.call("HEAD", "/bucket/"+key, "").status == 200 })
}

func TestNothingIsReplicatedToAnAuditBucket(t *testing.T) {
	w, _ := auditedTown(t)
	destination := newReplicaSite(t)
	destination.gateway = w.gateway
	w.createLocked(t, "bucket")
	source := newReplicaSite(t).start(declare(t, false, destination)).withLock()
	source.replicate(replicationRule("t0", "<Prefix></Prefix>"))
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&days=1&bucket=bucket", "").want(t, 200, "")
	source.must("PUT", "/bucket/key", "x")
	if status := source.await("failing 1 1")[0]; !strings.Contains(status.Failures[0].Error, "Only the audit log writes") {
		t.Errorf("the status lacks the cause: %+v", status)
	}
	destination.call("HEAD", "/bucket/key", "").want(t, 404, "")
}

func TestADiscardedEventDoesNotCountAsSent(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	w, _ := auditedTown(t)
	w.createLocked(t, "bucket")
	w.putExport(t, rootOfHome, "/bucket?notification", exporting["PutBucketNotificationConfiguration"]).want(t, 200, "")
	w.useAuditBucket(t, "bucket")
	w.stopAudit()
	var received atomic.Int64
	backend := w.server.backend.(*store.Store)
	targets := w.server.exports.WithoutPausedEvents(map[string]store.Deliver{"lake": func(context.Context, *notify.Event) error { received.Add(1); return nil }})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var running sync.WaitGroup
	running.Go(func() { backend.RunQueues(ctx, targets) })
	for st := (store.QueueStats{}); !st.Whole || st.Pending > 0; st = backend.QueueStats("lake") {
		if ashlar.Sleep(ctx, 10*time.Millisecond) != nil {
			t.Errorf("the queue is not emptied: %+v", st)
			break
		}
	}
	cancel()
	running.Wait()
	if st := backend.QueueStats("lake"); st.Sent != received.Load() || st.Failed != 0 {
		t.Errorf("the target has %d events, and the counts are %+v", received.Load(), st)
	}
}
