//go:build integration && kubernetes

package kubernetes

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// single installs one pod with block volumes, HTTPS, a keyring, and secrets from the values.
func (c *cluster) single(t *testing.T) {
	c.addVolumes(t, "Block", 2)
	run(t, "kubectl", "create", "secret", "tls", "tls", "--cert="+c.dir+"/api.crt", "--key="+c.dir+"/api.key")
	run(t, "kubectl", "create", "secret", "generic", "keyring", "--from-literal=keyring=sse-s3 mine "+run(t, "openssl", "rand", "-base64", "32"))
	var s3 client
	install := func() pod {
		run(t, "helm", "install", "one", chart, "--values=testdata/values/single.yaml")
		pods, _ := c.await(t, "one", 1)
		s3.connect(t, serviceAddress(t, "one-ashlar", "9000"), "ADMIN", "the-root-secret", false)
		return pods["one-ashlar-0"]
	}
	uninstall := func() {
		run(t, "helm", "uninstall", "one")
		c.await(t, "one", 0)
		run(t, "kubectl", "get", "secret/one-ashlar-cluster")
	}
	p := install()
	s3.put(t, 0)
	load(t, s3.s3)
	c.await(t, "one", 1)
	if found := regexp.MustCompile(`(?m)^go_gc_gomemlimit_bytes (.*)`).FindStringSubmatch(metrics(t, p, "9100")); found == nil || !strings.HasSuffix(found[1], "e+08") {
		t.Errorf("under a limit of 1Gi, that of the heap is %q", found)
	}
	for port, want := range map[string]string{"7103": "ashlar_disk_up", "7203": `device="/dev/ashlar/2"`, "9100": "ashlar_s3_requests_total"} {
		if !strings.Contains(metrics(t, p, port), want) {
			t.Errorf("the metrics at port %s lack %s", port, want)
		}
	}
	for address, path := range map[string]string{serviceAddress(t, "one-ashlar", "9443"): "/-/ready", serviceAddress(t, "one-ashlar-console", "9002"): "/"} {
		run(t, "curl", "--fail", "--location", "--cacert", c.dir+"/api.crt", "--connect-to", "::"+address, "https://127.0.0.1"+path)
	}
	for set, want := range map[string]string{"replicas=3": "replicas is fixed", "auth.clusterSecret=" + rand.Text() + rand.Text(): "clusterSecret is fixed"} {
		if _, err := try("", "helm", "upgrade", "one", chart, "--values=testdata/values/single.yaml", "--set", set); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("an upgrade with %s: %v", set, err)
		}
	}
	uninstall()
	install()
	s3.compareAll(t)
	uninstall()
}

// compose runs the services of the Compose file as pods, because the sandbox has no Docker engine.
func (c *cluster) compose(t *testing.T) {
	secret := rand.Text()
	t.Setenv("ASHLAR_SECRET_KEY", secret)
	t.Setenv("ASHLAR_CLUSTER_SECRET", rand.Text()+rand.Text())
	var file struct {
		Services map[string]struct {
			Image, Hostname string
			Environment     map[string]string
			Healthcheck     struct{ Test []string }
		}
	}
	check(t, json.Unmarshal([]byte(run(t, "docker-compose", "--file=../../../package/compose-cluster.yaml", "config", "--format=json")), &file))
	for name, service := range file.Services {
		var variables []object
		for name, value := range service.Environment {
			variables = append(variables, object{"name": name, "value": value})
		}
		env, _ := json.Marshal(variables)
		apply(t, c.template(t, "compose.yaml", "$NAME", name, "$HOSTNAME", service.Hostname, "$IMAGE", service.Image,
			"$ENV", string(env), "$CHECK", strings.Join(service.Healthcheck.Test[1:], ", ")))
	}
	pods, _ := c.await(t, "compose", 3)
	var s3 client
	for _, p := range pods {
		s3.connect(t, p.Status.PodIP+":9000", "ADMIN", secret, false).put(t, len(s3.stored))
		s3.compareAll(t)
	}
	run(t, "kubectl", "delete", "pods", "--selector=app.kubernetes.io/instance=compose")
}
