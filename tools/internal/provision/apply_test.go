package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
	"ashlar/tools/operate"
	"ashlar/tools/signed"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func writeFile(t *testing.T, path, text string) string {
	must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
	return path
}

func getenv(name string) string {
	if strings.HasPrefix(name, "UNSET") {
		return ""
	}
	return "value-of-" + name
}

func load(t *testing.T, text string) *File {
	t.Helper()
	f, err := Load(writeFile(t, t.TempDir()+"/file", text), getenv)
	must(t, err)
	return f
}

func everything(t *testing.T) string {
	text, err := os.ReadFile("testdata/everything.yaml")
	must(t, err)
	return string(text)
}

type countingStore struct {
	meta.Store
	commits atomic.Int64
	unsaved atomic.Bool // commits take effect, but full disks do not save them
}

func (s *countingStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	s.commits.Add(1)
	err := s.Store.Commit(ctx, shard, txn)
	if err == nil && s.unsaved.Load() {
		return meta.Unsaved("shard 0")
	}
	return err
}

// site is a real gateway over metadata in memory. It replicates to itself.
type site struct {
	Cluster
	t    *testing.T
	meta *countingStore
}

// newSite starts a cluster with the replication target dev, which is itself, and more. So is one without an endpoint.
func newSite(t *testing.T, targets ...replicator.Config) *site {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	s := &site{t: t, meta: &countingStore{Store: metatest.NewModel()}}
	s.Gateway = signed.Client{Endpoint: "http://" + listener.Addr().String(), Keys: signed.Keys{AccessKey: "root", SecretKey: "root-secret", Region: "us-east-1"}}
	m := &topology.Map{Cluster: ashlar.ClusterID(ashlar.NewID()), Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Level: topology.Level6}
	maps := func() *topology.Map { return m }
	s.Ask = func(ctx context.Context, question string, args []string) ([]byte, error) {
		return operate.Do(ctx, &operate.Cluster{Maps: maps, Meta: s.meta}, question, args)
	}
	backend := store.New(s.meta, noDisks{}, maps, store.Options{})
	t.Cleanup(backend.Close)
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "root-secret"}, nil)
	must(t, err)
	for i := range targets {
		targets[i].Endpoint = cmp.Or(targets[i].Endpoint, s.Gateway.Endpoint)
	}
	remotes, err := replicator.Open(append(targets, replicator.Config{Name: "dev", Endpoint: s.Gateway.Endpoint, PlainHTTP: true, Accounts: []string{iam.RootID},
		AccessKey: "root", SecretFile: writeFile(t, t.TempDir()+"/secret", "root-secret")}))
	must(t, err)
	gateway := s3gw.New(s3gw.Options{Backend: backend, Credentials: directory.New(s.meta, accounts, directory.Options{}), Replication: remotes, Maps: maps,
		Targets: []courier.Config{{Name: "dev", Kind: courier.KindWebhook, Address: s.Gateway.Endpoint}}})
	served := make(chan error, 1)
	go func() { served <- gateway.Serve(t.Context(), s3gw.Door{Listener: listener}) }()
	t.Cleanup(func() { must(t, <-served) })
	return s
}

// lossy returns the site behind a proxy that fails every request once it has changed something.
func (s *site) lossy() Cluster {
	target, err := url.Parse(s.Gateway.Endpoint)
	must(s.t, err)
	var seen atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(response *http.Response) error {
		if commits := s.meta.commits.Load(); seen.Swap(commits) != commits {
			response.Body.Close()
			panic(http.ErrAbortHandler)
		}
		return nil
	}
	front, c := httptest.NewServer(proxy), s.Cluster
	s.t.Cleanup(front.Close)
	c.Gateway.Endpoint = front.URL
	return c
}

func lines(r *Result) string { return strings.Join(convert(r.Changes, Change.String), "\n") }

// apply also checks that a dry run predicts the changes, and that neither it nor a second run writes.
func (s *site) apply(f *File) string {
	s.t.Helper()
	var printed [3]string
	for i, run := range []func(context.Context, Cluster) (*Result, error){f.Diff, f.Apply, f.Apply} {
		before := s.meta.commits.Load()
		r, err := run(s.t.Context(), s.Cluster)
		must(s.t, err)
		printed[i] = lines(r)
		if i != 1 && s.meta.commits.Load() != before {
			s.t.Errorf("run %d has written", i)
		}
	}
	if printed[0] != printed[1] || printed[2] != "" {
		s.t.Errorf("dry run:\n%s\nfirst run:\n%s\nsecond run:\n%s", printed[0], printed[1], printed[2])
	}
	return printed[1]
}

func (s *site) export(name string) string {
	text, err := Export(s.t.Context(), s.Cluster, name)
	must(s.t, err)
	return string(text)
}

func (s *site) as(id, secret string) Cluster {
	c := s.Cluster
	c.Gateway.AccessKey, c.Gateway.SecretKey = id, secret
	return c
}

func TestExportRestoresEverything(t *testing.T) {
	source, declared := newSite(t), load(t, everything(t))
	source.apply(declared)
	want, err := os.ReadFile("testdata/exported.yaml")
	if got := source.export(""); got != string(want) {
		t.Errorf("the export differs from testdata/exported.yaml (%v):\n%s", err, got)
	}
	dir := t.TempDir()
	writeFile(t, dir+"/secrets/ann%2F1", "\uFEFFvalue-of-ANN\r\n")
	writeFile(t, dir+"/secrets/value-of-APP", "value-of-APP")
	for _, name := range []string{"export.yaml", "export.toml", "export.json"} {
		text := source.export(name)
		f, err := Load(writeFile(t, dir+"/"+name, text), getenv)
		must(t, err)
		empty := newSite(t)
		empty.apply(f)
		if empty.export(name) != text {
			t.Errorf("%s:\n%s\nwant:\n%s", name, empty.export(name), text)
		}
		if changes := empty.apply(declared); changes != "" {
			t.Errorf("%s lacks:\n%s", name, changes)
		}
	}
}

const changed = `{policies: {listing: {document: {Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::bucket%d"}}}},
  users: {ann: {keys: {id: ann/1, secret-env: ANN%[1]d}}}}`

const removal = `
users: {ann: {remove: true}, app: {buckets: {}, keys: [{id-env: APP, remove: true}]}}
groups: {readers: {remove: true}}
policies: {listing: {remove: true}}
buckets:
  archive: {object-lock: true, retention: {}, ownership: none}
  photos: {versioning: false, tags: {}, quota: {}, ack: quorum, compression: false, reads: none, policy: {}, block-public-access: false,
    cors: [], website: {}, lifecycle: [], logging: {}, notifications: [], replication: []}`

func TestAnOmittedLimitOfAQuotaStays(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, "buckets: {photos: {quota: {bytes: 10GB, objects: 1000}}}"))
	for _, c := range [][2]string{
		{"{bytes: 10GB}", ""},
		{"{bytes: 20GB}", `{"bytes":"10GB","objects":1000} -> {"bytes":"20GB","objects":1000}`},
		{"{objects: 5}", `{"bytes":"20GB","objects":1000} -> {"bytes":"20GB","objects":5}`},
		{"{bytes: 0}", `{"bytes":"20GB","objects":5} -> {"objects":5}`},
		{"{bytes: 0}", ""},
		{"{}", `{"objects":5} -> none`},
		{"{bytes: 0, objects: 0}", ""},
	} {
		got := s.apply(load(t, "buckets: {photos: {quota: "+c[0]+"}}"))
		if strings.TrimPrefix(got, "~ bucket photos: quota ") != c[1] {
			t.Errorf("%s: %s, want %s", c[0], got, c[1])
		}
	}
}

func TestChangesOnlyWhatIsDeclared(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, everything(t)))
	for _, c := range [][2]string{
		{"# nothing", ""},
		{"{}", ""},
		{"{buckets: {photos: {}}, users: {ann: {keys: [{id: ann/1}]}, app: {keys: []}, gone: {remove: true}}}", ""},
		{"users: {ann: {policies: listing}}", `~ user ann: policies ["AmazonS3ReadOnlyAccess","listing"] -> ["listing"]`},
		{"users: {ann: {keys: [{id: ann/1, secret-env: NEW}]}}", "~ access key ann/1 of ann: secret"},
		{strings.Replace(everything(t), "secret-env: ANN", "secret-env: NEWER", 1), `~ user ann: policies ["listing"] -> ["AmazonS3ReadOnlyAccess","listing"]` + "\n~ access key ann/1 of ann: secret"},
		{`users: {ann: {path: /, boundary: ""}}`, "~ user ann: path /staff/ -> /\n" + `~ user ann: boundary ["AmazonS3FullAccess"] -> none`},
		{"users: {ann: {boundary: listing}}", `~ user ann: boundary none -> ["listing"]`},
		// A run that stops in between must not leave the old policies without their boundary.
		{`users: {ann: {boundary: "", policies: []}}`, `~ user ann: policies ["AmazonS3ReadOnlyAccess","listing"] -> none` + "\n" + `~ user ann: boundary ["listing"] -> none`},
		{"users: {app: {keys: [{id-env: APP, expires: 2020-01-01}]}}", "~ access key value-of-APP of app: disabled false -> true"},
	} {
		if got := s.apply(load(t, c[0])); got != c[1] {
			t.Errorf("%.80s:\n%s\nwant:\n%s", c[0], got, c[1])
		}
	}
	for n := range directory.VersionsMax + 1 {
		s.apply(load(t, fmt.Sprintf(changed, n)))
	}
	s.apply(load(t, removal))
	left := s.export("")
	for _, want := range []string{"  photos:\n    block-public-access: false\n    ownership: BucketOwnerEnforced\n  plain:", "groups: {}\npolicies: {}\nusers:\n  app: {}\n"} {
		if !strings.Contains(left, want) || strings.Contains(left, "retention") {
			t.Errorf("after the removal, want %q and no retention in:\n%s", want, left)
		}
	}
}

func TestPublicReadAddsNoBlock(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, "buckets: {open: {block-public-access: false}, half: {block-public-access: BlockPublicPolicy}}"))
	got := s.apply(load(t, "buckets: {open: {policy: public-read}, half: {policy: public-read}}"))
	if strings.Contains(got, "Acls") || !strings.Contains(got, `half: block-public-access ["BlockPublicPolicy"] -> false`) {
		t.Error(got)
	}
}

func TestDeclaredKeyWorksDespiteLostReplies(t *testing.T) {
	s := newSite(t)
	for _, secret := range []string{"OLD", "NEW"} {
		_, err := load(t, "{buckets: {own: {}, other: {}}, users: {app: {buckets: {own: read}, keys: {id: app, secret-env: "+secret+"}}}}").Apply(t.Context(), s.lossy())
		must(t, err)
	}
	for _, c := range []struct{ secret, method, bucket, key, want string }{
		{"NEW", "GET", "own", "a", "NoSuchKey"}, {"NEW", "DELETE", "own", "a", "AccessDenied"},
		{"NEW", "GET", "other", "", "AccessDenied"}, {"OLD", "GET", "own", "", "SignatureDoesNotMatch"},
	} {
		_, err := s.as("app", getenv(c.secret)).send(t.Context(), signed.Call{Method: c.method, Bucket: c.bucket, Key: c.key})
		wantError(t, err, c.want)
	}
}

func TestSeveralRunsAtOnce(t *testing.T) {
	shared, alone := newSite(t), newSite(t)
	for _, text := range []string{everything(t), fmt.Sprintf(changed, 1), fmt.Sprintf(changed, 2), removal} {
		var runs sync.WaitGroup
		f := load(t, text)
		for _, s := range []*site{alone, shared, shared, shared, shared} {
			runs.Go(func() {
				if _, err := f.Apply(t.Context(), s.Cluster); err != nil {
					t.Error(err)
				}
			})
		}
		runs.Wait()
		if shared.export("") != alone.export("") {
			t.Fatalf("got:\n%s\nwant:\n%s", shared.export(""), alone.export(""))
		}
	}
}

func TestRejectedRunsChangeNothing(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, everything(t)+"  admin: {policies: AdministratorAccess, keys: {id: admin, secret-env: ADMIN}}"))
	admin, before := s.as("admin", getenv("ADMIN")), s.export("")
	admin.Ask = nil
	for text, want := range map[string]string{
		"buckets:\n fresh:\n archive: {object-lock: false}":        "line 3: bucket archive: object-lock: it is on",
		"buckets: {fresh: {quota: {bytes: 1GB}}}":                  "only an operator",
		"users:\n fresh:\n  policies: [lsting]":                    "line 3: neither the file nor the cluster has the policy lsting",
		"users: {Ann: {}}":                                         "the cluster has the user ann",
		"users: {fresh: {keys: {id: fresh}}}":                      "needs secret-file",
		"users: {app: {keys: {id: ann/1, secret-env: ANN}}}":       "belongs to another user",
		"users: {admin: {remove: true}}":                           "access key of this run",
		"users: {admin: {keys: {id: admin, secret-env: NEW}}}":     "access key of this run",
		"groups: {readers: {remove: true}}":                        "declare the groups of ann",
		"policies: {listing: {remove: true}}":                      "still attached",
		"{groups: {g: {remove: true}}, users: {app: {groups: g}}}": "removes the group g",
		// The key must not work without the bucket's settings.
		"buckets: {plain: {encryption: {algorithm: AES256}}}\nusers: {app: {keys: {id: new, secret-env: NEW}}}": "line 1: bucket plain: encryption",
	} {
		_, err := load(t, text).Apply(t.Context(), admin)
		wantError(t, err, want)
		if Transient(err) {
			t.Errorf("%v counts as transient", err)
		}
	}
	if after := s.export(""); after != before {
		t.Errorf("the cluster has changed:\n%s", after)
	}
}

// noDisks rejects the access log that is delivered when a file turns logging off.
type noDisks struct{ wire.Stripes }

func (noDisks) WriteStripes(context.Context, wire.WriteRequest, io.Reader) (ashlar.Extent, error) {
	return ashlar.Extent{}, ashlar.E("write", "", ashlar.Full, errors.New("this store has no disks"))
}

func (noDisks) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}
