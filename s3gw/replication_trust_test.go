package s3gw

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

// What a destination may be written by, and when a version may be called COMPLETED.

func (s *replicaSite) backend() *store.Store { return s.server.backend.(*store.Store) }

func (s *replicaSite) status(key string) string {
	return s.call("HEAD", "/bucket/"+key, "").header.Get("X-Amz-Replication-Status")
}

// recreate replaces the bucket, whose only version is that of a key.
func (s *replicaSite) recreate(key string) {
	s.must("DELETE", "/bucket/"+key+"?versionId="+s.must("HEAD", "/bucket/"+key, ""), "")
	s.must("DELETE", "/bucket", "")
	s.must("PUT", "/bucket", "")
	s.withLock()
}

// anonymous hides the list of buckets, which tells creation times and that the store is Ashlar.
func (s *replicaSite) anonymous() *replicaSite {
	s.foreign = true
	s.rejects.Store(new(func(r *http.Request) bool { return r.URL.Path == "/" }))
	return s
}

func userWith(t *testing.T, statements ...string) *iam.Identity {
	return &iam.Identity{Kind: iam.User, Account: homeAccount, Name: "u", ARN: "arn:aws:iam::111:user/u",
		Policies: identityPolicy(t, `{"Version":"2012-10-17","Statement":[`+strings.Join(statements, ",")+`]}`)}
}

func allowOn(action string, resources ...string) string {
	return `{"Effect":"Allow","Action":"` + action + `","Resource":["arn:aws:s3:::` + strings.Join(resources, `","arn:aws:s3:::`) + `"]}`
}

func TestDestinationsAreConfined(t *testing.T) {
	t.Parallel()
	b, who := newReplicaSite(t).start(nil), cast(t)
	scratch := allowOn("s3:*", "scratch", "scratch/*")
	who["AKIDINTERN"] = userWith(t, scratch)
	who["AKIDNAMED"] = userWith(t, scratch, allowOn("s3:ReplicateObject", "payroll/*", "vault/*", "spare/*"))
	who["AKIDBLIND"] = userWith(t, allowOn("s3:PutReplicationConfiguration", "scratch"), allowOn("s3:Get*", "scratch/open/*"))
	g := startReal(t, "bucket", func(o *Options) { o.Credentials, o.Replication = known{who}, declare(t, false, b) })
	target := g.server.remotes["t0"]
	target.Accounts = []string{otherAccount.ID}
	as := func(key, method, path, body string) answer {
		return g.do(t, testCall{method: method, target: path, body: body, key: key, secret: testSecret})
	}
	for name, owner := range map[string]string{"payroll": testKey, "scratch": testKey, "theirs": "AKIDOTHER"} {
		as(owner, "PUT", "/"+name, "").want(t, 200, "")
		as(owner, "PUT", "/"+name+"?versioning", documents["PutBucketVersioning"]).want(t, 200, "")
	}
	for _, name := range []string{"payroll", "scratch", "vault", "spare", "copy"} {
		b.must("PUT", "/"+name, "")
		b.must("PUT", "/"+name+"?versioning", documents["PutBucketVersioning"])
	}
	b.must("PUT", "/vault/secret", "x")
	put := func(key, from, to, prefix string, status int) string {
		t.Helper()
		a := as(key, "PUT", "/"+from+"?replication", strings.Replace(replicationDoc(replicationRule("", "<Prefix>"+prefix+"</Prefix>")), "::bucket", "::"+to, 1))
		if a.status != status {
			t.Errorf("%s: %s to %s: %d %s, want %d", key, from, to, a.status, a.body, status)
		}
		_, message, _ := strings.Cut(a.body, "<Message>")
		message, _, _ = strings.Cut(message, "</")
		return strings.ReplaceAll(message, to, "")
	}
	put(testKey, "payroll", "payroll", "", 200)
	put("AKIDINTERN", "scratch", "payroll", "", 403)
	put("AKIDINTERN", "scratch", "spare", "", 403)
	put("AKIDNAMED", "scratch", "payroll", "", 400)
	put("AKIDNAMED", "scratch", "vault", "", 400)
	put("AKIDNAMED", "scratch", "spare", "", 200)
	put("AKIDBLIND", "scratch", "scratch", "", 403)
	put("AKIDBLIND", "scratch", "scratch", "open/", 200)
	put("AKIDINTERN", "scratch", "scratch", "", 200)

	// A binding outlives the rules, and a rejection does not tell which buckets exist.
	as(testKey, "DELETE", "/payroll?replication", "").want(t, 204, "")
	bound, used, missing := put("AKIDOTHER", "theirs", "payroll", "", 400), put("AKIDOTHER", "theirs", "vault", "", 400), put("AKIDOTHER", "theirs", "nothing", "", 400)
	if bound != used || used != missing {
		t.Errorf("the rejections differ:\n%s\n%s\n%s", bound, used, missing)
	}
	put("AKIDOTHER", "theirs", "copy", "", 200)
	b.must("PUT", "/copy/k", "x")
	as("AKIDOTHER", "DELETE", "/theirs?replication", "").want(t, 204, "")
	put("AKIDOTHER", "theirs", "copy", "", 200)
	if says := put(testKey, "payroll", "copy", "", 400); !strings.Contains(says, "bound to the bucket theirs") {
		t.Error(says)
	}

	target.Destinations = []string{homeAccount.ID + "/*:vau*"}
	put("AKIDOTHER", "theirs", "vault", "", 400)
	put("AKIDINTERN", "scratch", "vault", "", 200)
	target.OnlyAllowed = true
	put(testKey, "payroll", "payroll", "", 403)
	if got := as("AKIDOTHER", "GET", "/theirs?"+replicator.SubresourceVerify, "").body; !strings.Contains(got, "allowed-destinations") || strings.Contains(got, "extra") {
		t.Error(got)
	}
}

func TestDestinationThatCannotBeListedWaitsForTheOperator(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	b.must("PUT", "/bucket/k", "kept")
	unlisted := new(func(r *http.Request) bool { return r.URL.Query().Has("versions") })
	b.rejects.Store(unlisted)
	a := newReplicaSite(t)
	a.gateway = startReal(t, "bucket", func(o *Options) { o.Credentials, o.Replication = known{cast(t)}, declare(t, false, b) })
	target := a.server.remotes["t0"]
	target.Accounts = []string{otherAccount.ID}
	as := func(method, path, body string) answer {
		return a.do(t, testCall{method: method, target: "/theirs" + path, body: body, key: "AKIDOTHER", secret: testSecret})
	}
	as("PUT", "", "").want(t, 200, "")
	as("PUT", "?versioning", documents["PutBucketVersioning"]).want(t, 200, "")
	as("PUT", "/k", "new").want(t, 200, "")
	rules := replicationDoc(replicationRule("", ""))
	as("PUT", "?replication", rules).want(t, 200, "")
	stop := a.work(a.server.replicator)
	awaitTrue(t, "the status names the remedy", func() bool {
		return strings.Contains(as("GET", "?"+replicator.SubresourceStatus, "").body, "allowed-destinations")
	})
	stop()
	b.has("k", "kept", "")

	// The rules have not bound it.
	b.rejects.Store(nil)
	if got := as("GET", "?"+replicator.SubresourceVerify, "").body; strings.Contains(got, "extra") {
		t.Error(got)
	}
	as("PUT", "?replication", rules).want(t, 400, "InvalidRequest")

	b.rejects.Store(unlisted)
	target.Destinations = []string{otherAccount.ID + "/theirs:bucket"}
	a.work(a.server.replicator)
	awaitTrue(t, "the version is sent", func() bool { return as("HEAD", "/k", "").header.Get("X-Amz-Replication-Status") == "COMPLETED" })
}

func TestReplicasNeedMoreThanAPrefix(t *testing.T) {
	who := cast(t)
	home := allowOn("s3:*", "bucket", "bucket/ann/*")
	who["AKIDANN"], who["AKIDNAMED"], who["AKIDALL"] = userWith(t, home), userWith(t, home, allowOn("s3:ReplicateObject", "bucket/ann/*")), userWith(t, allowOn("s3:*", "bucket/*"))
	who["AKIDFAMILY"], who["AKIDOBJECTS"] = userWith(t, home, allowOn("s3:Replicate*", "bucket/ann/*")), userWith(t, allowOn("s3:*Object", "bucket/ann/*"))
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = known{who} })
	g.version(t, "Enabled")
	id := g.do(t, testCall{method: "PUT", target: "/bucket/k"}).header.Get("X-Amz-Version-Id")
	for key, want := range map[string]int{"AKIDANN": 403, "AKIDNAMED": 204, "AKIDALL": 204, "AKIDFAMILY": 204, "AKIDOBJECTS": 403} {
		if a := g.do(t, testCall{method: "POST", target: "/bucket/ann/k?x-ashlar-replica=put&modified=1500000000000000000&id=" + id, body: "x", key: key, secret: testSecret}); a.status != want {
			t.Errorf("%s: %d %s", key, a.status, a.body)
		}
	}
}

// A target's key with s3:* on a prefix could send replicas to version 2. Now its versions wait.
func TestRejectedReplicasNameTheRemedyAndFollowIt(t *testing.T) {
	t.Parallel()
	home, who := allowOn("s3:*", "bucket", "bucket/ann/*"), cast(t)
	who["AKIDANN"], who["AKIDNAMED"] = userWith(t, home), userWith(t, home, allowOn("s3:ReplicateObject", "bucket/ann/*"))
	b := newReplicaSite(t)
	b.gateway = startReal(t, "bucket", func(o *Options) { o.Credentials = known{who} })
	targets := declare(t, false, b.withLock())
	targets["t0"].AccessKey = "AKIDANN"
	a := newReplicaSite(t).start(targets).withLock()
	a.must("PUT", "/bucket/ann/k", "x")
	a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "<Prefix>ann/</Prefix>")))
	stop := a.work(a.server.replicator)
	awaitTrue(t, "the status names the remedy", func() bool { return strings.Contains(fmt.Sprint(a.await("failing 1 1")), "s3:ReplicateObject by name") })
	a.has("ann/k", "x", "FAILED")
	stop()
	targets["t0"].AccessKey = "AKIDNAMED"
	a.work(a.server.replicator)
	a.await(upToDate)
	b.has("ann/k", "x", "REPLICA")
}

func TestReplacedDestinationIsFilled(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		createdIn := func(year int) { // the store's own times are whole seconds
			b.instead.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path == "/" {
					fmt.Fprintf(w, "<ListAllMyBucketsResult><Buckets><Bucket><Name>bucket</Name><CreationDate>%d-01-01T00:00:00.000Z</CreationDate></Bucket></Buckets></ListAllMyBucketsResult>", year)
				}
				return r.URL.Path == "/"
			}))
		}
		createdIn(2020)
		a.withLock().must("PUT", "/bucket/k", "x")
		a.replicate(replicationRule("", ""))
		a.await(upToDate)
		b.recreate("k")
		createdIn(2021)
		a.await(upToDate)
		a.verify(1)
		a.has("k", "x", "COMPLETED")
	})
}

func TestNewRulesCheckEarlierCopies(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock().anonymous()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	a.must("PUT", "/bucket/k", "x")
	for i, between := range []func(){func() {}, func() {}, func() { b.recreate("k") }} {
		a.must("DELETE", "/bucket?replication", "")
		between()
		a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
		a.has("k", "x", "PENDING")
		stop := a.work(a.server.replicator)
		a.await(upToDate)
		stop()
		a.verify(1)
		if n := b.contents.Load(); n != int64(1+i/2) {
			t.Errorf("round %d: %d objects were sent", i, n)
		}
	}
}

func TestEndpointLeadsToAnotherStore(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	sites := []*replicaSite{newReplicaSite(t), newReplicaSite(t).anonymous(), newReplicaSite(t).anonymous()}
	for _, s := range sites {
		s.start(nil).withLock()
	}
	a := newReplicaSite(t).start(declare(t, false, sites[0])).withLock()
	a.must("PUT", "/bucket/k", "x")
	a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
	a.server.replicator = nil // the status only reads what the workers have saved
	for _, s := range sites {
		s.instead.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == "HEAD" { // as MinIO responds to a version id of Ashlar
				w.WriteHeader(http.StatusBadRequest)
			}
			return r.Method == "HEAD"
		}))
		stop := a.work(replicator.New(a.backend(), declare(t, false, s), slog.New(slog.DiscardHandler)))
		awaitTrue(t, "the copy arrives", func() bool { return s.call("HEAD", "/bucket/k", "").status == 200 })
		a.await(upToDate)
		stop()
	}
}

func TestBucketIsNotItsOwnDestination(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	loop := new(func(w http.ResponseWriter, r *http.Request) bool { a.server.Handler().ServeHTTP(w, r); return true })
	b.instead.Store(loop)
	if got := a.call("PUT", "/bucket?replication", replicationDoc(replicationRule("", ""))); got.status != 400 || !strings.Contains(got.body, "source bucket itself") {
		t.Fatal(got.status, got.body)
	}
	b.instead.Store(nil)
	a.replicate(replicationRule("", ""))
	a.await(upToDate)
	b.instead.Store(loop)
	a.must("PUT", "/bucket/k", "x")
	awaitTrue(t, "the status names the cause", func() bool {
		return strings.Contains(a.call("GET", "/bucket?"+replicator.SubresourceStatus, "").body, "source bucket itself")
	})
	a.has("k", "x", "PENDING")
	a.verify(0, "summary  it is the source bucket itself: name another bucket, or correct the endpoint of the target")
	b.instead.Store(nil)
	a.await(upToDate)
	b.has("k", "x", "REPLICA")
}

func TestKeysThatStoresChangeAreNotSent(t *testing.T) {
	t.Parallel()
	for _, verbatim := range []bool{false, true} {
		b := newReplicaSite(t).start(nil).withLock().anonymous()
		targets := declare(t, false, b)
		targets["t0"].VerbatimKeys = verbatim
		a := newReplicaSite(t).start(targets).withLock()
		for _, key := range []string{"/report", "a//b", "d/./e", "ann/../../vault/x", "a%5Cb", "/", "report", "a/..b/"} {
			a.must("PUT", "/bucket/"+key, "x")
		}
		a.must("DELETE", "/bucket//gone", "")
		a.replicate(replicationRule("", ""))
		if verbatim {
			a.await(upToDate)
			a.verify(9)
			continue
		}
		// The estimate of a slot that still walks can add up to the same lag.
		awaitTrue(t, "the walk ends", func() bool { return !a.await("failing 7 6")[0].Scanning })
		a.has("/report", "x", "FAILED")
		if list := b.call("GET", "/bucket?versions", "").body; strings.Count(list, "<Key>") != 2 {
			t.Error(list)
		}
	}
}

func TestLifecycleMarkersStayAtTheSource(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	for _, asked := range []bool{false, true} {
		b := newReplicaSite(t).start(nil).withLock()
		targets := declare(t, false, b)
		targets["t0"].LifecycleMarkers = asked
		a := newReplicaSite(t).start(targets).withLock()
		a.must("PUT", "/bucket/k", "x")
		a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
		// A gateway of version 2 tells who made the marker in the feed only.
		byRule := store.CallOptions{Origin: &store.Origin{Operation: store.OperationLifecycle}}
		if _, err := a.backend().With(byRule).DeleteObject(t.Context(), "bucket", "k", "", "me", store.Conditions{}); err != nil {
			t.Fatal(err)
		}
		a.work(a.server.replicator)
		a.await(upToDate)
		a.must("POST", "/bucket?"+replicator.SubresourceResync, "")
		a.await(upToDate)
		versions := int64(1)
		if asked {
			versions = 2
		}
		a.verify(versions)
		if got := b.call("HEAD", "/bucket/k", "").status; (got == 404) != asked {
			t.Errorf("lifecycle-markers = %v: the copy responds with %d", asked, got)
		}
	}
}

func TestNewestCopyStaysCurrentBehindUnsentMarker(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	b.foreign = true
	b.rejects.Store(new(func(r *http.Request) bool { return r.ContentLength == 3 }))
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	a.must("PUT", "/bucket/k", "old")
	a.must("PUT", "/bucket/k", "newer")
	a.must("DELETE", "/bucket/k", "")
	a.replicate(replicationRule("", noMarkers))
	a.await("failing 1 3")
	b.rejects.Store(nil)
	a.await(upToDate)
	b.has("k", "newer", "")
}

func TestLockIsBypassedOnlyAfterTheClient(t *testing.T) {
	eachKindOfTarget(t, true, func(t *testing.T, a, b *replicaSite) {
		const bypass = "X-Amz-Bypass-Governance-Retention"
		retain := func(s *replicaSite, key, year string, headers ...string) {
			s.must("PUT", "/bucket/"+key+"?retention", "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>"+year+"-01-01T00:00:00Z</RetainUntilDate></Retention>", headers...)
		}
		ids := map[string]string{}
		for _, key := range []string{"unlocked", "bypassed", "released", "shortened", "extended", "tagged"} {
			ids[key] = a.withLock().must("PUT", "/bucket/"+key, "x")
			if key != "unlocked" {
				retain(a, key, "2090")
			}
		}
		retain(a, "tagged", "2085", bypass, "true")
		a.must("PUT", "/bucket/tagged?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
		a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
		stop := a.work(a.server.replicator)
		a.await(upToDate)
		stop()
		for _, key := range []string{"unlocked", "extended", "tagged"} {
			retain(b, key, "2099")
		}
		b.must("PUT", "/bucket/tagged?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")

		a.must("DELETE", "/bucket/unlocked?versionId="+ids["unlocked"], "", bypass, "true")
		a.must("DELETE", "/bucket/bypassed?versionId="+ids["bypassed"], "", bypass, "true")
		a.must("PUT", "/bucket/released?retention", "<Retention/>", bypass, "true")
		a.must("DELETE", "/bucket/released?versionId="+ids["released"], "")
		retain(a, "shortened", "2080", bypass, "true")
		retain(a, "extended", "2095")
		a.must("PUT", "/bucket/tagged?tagging", taggingOf("new"))
		a.work(a.server.replicator)
		awaitTrue(t, "the changes are sent", func() bool {
			return a.status("shortened") == "COMPLETED" && a.status("extended") == "COMPLETED" && a.status("tagged") == "COMPLETED"
		})
		awaitTrue(t, "the deletions are sent", func() bool {
			return b.call("HEAD", "/bucket/bypassed", "").status == 404 && b.call("HEAD", "/bucket/released", "").status == 404
		})
		a.await("failing 1 0")
		for key, want := range map[string]string{"unlocked": "2099", "bypassed": "", "released": "", "shortened": "2080", "extended": "2099", "tagged": "2099ON"} {
			h := b.call("HEAD", "/bucket/"+key, "").header
			if year, _, _ := strings.Cut(h.Get("X-Amz-Object-Lock-Retain-Until-Date"), "-"); year+h.Get("X-Amz-Object-Lock-Legal-Hold") != want {
				t.Errorf("the copy of %s has %v, want %q", key, h, want)
			}
		}
	})
}

// Deliveries of version 2 stay valid, and get their stamps without a request.
func TestDeliveriesOfVersion2(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock().anonymous()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	const setting = `{"Rules":[{"Status":"Enabled","Destination":{"Bucket":"arn:aws:s3:::bucket"}}],"Remotes":[{"Target":"t0","Bucket":"bucket"}]}`
	c, _ := replication.Decode([]byte(setting))
	if err := a.backend().Subscribe(t.Context(), "bucket", replicator.Reader, func(store.Access) ([]byte, error) { return []byte(setting), nil }); err != nil {
		t.Fatal(err)
	}
	feed, _ := a.backend().OpenFeed(t.Context(), "bucket")
	for _, key := range []string{"k", "/k"} {
		a.must("PUT", "/bucket/"+key, "x")
		a.must("PUT", "/bucket/"+key+"?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
		o, _ := feed.Version(t.Context(), key, store.VersionID{})
		d := store.Delivery{Remote: c.Remotes[0].ID(), Version: b.must("PUT", "/bucket/k", "x"), Sent: time.Now(), Digest: o.Digest(c)}
		if err := feed.SetDelivery(t.Context(), key, o.Replication.ID, d); err != nil {
			t.Fatal(err)
		}
		b.must("PUT", "/bucket/k?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	}
	a.has("k", "x", "COMPLETED")
	a.has("/k", "x", "PENDING")
	a.work(a.server.replicator)
	awaitTrue(t, "the walk ends", func() bool { s := a.await("failing 1 0"); return !s[0].Scanning })
	a.must("PUT", "/bucket/k?tagging", taggingOf("new"))
	awaitTrue(t, "the tags are sent", func() bool { return a.status("k") == "COMPLETED" })
	if n := b.contents.Load(); n != 1 {
		t.Errorf("%d requests with a body, want that of the tags", n)
	}
}

func TestLagGrowsWithoutTheTarget(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
	stop := a.work(a.server.replicator)
	a.await(upToDate)
	stop()
	stop = a.work(replicator.New(a.backend(), nil, slog.New(slog.DiscardHandler)))
	a.await("away 0 0")
	a.must("PUT", "/bucket/late", "x")
	if s := a.await("away 1 1")[0]; s.LagSeconds <= 0 {
		t.Errorf("%+v", s)
	}
	stop()
	a.work(a.server.replicator)
	a.await(upToDate)
}

func TestServerErrorsDoNotHoldBackOthers(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	b.instead.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		if r.ContentLength == 3 {
			w.WriteHeader(http.StatusInternalServerError)
		}
		return r.ContentLength == 3
	}))
	a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
	for range 120 { // at a second each, longer than the test waits
		a.must("PUT", "/bucket/k", "bad")
	}
	a.must("PUT", "/bucket/bad", "bad")
	a.must("PUT", "/bucket/k", "good")
	a.work(a.server.replicator)
	awaitTrue(t, "one is sent and one has failed", func() bool { return a.status("k") == "COMPLETED" && a.status("bad") == "FAILED" })
}

func TestOddBlanksAndChecksumsAreSent(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		sum := sha256.Sum256([]byte("x"))
		sha := base64.StdEncoding.EncodeToString(sum[:])
		a.withLock().must("PUT", "/bucket/k", "x", "Content-Disposition", "inline; filename=\"a\u202fb\u3000c  d\"", "X-Amz-Meta-Title", "a\tb", "X-Amz-Checksum-Sha256", sha)
		a.replicate(replicationRule("", ""))
		a.await(upToDate)
		a.verify(1)
		if h := b.call("HEAD", "/bucket/k", "", "X-Amz-Checksum-Mode", "ENABLED").header; h.Get("X-Amz-Checksum-Sha256") != sha {
			t.Error(h)
		}
	})
}

func TestTargetRejectsChecksumsAndEncodedMetadata(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	b.foreign = true
	var withSum atomic.Int64
	b.instead.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		code := ""
		if len(r.Header.Get("X-Amz-Meta-Note")) > 2048 {
			code = "MetadataTooLarge"
		} else if r.Header.Get("X-Amz-Checksum-Crc32") != "" {
			code = "InvalidArgument"
			withSum.Add(1)
		}
		if code != "" {
			http.Error(w, fmt.Sprintf("<Error><Code>%s</Code></Error>", code), http.StatusBadRequest)
		}
		return code != ""
	}))
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	for _, note := range []string{strings.Repeat("ü", 900), "short"} {
		a.must("PUT", "/bucket/k", "x", "X-Amz-Meta-Note", note, "X-Amz-Checksum-Crc32", crc32Base64("x"))
	}
	a.replicate(replicationRule("", ""))
	a.await(upToDate)
	a.verify(2)
	if n := withSum.Load(); n != 1 {
		t.Errorf("the checksum was offered %d times", n)
	}
}

func awaitTrue(t *testing.T, what string, done func() bool) {
	t.Helper()
	for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 90*time.Second {
			t.Fatalf("timed out before %s", what)
		}
	}
}
