//go:build integration && kubernetes

package kubernetes

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"ashlar/tools/internal/rigs/pages"
)

// restores tests what an operator does rarely. Each step can run alone: -run Campaign/restores/NAME.
func (r *release) restores(t *testing.T) {
	useNamespace(t, "first")
	defer useNamespace(t, "default")
	defer func() { // also after a failure: later tests use the same names
		r.follow(t, "Uninstall")
		r.await(t, "ashlar", 0)
	}()
	// What a pod requests by default is its limit here.
	request := at(parse(t, render(t, "--set=auth.existingSecret=a"))["StatefulSet/ashlar"], "spec", "template", "spec", "containers", 0, "resources", "requests", "memory")
	r.install(t, fmt.Sprintf("resources: {limits: {memory: %s}}\ngatewayConfig: answers = \"minio\"", request))
	var s3 client
	s3.connect(t, r.address, "app-key", r.secret, false)
	for n := range 10 {
		s3.put(t, n)
	}
	for _, s := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"import", r.importMinIO}, {"load", func(t *testing.T) { load(t, s3.s3); r.await(t, "ashlar", 3) }}, {"fixed", r.changeFixedValues}, {"backup", r.restoreBackup},
		{"provision", r.wrongProvisionFile}, {"expand", r.expand}, {"move", r.move}, {"lose", r.loseTwoVolumes},
	} {
		step(t, s.name, func(t *testing.T) {
			s.run(t)
			s3.connect(t, serviceAddress(t, "ashlar", "9000"), "app-key", r.secret, false).compareAll(t)
		})
	}
}

func useNamespace(t *testing.T, name string) {
	// Without the dashes, kubectl takes a document that begins with a brace for JSON.
	apply(t, fmt.Sprintf("---\n{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {pod-security.kubernetes.io/enforce: restricted}}}", name))
	run(t, "kubectl", "config", "set-context", "--current", "--namespace="+name)
}

func inPod(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, "kubectl", append([]string{"exec", "ashlar-0", "--", "ashlar"}, args...)...)
}

// load writes and reads large objects side by side. A pod that is killed for its memory fails the test.
// All nodes share the CPU that this saturates, so they can miss heartbeats: a 503 is repeated, as clients do.
func load(t *testing.T, s3 *minio.Client) {
	data := make([]byte, 24<<20)
	rand.Read(data)
	transfer := func(key string) (int64, error) {
		_, err := s3.PutObject(t.Context(), bucket, key, bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true, DisableMultipart: true})
		if err != nil {
			return 0, err
		}
		object, _ := s3.GetObject(t.Context(), bucket, key, minio.GetObjectOptions{}) // the read has the error
		return io.Copy(io.Discard, object)
	}
	var transfers sync.WaitGroup
	for n := range 24 {
		transfers.Go(func() {
			key := fmt.Sprint("load/", n)
			read, err := transfer(key)
			for retries := 0; retries < 5 && minio.ToErrorResponse(err).StatusCode == http.StatusServiceUnavailable; retries++ {
				t.Logf("%s is repeated: %v", key, err)
				time.Sleep(5 * time.Second)
				read, err = transfer(key)
			}
			if err != nil || read != int64(len(data)) {
				t.Errorf("%s: %d bytes, %v", key, read, err)
			}
		})
	}
	transfers.Wait()
	processes, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, path := range processes {
		status, _ := os.ReadFile(path) // it may have ended
		if peak := regexp.MustCompile(`(?s)^Name:\sashlar\n.*VmHWM:\s*(\d+ kB)`).FindSubmatch(status); peak != nil {
			t.Logf("a pod's peak of resident memory: %s", peak[1])
		}
	}
}

func (r *release) changeFixedValues(t *testing.T) {
	for set, want := range map[string]string{
		"clusterDomain=example.test": "clusterDomain is fixed", "fullnameOverride=other": `set fullnameOverride to "ashlar"`, "nameOverride=other": "the name is fixed",
		"persistence.size=30Gi": "Expand the volumes", "persistence.storageClass=fast": "persistence.storageClass is fixed",
	} {
		if _, err := try("", "helm", "upgrade", "--reuse-values", "--set", set, "ashlar", chart); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("an upgrade with %s: %v", set, err)
		}
	}
	namespace := run(t, "kubectl", "config", "view", "--minify", "--output=jsonpath={..namespace}")
	rendered := render(t, "--values", r.dir+"/values.yaml", "--namespace", namespace, "--set=clusterDomain=example.test", "--show-only=templates/fixed.yaml")
	if _, err := try(rendered, "kubectl", "apply", "--dry-run=server", "--filename=-"); !strings.Contains(fmt.Sprint(err), "immutable") {
		t.Errorf("a rendered chart with another domain: %v", err)
	}
}

func (r *release) restoreBackup(t *testing.T) {
	r.follow(t, "Restore a backup")
	inPod(t, "bucket", "create", "later")
	blocks, err := pages.Below(page, "Restore a backup", "console")
	check(t, err)
	command := blocks[0].Commands()[0]
	if err := command.Check(run(t, "env", "--chdir", r.dir, "sh", "-c", command.Line), *update); err != nil {
		t.Error(err)
	}
	r.await(t, "ashlar", 3)
	if buckets := inPod(t, "bucket", "list"); strings.Contains(buckets, "later") {
		t.Errorf("the bucket from after the backup is left:\n%s", buckets)
	}
	r.healthy(t, 3)
}

// wrongProvisionFile restarts all pods with a mistake that Helm cannot see.
func (r *release) wrongProvisionFile(t *testing.T) {
	old := r.pods(t, "ashlar")
	defer new(client).connect(t, r.address, "app-key", r.secret, true).work(t)()
	run(t, "helm", "upgrade", "--reuse-values", "--set=provision.buckets.photos.policy-file=/secrets/app/missing.json", "ashlar", chart)
	r.await(t, "ashlar", 3, slices.Collect(maps.Values(old))...)
	if status := inPod(t, "status"); !strings.Contains(status, "PROVISION_FAILED") || !strings.Contains(status, "missing.json") {
		t.Errorf("the status does not name the mistake:\n%s", status)
	}
}

// expand checks the manifests. The sandbox has no driver that would enlarge a volume.
func (r *release) expand(t *testing.T) {
	old := r.pods(t, "ashlar")
	r.follow(t, "Expand the volumes")
	r.await(t, "ashlar", 3, old["ashlar-2"])
	if sizes := run(t, "kubectl", "get", "statefulset/ashlar", "pvc/data-ashlar-2", "--output=jsonpath={..requests.storage}"); sizes != "40Gi 40Gi" {
		t.Errorf("the sizes are %s", sizes)
	}
}

// move binds the volumes to claims in another namespace.
func (r *release) move(t *testing.T) {
	values := write(t, r.dir+"/moved.yaml", run(t, "helm", "get", "values", "ashlar", "--output=yaml"))
	manifests := run(t, "kubectl", "get", "secret/ashlar-auth", "secret/app", `--template={{range .items}}---
{apiVersion: v1, kind: Secret, metadata: {name: {{.metadata.name}} }, data: { {{range $key, $value := .data}}{{$key}}: "{{$value}}", {{end}} } }
{{end}}`)
	r.follow(t, "Uninstall")
	r.await(t, "ashlar", 0)
	for i := range 3 {
		claim := fmt.Sprint("data-ashlar-", i)
		volume := run(t, "kubectl", "get", "pvc", claim, "--output=jsonpath={.spec.volumeName}")
		run(t, "kubectl", "delete", "pvc", claim)
		run(t, "kubectl", "patch", "pv", volume, `--patch={"spec": {"claimRef": null}}`)
		manifests += claimOf(claim, volume)
	}
	useNamespace(t, "second")
	apply(t, manifests)
	run(t, "helm", "install", "--values", values, "ashlar", chart)
	r.awaitProbes(t, "ashlar recover", "ashlar-0", "ashlar-1", "ashlar-2")
	r.follow(t, "Move to another namespace")
	r.await(t, "ashlar", 3)
	r.healthy(t, 3)
}

func claimOf(name, volume string) string {
	return fmt.Sprintf("---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s}, "+
		"spec: {volumeName: %s, storageClassName: filesystem, accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}}\n", name, volume)
}

// awaitProbes waits until the readiness probes of some pods give a reason.
func (r *release) awaitProbes(t *testing.T, reason string, names ...string) {
	for _, name := range names {
		eventually(t, name, func() error {
			address := r.pods(t, "ashlar")[name].Status.PodIP
			if address == "" {
				return fmt.Errorf("it has no address")
			}
			if out, _ := try("", "curl", "--silent", "--max-time", "10", "http://"+address+":7300/ready"); !strings.Contains(out, reason) {
				return fmt.Errorf("its probe says %q", out)
			}
			return nil
		})
	}
}

func (r *release) loseTwoVolumes(t *testing.T) {
	run(t, "kubectl", "delete", "--wait=false", "pvc/data-ashlar-0", "pvc/data-ashlar-1")
	run(t, "kubectl", "delete", "--force", "--grace-period=0", "pod/ashlar-0", "pod/ashlar-1")
	r.awaitProbes(t, "If two of those volumes are lost", "ashlar-0", "ashlar-1")
	if _, err := try("", "kubectl", "exec", "ashlar-0", "--", "ashlar", "recover"); !strings.Contains(fmt.Sprint(err), "--accept-data-loss") {
		t.Errorf("a recovery without consent: %v", err)
	}
	t.Log(inPod(t, "recover", "--accept-data-loss"))
	r.await(t, "ashlar", 3)
	r.healthy(t, 3)
}
