//go:build integration && kubernetes

package kubernetes

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

const apiServer = "https://127.0.0.1:6443"

// zones have one node each. The nodes share the sandbox's network.
var zones = []string{"a", "b", "c"}

// cluster is Kubernetes in the sandbox.
type cluster struct {
	dir, token string
	api        *http.Client
}

func startCluster(t *testing.T, dir string) *cluster {
	c := &cluster{dir: dir, token: rand.Text()}
	c.startControlPlane(t)
	for i, zone := range zones {
		c.startNode(t, zone, 10250+i)
	}
	c.start(t, "proxy", "kube-proxy", "--kubeconfig="+os.Getenv("KUBECONFIG"), "--hostname-override=node-a.example.test",
		"--cluster-cidr="+podNetwork, "--conntrack-max-per-core=0", "--oom-score-adj=0")
	c.serveDNS(t)
	eventually(t, "the nodes", func() error {
		var nodes struct{ Items []struct{ Status status } }
		err, ready := c.get("/api/v1/nodes", &nodes), 0
		for _, node := range nodes.Items {
			if node.Status.ready() {
				ready++
			}
		}
		if ready < len(zones) {
			return fmt.Errorf("%d are ready (%v)", ready, err)
		}
		return nil
	})
	return c
}

// start runs a service until the sandbox ends. Nothing can pass without it, so its end is the test's.
func (c *cluster) start(t *testing.T, name, program string, args ...string) {
	log, err := os.Create(c.dir + "/log/" + name)
	check(t, err)
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, append(os.Environ(), "GOMAXPROCS=1", "GOGC=300")
	check(t, cmd.Start())
	// As system.slice on a node. Otherwise each of their threads weighs as much as all pods together.
	for _, h := range hierarchies(t) {
		if h.controllers == "cpu" || h.controllers == "cpu,cpuacct" {
			write(t, h.mountPoint+"/system/cgroup.procs", fmt.Sprint(cmd.Process.Pid))
		}
	}
	go func() {
		err := cmd.Wait()
		end, _ := try("", "tail", log.Name())
		panic(fmt.Sprintf("%s has ended: %v\n%s", name, err, end))
	}()
}

// template returns a file of testdata with $DIR and the given names replaced.
func (c *cluster) template(t *testing.T, name string, pairs ...string) string {
	return strings.NewReplacer(append(pairs, "$DIR", c.dir, "$ADDRESS", nodeAddress)...).Replace(read(t, "testdata/cluster/"+name))
}

func (c *cluster) startControlPlane(t *testing.T) {
	key, certificate := c.dir+"/api.key", c.dir+"/api.crt"
	run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=api",
		"-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(t, certificate)))
	c.api = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	config := write(t, c.dir+"/kubeconfig", c.template(t, "kubeconfig.yaml", "$SERVER", apiServer, "$TOKEN", c.token))
	t.Setenv("KUBECONFIG", config)

	c.start(t, "etcd", "etcd", "--data-dir=/run/etcd")
	c.start(t, "apiserver", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address="+nodeAddress,
		"--tls-cert-file="+certificate, "--tls-private-key-file="+key, "--token-auth-file="+write(t, c.dir+"/tokens", c.token+",admin,admin,system:masters\n"),
		"--service-account-key-file="+certificate, "--service-account-signing-key-file="+key, "--service-account-issuer="+apiServer,
		"--service-cluster-ip-range="+serviceNetwork, "--kubelet-preferred-address-types=InternalIP", "--enable-priority-and-fairness=false",
		"--feature-gates=PodTopologyLabelsAdmission=true")
	eventually(t, "the API server", func() error { return c.get("/readyz", nil) })
	lean := []string{"--kubeconfig=" + config, "--leader-elect=false", "--secure-port=0"}
	c.start(t, "scheduler", "kube-scheduler", lean...)
	c.start(t, "controllers", "kube-controller-manager", append(lean, "--flex-volume-plugin-dir=/run/flex",
		"--controllers=statefulset,job,endpointslice,disruption,garbagecollector,serviceaccount,nodelifecycle,persistentvolume-binder,pvc-protection")...)
}

func (c *cluster) startNode(t *testing.T, zone string, port int) {
	dir, socket := c.dir+"/"+zone, "/run/"+zone+"/containerd.sock"
	file := func(name string) string {
		return write(t, dir+"/"+name, c.template(t, name, "$ZONE", zone, "$PORT", fmt.Sprint(port), "$NETWORK", podNetwork))
	}
	file("pods.conflist")
	c.start(t, "containerd-"+zone, "containerd", "--config="+file("containerd.toml"))
	eventually(t, "containerd", func() error {
		_, err := os.Stat(socket)
		return err
	})
	images, err := os.ReadDir(c.dir + "/images")
	check(t, err)
	for _, image := range images {
		if strings.HasSuffix(image.Name(), ".tar") {
			run(t, "ctr", "--address="+socket, "--namespace=k8s.io", "images", "import", c.dir+"/images/"+image.Name())
		}
	}
	c.start(t, "kubelet-"+zone, "kubelet", "--config="+file("kubelet.yaml"), "--kubeconfig="+os.Getenv("KUBECONFIG"), "--root-dir="+dir+"/kubelet",
		"--cert-dir="+dir+"/pki", "--hostname-override=node-"+zone+".example.test", "--node-ip="+nodeAddress, "--node-labels=topology.kubernetes.io/zone="+zone)
}

// get reads from the API, which costs less than kubectl in a loop.
func (c *cluster) get(path string, result any) error {
	req, err := http.NewRequest(http.MethodGet, apiServer+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := c.api.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, resp.Status)
	}
	if result == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

// status is that of a node or a pod.
type status struct {
	PodIP             string
	Conditions        []struct{ Type, Status string }
	ContainerStatuses []struct {
		State        struct{ Running *struct{} }
		RestartCount int
	}
}

func (s status) ready() bool {
	for _, condition := range s.Conditions {
		if condition.Type == "Ready" {
			return condition.Status == "True"
		}
	}
	return false
}

// addVolumes creates local volumes on every node, in a storage class of the same name as their mode.
func (c *cluster) addVolumes(t *testing.T, mode string, perNode int) {
	class, manifests := strings.ToLower(mode), ""
	for _, zone := range zones {
		for i := range perNode {
			name := fmt.Sprint(class, "-", zone, i)
			path := c.dir + "/volumes/" + name
			image := write(t, path+".img", "")
			check(t, os.Truncate(image, 20<<30))
			if mode == "Block" {
				path = strings.TrimSpace(run(t, "losetup", "--find", "--show", image))
				// A node of the test's own gets the owner and mode that udev would give the device.
				run(t, "cp", "-a", path, "/run/"+name)
				path = "/run/" + name
				check(t, os.Chown(path, 0, 6))
				check(t, os.Chmod(path, 0o660))
			} else {
				run(t, "mkfs.ext4", "-q", "-E", "lazy_itable_init,lazy_journal_init", image)
				run(t, "mount", "--mkdir", "-o", "loop,noinit_itable", image, path)
			}
			manifests += c.template(t, "volume.yaml", "$NAME", name, "$CLASS", class, "$MODE", mode, "$PATH", path, "$ZONE", zone)
		}
	}
	apply(t, c.template(t, "class.yaml", "$CLASS", class, "$DEFAULT", fmt.Sprint(mode != "Block"))+manifests)
}

func apply(t *testing.T, manifests string, flags ...string) {
	t.Helper()
	_, err := try(manifests, "kubectl", append([]string{"apply", "--server-side", "--filename=-"}, flags...)...)
	check(t, err)
}
