//go:build counterparts

package counterparts

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/internal/freeport"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) { clustertest.MainOnSmallServers(m) }

const bucket, content = "reports", "the content"

type cluster struct {
	*dev.Processes
	t    *testing.T
	root *credentials.Credentials
	// original has the gateways' files as the cluster wrote them.
	original map[string]string
}

// startCluster starts two gateways, and stores the object "first".
func startCluster(t *testing.T) *cluster {
	cfg := clustertest.Smallest(t)
	cfg.Gateways, cfg.TLSInside = 2, true
	c := &cluster{clustertest.StartMany(t, cfg), t, credentials.NewStaticV4(cfg.AccessKey, cfg.SecretKey, ""), map[string]string{}}
	for _, name := range c.GatewayNames() {
		c.original[name] = string(must(os.ReadFile(c.etc(name + ".toml"))))
	}
	c.ashlar("bucket", "create", bucket)
	devtest.Eventually(t, time.Minute, func() error { return c.put(c.root, "first", minio.PutObjectOptions{}) })
	return c
}

func (c *cluster) etc(name string) string { return filepath.Join(c.Config().Dir, "etc", name) }

// configure restarts the gateways with more tables.
func (c *cluster) configure(tables string) {
	for name, text := range c.original {
		check(c.StopProcess(name))
		check(os.WriteFile(c.etc(name+".toml"), []byte(text+"\n"+tables), 0o600))
		check(c.StartProcess(name))
	}
	c.awaitGateways()
}

func (c *cluster) awaitGateways() {
	for _, gateway := range c.Gateways() {
		awaitOK(c.t, http.DefaultClient, gateway+"/-/ready")
	}
}

func withoutKey(config, key string) string {
	return regexp.MustCompile(`(?m)^`+key+` =.*$`).ReplaceAllString(config, "")
}

func (c *cluster) ashlar(args ...string) string {
	c.t.Helper()
	return run(c.t, "", devtest.Program(c.t), append(args, "--dir", c.Config().Dir)...)
}

// client uses the gateway that has no console.
func (c *cluster) client(as *credentials.Credentials) *minio.Client {
	return must(minio.New(strings.TrimPrefix(c.Gateways()[1], "http://"), &minio.Options{Creds: as, Region: "us-east-1", MaxRetries: 1}))
}

func (c *cluster) put(as *credentials.Credentials, key string, o minio.PutObjectOptions) error {
	_, err := c.client(as).PutObject(c.t.Context(), bucket, key, strings.NewReader(content), int64(len(content)), o)
	return err
}

func (c *cluster) get(as *credentials.Credentials, key string) error {
	object := must(c.client(as).GetObject(c.t.Context(), bucket, key, minio.GetObjectOptions{}))
	defer object.Close()
	got, err := io.ReadAll(object)
	if err == nil && string(got) != content {
		c.t.Fatalf("%s has %q", key, got)
	}
	return err
}

// localKey creates an access key for the bucket.
func (c *cluster) localKey() *credentials.Credentials {
	var id, secret string
	_, line, _ := strings.Cut(c.ashlar("key", "create", "--bucket", bucket), "export ")
	must(fmt.Sscanf(line, "AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s", &id, &secret))
	return credentials.NewStaticV4(id, secret, "")
}

func code(err error) string {
	if err == nil {
		return "OK"
	}
	if e := minio.ToErrorResponse(err); e.Code != "" {
		return e.Code
	}
	return err.Error()
}

func want(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Fatalf("%q is missing in %s", text, got)
		}
	}
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var errs bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &errs)
	}
	return string(out)
}

// start runs a server until stop is called or the test ends.
func start(t *testing.T, cmd *exec.Cmd) (stop func()) {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, 10*time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%s", cmd, out.Bytes()[max(0, out.Len()-4096):])
		}
	})
	t.Cleanup(stop)
	return stop
}

func awaitOK(t *testing.T, client *http.Client, url string) {
	devtest.Eventually(t, time.Minute, func() error {
		response, err := client.Get(url)
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", url, response.Status)
		}
		return nil
	})
}

func freeAddress() string { return freeport.Address(must(freeport.Take())) }

func file(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
