package importer

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
)

// codes are those of the guards of a run.
type codes struct{ same, separate []string }

// readOnly fails the test if the destination receives a change.
func readOnly(s site) site {
	return intercepted(s, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != "GET" && r.Method != "HEAD" {
			s.t.Errorf("the destination received %s %s", r.Method, r.URL)
		}
		next.ServeHTTP(w, r)
	})
}

// wantStopped expects one guard for each string, and no change.
func wantStopped(t *testing.T, from, to site, opt Options, want ...string) (c codes) {
	t.Helper()
	opt.Confirm = func(int64) error { return errors.New("the question came before the guards") }
	_, notices, stops, err := runStrictly(t.Context(), from, readOnly(to), opt)
	if !errors.Is(err, ErrStopped) || !slices.EqualFunc(stops, want, func(n Notice, s string) bool { return strings.Contains(n.Reason, s) }) {
		t.Fatalf("%v after %q, want %q", err, notices, want)
	}
	for _, n := range stops {
		c.same, c.separate = append(c.same, n.Accept), append(c.separate, n.AcceptNew)
	}
	return c
}

// switchable is one URL for the store that was set last. Each gateway claims a deployment id if asMinIO is set.
func switchable(first site, asMinIO bool) (site, func(site)) {
	var current atomic.Pointer[site]
	current.Store(&first)
	proxy := &httputil.ReverseProxy{Transport: sourceTransport, BufferPool: proxyBuffers,
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", current.Load().address() },
		ModifyResponse: func(r *http.Response) error {
			if asMinIO && r.Request.URL.Path == "/" {
				r.Header.Set("Server", "MinIO")
			} else if asMinIO && r.Request.URL.Path == "/minio/admin/v3/info" {
				respond(r, http.StatusOK, fmt.Sprintf(`{"deploymentID":%q}`, current.Load().address()))
			}
			return nil
		}}
	server := httptest.NewServer(proxy)
	first.t.Cleanup(server.Close)
	return newSite(first.t, strings.TrimPrefix(server.URL, "http://"), first.AccessKey, first.SecretKey), func(s site) { current.Store(&s) }
}

// storeWith returns a store whose bucket data has objects. Each contains the store's name.
func storeWith(t *testing.T, name string, versioned bool, keys ...string) site {
	s := gateway(t, "aws")
	s.do("PUT", "data", "")
	if versioned {
		s.versioning("data", "Enabled")
	}
	for _, key := range keys {
		s.put("data/"+key, name)
	}
	return s
}

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// mustRun imports, and accepts any notices.
func mustRun(t *testing.T, from, to site, opt Options) (*Import, []string) {
	t.Helper()
	im, notices, _, err := runStrictly(t.Context(), from, to, opt)
	if err != nil {
		t.Fatalf("%v after %q", err, notices)
	}
	return im, notices
}

func TestASecondSourceChangesNothingOfTheFirst(t *testing.T) {
	t.Parallel()
	for _, versioned := range []bool{false, true} {
		one, two, to := storeWith(t, "one", versioned, "both", "first"), storeWith(t, "two", versioned, "both", "second"), gateway(t, "aws")
		wantRun(t, one, to, Options{})
		for _, final := range []bool{false, true} {
			want := []string{"extra data/first: another source (data at " + one.Endpoint, "failed data/both: another source"}
			if versioned {
				want = slices.Insert(want, 0, "extra data/both")
			}
			wantPredicted(t, two, to, Options{Final: final, AllowRemovals: 99}, want...)
		}
		one.put("data/first", "newer")
		mustRun(t, one, to, Options{Final: true})
		to.wantObjects(map[string]string{"data/both": "one", "data/first": "newer", "data/second": "two"})

		renamed := Options{Rename: map[string]string{"data": "west"}, Final: true}
		renamed.Accept = wantStopped(t, two, to, renamed, "add --rename data=data").same
		wantPredicted(t, two, to, renamed, "extra data/: only the destination")
		to.wantObjects(map[string]string{"west/both": "two", "west/first": "404"})
	}
}

func TestOneAcknowledgementCoversTheKeysOfClients(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "source", false, "imported"), storeWith(t, "client", false, numbered("own", clientKeysShown+3)...)
	failures := func(acknowledge ...string) (failed []Notice) {
		opt := Options{Source: from.Client, Destination: to.Client, Parallel: 4, Final: true, Acknowledge: acknowledge}
		must(t, New(opt, func(n Notice) {
			if n.Type == Failed {
				failed = append(failed, n)
			}
		}).Run(t.Context()))
		return failed
	}
	failed := failures()
	if len(failed) != clientKeysShown+1 || !strings.Contains(failed[clientKeysShown].Reason, " 3 more keys") {
		t.Fatalf("%+v", failed)
	}
	if left := failures(failed[0].ID); len(left) != 0 {
		t.Errorf("%+v", left)
	}
	to.put("data/later", "client")
	from.put("data/own0", "source")
	if left := failures(); len(left) != 1 || left[0].Key != "own0" {
		t.Errorf("%+v", left)
	}
}

func TestTheGatewayKeepsSourcesApart(t *testing.T) {
	t.Parallel()
	to := gateway(t, "aws")
	to.do("PUT", "data", "")
	send := func(action string, id int, more string) int {
		_, _, err := to.try("POST", fmt.Sprintf("data/a|x-ashlar-replica=%s&import&null&id=%032x&%s", action, id, more), "")
		return s3client.StatusOf(err)
	}
	for i, c := range []struct {
		action string
		id     int
		more   string
		status int
	}{
		{"put", 1, "", 0}, {"put", 2, "source=a", 0}, // a source continues a version without a mark
		{"put", 3, "source=b", 412}, {"put", 3, "", 412}, {"put", 2, "source=b", 412}, {"marker", 3, "source=b", 412},
		{"update", 2, "source=b&tags-at=5", 412}, {"remove", 2, "source=b", 412}, {"remove", 2, "", 412},
		{"put", 3, fmt.Sprintf("source=a&replaces=%032x", 1), 412}, {"put", 3, "source=x", 400},
		{"put", 3, fmt.Sprintf("source=a&replaces=%032x", 2), 0}, {"remove", 3, "source=a", 0},
	} {
		if status := send(c.action, c.id, c.more); status != c.status {
			t.Errorf("step %d, %+v: status %d", i, c, status)
		}
	}
}

func TestClientsCannotGetTheMark(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, "a", "b"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	client := to.user("client", `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`)
	client.put("data/copy", "", "X-Amz-Copy-Source", "data/a")
	for _, c := range [][3]string{
		{"POST", "data/forged|x-ashlar-replica=put&import&null&source=1&id=" + strings.Repeat("01", 16)}, {"PUT", "data|x-ashlar-import"},
		{"PUT", "made", "e30="}, {"PUT", replicator.UndoPrefix + "forged"},
	} {
		body := ""
		if strings.Contains(c[1], "|") {
			body = "{}"
		}
		if _, _, err := client.try(c[0], c[1], body, replicator.RecordHeader, c[2]); s3client.StatusOf(err) != 403 {
			t.Errorf("%s: %v", c, err)
		}
	}
	from.do("DELETE", "data/a", "")
	wantRun(t, from, to, Options{Final: true}, "extra data/copy", "failed data/copy: a client", "remove data/a")
	to.wantObjects(map[string]string{"data/copy": "one"})
}

func TestAnotherStoreAtTheURLStopsEveryRun(t *testing.T) {
	t.Parallel()
	for _, asMinIO := range []bool{false, true} {
		for _, same := range []bool{false, true} {
			one, two, to := storeWith(t, "one", false, "a", "b"), storeWith(t, "two", false, numbered("k", 5)...), gateway(t, "aws")
			from, set := switchable(one, asMinIO)
			mustRun(t, from, to, Options{})
			set(two)
			reason := "this is another one"
			if asMinIO {
				reason = "earlier runs read the MinIO deployment"
			}
			var c codes
			for _, opt := range []Options{{}, {Final: true, AllowRemovals: 99}, {Buckets: []string{"data"}}, {DryRun: true}} {
				c = wantStopped(t, from, to, opt, reason)
			}
			set(storeWith(t, "three", false))
			wantStopped(t, from, to, Options{Accept: c.same}, reason)
			set(two)
			if !same {
				mustRun(t, from, to, Options{Accept: c.separate})
				mustRun(t, from, to, Options{Final: true})
				set(one)
				mustRun(t, from, to, Options{Final: true})
				to.wantObjects(map[string]string{"data/a": "one", "data/k0": "two"})
				continue
			}
			mustRun(t, from, to, Options{Accept: c.same})
			c = wantStopped(t, from, to, Options{Final: true}, "2 versions would be removed, and the source's bucket was replaced")
			mustRun(t, from, to, Options{Final: true, Accept: c.same})
			to.wantObjects(map[string]string{"data/a": "404", "data/k0": "two"})
		}
	}
}

func TestABucketOfAnotherDeploymentAtTheURLIsNotMissing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ moves, anonymous bool }{{true, true}, {true, false}, {false, true}} {
		one, two, to := storeWith(t, "one", false, "a"), gateway(t, "aws"), gateway(t, "aws")
		two.do("PUT", "logs", "")
		two.put("logs/b", "two")
		var anonymous atomic.Bool
		withoutID := func(r *http.Response) error {
			if anonymous.Load() && r.Request.URL.Path == "/minio/admin/v3/info" {
				respond(r, http.StatusForbidden, "")
			}
			return nil
		}
		shared, set := switchable(one, true)
		from := through(shared, withoutID)
		mustRun(t, from, to, Options{})
		set(two)
		mustRun(t, from, to, Options{Accept: wantStopped(t, from, to, Options{}, "the MinIO deployment").separate})
		set(one)
		anonymous.Store(c.anonymous)
		opt := Options{Final: true, AllowRemovals: 99}
		if c.moves {
			from = through(shared, withoutID)
			opt.Accept = wantStopped(t, from, to, opt, "it looks like the source").same
		}
		mustRun(t, from, to, opt)
		to.wantObjects(map[string]string{"data/a": "one", "logs/b": "two"})

		one.do("DELETE", "data/a", "")
		one.do("DELETE", "data", "")
		if c.moves {
			wantStopped(t, from, to, Options{}, "no longer has the bucket data")
		}
	}
}

func TestARunOfAnotherBucketDisarmsNoGuard(t *testing.T) {
	t.Parallel()
	one, two, to := storeWith(t, "one", false, "a"), storeWith(t, "two", false, "b"), gateway(t, "aws")
	from, set := switchable(one, true)
	mustRun(t, from, to, Options{})
	logs := Options{Buckets: []string{"logs"}}
	one.do("PUT", "logs", "")
	wantStopped(t, from.as(one.user("reader", `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`).keys()), to, logs, "with the access key")
	two.do("PUT", "logs", "")
	set(two)
	logs.Accept = wantStopped(t, from, to, logs, "the MinIO deployment").same
	mustRun(t, from, to, logs)
	wantStopped(t, from, to, Options{}, "the MinIO deployment")
}

func TestALimitedKeyAndReplicasAreReported(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, "a", "b"), gateway(t, "aws")
	for policy, all := range map[string]bool{
		`{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]}`:                                          true,
		`{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::data"]}`:                                       false,
		`{"Effect":"Allow","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::*"]}`:                                  false,
		`{"Effect":"Allow","Action":["*"],"Resource":["*"]},{"Effect":"Deny","Action":["s3:List*"],"Resource":["*"]}`: false,
	} {
		_, notices := mustRun(t, through(from, func(r *http.Response) error {
			if strings.HasSuffix(r.Request.URL.Path, "accountinfo") {
				respond(r, http.StatusOK, `{"Policy":`+bucketPolicy(policy)+`}`)
			}
			return rewrite(r, func(doc string) string {
				return regexp.MustCompile(`<Owner><ID>[^<]*`).ReplaceAllString(doc, "<Owner><ID>"+minioOwner)
			})
		}), to, Options{DryRun: true})
		if strings.Contains(fmt.Sprint(notices), "may not see all buckets") == all {
			t.Errorf("%s: %q", policy, notices)
		}
	}
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/a", "")
	wantRun(t, from, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Has("replication") {
			fmt.Fprint(w, "<ReplicationConfiguration><Rule><Status>Enabled</Status></Rule></ReplicationConfiguration>")
		} else {
			next.ServeHTTP(w, r)
		}
	}), Options{Final: true}, "changed data/replicas", "remove data/a")
}

func TestANewURLAndAnotherKeyAreAcceptedOnce(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "a"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	from.put("data/a", "new")
	moved, _ := switchable(from, false)
	moved = moved.as(from.user("reader", `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`).keys())
	c := wantStopped(t, moved, to, Options{}, "it looks like the source", "with the access key "+from.AccessKey)
	wantStopped(t, moved, to, Options{Accept: c.same[:1]}, "with the access key")
	mustRun(t, moved, to, Options{Accept: c.same})
	mustRun(t, moved, to, Options{Final: true})
	to.wantObjects(map[string]string{"data/a": "new"})
	wantStopped(t, from, to, Options{}, "and this one uses "+from.AccessKey)
}

func TestAMovedDirectoryCanBeContinued(t *testing.T) {
	t.Parallel()
	old, moved, to := someFiles(t, "a"), someFiles(t), gateway(t, "aws")
	first, _ := mustRun(t, site{}, to, old.with(Options{}))
	moved.write("a", "changed", fileTime)
	wantRun(t, site{}, to, moved.with(Options{DryRun: true}), "failed data/a: another source")
	opt := moved.with(Options{MovedFrom: first.from.Endpoint})
	opt.Accept = wantStopped(t, site{}, to, opt, "it looks like the source").same
	mustRun(t, site{}, to, opt)
	to.wantObjects(map[string]string{"data/a": "changed"})
}

func TestEveryReasonIsShownAndCoversItsOwnVersions(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, numbered("k", 14)...), gateway(t, "aws")
	for _, bucket := range []string{"emptied", "gone"} {
		from.do("PUT", bucket, "")
		from.put(bucket+"/a", "a")
	}
	from.put("emptied/b", "b")
	wantRun(t, from, to, Options{})
	for _, target := range append(numbered("data/k", 11), "emptied/a", "emptied/b", "gone/a", "gone") {
		from.do("DELETE", target, "")
	}
	c := wantStopped(t, from, to, Options{Final: true}, "no longer has the bucket gone", "lacks 11 of the 14", "nothing in the bucket emptied")
	from.put("data/k0", "back")
	from.do("DELETE", "data/k11", "")
	wantStopped(t, from, to, Options{Final: true, Accept: c.same}, "lacks 11 of the 14")

	// The copies of an ordinary run must not make the loss look small.
	for _, key := range numbered("data/new", 20) {
		from.put(key, "new")
	}
	mustRun(t, from, to, Options{Accept: c.separate[:1]})
	c = wantStopped(t, from, to, Options{Final: true}, "an earlier run found that the source lacks 11", "nothing in the bucket emptied")
	mustRun(t, from, to, Options{Final: true, Accept: c.same})
	to.wantObjects(map[string]string{"data/k1": "404", "data/k12": "one", "gone/a": "a"})
}

func TestOnlyWhatWasNamedIsRemoved(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", true, "back", "stays"), gateway(t, "aws")
	gone, late := from.put("data/gone", "x"), from.put("data/late", "old")
	from.put("data/late", "new")
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/gone|versionId="+gone, "")
	from.put("data/new", "new")
	declined := errors.New("no")
	if _, _, err := run(t.Context(), from, readOnly(to), Options{Final: true, Confirm: func(int64) error { return declined }}); err != declined {
		t.Fatal(err)
	}
	wantRun(t, from, to, Options{Final: true, Confirm: func(int64) error {
		from.do("DELETE", "data/late|versionId="+late, "")
		return nil
	}}, "failed data/: the source has lost versions since", "remove data/gone")
	if n := len(to.describe("data")); n != 5 {
		t.Errorf("%d versions", n)
	}
}

func TestOnlyADocumentProvesAbsence(t *testing.T) {
	integrationtest.Slow(t, "runs many imports")
	t.Parallel()
	from, to := storeWith(t, "one", true, "hidden", "stays", "stays"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	before := to.describe("data")
	for _, status := range []int{200, 404, 405, 501} {
		for _, body := range []string{"", "<html>Not Found</html>", "<VersioningConfiguration/>"} {
			for _, broken := range []func(*http.Response) bool{isFor("/data/hidden"), func(r *http.Response) bool { return asks(r, "versioning") }} {
				_, notices, err := run(t.Context(), through(from, func(r *http.Response) error {
					if !broken(r) {
						return rewrite(r, func(doc string) string {
							if asks(r, "encoding-type") {
								return without(doc, "hidden")
							}
							return doc
						})
					}
					r.Header.Del("Etag")
					r.Header.Del(replicator.IdentityHeader)
					respond(r, status, body)
					return nil
				}), to, Options{Final: true, AllowRemovals: 99})
				if err == nil && !strings.Contains(fmt.Sprint(notices), Failed) || !slices.Equal(to.describe("data"), before) {
					t.Fatalf("%d %q: %v after %q", status, body, err, notices)
				}
			}
		}
	}
}

func TestAMarkerThatContradictsTheListingFailsTheKey(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "good", true, "a"), gateway(t, "aws")
	bad := from.put("data/a", "bad")
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/a|versionId="+bad, "")
	wantPredicted(t, through(from, func(r *http.Response) error {
		if r.Request.URL.Path == "/data/a" && !asks(r, "versionId") {
			r.Header.Set("X-Amz-Delete-Marker", "true")
			r.Header.Set("X-Amz-Version-Id", bad)
			respond(r, http.StatusNotFound, "")
		}
		return nil
	}), to, Options{Final: true}, "failed data/a: "+errPendingDeletion.Error())
	wantRun(t, from, to, Options{Final: true}, "remove data/a")
	to.wantObjects(map[string]string{"data/a": "good"})
}

// importAsOlder imports without marks, and leaves the record that an older release would. An empty one is none.
func importAsOlder(t *testing.T, from, to site, record string) {
	to.do("PUT", "data", "")
	b := New(Options{Source: from.Client, Destination: to.Client, Parallel: 1}, func(n Notice) { t.Error(n) }).newBucket("data", "data")
	defer b.from.HTTP.CloseIdleConnections()
	defer b.to.HTTP.CloseIdleConnections()
	b.record.ID, b.beforeWrite = noMark, func() error { return nil }
	must(t, b.walk(t.Context(), []*listing{b.copyListing()}, b.importKey))
	if record != "" {
		to.do("PUT", "data|x-ashlar-import", strings.ReplaceAll(record, "URL", from.Endpoint))
	}
}

func TestWhatOlderReleasesImported(t *testing.T) {
	integrationtest.Slow(t, "runs many imports")
	t.Parallel()
	const unknown = "an older release imported "
	for _, c := range []struct {
		record           string
		replaced, guards bool
	}{
		{`{"format":1,"sources":[{"url":"URL"}],"created":true}`, true, false},
		{`{"format":1,"sources":[{"url":"URL"}]}`, true, true},
		{`{"format":1,"sources":[{"url":"URL"},{"url":"http://other.invalid"}],"created":true}`, false, true},
		{"", false, true},
	} {
		from, to := storeWith(t, "old", false, "changed", "gone", "stays"), gateway(t, "aws")
		importAsOlder(t, from, to, c.record)
		if c.record != "" {
			mustRun(t, storeWith(t, "stranger", false, "changed"), to, Options{Final: true, AllowRemovals: 99})
			to.wantObjects(map[string]string{"data/changed": "old", "data/gone": "old"})
		}
		from.put("data/changed", "new")
		from.do("DELETE", "data/gone", "")
		im, notices := mustRun(t, from, to, Options{})
		if (to.read("data/changed") == "new") != c.replaced || im.Present.Load() != 1 || !strings.Contains(fmt.Sprint(notices), unknown) {
			t.Errorf("%s: %d present after %q", c.record, im.Present.Load(), notices)
		}
		if c.replaced {
			wantUndo(t, to, Options{DryRun: true}, im.UndoID(), "restore data/changed")
		}
		opt := Options{Final: true, AllowRemovals: 99}
		if c.guards {
			opt.Accept = wantStopped(t, from, to, opt, unknown).same
		}
		if im, notices = mustRun(t, from, to, opt); !strings.Contains(notices[len(notices)-1], "data/gone: the source has deleted this version; "+unknown) {
			t.Errorf("%s: %q", c.record, notices)
		}
		to.wantObjects(map[string]string{"data/changed": "new", "data/gone": "404", "data/stays": "old"})
		must(t, New(Options{Destination: to.Client, Parallel: 1}, func(Notice) {}).Undo(t.Context(), im.UndoID()))
		to.wantObjects(map[string]string{"data/gone": "old"})
	}
}

func TestImportsAtOnceKeepTheirOwn(t *testing.T) {
	t.Parallel()
	to, shared := gateway(t, "aws"), numbered("shared", 20)
	var sources []site
	for _, name := range numbered("store", 3) {
		sources = append(sources, storeWith(t, name, false, append(shared, name)...))
	}
	copied := map[string]*atomic.Int64{}
	var all sync.WaitGroup
	for i, from := range sources {
		count := new(atomic.Int64)
		copied[fmt.Sprint("store", i)] = count
		all.Go(func() {
			im, _, _, err := runStrictly(t.Context(), from, to, Options{Final: true})
			count.Store(im.Copied.Load())
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	for _, key := range append(shared, numbered("store", 3)...) {
		copied[to.read("data/"+key)].Add(-1)
	}
	record := to.read("data|x-ashlar-import")
	for name, n := range copied {
		if n.Load() != 0 {
			t.Errorf("%d objects of %s were replaced", n.Load(), name)
		}
	}
	if strings.Count(record, `"id"`) != 3 || strings.Count(record, "made_bucket") != 1 {
		t.Error(record)
	}
}

func TestRunsOfOneSourceMergeTheirRecord(t *testing.T) {
	base := record{ID: "a", Final: true, Settings: map[string][]string{"cors": {"1"}, "website": {"1"}}}
	mine := record{ID: "a", Settings: map[string][]string{"cors": {"2"}}}
	stored := record{ID: "a", Final: true, Unblocked: true, Settings: map[string][]string{"cors": {"1"}, "website": {"1"}, "policy": {"3"}}}
	want := record{ID: "a", Unblocked: true, Settings: map[string][]string{"cors": {"2"}, "policy": {"3"}}}
	merged, err := mergeRecord(mustJSON(base), mustJSON(mine), stored)
	must(t, err)
	if string(mustJSON(merged)) != string(mustJSON(want)) {
		t.Errorf("%s", mustJSON(merged))
	}
}

func TestBucketsUnderOtherNames(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", true, "a"), gateway(t, "aws")
	from.do("PUT", "logs", "")
	if _, _, err := run(t.Context(), from, readOnly(to), Options{Rename: map[string]string{"data": "logs"}}); err == nil || !strings.Contains(err.Error(), "would both get") {
		t.Error(err)
	}
	wantStopped(t, from, to, Options{Rename: map[string]string{"dta": "other"}}, "no bucket dta")
	opt := Options{Prefix: "west-", Rename: map[string]string{"logs": "data"}, Final: true}
	wantPredicted(t, from, to, opt)
	to.wantObjects(map[string]string{"west-data/a": "one", "data/a": "404", "logs": "404"})
	wantStopped(t, from, to, Options{}, "add --rename data=west-data", "add --rename logs=data")
	from.do("DELETE", "logs", "")
	opt.Accept = wantStopped(t, from, to, opt, "no longer has the bucket logs").same
	wantPredicted(t, from, to, opt, "remove data/")
}
