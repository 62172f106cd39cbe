package importer

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3client"
	"ashlar/tools/identity"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/importer/minioiam"
)

// runStrictly imports, and returns the notices in short, and the guards that have stopped it.
func runStrictly(ctx context.Context, from, to site, opt Options) (im *Import, notices []string, stops []Notice, err error) {
	opt.Source, opt.Destination, opt.Parallel = from.Client, to.Client, 4
	im = New(opt, func(n Notice) {
		if n.Type != Note {
			notices = append(notices, n.Type+" "+n.Bucket+"/"+n.Key+n.Item+": "+n.Reason)
		}
		if n.Type == Stop {
			stops = append(stops, n)
		}
	})
	err = im.Run(ctx)
	slices.Sort(notices)
	return im, notices, stops, err
}

// run is runStrictly that accepts a new URL, because each proxy of a test has its own.
func run(ctx context.Context, from, to site, opt Options) (im *Import, notices []string, err error) {
	im, notices, stops, err := runStrictly(ctx, from, to, opt)
	given := len(opt.Accept)
	for _, n := range stops {
		if strings.HasPrefix(n.Reason, "it looks like the source") {
			opt.Accept = append(slices.Clone(opt.Accept), n.Accept)
		}
	}
	if len(opt.Accept) > given {
		im, notices, _, err = runStrictly(ctx, from, to, opt)
	}
	return im, notices, err
}

func wantRun(t *testing.T, from, to site, opt Options, want ...string) *Import {
	t.Helper()
	im, notices, err := run(t.Context(), from, to, opt)
	must(t, err)
	if !slices.EqualFunc(notices, want, strings.HasPrefix) {
		t.Fatalf("notices %q, want %q", notices, want)
	}
	return im
}

// through passes a source's responses through fn, and fails the test on a write.
func through(s site, fn func(*http.Response) error) site {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.address()})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.Transport, proxy.BufferPool = sourceTransport, proxyBuffers
	proxy.ModifyResponse = func(r *http.Response) error {
		if m := r.Request.Method; m != "GET" && m != "HEAD" {
			s.t.Errorf("the source received %s %s", m, r.Request.URL)
		}
		return fn(r)
	}
	server := httptest.NewServer(proxy)
	s.t.Cleanup(server.Close)
	s.Endpoint = server.URL
	return s
}

func TestImportResumesAndCopiesTheDifference(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("takes over a second")
	}
	from, to := gateway(t, "minio"), gateway(t, "aws")
	from.fill()
	from.do("PUT", "plain|cors", "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>")
	const waits = `changed photos/lifecycle rule "keep": NewerNoncurrentVersions`
	all := wantRun(t, from, to, Options{DryRun: true, Final: true}, waits).Copied.Load()
	if _, _, err := to.try("HEAD", "photos", ""); s3client.StatusOf(err) != 404 {
		t.Fatalf("a dry run created a bucket: %v", err)
	}
	for _, stopAt := range []string{"/paused/a", "/photos/parts"} {
		ctx, cancel := context.WithCancel(t.Context())
		_, _, err := run(ctx, through(from, func(r *http.Response) error {
			if r.Request.URL.Path == stopAt && r.Request.Method == "GET" {
				cancel()
			}
			return nil
		}), to, Options{})
		cancel()
		if err != context.Canceled {
			t.Fatal(err)
		}
	}
	if _, _, err := to.try("GET", "photos|lifecycle", ""); s3client.StatusOf(err) != 404 {
		t.Errorf("lifecycle rules on an incomplete bucket: %v", err)
	}
	if im := wantRun(t, from, to, Options{Verify: true, Final: true}, waits); im.Present.Load() == 0 || im.Present.Load()+im.Copied.Load() != all {
		t.Errorf("%d present and %d copied of %d", im.Present.Load(), im.Copied.Load(), all)
	}
	wantEqual(t, from, to)
	to.do("GET", "plain|cors", "")
	if im := wantRun(t, from, to, Options{}, waits); im.Copied.Load()+im.Updated.Load()+im.Bytes.Load() != 0 {
		t.Error("a repeated import copied something")
	}

	from.do("PUT", "plain/a", "replaced")
	from.do("PUT", "paused/a", "replaced")
	from.do("PUT", "photos/a", "new")
	from.do("PUT", "photos/dir/x|tagging", "<Tagging><TagSet><Tag><Key>late</Key><Value>1</Value></Tag></TagSet></Tagging>")
	from.do("PUT", "locked/free|legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	var ruled atomic.Bool
	im := wantRun(t, through(from, func(r *http.Response) error {
		if r.Request.URL.Path == "/photos/a" && r.Request.Method == "GET" && !r.Request.URL.Query().Has("tagging") {
			_, _, err := to.try("GET", "photos|lifecycle", "")
			ruled.Store(err == nil)
		}
		return nil
	}), to, Options{Final: true}, waits)
	if im.Copied.Load() != 3 || im.Updated.Load() != 2 || ruled.Load() {
		t.Errorf("%d copied, %d updated, lifecycle rules meanwhile: %v", im.Copied.Load(), im.Updated.Load(), ruled.Load())
	}
	wantEqual(t, from, to)
}

func TestClientsWritesStay(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "minio"), gateway(t, "aws")
	for _, bucket := range []string{"plain", "versions"} {
		from.do("PUT", bucket, "")
		if bucket != "plain" {
			from.versioning(bucket, "Enabled")
		}
		from.do("PUT", bucket+"/a", "old")
		from.do("PUT", bucket+"/tagged", "old")
	}
	wantRun(t, from, to, Options{})
	for _, bucket := range []string{"plain", "versions"} {
		to.do("PUT", bucket+"/a", "the client's")
	}
	time.Sleep(time.Until(time.Now().Add(time.Second).Truncate(time.Second))) // listings have whole seconds
	for _, bucket := range []string{"plain", "versions"} {
		from.do("PUT", bucket+"/a", "newer at the source")
	}
	to.do("PUT", "plain/tagged|tagging", "<Tagging><TagSet><Tag><Key>by</Key><Value>client</Value></Tag></TagSet></Tagging>")
	const rejected = "/a: a client has written this key"
	wantRun(t, from, to, Options{}, "changed plain/tagged", "extra versions/a", "failed plain"+rejected, "failed versions"+rejected)
	if a, b := to.do("GET", "plain/a", ""), to.do("GET", "versions/a", ""); a != "the client's" || a != b || !strings.Contains(to.do("GET", "plain/tagged|tagging", ""), "client") {
		t.Errorf("the destination has %q and %q, or lost the tag", a, b)
	}
	to.do("PUT", "plain|lifecycle", strings.Split(tenYears, "<Rule><ID>keep")[0]+"</LifecycleConfiguration>")
	wantRun(t, from, to, Options{Buckets: []string{"plain"}, Quick: true}, "changed plain/lifecycle: the source has no rules", "failed plain"+rejected)
	from.do("PUT", "plain/new", "x")
	from.do("PUT", "plain/tmp/new", "x")
	wantRun(t, from, to, Options{Buckets: []string{"plain"}, Quick: true}, "changed plain/lifecycle", "failed plain"+rejected, `failed plain/tmp/new: the destination's lifecycle rule "r"`)
	to.wantObjects(map[string]string{"plain/new": "x", "plain/tmp/new": "404"})
}

// A removal that cannot happen would raise its guard and its question in every later run.
func TestThePlanNamesNoRemovalThatAConflictPrevents(t *testing.T) {
	integrationtest.Slow(t, "takes up to a second")
	t.Parallel()
	from, to := gateway(t, "minio"), gateway(t, "aws")
	from.do("PUT", "versions", "")
	from.do("PUT", "versions/a", "old")
	from.versioning("versions", "Enabled")
	mustRun(t, from, to, Options{})
	to.do("PUT", "versions/a", "the client's")
	time.Sleep(time.Until(time.Now().Add(time.Second).Truncate(time.Second))) // listings have whole seconds
	from.do("PUT", "versions/a", "newer at the source")
	from.do("DELETE", "versions/a|versionId=null", "")
	_, notices := mustRun(t, from, to, Options{Final: true})
	if all := strings.Join(notices, "\n"); strings.Contains(all, "remove versions/a") || !strings.Contains(all, "it was kept, because the current version was not imported") {
		t.Error(all)
	}
}

func TestDamagedDataIsNotStored(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "minio"), gateway(t, "minio")
	from.fill()
	damaged := through(from, func(r *http.Response) error {
		if path := r.Request.URL.Path; r.Request.Method != "GET" || r.Request.URL.Query().Has("tagging") || path != "/photos/parts" && path != "/photos/dir/x" {
			return nil
		}
		defer r.Body.Close()
		data, err := io.ReadAll(r.Body)
		if len(data) > 0 {
			data[0]++
		}
		r.Body = io.NopCloser(bytes.NewReader(data))
		return err
	})
	only := Options{Buckets: []string{"photos"}, Final: true}
	wantRun(t, damaged, to, only, "failed photos/dir/x: the data does not match", "failed photos/lifecycle: the rules are held back", "failed photos/parts: the data does not match")
	if uploads := to.do("GET", "photos|uploads", ""); strings.Contains(uploads, "<Upload>") {
		t.Error("an upload was left:", uploads)
	}
	wantRun(t, through(from, func(r *http.Response) error {
		if r.Request.URL.Query().Has("partNumber") {
			r.StatusCode = http.StatusNotImplemented
		}
		return nil
	}), to, Options{Buckets: only.Buckets, Verify: true, Final: true}, "changed photos/parts: it has a new ETag")
	only.Verify = true
	wantRun(t, damaged, to, only, "failed photos/dir/x: the data differs", "failed photos/parts: the data differs")
}

const (
	annPolicy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::photos/*"]},{"Effect":"Allow","Action":["admin:ServerInfo"]},
		{"Effect":"Deny","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::photos/dir-*"]}]}`
	readPolicy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::*"]}]}`
)

// wantAccess checks the keys of the export. Each has the secret ID-secret.
func wantAccess(t *testing.T, s site) {
	t.Helper()
	version := func(key string) string {
		h, _, err := s.try("HEAD", key, "")
		must(t, err)
		return key + "|versionId=" + h.Get("X-Amz-Version-Id")
	}
	for _, c := range []struct {
		key, method, target string
		allowed             bool
	}{
		{"ann", "GET", "photos/dir/x", true}, {"ann", "GET", "photos", true}, {"ann", "GET", "plain/a", false}, {"ann", "GET", "locked/held", false},
		{"ann", "GET", "photos/dir-x", false}, {"ann", "GET", version("photos/dir-x"), false},
		{"app", "GET", version("photos/dir/x"), true}, {"app", "PUT", "photos/new", false}, {"app", "GET", "plain/a", false},
		{"bob", "GET", "plain/a", true}, {"bob", "PUT", "plain/new", false}, {"off", "GET", "plain/a", false}, {"ops", "GET", "locked/held", true},
	} {
		if _, _, err := s.as(c.key, c.key+"-secret").try(c.method, c.target, ""); c.allowed && err != nil || !c.allowed && s3client.StatusOf(err) != 403 {
			t.Errorf("%s: %s %s as %s: %v, want allowed %v", s.Endpoint, c.method, c.target, c.key, err, c.allowed)
		}
	}
}

func TestUsers(t *testing.T) {
	t.Parallel()
	to := gateway(t, "minio")
	to.fill()
	client := func(s site) *identity.Client {
		return &identity.Client{URL: s.Endpoint, Region: s.Region, AccessKey: s.AccessKey, SecretKey: s.SecretKey}
	}
	_, err := client(to).CreateUser(t.Context(), identity.NewUser{Name: "taken", Policies: []string{"AdministratorAccess"}})
	must(t, err)
	user := func(name, status string) string {
		return fmt.Sprintf(`%q:{"secretKey":"%s-secret","status":%q}`, name, name, status)
	}
	files := map[string]string{
		"policies": `{"photos":` + annPolicy + `,"read":` + readPolicy + `,"all":{"Statement":[{"Effect":"Allow","Action":["*"],"Resource":["*"]},
			{"Effect":"Deny","Action":["s3:GetObject","s3:ForceDeleteBucket"],"Resource":["arn:aws:s3:::plain/*"],"Condition":{"StringEquals":{"ldap:user":["x"]}}}]}}`,
		"users":  "{" + strings.Join([]string{user("ann", "enabled"), user("bob", "enabled"), user("eve", "enabled"), user("off", "disabled"), user("taken", "enabled")}, ",") + "}",
		"groups": `{"readers":{"status":"enabled","members":["bob","off"]},"former":{"status":"disabled","members":["off"]}}`,
		"svcaccts": `{"app":{"parent":"ann","secretKey":"app-secret","status":"on","sessionPolicy":` + readPolicy + `},
			"ops":{"parent":"admin","secretKey":"ops-secret","status":"on","claims":{"sa-policy":"inherited-policy"},"sessionPolicy":null,"expiration":"1970-01-01T00:00:00Z"},
			"ldap":{"parent":"uid=x","secretKey":"ldap-secret","status":"on","claims":{"sa-policy":"inherited-policy"},"sessionPolicy":null}}`,
		"user_mappings": `{"ann":{"policy":"photos,gone"},"eve":{"policy":"all"}}`, "group_mappings": `{"readers":{"policy":"read"},"former":{"policy":"read"}}`,
	}
	read := func() *minioiam.Export {
		var archive bytes.Buffer
		w := zip.NewWriter(&archive)
		for name, text := range files {
			f, err := w.Create("iam-assets/" + name + ".json")
			must(t, err)
			_, err = io.WriteString(f, text)
			must(t, err)
		}
		must(t, w.Close())
		path := filepath.Join(t.TempDir(), "iam.zip")
		must(t, os.WriteFile(path, archive.Bytes(), 0o600))
		export, err := minioiam.Read(path)
		must(t, err)
		return export
	}
	var failures, changes []string
	var options minioiam.Options
	planned := func(final bool) (*minioiam.Part, *importplan.Plan) {
		failures, changes = nil, nil
		part := minioiam.New(read(), client(to), options)
		plan := &importplan.Plan{Source: importplan.NewSource("http://minio.example", "", "admin"), Final: final, Report: func(kind, _, item, reason string) {
			t.Log(item, reason)
			if kind == Changed {
				changes = append(changes, reason)
			}
			if kind == Failed {
				failures = append(failures, item)
			}
		}}
		must(t, part.Plan(t.Context(), plan))
		return part, plan
	}
	apply := func() {
		part, plan := planned(false)
		must(t, part.Apply(t.Context(), plan))
		if !slices.Equal(failures, []string{"service account ldap", "user taken"}) {
			t.Fatal("failures:", failures)
		}
	}
	denied := func(key, target string) {
		t.Helper()
		if _, _, err := to.as(key, key+"-secret").try("GET", target, ""); s3client.StatusOf(err) != 403 {
			t.Errorf("%s reads %s: %v", key, target, err)
		}
	}
	apply()
	apply()
	wantAccess(t, to)
	denied("taken", "plain/a")
	denied("ldap", "plain/a")

	// A disabled user keeps an administrator's key, with a line for as long as that is active.
	_, err = client(to).ImportKey(t.Context(), "off", identity.ImportedKey{ID: "given", Secret: "given-secret"})
	must(t, err)
	for _, want := range []int{1, 0} {
		apply()
		if lines := strings.Join(changes, "\n"); strings.Count(lines, "stays active") != want || strings.Count(lines, "key deactivate off given") != want {
			t.Errorf("want %d lines about a key that stays active:\n%s", want, lines)
		}
		_, err = client(to).DeactivateKey(t.Context(), "off", "given")
		must(t, err)
	}
	_, err = client(to).DeleteKey(t.Context(), "off", "given")
	must(t, err)

	// A service account from mc follows its user's status at the source.
	_, err = client(to).ImportKey(t.Context(), "bob", identity.ImportedKey{ID: "own", Secret: "own-secret", Origin: minioapi.Origin})
	must(t, err)
	enabled := files["users"]
	files["users"] = strings.Replace(enabled, user("bob", "enabled"), user("bob", "disabled"), 1)
	apply()
	denied("own", "plain/a")
	files["users"] = enabled
	apply()
	_, _, err = to.as("own", "own-secret").try("GET", "plain/a", "")
	must(t, err)

	// A source that uses LDAP rejects its local users, whose keys from here stay active too.
	options.Providers = func(context.Context) (*minioiam.Providers, error) {
		return &minioiam.Providers{LDAP: []minioiam.Provider{{}}}, nil
	}
	planned(false)
	if lines := strings.Join(changes, "\n"); strings.Count(lines, "stays active") != 1 || !strings.Contains(lines, "key deactivate bob own") {
		t.Errorf("want one line about a local user's key that stays active:\n%s", lines)
	}
	options.Providers = nil

	if _, err := client(to.as("eve", "eve-secret")).ListUsers(t.Context()); err == nil || !strings.Contains(err.Error(), "AccessDenied") {
		t.Errorf(`"Action": "*" administers users: %v`, err)
	}
	for _, key := range []string{"bob", "eve"} { // a reader, and a user with s3:*
		if _, _, err := to.as(key, key+"-secret").try("POST", "plain/x|x-ashlar-replica=put&import&null&id="+strings.Repeat("01", 16), "x"); s3client.StatusOf(err) != 403 {
			t.Errorf("%s imports a version: %v", key, err)
		}
	}

	files["users"] = strings.Replace(files["users"], user("eve", "enabled")+",", "", 1)
	files["user_mappings"], files["groups"] = "{}", `{"readers":{"status":"enabled"},"former":{"status":"disabled"}}`
	apply()
	for _, key := range []string{"ann", "app", "bob", "eve"} {
		denied(key, "photos/dir/x")
	}

	files["users"], files["svcaccts"] = "{"+user("stranger", "enabled")+"}", "{}"
	if _, plan := planned(true); len(plan.Stopped()) != 1 || plan.Stopped()[0].Removals != 5 || plan.Removals() != 0 {
		t.Errorf("a final run with the export of another MinIO: %v", plan.Stopped())
	}
}
