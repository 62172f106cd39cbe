//go:build integration

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/minio/minio-go/v7"

	"ashlar"
	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/internal/integrationtest"
	"ashlar/s3gw"
	"ashlar/tools/internal/rigs/pages"
)

var update = flag.Bool("update", false, "write what the commands print into the manual")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func output(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := run([]string{"CGO_ENABLED=0"}, name, args...)
	check(t, err)
	return out
}

func TestDockerfileAndComposeAgreeWithTheImage(t *testing.T) {
	list := func(words []string) string {
		text, _ := json.Marshal(words)
		return string(text)
	}
	c, h := imageConfig, imageConfig.Healthcheck
	for name, lines := range map[string][]string{
		"compose.yaml": {"test: " + list(h.Test)},
		"Dockerfile": {"USER " + c.User, "ENV " + c.Env[0], "ENTRYPOINT " + list(c.Entrypoint), "CMD " + list(c.Cmd),
			"USER " + minioConfig().User, "ENV " + minioConfig().Env[0], "CMD " + list(minioConfig().Cmd),
			fmt.Sprintf("HEALTHCHECK --interval=%v --timeout=%v --start-period=%.0fm --retries=%d CMD %s", h.Interval, h.Timeout, h.StartPeriod.Minutes(), h.Retries, list(h.Test[1:]))},
	} {
		text, err := os.ReadFile(name)
		check(t, err)
		for _, line := range lines {
			if !bytes.Contains(text, []byte(line+"\n")) {
				t.Errorf("%s lacks the line %s", name, line)
			}
		}
	}
}

// bundles are the variants of the image, ready for runc.
type bundles struct{ plain, minio string }

// unpackImages builds the image, and unpacks it with other programs than wrote it.
func unpackImages(t *testing.T) bundles {
	integrationtest.Needs(t, "root")
	if testing.Short() || os.Geteuid() != 0 {
		t.Skip("builds the binary, and needs root for namespaces and loop devices")
	}
	for _, program := range []string{"runc", "skopeo", "umoci"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	dir := t.TempDir()
	archive, bundle := filepath.Join(dir, "ashlar-image_1+2_"+runtime.GOARCH+".tar"), dir+"/bundle"
	if !t.Run("build", func(t *testing.T) {
		t.Chdir("../..")
		if program := os.Getenv("ASHLAR_TEST_PROGRAM"); program != "" {
			output(t, "cp", program, dir+"/ashlar")
		} else {
			output(t, "go", "run", "-exec", "cp -t '"+dir+"'", "./tools/ashlar") // unlike go build, it caches the binary
		}
		if strings.Contains(output(t, "go", "version", "-m", dir+"/ashlar"), "go-containerregistry") {
			t.Error("the binary has the library that builds the image")
		}
		var builds [2][]byte
		for i := range builds {
			check(t, release{arches: []string{runtime.GOARCH}, formats: []string{"image"}, version: "1+2", binary: dir + "/ashlar", out: dir, repository: localRepository}.build())
			builds[i], _ = os.ReadFile(archive)
		}
		if !bytes.Equal(builds[0], builds[1]) {
			t.Error("two builds differ")
		}
		if config := output(t, "skopeo", "inspect", "--config", "--raw", "docker-archive:"+archive+":localhost/ashlar:1-2"); !strings.Contains(config, `"Healthcheck"`) {
			t.Errorf("the configuration for Docker: %s", config)
		}
		output(t, "skopeo", "--insecure-policy", "copy", "oci-archive:"+archive+":localhost/ashlar:latest", "oci:"+dir+"/oci:image")
		output(t, "umoci", "unpack", "--image", dir+"/oci:image", bundle)
		output(t, "skopeo", "--insecure-policy", "copy", "oci-archive:"+archive+":localhost/ashlar:minio", "oci:"+dir+"/oci:minio")
		output(t, "umoci", "unpack", "--image", dir+"/oci:minio", bundle+"-minio")
	}) {
		t.FailNow()
	}
	return bundles{bundle, bundle + "-minio"}
}

func TestImage(t *testing.T) {
	images := unpackImages(t)
	for name, test := range map[string]func(*testing.T, string){"minio": inMinIOsPlace, "minio drives": onMinIOsDrives, "minio volume": onMinIOsVolume,
		"minio script": startedByAScript, "minio after mc": clientBeforeItServes,
		"minio stuck thread": withAStuckThreadAsMinIO, "mc stays": clientThatStays, "mc is not certain": endlessButNoClient} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, images.minio)
		})
	}
	for name, test := range map[string]func(*testing.T, store){"volume": onVolume, "devices": onDevices, "mistakes": mistakes, "supplied key": withSuppliedKey,
		"secrets of targets": withSecretsOfTargets, "backups": backups, "paused copy": copiedWhilePaused, "unpaused copy": copiedWithoutAPause,
		"stuck thread": withAStuckThread} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newStore(t, images.plain))
		})
	}
}

// objects has a small object, and one with a full stripe.
var objects = map[string]int{"small": 100, "large": 17 * ashlar.MiB}

func content(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	return data
}

func put(t *testing.T, s3 *minio.Client) {
	t.Helper()
	for key, size := range objects {
		_, err := s3.PutObject(t.Context(), "photos", key, bytes.NewReader(content(size)), int64(size), minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true})
		check(t, err)
	}
}

func get(t *testing.T, s3 *minio.Client) {
	t.Helper()
	for key, size := range objects {
		object, err := s3.GetObject(t.Context(), "photos", key, minio.GetObjectOptions{})
		check(t, err)
		data, err := io.ReadAll(object)
		if err != nil || !bytes.Equal(data, content(size)) {
			t.Fatalf("%s: %d of %d bytes, %v", key, len(data), size, err)
		}
	}
}

func onVolume(t *testing.T, s store) {
	s = s.with("ASHLAR_CAPACITY=3Gi")
	c := s.run(t).healthy()
	var used int
	du, _ := exec.Command("du", "-s", "-B1", s.volume).Output() // it fails if a file vanishes
	if _, err := fmt.Sscan(string(du), &used); err != nil || used > 100e6 {
		t.Errorf("an empty store takes %d bytes, %v", used, err)
	}
	if n := tarBytes(t, s.volume); n > 100*ashlar.MiB {
		t.Errorf("an archive of the empty store has %d bytes", n)
	}
	if status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid())); !strings.Contains(string(status), "Uid:\t65532") || !strings.Contains(c.log(), "It survives NO failure") {
		t.Errorf("it runs as root, or does not say what it survives:\n%s", status)
	}
	shown, err := pages.Below("../../docs/start/container.md", "Build and run", "console")
	check(t, err)
	for _, command := range shown[0].Commands() {
		out, err := c.exec(strings.Fields(strings.Replace(command.Line, "docker exec store ", "/usr/bin/", 1))...)
		check(t, errors.Join(err, command.Check(out, *update)))
	}
	put(t, c.s3("ADMIN", rootSecret))
	s.run(t).exits(3, "another container uses the volume")
	for _, command := range []string{"bucket delete logs", "keyring add"} {
		if out, err := c.exec(strings.Fields("/usr/bin/ashlar " + command)...); err != nil {
			t.Fatal(out, err)
		}
	}
	check(t, syscall.Kill(c.pid(), syscall.SIGKILL))
	<-c.ended

	c = s.with("ASHLAR_CAPACITY=1GiB", "ASHLAR_ALERT_PING=http://127.0.0.1:9000"+s3gw.ReadyPath).run(t).healthy()
	c.passes("/usr/bin/ashlar", "alert", "test")
	get(t, c.s3("ADMIN", rootSecret))
	if !strings.Contains(c.log(), "cannot shrink") {
		t.Error("no warning about the lower capacity")
	}
	c.stop()
	s.with("ASHLAR_CODE=2+2").run(t).exits(2, "asks for more parity")
	s.with("ASHLAR_GATEWAY_CONFIG=regoin = 'x'").run(t).exits(2, "regoin")
	s.with("ASHLAR_GATEWAY_CONFIG=keyring-file = '/x'").run(t).exits(2, "remove keyring-file")

	secretFile := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(secretFile, []byte("another-secret\n"), 0o644))
	s = s.with("ASHLAR_ACCESS_KEY=OTHER", "ASHLAR_SECRET_KEY=", "ASHLAR_SECRET_KEY_FILE=/tmp/secret", "ASHLAR_BUCKETS=photos,logs,new", "ASHLAR_CAPACITY=6GiB")
	s.mounts = map[string]string{"/tmp": filepath.Dir(secretFile)}
	check(t, os.Chmod(filepath.Dir(secretFile), 0o755))
	c = s.run(t).healthy()
	get(t, c.s3("OTHER", "another-secret"))
	if _, err := c.s3("ADMIN", rootSecret).ListBuckets(t.Context()); err == nil || !strings.Contains(c.log(), "root key in the environment has changed") || !strings.Contains(c.log(), "grows from 3.0 GiB to 6.0 GiB") {
		t.Errorf("with the previous key: %v", err)
	}
	if out, err := c.exec("/usr/bin/ashlar", "bucket", "list"); err != nil || !strings.Contains(out, "new ") || strings.Contains(out, "logs") {
		t.Errorf("buckets: %s%v", out, err)
	}
	c.stop()

	check(t, os.WriteFile(s.volume+"/config/gateway.toml", []byte("region = 'mine'\n"), 0o600))
	s.run(t).exits(3, "was edited")
	check(t, os.Remove(s.volume+"/config/gateway.toml"))
	check(t, os.Remove(s.volume+"/config/keyring"))
	s.with("ASHLAR_SECRET_KEY_FILE=", "ASHLAR_SECRET_KEY=not-the-secret-of-the-disks").run(t).exits(3, "keyring is missing")
	c = s.run(t).healthy()
	c.stop()
	contains(t, c.log(), "is restored from the disks")

	check(t, os.RemoveAll(s.volume+"/state/placement")) // the end of an archive
	if said, code := runRecover(t, s); code != 0 {
		t.Fatal(said)
	}
	c = s.run(t).healthy()
	get(t, c.s3("OTHER", "another-secret"))
	c.stop()
}

func onDevices(t *testing.T, s store) {
	for range 4 {
		device, _ := looptest.Device(t, 3*ashlar.GiB, 512)
		s.devices = append(s.devices, device)
	}
	s.run(t).exits(3, "--group-add 6")
	s.groups = []int{deviceGroup}
	used, wrong := s, s
	device, file := looptest.Device(t, 3*ashlar.GiB, 512)
	output(t, "mkfs.ext4", "-q", "-O", "^has_journal", file)
	used.devices, wrong.devices = []string{s.devices[0], device}, []string{s.devices[0], s.devices[0]}
	used.run(t).exits(3, "/dev/ashlar/2: ext4")
	wrong.run(t).exits(2, "the same device")

	c := s.run(t).healthy()
	put(t, c.s3("ADMIN", rootSecret))
	if out, err := c.exec("/usr/bin/ashlar", "status", "--check"); err != nil || !strings.Contains(out, "any 2 disks") {
		t.Errorf("status: %s%v", out, err)
	}
	c.stop()
	wrong.devices = nil
	wrong.run(t).exits(3, "pass the same devices")

	// The volume and one device are lost, and the others have new names.
	lost := s.volume
	s.volume, s.devices = newVolume(t), s.devices[1:]
	s.run(t).exits(3, "run `ashlar recover`")
	recovery := s
	recovery.command = strings.Fields("ashlar recover --dry-run --json")
	recovery.run(t).exits(0, `"outcome":"planned"`)
	s.run(t).exits(3, "whose configuration is not on this volume")
	recovery.command, recovery.args = nil, []string{"recover"}
	recovery.with("ASHLAR_SECRET_KEY=another-secret").run(t).exits(3, "no variable opens the keyring")
	recovery.run(t).exits(0, "start the container as usual")

	// The volume is lost again, and a copy of the keyring takes the place of the root secret.
	s.volume = newVolume(t)
	recovery = s.with("ASHLAR_SECRET_KEY=another-secret")
	recovery.args, recovery.mounts = []string{"recover", "--keyring", "/tmp/keyring"}, map[string]string{"/tmp": lost + "/config"}
	check(t, os.Chmod(lost+"/config/keyring", 0o644))
	recovery.run(t).exits(2, "chown 65532")
	check(t, os.Chmod(lost+"/config/keyring", 0o600))
	right, err := os.ReadFile(lost + "/config/keyring")
	check(t, err)
	check(t, os.WriteFile(lost+"/config/keyring", []byte("sse-s3 first "+strings.Repeat("E", 43)+"=\n"), 0o600))
	recovery.run(t).exits(3, "keyring")
	s.run(t).exits(3, "a recovery has not finished")
	check(t, os.WriteFile(lost+"/config/keyring", right, 0o600))
	recovery.run(t).exits(0, "start the container as usual")
	check(t, os.WriteFile(lost+"/config/keyring", []byte("sse-s3 first "+strings.Repeat("A", 43)+"=\n"), 0o600))
	recovery.run(t).exits(3, "--keyring differs")
	check(t, os.Truncate(s.volume+"/state/placement/etcd/member/snap/db", 5000))
	recovery.command = strings.Fields("ashlar recover")
	recovery.run(t).exits(0, "start the container as usual")
	c = s.run(t).healthy()
	get(t, c.s3("ADMIN", rootSecret))

	// A restore brings a deleted object back.
	if out, err := c.exec("/usr/bin/ashlar", "backup", "create", "/data/state/before.bak"); err != nil {
		t.Fatal(out, err)
	}
	for key := range objects {
		check(t, c.s3("ADMIN", rootSecret).RemoveObject(t.Context(), "photos", key, minio.RemoveObjectOptions{}))
	}
	c.stop()
	restore := s
	restore.args = []string{"restore", "/data/config/keyring"}
	restore.run(t).exits(2, "daily backups")
	restore.args = []string{"restore", "/data/state/before.bak"}
	restore.run(t).exits(3, "nothing was changed. Confirm with --yes")
	restore.args = []string{"restore", "--yes", "/data/state/before.bak"}
	restore.run(t).exits(0, "start the container as usual")
	c = s.run(t).healthy()
	get(t, c.s3("ADMIN", rootSecret))
	c.stop()
}

func mistakes(t *testing.T, s store) {
	s.with("ASHLAR_ACCESS_KEY=").run(t).exits(2, "ASHLAR_ACCESS_KEY is not set")
	s.with("ASHLAR_SECRET_KEY=").run(t).exits(2, "ASHLAR_SECRET_KEY is not set")
	s.with("ASHLAR_BUCKET=photos").run(t).exits(2, "ASHLAR_BUCKET: Ashlar has no such variable")
	s.with("ASHLAR_BUCKETS=No_Name").run(t).exits(2, "not a bucket name")
	s.with("ASHLAR_CAPACITY=1000TiB").run(t).exits(2, "lower ASHLAR_CAPACITY")
	s.with("ASHLAR_CODE=4+2").run(t).exits(2, "needs 6 devices")
	s.args = []string{"health"}
	s.run(t).exits(1, "has not started")
	s.args, s.volume = nil, t.TempDir()
	s.run(t).exits(2, "chown -R 65532:65532")
	s.volume, s.mounts = "", map[string]string{"/data": newVolume(t)}
	s.run(t).exits(2, "read-only")
	s.mounts = nil
	s.run(t).exits(2, "/data is not a volume")
}
