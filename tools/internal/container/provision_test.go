package container

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/replication"
	"ashlar/tools/internal/provision"
	"ashlar/tools/internal/setup"
)

func TestRejectedProvisionFileIsKeptForTheHealthCheck(t *testing.T) {
	var rejects atomic.Bool
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if rejects.Load() {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			return
		}
		io.WriteString(w, "<ListAllMyBucketsResult><Buckets><Bucket><Name>web</Name></Bucket></Buckets></ListAllMyBucketsResult>")
	}))
	defer gateway.Close()
	path := filepath.Join(t.TempDir(), "store.yaml")
	if err := os.WriteFile(path, []byte("buckets: {web: {}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := provision.Load(path, os.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	c := &container{Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{StateDir: t.TempDir()}}}
	c.gateway.Listen = gateway.Listener.Addr().String()
	for i, start := range []struct {
		file    *provision.File
		rejects bool
	}{{file, true}, {file, false}, {file, true}, {nil, false}} {
		c.env.provision = start.file
		rejects.Store(start.rejects)
		finished := c.provision(t.Context())
		if problem := provisionProblem(c.StateDir); !finished || (problem != "") != start.rejects || start.rejects && !strings.Contains(problem, "AccessDenied") {
			t.Errorf("start %d: finished %v with the problem %q", i, finished, problem)
		}
	}
}

func TestProvisioningRemembersAnUnsavedChangeAcrossAnOutage(t *testing.T) {
	t.Parallel()
	var created, outage, repeated atomic.Bool
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has(replication.SiteSubresource): // it follows a run that has failed
			outage.Store(false)
		case outage.Load():
			http.Error(w, "<Error><Code>ServiceUnavailable</Code></Error>", http.StatusServiceUnavailable)
		case r.Method == http.MethodPut && r.URL.RawQuery != "": // a dry run
			w.WriteHeader(http.StatusMethodNotAllowed)
		case r.Method == http.MethodPut:
			created.Store(true)
			outage.Store(true)
			http.Error(w, "<Error><Code>ChangeNotSaved</Code></Error>", http.StatusInsufficientStorage)
		case created.Load():
			repeated.Store(true)
			io.WriteString(w, "<ListAllMyBucketsResult><Buckets><Bucket><Name>web</Name></Bucket></Buckets></ListAllMyBucketsResult>")
		default:
			io.WriteString(w, "<ListAllMyBucketsResult></ListAllMyBucketsResult>")
		}
	}))
	defer gateway.Close()
	path := filepath.Join(t.TempDir(), "store.yaml")
	if err := os.WriteFile(path, []byte("buckets: {web: {}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := provision.Load(path, os.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	c := &container{Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{StateDir: t.TempDir()}}}
	c.gateway.Listen, c.env.provision = gateway.Listener.Addr().String(), file
	c.provision(t.Context())
	if problem := provisionProblem(c.StateDir); !repeated.Load() || !strings.Contains(problem, "ChangeNotSaved") {
		t.Errorf("the run was repeated: %t, and the problem is %q", repeated.Load(), problem)
	}
}

func TestMalformedProvisionFileStopsOnlyANewStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.yaml")
	if err := os.WriteFile(path, []byte("buckets: {photos: {versoning: true}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	env, err := peerEnvironment("PROVISION_FILE=" + path)
	if err != nil {
		t.Fatal(err)
	}
	c := &container{env: env, Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{StateDir: t.TempDir()}}}
	if err := c.checkFirstProvision(t.Context()); err == nil {
		t.Error("a new store starts")
	}
	c.Record = &setup.Record{}
	if err := c.checkFirstProvision(t.Context()); err != nil || !c.provision(t.Context()) {
		t.Errorf("an existing store does not start: %v", err)
	}
	if status := shortProblem(provisionProblem(c.StateDir)); !strings.HasPrefix(status, path+", line 1: unknown key") {
		t.Errorf("the status says %q", status)
	}
}
