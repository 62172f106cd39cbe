//go:build integration

package boot

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/internal/integrationtest"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/s3gw"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/settings"
	"ashlar/tools/signed"
)

const (
	address, metricsAddress = "10.0.0.1", "10.0.0.2"
	secret                  = "a-secret-for-this-test"
	isolatedVariable        = "ASHLAR_TEST_ISOLATED"
)

var configs = map[string]string{
	"placement": `cluster = "main"
dir = "DIR/var/placement"
peers.s1 = "http://10.0.0.1:7101"
rpc.s1 = "10.0.0.1:7102"
metrics = "10.0.0.2:7103"
new-cluster = {large = "1+0", small = "1+0", expect-hosts = 1, expect-disks = 1}`,
	"daemon": `zone = "main"
dir = "DIR/var/daemon"
listen = "10.0.0.1:7201"
listen-rpc = "10.0.0.1:7202"
metrics = "10.0.0.2:7203"
placement = ["10.0.0.1:7102"]
disks = ["DIR/disk"]
claim-blank = true`,
	"gateway": `listen = "10.0.0.1:9000"
metrics-listen = "10.0.0.2:9100"
console = "10.0.0.2:9002"
console-unencrypted = true
default-encryption = "none"
placement = ["10.0.0.1:7102"]
shutdown-delay = "0s"`,
}

// TestMain runs a service if the arguments name one and its file, or the server of a share.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "share" {
		serveShare(os.Args[2], os.Args[3])
		return
	}
	if len(os.Args) != 3 || configs[os.Args[1]] == "" {
		os.Exit(devtest.Main(m))
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	switch os.Args[1] {
	case "placement":
		serve(func(cfg placement.Config) error {
			cfg.Log = log
			return placement.Main(ctx, cfg)
		})
	case "daemon":
		go breakListenersOnSignal()
		serve(func(cfg daemon.Config) error {
			return daemon.Main(ctx, cfg, daemon.Options{Log: log, Disks: drives.FollowDisks(os.Args[2], cfg.Disks)})
		})
	case "gateway":
		serve(func(cfg s3gw.Config) error { return s3gw.Main(ctx, cfg, log) })
	}
}

func serve[T any](run func(T) error) {
	var cfg T
	_, err := settings.Read(os.Args[2], &cfg)
	if err == nil {
		err = run(cfg)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type server struct {
	*testing.T
	dir     string
	running map[string]*exec.Cmd
}

// withServer repeats the test in new namespaces, and calls f there.
func withServer(t *testing.T, f func(*server)) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("creates namespaces: run it as root")
	}
	if os.Getenv(isolatedVariable) == "" {
		t.Parallel()
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=8m")
		cmd.Env = append(os.Environ(), isolatedVariable+"=1", "NO_PROXY=*", "ASHLAR_ACCESS_KEY=ADMIN", "ASHLAR_SECRET_KEY="+secret)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	s := &server{t, t.TempDir(), map[string]*exec.Cmd{}}
	s.ip("link", "set", "lo", "up")
	s.must(os.Mkdir(s.path("var"), 0o700))
	s.must(syscall.Mount("tmpfs", s.path("var"), "tmpfs", 0, "size=192m"))
	defer syscall.Unmount(s.path("var"), syscall.MNT_DETACH)
	s.must(os.WriteFile(s.path("disk"), nil, 0o600))
	s.must(os.Truncate(s.path("disk"), 256*ashlar.MiB))
	for name, text := range configs {
		s.must(os.WriteFile(s.path(name+".toml"), []byte("name = 's1'\ntls-mode = 'off'\n"+strings.ReplaceAll(text, "DIR", s.dir)), 0o600))
	}
	defer s.close()
	f(s)
}

func (s *server) close() {
	for _, name := range append([]string{"dev", "recover"}, services...) {
		if s.running[name] != nil {
			_ = s.end(name, syscall.SIGKILL) // it reports the signal
		}
		if log := s.log(name); s.Failed() || strings.Contains(log, "panic") || strings.Count(log, "\n") > 500 {
			s.Errorf("the %s logged:\n%.20000s", name, log)
		}
	}
}

func (s *server) path(name string) string { return filepath.Join(s.dir, name) }

func (s *server) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *server) ip(args ...string) { s.must(exec.Command("ip", args...).Run()) }

func (s *server) addAddress(addr string) { s.ip("address", "add", addr+"/32", "dev", "lo") }

func (s *server) start(names ...string) {
	for _, name := range names {
		s.launch(name, exec.Command(os.Args[0], name, s.path(name+".toml")))
	}
}

// startCommand runs a command of the ashlar binary.
func (s *server) startCommand(args ...string) {
	s.launch(args[0], exec.Command(devtest.Program(s), args...))
}

func (s *server) launch(name string, cmd *exec.Cmd) {
	log, err := os.OpenFile(s.path(name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	s.must(err)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.must(cmd.Start())
	s.running[name] = cmd
	s.must(log.Close())
}

func (s *server) end(name string, sig syscall.Signal) error {
	cmd := s.running[name]
	delete(s.running, name)
	s.must(cmd.Process.Signal(sig))
	return cmd.Wait()
}

func (s *server) log(name string) string {
	text, _ := os.ReadFile(s.path(name + ".log"))
	return string(text)
}

func (s *server) await(what string, done func() bool) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 90*time.Second)
	defer cancel()
	for !done() {
		if ashlar.Sleep(ctx, 100*time.Millisecond) != nil {
			s.Fatalf("timed out waiting for %s", what)
		}
	}
}

// tryS3 reports whether a request succeeds.
func (s *server) tryS3(method, key string) bool {
	c := signed.Client{Endpoint: "http://" + address + ":9000", Keys: signed.Keys{AccessKey: "ADMIN", SecretKey: secret, Region: "us-east-1"}}
	call := signed.Call{Method: method, Bucket: "files", Key: key}
	if method == http.MethodPut && key != "" {
		call.Body = make([]byte, 200*ashlar.KiB)
	}
	resp, err := c.Send(s.Context(), call)
	return err == nil && resp.Body.Close() == nil || signed.HasCode(err, "BucketAlreadyOwnedByYou")
}

// awaitS3 repeats a request until it succeeds.
func (s *server) awaitS3(method, key string) {
	s.Helper()
	s.await(method+" of files/"+key, func() bool { return s.tryS3(method, key) })
}

// awaitFull waits until the status has STATE_DIR_FULL with some words, or until it has not.
func (s *server) awaitFull(words string, want bool) {
	s.Helper()
	s.awaitCode(health.StateDirFull, words, want)
}

// awaitCode waits until the status has a health code with some words, or until it has not.
func (s *server) awaitCode(code, words string, want bool) {
	s.Helper()
	quorum, err := client.New(client.Config{Members: []string{address + ":7102"}})
	s.must(err)
	defer quorum.Close()
	s.await(fmt.Sprintf("%s with %q to be %v", code, words, want), func() bool {
		st, err := quorum.Status(s.Context())
		return err == nil && want == slices.ContainsFunc(st.Codes, func(c health.Code) bool {
			return c.Code == code && strings.Contains(fmt.Sprint(c), words)
		})
	})
}
