package s3gw

import (
	"context"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func loggingDocument(in string) string {
	return "<BucketLoggingStatus>" + in + "</BucketLoggingStatus>"
}

func logTo(bucket, rest string) string {
	return loggingDocument("<LoggingEnabled><TargetBucket>" + bucket + "</TargetBucket><TargetPrefix>in/</TargetPrefix>" + rest + "</LoggingEnabled>")
}

// logTarget makes bucket "logs", which lets the log of "bucket" be delivered.
func (g *gateway) logTarget(t *testing.T) {
	t.Helper()
	g.do(t, testCall{method: "PUT", target: "/logs"}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/logs?policy", body: `{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Principal":{"Service":"logging.s3.amazonaws.com"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/in/*",
		"Condition":{"ArnLike":{"aws:SourceArn":"arn:aws:s3:::bucket"},"StringEquals":{"aws:SourceAccount":"` + testAccount + `"}}}}`}).want(t, 204, "")
}

func TestLoggingDocuments(t *testing.T) {
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = known{cast(t)} })
	put := func(doc string) answer { return g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: doc}) }
	get := func() answer { return g.do(t, testCall{method: "GET", target: "/bucket?logging"}).want(t, 200, "") }
	empty := func() {
		t.Helper()
		if a := get(); !strings.HasSuffix(a.body, `/2006-03-01/"></BucketLoggingStatus>`) {
			t.Error(a.body)
		}
	}
	empty()
	g.do(t, testCall{method: "PUT", target: "/theirs", key: "AKIDOTHER", secret: testSecret}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/deaf"}).want(t, 200, "")
	put(logTo("logs", "")).want(t, 400, "InvalidTargetBucketForLogging")
	g.do(t, testCall{method: "PUT", target: "/logs"}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/logs?policy", body: `{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Principal":{"Service":"logging.s3.amazonaws.com"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/in/*",
		"Condition":{"StringEquals":{"aws:SourceAccount":"111"}}}}`}).want(t, 204, "")
	const format = "<TargetObjectKeyFormat>"
	for doc, code := range map[string]string{
		"<x/>": "MalformedXML", loggingDocument("<x/>"): "MalformedXML", loggingDocument("<LoggingEnabled/>"): "MalformedXML",
		loggingDocument("<LoggingEnabled><TargetBucket>logs</TargetBucket></LoggingEnabled>"): "MalformedXML",
		logTo("Nope", ""): "InvalidTargetBucketForLogging", logTo("nowhere", ""): "InvalidTargetBucketForLogging",
		logTo("theirs", ""): "InvalidTargetBucketForLogging",
		strings.Replace(logTo("logs", ""), "in/", "in/"+strings.Repeat("x", 800), 1):                                                            "InvalidArgument",
		logTo("logs", format+"</TargetObjectKeyFormat>"):                                                                                        "MalformedXML",
		logTo("logs", format+"<PartitionedPrefix><PartitionDateSource>Never</PartitionDateSource></PartitionedPrefix></TargetObjectKeyFormat>"): "MalformedXML",
	} {
		if a := put(doc); a.status != 400 || a.code != code {
			t.Errorf("%.200s: %d %s, want %s", doc, a.status, a.code, code)
		}
	}
	put(logTo("logs", "<TargetGrants><Grant/></TargetGrants>")).want(t, 501, "NotImplemented")
	empty()
	part := format + "<PartitionedPrefix><PartitionDateSource>EventTime</PartitionDateSource></PartitionedPrefix></TargetObjectKeyFormat>"
	simple := format + "<SimplePrefix></SimplePrefix></TargetObjectKeyFormat>"
	for in, out := range map[string]string{"": "", "<TargetGrants/>": "", simple: simple, part: part} {
		put(logTo("logs", in)).want(t, 200, "")
		if a := get(); !strings.HasSuffix(a.body, `/2006-03-01/">`+strings.TrimPrefix(logTo("logs", out), "<BucketLoggingStatus>")) {
			t.Errorf("put %s, got %s", in, a.body)
		}
	}
	put(loggingDocument("")).want(t, 200, "")
	empty()
	// Its policy may come later, and the log of a bucket may go into itself.
	put(logTo("deaf", "")).want(t, 200, "")
	put(logTo("bucket", "")).want(t, 200, "")
	// The group that ACLs know lets logs in as well, where ACLs count.
	g.do(t, testCall{method: "PUT", target: "/acls", headers: map[string]string{"X-Amz-Object-Ownership": "ObjectWriter", "X-Amz-Acl": "log-delivery-write"}}).want(t, 200, "")
	put(logTo("acls", "")).want(t, 200, "")
}

// logged returns what was delivered to bucket "logs": the keys and all lines.
func (g *gateway) logged(t *testing.T) (keys, lines []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`<Key>([^<]*)</Key>`).FindAllStringSubmatch(g.do(t, testCall{method: "GET", target: "/logs?list-type=2"}).want(t, 200, "").body, -1) {
		keys = append(keys, m[1])
		body := g.do(t, testCall{method: "GET", target: "/logs/" + m[1]}).want(t, 200, "").body
		lines = append(lines, strings.Split(strings.TrimSuffix(body, "\n"), "\n")...)
	}
	return keys, lines
}

func TestAccessLog(t *testing.T) {
	var late atomic.Int64
	g := startReal(t, "bucket", func(o *Options) {
		o.Clock = func() time.Time { return time.Now().Add(time.Duration(late.Load())) }
		o.WebsiteDomains = []string{testWebsites}
	})
	g.logTarget(t)
	g.do(t, testCall{method: "PUT", target: "/bucket/before", body: "x"}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
	agent := map[string]string{"User-Agent": `"quoted" agent`, "Referer": "http://r.test/a b"}
	id := g.do(t, testCall{method: "PUT", target: "/bucket/a%20b", body: "content", headers: agent}).want(t, 200, "").header.Get("X-Amz-Request-Id")
	g.do(t, testCall{method: "GET", target: "/bucket/a%20b", headers: map[string]string{"Range": "bytes=1-3"}}).want(t, 206, "")
	g.do(t, testCall{method: "GET", target: "/bucket/none"}).want(t, 404, "NoSuchKey")
	g.send(t, g.request(t, forms[2], testCall{method: "GET", target: "/bucket?tagging"})).want(t, 404, "NoSuchTagSet")
	g.send(t, g.request(t, forms[0], testCall{method: "DELETE", target: "/bucket/a%20b", tamper: anonymise})).want(t, 403, "AccessDenied")
	g.visit(t, "GET", "bucket."+testWebsites, "/", nil)
	g.do(t, testCall{method: "GET", target: "/bucket/a%0Ab%22?versionId=x%20y%0A%22z", headers: map[string]string{"User-Agent": ""}}).want(t, 400, "InvalidArgument")
	g.server.accessLog.DeliverDue(t.Context())
	if keys, _ := g.logged(t); len(keys) != 0 {
		t.Fatalf("delivered at once: %v", keys)
	}
	late.Store(int64(accesslog.AgeMax + time.Second))
	g.server.accessLog.DeliverDue(t.Context())
	keys, lines := g.logged(t)
	if len(keys) != 1 || !regexp.MustCompile(`^in/\d{4}-\d\d-\d\d-\d\d-\d\d-\d\d-[0-9A-F]{16}$`).MatchString(keys[0]) {
		t.Errorf("keys: %v", keys)
	}
	const when = `\[\d\d/\w{3}/\d{4}:\d\d:\d\d:\d\d \+0000\]`
	start := "^" + testAccount + " bucket " + when + " 127.0.0.1 "
	wanted := []string{
		start + testAccount + " " + id + ` REST.PUT.OBJECT a%20b "PUT /bucket/a%20b HTTP/1.1" 200 - - 7 \d+ \d+ "http://r.test/a%20b" "%22quoted%22 agent" - gw1 SigV4 - AuthHeader 127.0.0.1:\d+ - - - us-east-1$`,
		start + testAccount + ` \w+ REST.GET.OBJECT a%20b "GET /bucket/a%20b HTTP/1.1" 206 - 3 7 `,
		start + testAccount + ` \w+ REST.GET.OBJECT none "GET /bucket/none HTTP/1.1" 404 NoSuchKey \d+ - `,
		start + testAccount + ` \w+ REST.GET.TAGGING - "GET /bucket\?\S+&X-Amz-Signature=REDACTED\S* HTTP/1.1" 404 NoSuchTagSet .* SigV4 - QueryString `,
		start + `- \w+ REST.DELETE.OBJECT a%20b "DELETE /bucket/a%20b HTTP/1.1" 403 AccessDenied \d+ - \d+ \d+ "-" "Go-http-client/1.1" - gw1 - - - `,
		start + `- \w+ WEBSITE.GET.OBJECT - "GET / HTTP/1.1" 404 NoSuchWebsiteConfiguration `,
		start + testAccount + ` \w+ REST.GET.OBJECT a%0Ab%22 "GET /bucket/a%0Ab%22\?versionId=x%20y%0A%22z HTTP/1.1" 400 InvalidArgument .* "-" x%20y%0A%22z gw1 SigV4 `,
	}
	for _, l := range lines { // as AWS's own tools take them apart
		if f := regexp.MustCompile(`"[^"]*"|\[[^]]*\]|[^ ]+`).FindAllString(l, -1); len(f) != 27 {
			t.Errorf("%d fields: %s", len(f), l)
		}
	}
	if len(lines) != len(wanted) {
		t.Fatalf("%d lines:\n%s", len(lines), strings.Join(lines, "\n"))
	}
	for i, pattern := range wanted {
		if !regexp.MustCompile(pattern).MatchString(lines[i]) {
			t.Errorf("line %d is\n%s\nwant\n%s", i, lines[i], pattern)
		}
	}
}

// TestAccessLogIsNotForced: what the target does not let in any more is not put there,
// and a gateway that ends delivers what it has.
func TestAccessLogIsNotForced(t *testing.T) {
	var failing atomic.Bool
	g := startReal(t, "bucket", func(o *Options) { o.Backend = &sometimes{Backend: o.Backend, failing: &failing} })
	g.logTarget(t)
	g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
	read := func() { t.Helper(); g.do(t, testCall{method: "GET", target: "/bucket?acl"}).want(t, 200, "") }
	deliver := func() {
		ctx, end := context.WithCancel(t.Context())
		end()
		g.server.RunAccessLog(ctx)
	}
	read()
	failing.Store(true)
	deliver() // the cluster cannot take it: it stays
	failing.Store(false)
	deliver()
	if _, lines := g.logged(t); len(lines) != 1 {
		t.Errorf("%d lines, want 1", len(lines))
	}
	read()
	g.do(t, testCall{method: "DELETE", target: "/logs?policy"}).want(t, 204, "")
	deliver()
	if _, lines := g.logged(t); len(lines) != 1 {
		t.Errorf("%d lines, want 1: the other one must not be delivered", len(lines))
	}
}

// The audit log turns the marker of a gateway that has died into audit:RecordingInterrupted.
func TestAccessLogLeavesAMarkerForAKill(t *testing.T) {
	w, rows := auditedTown(t)
	markers := func() int {
		t.Helper()
		page, err := rows.Scan(t.Context(), 0, meta.ScanRequest{Start: row.AuditKey('j', nil), End: row.AuditKey('j'+1, nil), Limit: 9})
		if err != nil {
			t.Fatal(err)
		}
		return len(page.Rows)
	}
	w.fill(t, rootOfHome)
	w.logTarget(t)
	w.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
	before := markers()
	w.as(t, rootOfHome, "GET", "/bucket/key", "").want(t, 200, "")
	if after := markers(); before != 0 || after != 1 {
		t.Errorf("%d markers before the first logged request, and %d after it", before, after)
	}
}

func TestAccessLogThatIsRejectedIsAFailingJob(t *testing.T) {
	var late atomic.Int64
	g := startReal(t, "bucket", func(o *Options) {
		o.Clock = func() time.Time { return time.Now().Add(time.Duration(late.Load())) }
	})
	g.logTarget(t)
	g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
	g.do(t, testCall{method: "DELETE", target: "/logs?policy"}).want(t, 204, "")
	for _, want := range []string{"^access-log: lines were dropped.*target bucket", "^access-log: the lines of the bucket bucket cannot be written: .*target bucket"} {
		g.do(t, testCall{method: "GET", target: "/bucket?acl"}).want(t, 200, "")
		g.server.accessLog.DeliverAll(t.Context())
		if got := g.server.failingJob(g.server.store); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("the gateway reports %q, want %s", got, want)
		}
		late.Add(int64(2 * time.Minute))
	}
}

func TestADeletedLogTargetIsAProblemOnlyWhileItIsConfigured(t *testing.T) {
	for _, configured := range []bool{true, false} {
		g := startReal(t, "bucket")
		g.logTarget(t)
		g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
		g.do(t, testCall{method: "GET", target: "/bucket?acl"}).want(t, 200, "")
		g.do(t, testCall{method: "DELETE", target: "/logs"}).want(t, 204, "")
		if !configured {
			g.do(t, testCall{method: "DELETE", target: "/bucket"}).want(t, 204, "")
		}
		g.server.accessLog.DeliverAll(t.Context())
		if got := g.server.failingJob(g.server.store); (got != "") != configured {
			t.Errorf("configured %v: the gateway reports %q", configured, got)
		}
	}
}

// sometimes is a backend that takes no objects at times.
type sometimes struct {
	Backend
	failing *atomic.Bool
}

func (s *sometimes) PutObject(ctx context.Context, req *store.PutRequest, body store.Body) (store.Object, error) {
	if s.failing.Load() {
		return store.Object{}, ashlar.E("test", "", ashlar.Unavailable, nil)
	}
	return s.Backend.PutObject(ctx, req, body)
}

// deliverLine delivers a line of the access log of "bucket".
func deliverLine(t *testing.T, s *Server) error {
	t.Helper()
	bucket, err := s.backend.Access(t.Context(), "bucket")
	if err != nil {
		t.Fatal(err)
	}
	return s.deliveries.DeliverLog(t.Context(), bucket, "", []byte("x\n"))
}

func TestAccessLogOutlivesItsConfiguration(t *testing.T) {
	const reads = 20
	for name, end := range map[string]func(*testing.T, *gateway){
		"turned off": func(t *testing.T, g *gateway) {
			g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: loggingDocument("")}).want(t, 200, "")
		},
		"turned off at another gateway": func(t *testing.T, g *gateway) {
			if err := g.server.backend.(*store.Store).PutSetting(t.Context(), "bucket", settingLogging, nil); err != nil {
				t.Fatal(err)
			}
			g.server.accessLog.DeliverAll(t.Context())
		},
		"bucket deleted": func(t *testing.T, g *gateway) {
			g.do(t, testCall{method: "DELETE", target: "/bucket"}).want(t, 204, "")
			g.server.accessLog.DeliverAll(t.Context())
		},
		"bucket replaced": func(t *testing.T, g *gateway) {
			g.do(t, testCall{method: "DELETE", target: "/bucket"}).want(t, 204, "")
			g.do(t, testCall{method: "PUT", target: "/bucket"}).want(t, 200, "")
			g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("bucket", "")}).want(t, 200, "")
			g.server.accessLog.DeliverAll(t.Context())
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := startReal(t, "bucket")
			g.logTarget(t)
			g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
			for range reads {
				g.do(t, testCall{method: "GET", target: "/bucket?acl"}).want(t, 200, "")
			}
			end(t, g)
			if _, lines := g.logged(t); strings.Count(strings.Join(lines, "\n"), "REST.GET.ACL") != reads {
				t.Errorf("the log of %d reads is %q", reads, lines)
			}
		})
	}
}
