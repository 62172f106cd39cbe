//go:build integration && kubernetes

package kubernetes

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"ashlar/tools/internal/rigs/pages"
)

var update = flag.Bool("update", false, "write what the commands print into docs/start/kubernetes.md")

func TestCampaign(t *testing.T) {
	sandbox(t, func(t *testing.T, dir string) {
		buildImages(t, dir)
		write(t, dir+"/monitor.json", read(t, serviceMonitorDefinition(t)))
	}, func(t *testing.T, dir string) {
		t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
		t.Setenv("AWS_MAX_ATTEMPTS", "1")
		t.Setenv("AWS_DEFAULT_REGION", "us-east-1")
		c := startCluster(t, dir)
		c.addVolumes(t, "Filesystem", 8)
		run(t, "kubectl", "create", "--filename", dir+"/monitor.json")
		run(t, "kubectl", "label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted")
		step(t, "manifests", func(t *testing.T) {
			for _, values := range examples(t) {
				apply(t, render(t, "--values", values), "--dry-run=server", "--validate=strict")
			}
		})
		t.Run("restores", (&release{cluster: c}).restores)
		step(t, "single", c.single)
		step(t, "compose", c.compose)
		t.Run("cluster", (&release{cluster: c}).test)
	})
}

func step(t *testing.T, name string, f func(*testing.T)) bool {
	ok := t.Run(name, f)
	if !ok {
		describe(t)
	}
	return ok
}

// smallRequests let five pods fit on the nodes, however small the machine is.
const smallRequests = "resources: {requests: {cpu: 100m, memory: 512Mi}}"

// release is the installation that the manual describes.
type release struct {
	*cluster
	address, secret string
}

func (r *release) test(t *testing.T) {
	if !step(t, "install", func(t *testing.T) { r.install(t, smallRequests) }) {
		return
	}
	clients := []*client{{}, {}}
	var stops []func()
	for i, c := range clients {
		stops = append(stops, c.connect(t, r.address, "app-key", r.secret, i == 0).work(t))
	}
	ok := step(t, "delete", r.deletePods) && step(t, "empty", r.emptyVolume) && step(t, "upgrade", r.upgrade) &&
		step(t, "degraded", r.restartWhileDegraded) && step(t, "grow", r.grow) && step(t, "shrink", r.shrink)
	for i, c := range clients {
		stops[i]()
		if ok {
			c.compareAll(t)
		}
	}
	if ok && step(t, "return", r.reinstall) {
		for i, c := range clients {
			c.connect(t, r.address, "app-key", r.secret, i == 0).compareAll(t)
		}
		r.download(t)
	}
}

// follow runs the commands below a heading of the manual.
func (r *release) follow(t *testing.T, heading string) {
	t.Helper()
	blocks, err := pages.Below(page, heading, "sh")
	check(t, err)
	for _, block := range blocks {
		run(t, "env", "--chdir", r.dir, "sh", "-ec", strings.Join(block.Lines, "\n"))
	}
}

// serviceAddress waits until kube-proxy has learned of a new Service's pods.
func serviceAddress(t *testing.T, service, port string) string {
	address := net.JoinHostPort(run(t, "kubectl", "get", "service", service, "--output=jsonpath={.spec.clusterIP}"), port)
	eventually(t, service, func() error {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address
}

func (r *release) aws(t *testing.T, args ...string) string {
	return run(t, "env", append([]string{"AWS_ACCESS_KEY_ID=app-key", "AWS_SECRET_ACCESS_KEY=" + r.secret, "aws", "--endpoint-url=http://" + r.address}, args...)...)
}

func (r *release) download(t *testing.T) {
	if r.aws(t, "s3", "cp", "s3://photos/upload", "-") != read(t, r.dir+"/upload") {
		t.Error("aws-cli's object differs")
	}
}

// healthy waits until the cluster has that many hosts, moves no data, and can lose a zone.
func (r *release) healthy(t *testing.T, hosts int) {
	t.Helper()
	eventually(t, "ashlar status", func() error {
		out, err := try("", "kubectl", "exec", "ashlar-0", "--", "ashlar", "status", "--check", "--json")
		if err != nil {
			return err
		}
		var s struct {
			Hosts, Disks struct{ Up, Total int }
			Placement    struct{ Voting int }
			Survives     struct{ Zones int } `json:"survives_writes"`
			Verdict      string
		}
		check(t, json.Unmarshal([]byte(out), &s))
		if s.Hosts.Up != hosts || s.Hosts.Total != hosts || s.Disks.Up != hosts || s.Placement.Voting != 3 || s.Survives.Zones < 1 || s.Verdict != "HEALTHY" {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// useChart decides which chart the manual's commands find.
func (r *release) useChart(t *testing.T, path string) {
	run(t, "mkdir", "-p", r.dir+"/dist")
	run(t, "ln", "-sfnr", path, r.dir+"/dist/ashlar-VERSION.tgz")
}

// install adds some lines to the manual's values.
func (r *release) install(t *testing.T, values string) {
	run(t, "ln", "-sfnr", repository+"/tools", r.dir+"/tools")
	r.useChart(t, chart)
	blocks, err := pages.Below(page, "Install", "yaml", "console")
	check(t, err)
	write(t, r.dir+"/values.yaml", strings.Join(blocks[0].Lines, "\n")+`
metrics: {serviceMonitor: {enabled: true}}
daemonConfig: assume-separate-hardware = true
extraEnv: [{name: ASHLAR_LOG_LEVEL, value: info}, {name: GOMAXPROCS, value: "1"}]
`+values)
	r.follow(t, "Install")
	r.await(t, "ashlar", 3)
	r.address = serviceAddress(t, "ashlar", "9000")
	r.secret = run(t, "kubectl", "get", "secret/app", "--template={{base64decode .data.secret}}")
	data := make([]byte, 20<<20) // a multipart upload
	rand.Read(data)
	r.aws(t, "s3", "cp", write(t, r.dir+"/upload", string(data)), "s3://photos/")
	r.download(t)
	r.healthy(t, 3)
	for _, command := range blocks[1].Commands() {
		eventually(t, command.Line, func() error { return command.Check(run(t, "sh", "-c", command.Line), *update) })
	}
}

func (r *release) deletePods(t *testing.T) {
	evict := func(name string) error {
		_, err := try(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "`+name+`"}}`,
			"kubectl", "create", "--raw=/api/v1/namespaces/default/pods/"+name+"/eviction", "--filename=-")
		return err
	}
	old := r.pods(t, "ashlar")
	check(t, evict("ashlar-0"))
	if err := evict("ashlar-1"); !strings.Contains(fmt.Sprint(err), "disruption budget") {
		t.Fatalf("a second eviction: %v", err)
	}
	r.await(t, "ashlar", 3, old["ashlar-0"])
	// The disruption budget does not apply to deletions: the pods must take turns by themselves.
	run(t, "kubectl", "delete", "--wait=false", "pod/ashlar-1", "pod/ashlar-2")
	r.await(t, "ashlar", 3, old["ashlar-1"], old["ashlar-2"])
}

func (r *release) emptyVolume(t *testing.T) {
	volume := func() string {
		return run(t, "kubectl", "get", "pvc/data-ashlar-0", "--output=jsonpath={.spec.volumeName}")
	}
	old, oldVolume := r.pods(t, "ashlar"), volume()
	r.follow(t, "Replace a volume")
	pods, _ := r.await(t, "ashlar", 3, old["ashlar-0"])
	if volume() == oldVolume {
		t.Fatal("the pod has its old volume")
	}
	r.healthy(t, 3)
	holdsData(t, pods["ashlar-0"], 20<<20)
}

func (r *release) upgrade(t *testing.T) {
	old := r.pods(t, "ashlar")
	r.useChart(t, r.dir+"/images/ashlar-4.0.1.tgz")
	r.follow(t, "Upgrade")
	if _, unready := r.await(t, "ashlar", 3, slices.Collect(maps.Values(old))...); unready != 1 {
		t.Errorf("%d pods were not ready at the same time", unready)
	}
}

// restartWhileDegraded changes the declared state while the first pod cannot be scheduled.
// Kubernetes deletes the last pod all the same.
func (r *release) restartWhileDegraded(t *testing.T) {
	old := r.pods(t, "ashlar")
	run(t, "kubectl", "cordon", old["ashlar-0"].Spec.NodeName)
	run(t, "kubectl", "delete", "--timeout=5m", "pod/ashlar-0")
	run(t, "helm", "upgrade", "ashlar", r.dir+"/dist/ashlar-VERSION.tgz", "--reuse-values", "--set=provision.buckets.logs.versioning=true,provision.users.app.buckets.logs=read")
	run(t, "kubectl", "wait", "--for=jsonpath={.metadata.deletionTimestamp}", "pod/ashlar-2")
	time.Sleep(30 * time.Second) // longer than a pod takes to stop
	if p := r.pods(t, "ashlar")["ashlar-2"]; p.Metadata.UID != old["ashlar-2"].Metadata.UID || !p.runs() {
		t.Error("ashlar-2 has stopped although the cluster needs it")
	}
	run(t, "kubectl", "uncordon", old["ashlar-0"].Spec.NodeName)
	run(t, "kubectl", "rollout", "status", "--timeout=8m", "statefulset/ashlar")
	r.await(t, "ashlar", 3, slices.Collect(maps.Values(old))...)
	r.aws(t, "s3", "ls", "s3://logs")
}

func (r *release) grow(t *testing.T) {
	old := r.pods(t, "ashlar")
	r.follow(t, "Grow")
	pods, _ := r.await(t, "ashlar", 5)
	for name, p := range pods {
		if before, ok := old[name]; !ok {
			holdsData(t, p, 4<<20)
		} else if before.Metadata.UID != p.Metadata.UID {
			t.Errorf("%s was restarted", name)
		}
	}
	r.healthy(t, 5)
}

func metrics(t *testing.T, p pod, port string) string {
	return run(t, "curl", "--fail", "--silent", "--max-time", "30", "http://"+net.JoinHostPort(p.Status.PodIP, port)+"/metrics")
}

func holdsData(t *testing.T, p pod, bytesMin float64) {
	usedBytes := regexp.MustCompile(`(?m)^ashlar_disk_used_bytes\S* (.*)`)
	eventually(t, "data on "+p.Metadata.Name, func() error {
		var used float64
		if found := usedBytes.FindStringSubmatch(metrics(t, p, "7203")); found != nil {
			used, _ = strconv.ParseFloat(found[1], 64)
		}
		if used < bytesMin {
			return fmt.Errorf("%.0f bytes", used)
		}
		t.Logf("%s holds %.0f MB", p.Metadata.Name, used/1e6)
		return nil
	})
}

func (r *release) shrink(t *testing.T) {
	r.follow(t, "Shrink")
	r.await(t, "ashlar", 4)
	for _, command := range []string{"declare-lost", "remove"} {
		eventually(t, command, func() error {
			_, err := try("", "kubectl", "exec", "ashlar-0", "--", "ashlar", "host", command, "ashlar-4")
			return err
		})
	}
	r.healthy(t, 4)
	run(t, "kubectl", "get", "pvc/data-ashlar-4")
}

// reinstall applies the rendered chart, as Argo CD does. All addresses change at once.
func (r *release) reinstall(t *testing.T) {
	values := write(t, r.dir+"/last.yaml", run(t, "helm", "get", "values", "ashlar", "--output=yaml"))
	old := r.pods(t, "ashlar")
	r.follow(t, "Uninstall")
	r.await(t, "ashlar", 0)
	apply(t, render(t, "--values", values))
	r.await(t, "ashlar", len(old), slices.Collect(maps.Values(old))...)
	r.address = serviceAddress(t, "ashlar", "9000")
	r.healthy(t, len(old))
}
