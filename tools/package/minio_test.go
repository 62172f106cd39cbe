//go:build integration

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/big"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sys/unix"

	"ashlar/tools/internal/rigs/pages"
)

// containerHosts names the services that share a container's network.
const containerHosts = "127.0.0.1 localhost minio keycloak redis.app\n"

// asMinIO returns the image's variant for MinIO, on a directory of root as Docker creates it.
func asMinIO(t *testing.T, bundle string, command string, env ...string) store {
	hosts := t.TempDir() + "/hosts"
	check(t, os.WriteFile(hosts, []byte(containerHosts), 0o644))
	return store{bundle: bundle, volume: t.TempDir(), env: env, mounts: map[string]string{"/etc/hosts": hosts},
		command: append([]string{"/usr/bin/ashlar"}, strings.Fields(command)...)}
}

func inShell(script string) []string { return []string{"/bin/sh", "-c", script} }

// job runs the image in place of that of mc, in the network of c.
func (c *container) job(bundle string, env []string, command ...string) *container {
	s := asMinIO(c.t, bundle, "", env...)
	s.command, s.network, s.volumes = command, c.network(), map[string]string{"/tmp": c.t.TempDir()}
	return s.run(c.t)
}

func rootKey(user, password string) []string {
	return []string{"MINIO_ROOT_USER=" + user, "MINIO_ROOT_PASSWORD=" + password}
}

// request sends one without credentials, and returns the status, the headers and the body.
func (c *container) request(method, url string, header ...string) string {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), method, url, nil)
	check(c.t, err)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := c.transport().RoundTrip(r)
	check(c.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	check(c.t, err)
	return fmt.Sprint(resp.StatusCode, " ", resp.Header, " ", string(body))
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in %s", part, text)
		}
	}
}

func putSmall(t *testing.T, s3 *minio.Client, bucket string) {
	t.Helper()
	_, err := s3.PutObject(t.Context(), bucket, "note", strings.NewReader("the text"), 8, minio.PutObjectOptions{})
	check(t, err)
}

func inMinIOsPlace(t *testing.T, bundle string) {
	const page = "../../docs/tasks/replace-minio.md"
	s := asMinIO(t, bundle, "server /data --console-address :9001", rootKey("admin+/1", rootSecret)...).
		with("MINIO_DEFAULT_BUCKETS=photos:download,logs", "MINIO_PROMETHEUS_AUTH_TYPE=public", "MINIO_REGION=eu", "MINIO_DOMAIN=s3.test",
			"MINIO_NOTIFY_WEBHOOK_ENABLE_APP=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_APP=http://127.0.0.1:3000/", "MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_APP=token")
	c := s.run(t).healthy()
	putSmall(t, c.s3("admin+/1", rootSecret), "photos")
	shown, err := pages.Below(page, "Change the image", "console")
	check(t, err)
	const onStandardError = "\nAPI: http://127.0.0.1:9000" // its place among the other lines varies
	contains(t, c.log(), onStandardError)
	check(t, shown[0].Commands()[0].Check(strings.TrimSpace(strings.Replace(c.log(), onStandardError, "", 1))+onStandardError+"\n", *update))
	contains(t, c.request("GET", "http://127.0.0.1:9000/photos/note"), "200 ", "the text")
	contains(t, c.request("GET", "http://127.0.0.1:9000/logs"), "403 ")
	contains(t, c.request("GET", "http://127.0.0.1:9000/minio/health/cluster"), "200 ")
	contains(t, c.request("OPTIONS", "http://127.0.0.1:9000/logs/k", "Origin", "http://app.test", "Access-Control-Request-Method", "PUT"), "200 ", "[http://app.test]")
	contains(t, c.request("GET", "http://127.0.0.1:9001/sign-in"), "200 ", `type="password"`)
	for _, health := range [][]string{{"mc", "ready", "local"}, {"/bin/sh", "-c", "curl -f http://localhost:9000/minio/health/live || exit 1"}} {
		if out, err := c.exec(health...); err != nil {
			t.Errorf("%s: %s%v", health, out, err)
		}
	}
	c.job(bundle, []string{"MC_HOST_s=http://admin+/1:" + rootSecret + "@minio:9000"}, "ashlar", "cat", "s/photos/note").exits(0, "the text")
	check(t, os.Mkdir(s.volume+"/later", 0o755))
	c.passes("mc", "ls", "local/later")
	c.stop()

	c = s.with("MINIO_DEFAULT_BUCKETS=photos:private").run(t).healthy()
	contains(t, c.request("GET", "http://127.0.0.1:9000/photos/note"), "403 ")
	c.stop()
	s.run(t).healthy().stop()
	s.env = nil
	s.run(t).exits(2, "no default root key")

	// Another path, password and user, and a shell that creates a bucket.
	s.volumes, s.volume, s.uid = map[string]string{"/export": s.volume}, t.TempDir(), 1000
	output(t, "chown", "-R", "1000", s.volume, s.volumes["/export"])
	s.env = []string{"MINIO_ACCESS_KEY=other", "MINIO_SECRET_KEY=another-secret", "BUCKET=uploads"}
	s.command = []string{"sh", "-c", `mkdir -p /export/$BUCKET && exec minio server --quiet /export`}
	c = s.run(t).healthy()
	putSmall(t, c.s3("other", "another-secret"), "uploads")
	contains(t, c.request("GET", "http://127.0.0.1:9000/photos/note"), "the text")
	second := s
	second.volumes, second.command = map[string]string{"/other": t.TempDir()}, []string{"minio", "server", "/other"}
	second.run(t).exits(3, "another container uses the volume at /data")
	c.stop()

	// Another path does not get an empty store, with the links to the first or without them.
	second.volumes["/export"], second.uid = s.volumes["/export"], 0
	for _, path := range []string{"/other", "/data"} {
		second.command = []string{"minio", "server", path}
		second.run(t).exits(3, "the store is in /export")
	}
	second.volume, second.command = t.TempDir(), []string{"minio", "server", "/export/new"}
	second.run(t).exits(3, "the store is in /export")
	s.volumes, s.command = nil, []string{"minio", "server", "/export"}
	s.run(t).exits(3, "mount it again")
}

// onMinIOsDrives has three paths on two file systems, HTTPS, and MinIO's default password.
func onMinIOsDrives(t *testing.T, bundle string) {
	s := asMinIO(t, bundle, "minio server /mnt/d{1...3} --address :9443 --certs-dir /certs", "ASHLAR_ACCEPT_NO_FLUSH=true", "MINIO_DEFAULT_BUCKETS=photos:public").
		with(rootKey("minioadmin", "minioadmin")...)
	kmsKey := func(letter string) string { return "MINIO_KMS_SECRET_KEY=my-key:" + strings.Repeat(letter, 43) + "=" }
	inMemory := func() string {
		dir := t.TempDir()
		check(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=2g"))
		t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
		return dir
	}
	first := inMemory()
	check(t, errors.Join(os.Mkdir(first+"/1", 0o755), os.Mkdir(first+"/2", 0o755)))
	s.volumes = map[string]string{"/mnt/d1": first + "/1", "/mnt/d2": first + "/2", "/mnt/d3": inMemory(), "/certs": t.TempDir()}
	trusted := writeCertificate(t, s.volumes["/certs"])
	s.with("MINIO_STORAGE_CLASS_STANDARD=EC:2").run(t).exits(2, "needs 4 disks")
	s = s.with(kmsKey("A"), "MINIO_STORAGE_CLASS_STANDARD=EC:1")
	c := s.run(t).healthy()
	c.tls = &tls.Config{RootCAs: trusted, ServerName: "minio"}
	contains(t, c.log(), "on 2 disks", "add no redundancy: /mnt/d2.", "everybody knows the root password", "Keep a copy of MINIO_KMS_SECRET_KEY")
	// A new key reaches the other drive without a restart.
	c.passes("ashlar", "keyring", "add", "second")
	c.passes("sh", "-c", "! rm -rf /mnt && ! rm -rf /mnt/d1/* && ! rm -rf /mnt/d3/* && test -d /mnt/d1/disks && test -d /mnt/d3/disks")
	c.passes("bash", "-c", "[[ $(ashlar keyring export --keyring /mnt/d3/keyring.copy) == *second* && $(</mnt/d3/keyring.copy) != *second* ]]")
	contains(t, c.request("PUT", "https://127.0.0.1:9443/photos/empty"), "200 ", "AES256")
	c.passes("sh", "-ec", `export MC_HOST_s=http://minioadmin:minioadmin@127.0.0.1:7290
		mc encrypt set sse-kms my-key s/photos; echo the text | mc pipe s/photos/sealed`)
	c.stop()

	// The first drive is lost.
	s.volumes["/mnt/d1"] = first + "/2"
	s.run(t).exits(3, "run `ashlar recover`")
	recovery := s.with("MINIO_VOLUMES=/mnt/d{1...3}")
	recovery.command = strings.Fields("ashlar recover --keyring /mnt/d3/keyring.copy")
	recovery.run(t).exits(0, "start the container as usual")
	copied := s.volumes["/mnt/d3"] + "/keyring.copy" // which cannot be written at this start
	check(t, errors.Join(os.Remove(copied), os.Mkdir(copied, 0o700)))
	s.with(kmsKey("E")).run(t).exits(3, "set its previous value again")
	c = s.run(t).healthy()
	c.tls = &tls.Config{RootCAs: trusted, ServerName: "minio"}
	contains(t, c.request("GET", "https://127.0.0.1:9443/photos/empty"), "200 ")
	contains(t, c.request("PUT", "https://127.0.0.1:9443/photos/later"), "200 ", "aws:kms", "my-key")
	c.passes("bash", "-c", "[[ $(MC_HOST_s=http://minioadmin:minioadmin@127.0.0.1:7290 mc cat s/photos/sealed) == 'the text' ]]")
	c.passes("bash", "-c", "[[ $(ashlar status) == *SECRET_FILE_PROBLEM*keyring.copy* ]]")
}

// startedByAScript has a server that needs the script's directory and proxy variables.
func startedByAScript(t *testing.T, bundle string) {
	const proxyNote = "reached through HTTP_PROXY"
	s := asMinIO(t, bundle, "", rootKey("admin", rootSecret)...)
	s.volumes = map[string]string{"/mnt/data": t.TempDir(), "/mnt/certs": t.TempDir()}
	writeCertificate(t, s.volumes["/mnt/certs"])
	s.command = inShell("cd /mnt && minio server data --certs-dir certs")
	c := s.run(t).healthy()
	c.stop()
	contains(t, c.log(), "API: https://")
	if _, err := os.Stat(s.volumes["/mnt/data"] + "/config/gateway.toml"); err != nil {
		t.Errorf("the store is not in the script's directory: %v", err)
	}

	// Commands work without the variables that only the script has.
	kms := "MINIO_KMS_SECRET_KEY=my-key:" + strings.Repeat("A", 43) + "="
	sealed := asMinIO(t, bundle, "")
	sealed.command = inShell("export " + strings.Join(append(rootKey("admin", rootSecret), kms), " ") + "; minio server /data")
	sealed.run(t).healthy().passes("ashlar", "bucket", "create", "photos").passes("ashlar", "keyring", "add").stop()

	s.command = inShell("export HTTPS_PROXY=http://127.0.0.1:1; exec minio server /mnt/data")
	c = s.run(t).healthy()
	c.stop()
	contains(t, c.log(), proxyNote)

	s.command = inShell("unset HTTPS_PROXY; exec minio server /mnt/data")
	c = s.with("HTTPS_PROXY=http://127.0.0.1:1").run(t).healthy()
	c.stop()
	if strings.Contains(c.log(), proxyNote) {
		t.Error("the server follows a variable that the script has unset")
	}
}

// gate waits for the file /tmp/go.
const gate = "touch /tmp/waits; until [ -e /tmp/go ]; do sleep 0.1; done"

// withScripts has an alias for another host, and scripts in /tmp.
func withScripts(t *testing.T, bundle, command string) store {
	s := asMinIO(t, bundle, "", "MC_HOST_other=http://key:secret@keycloak:1").with(rootKey("admin", rootSecret)...)
	s.command, s.volumes = inShell(command), map[string]string{"/tmp": t.TempDir()}
	for name, text := range map[string]string{
		"gate":   "#!/bin/sh\n" + gate,
		"client": "#!/usr/bin/env bash\n" + gate + "; exec /usr/bin/sleep infinity",
		"linger": "#!/bin/sh\ntouch /tmp/waits; sleep infinity",
		"serve":  "#!/bin/sh\nexec minio server /data",
		"stay":   "#!/usr/bin/env bash\nexec sleep infinity",
		"shared": "#!/bin/sh\n. /tmp/gate; if [ $1 = server ]; then /tmp/serve; fi; tail -f /dev/null",
		"plain":  "sleep infinity & : >/tmp/waits; read line </tmp/fifo",
	} {
		check(t, os.WriteFile(s.volumes["/tmp"]+"/"+name, []byte(text+"\n"), 0o755))
	}
	check(t, unix.Mkfifo(s.volumes["/tmp"]+"/fifo", 0o666))
	return s
}

// unhealthyAtTheGate waits until the script has created /tmp/waits.
func (c *container) unhealthyAtTheGate() *container {
	c.t.Helper()
	c.passes("test", "-e", "/tmp/waits")
	out, err := c.exec(imageConfig.Healthcheck.Test[1:]...)
	if err == nil {
		c.t.Errorf("the health check passes: %s", out)
	}
	contains(c.t, out, "the store has not started", "mc ready ALIAS")
	return c
}

// clientBeforeItServes has an alias for another host long before its script starts the server.
func clientBeforeItServes(t *testing.T, bundle string) {
	for _, command := range []string{
		"touch /tmp/waits; until [ -e /tmp/go ]; do sleep 0.1; done; exec minio server /data",
		`retry() { shift; "$@"; }; dir=/tmp next=./serve; cd $dir; . ./gate; retry 3 $next`,
		"exec /tmp/shared server",
		"{ . /tmp/gate; minio server /data; } & tail -f /dev/null",
	} {
		c := withScripts(t, bundle, command).run(t).unhealthyAtTheGate()
		c.passes("touch", "/tmp/go").healthy().passes("test", "-d", "/data/config")
		check(t, unix.Kill(c.pid(), unix.SIGTERM))
		<-c.ended
	}
}

// clientThatStays passes the health check when it has finished, at each start.
func clientThatStays(t *testing.T, bundle string) {
	for _, command := range [][]string{
		inShell(gate + "; tail -f /dev/null"), {"/tmp/client"}, {"sh", "/tmp/client"},
		inShell("{ " + gate + "; } & sleep infinity"), inShell(": <(:); { " + gate + "; } & sleep infinity"),
		inShell("sleep infinity < <(" + gate + ")"),
	} {
		s := withScripts(t, bundle, "")
		s.command = command
		for range 2 {
			c := s.run(t).unhealthyAtTheGate().passes("touch", "/tmp/go").healthy()
			c.passes("rm", "/tmp/go", "/tmp/waits")
			check(t, unix.Kill(c.pid(), unix.SIGKILL))
			<-c.ended
		}
	}
	t.Run("init", func(t *testing.T) {
		program, err := exec.LookPath("catatonit")
		if err != nil {
			t.Skip(err)
		}
		s := withScripts(t, bundle, "")
		s.mounts["/dev/podman-init"], s.command = program, []string{"/dev/podman-init", "--", "/tmp/client"}
		s.run(t).unhealthyAtTheGate().passes("touch", "/tmp/go").healthy()
		s = withScripts(t, bundle, "")
		s.mounts["/dev/podman-init"] = program
		s.command = append([]string{"/dev/podman-init", "--"}, inShell("cd /absent && /tmp/serve; exec /tmp/linger")...)
		s.run(t).unhealthyAtTheGate()
	})
}

// endlessButNoClient has endless commands beside one that may start a server, or after a server that has failed.
func endlessButNoClient(t *testing.T, bundle string) {
	for _, command := range []string{
		"/tmp/stay & . /tmp/gate", ". /tmp/gate & /tmp/stay", "/tmp/stay | . /tmp/gate", "sleep infinity < <(. /tmp/gate)", "/tmp/plain",
		"touch /tmp/waits; timeout 1h /tmp/stay",
		"MINIO_KMS_MASTER_KEY=k:x /tmp/serve; touch /tmp/waits; sleep infinity",
		"unset MINIO_ROOT_USER MINIO_ROOT_PASSWORD; ashlar container; touch /tmp/waits; sleep infinity",
		"cd /absent && minio server /data; touch /tmp/waits; sleep infinity",
		"/tmp/serve >/absent/log & wait; touch /tmp/waits; sleep infinity",
		"cd /absent && /tmp/serve; touch /tmp/waits; sleep infinity",
		"cd /absent && minio server /data; exec /tmp/linger",
		// These pass the gate at once.
		"touch /tmp/go; . /tmp/gate; tail -f /dev/null", "touch /tmp/go; /tmp/shared client",
		"touch /tmp/go; /tmp/gate; exec /tmp/stay", "touch /tmp/go; /tmp/gate & /tmp/stay",
	} {
		t.Run(command, func(t *testing.T) { withScripts(t, bundle, command).run(t).unhealthyAtTheGate() })
	}
	c := withScripts(t, bundle, gate).run(t).unhealthyAtTheGate()
	check(t, c.runc("exec", "--detach", c.id, "sh", "-c", "touch /tmp/entered; sleep infinity").Run())
	c.passes("test", "-e", "/tmp/entered").unhealthyAtTheGate()
}

func writeCertificate(t *testing.T, dir string) *x509.CertPool {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"minio"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, errCert := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, errKey := x509.MarshalPKCS8PrivateKey(key)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	check(t, errors.Join(errCert, errKey, os.WriteFile(dir+"/public.crt", cert, 0o644),
		os.WriteFile(dir+"/private.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600)))
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(cert)
	return pool
}

// fingerprint changes with any write below a directory.
func fingerprint(t *testing.T, dir string) string {
	var all strings.Builder
	check(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		err = errors.Join(err, unix.Lstat(path, &st))
		fmt.Fprintln(&all, path, st.Size, st.Ctim)
		return err
	}))
	return all.String()
}

func onMinIOsVolume(t *testing.T, bundle string) {
	for _, c := range []struct{ mount, drive, command string }{
		{"/data", "", "minio server /data"},
		{"/data", "", "mkdir -p /data/new && minio server /data"},
		{"/data", "", "minio server /data/new"},
		{"/data", "/d2", "mkdir -p /data/d1; minio server /data/d{1...4}"},
		{"/data2", "", "minio server /data /data2"},
		{"/bitnami", "/minio/data", "ashlar server"},
	} {
		s, old := asMinIO(t, bundle, "", rootKey("admin", rootSecret)...), t.TempDir()
		check(t, os.MkdirAll(old+c.drive+"/.minio.sys", 0o755))
		s.command, s.volumes = []string{"sh", "-c", c.command}, map[string]string{c.mount: old}
		before := fingerprint(t, old) + fingerprint(t, s.volume)
		s.run(t).exits(3, `"Copy an existing volume"`)
		if after := fingerprint(t, old) + fingerprint(t, s.volume); after != before {
			t.Errorf("%s: before\n%safter\n%s", c.command, before, after)
		}
	}
	asMinIO(t, bundle, "server http://minio{1...4}/data").run(t).exits(2, "container-cluster.md")
	asMinIO(t, bundle, "server /data", "ASHLAR_PEERS=a,b,c", "ASHLAR_NAME=a", "ASHLAR_CLUSTER_SECRET="+strings.Repeat("s", 32)).run(t).exits(2, "no default root key")
	asMinIO(t, bundle, "server /data").run(t).exits(2, "MINIO_ROOT_PASSWORD=")
	asMinIO(t, bundle, "server /data", "MINIO_KMS_MASTER_KEY=k:x").run(t).exits(2, "remove MINIO_KMS_MASTER_KEY")
}
