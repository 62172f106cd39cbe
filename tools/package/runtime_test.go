//go:build integration

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	rootSecret  = "the-first-secret"
	deviceGroup = 6
	waitMax     = 3 * time.Minute
)

// store is the arguments of a `docker run`. Every container has its own network namespace.
type store struct {
	bundle, volume string
	env, args      []string
	devices        []string
	groups         []int
	// mounts are read-only, and volumes are not. Both map a path inside to one outside.
	mounts, volumes map[string]string
	// command replaces the image's entry point and command, and uid, unless it is 0, its user.
	command []string
	uid     int
	// network is the path of a namespace to share.
	network string
}

func newVolume(t *testing.T) string {
	dir := t.TempDir()
	check(t, os.Chown(dir, imageUser, imageUser))
	return dir
}

func newStore(t *testing.T, bundle string) store {
	return store{bundle: bundle, volume: newVolume(t), env: []string{"ASHLAR_ACCESS_KEY=ADMIN", "ASHLAR_SECRET_KEY=" + rootSecret, "ASHLAR_BUCKETS=photos, logs"}}
}

// with returns the store with other variables. One without a value is removed.
func (s store) with(variables ...string) store {
	for _, v := range variables {
		name, value, _ := strings.Cut(v, "=")
		s.env = slices.DeleteFunc(slices.Clone(s.env), func(o string) bool { return strings.HasPrefix(o, name+"=") })
		if value != "" {
			s.env = append(s.env, v)
		}
	}
	return s
}

// spec adds the arguments to the runtime configuration that umoci has made of the image.
func (s store) spec(t *testing.T) []byte {
	text, err := os.ReadFile(s.bundle + "/config.json")
	check(t, err)
	type object = map[string]any
	var spec object
	check(t, json.Unmarshal(text, &spec))
	process, linux := spec["process"].(object), spec["linux"].(object)
	for _, v := range s.env {
		process["env"] = append(process["env"].([]any), v)
	}
	for _, arg := range s.args {
		process["args"] = append(process["args"].([]any), arg)
	}
	if s.command != nil {
		process["args"] = s.command
	}
	if s.uid != 0 {
		process["user"].(object)["uid"] = s.uid
	}
	for _, namespace := range linux["namespaces"].([]any) {
		if namespace.(object)["type"] == "network" && s.network != "" {
			namespace.(object)["path"] = s.network
		}
	}
	process["terminal"], process["capabilities"], process["user"].(object)["additionalGids"] = false, object{}, append([]int{}, s.groups...)
	delete(process, "rlimits")
	spec["root"] = object{"path": s.bundle + "/rootfs", "readonly": true}
	mounts := slices.DeleteFunc(spec["mounts"].([]any), func(m any) bool {
		return m.(object)["destination"] == "/data" || m.(object)["destination"] == "/sys/fs/cgroup"
	})
	if s.volume != "" {
		mounts = append(mounts, object{"destination": "/data", "source": s.volume, "options": []string{"bind"}})
	}
	for inside, outside := range s.mounts {
		mounts = append(mounts, object{"destination": inside, "source": outside, "options": []string{"bind", "ro"}})
	}
	for inside, outside := range s.volumes {
		mounts = append(mounts, object{"destination": inside, "source": outside, "options": []string{"bind"}})
	}
	devices, rules := []object{}, []object{{"allow": false, "access": "rwm"}}
	for i, path := range s.devices {
		var st unix.Stat_t
		check(t, unix.Stat(path, &st))
		devices = append(devices, object{"path": fmt.Sprint("/dev/ashlar/", i+1), "type": "b", "major": unix.Major(st.Rdev), "minor": unix.Minor(st.Rdev), "fileMode": 0o660, "uid": 0, "gid": deviceGroup})
		rules = append(rules, object{"allow": true, "type": "b", "major": unix.Major(st.Rdev), "minor": unix.Minor(st.Rdev), "access": "rw"})
	}
	spec["mounts"], linux["devices"], linux["resources"] = mounts, devices, object{"devices": rules}
	text, err = json.Marshal(spec)
	check(t, err)
	return text
}

type container struct {
	t       *testing.T
	id, dir string
	cmd     *exec.Cmd
	ended   chan struct{}
	tls     *tls.Config // for requests with HTTPS
	port    int         // of S3, unless it is 9000
}

func (c *container) runc(args ...string) *exec.Cmd {
	return exec.Command("runc", append([]string{"--root", c.dir + "/state"}, args...)...)
}

func (s store) run(t *testing.T) *container {
	c := &container{t: t, id: "ashlar-test-" + rand.Text(), dir: t.TempDir(), ended: make(chan struct{})}
	check(t, os.WriteFile(c.dir+"/config.json", s.spec(t), 0o600))
	log, err := os.Create(c.dir + "/log")
	check(t, err)
	defer log.Close()
	c.cmd = c.runc("run", "--bundle", c.dir, "--pid-file", c.dir+"/pid", c.id)
	c.cmd.Stdout, c.cmd.Stderr = log, log
	check(t, c.cmd.Start())
	go func() {
		_ = c.cmd.Wait() // ProcessState has the exit code
		close(c.ended)
	}()
	t.Cleanup(func() {
		_ = c.runc("kill", c.id, "KILL").Run() // it may have ended
		<-c.ended
		if t.Failed() {
			t.Log(c.log())
		}
	})
	return c
}

func (c *container) log() string {
	text, _ := os.ReadFile(c.dir + "/log")
	return string(text)
}

// exits waits for the exit code and a message.
func (c *container) exits(code int, says string) {
	c.t.Helper()
	select {
	case <-c.ended:
	case <-time.After(waitMax):
		c.t.Fatalf("the container runs; want %q", says)
	}
	if got := c.cmd.ProcessState.ExitCode(); got != code || !strings.Contains(c.log(), says) {
		c.t.Fatalf("exit code %d; want %d and %q", got, code, says)
	}
}

func (c *container) pid() (pid int) {
	text, _ := os.ReadFile(c.dir + "/pid")
	if _, err := fmt.Sscan(string(text), &pid); err != nil {
		c.t.Fatal(err)
	}
	return pid
}

// services returns the process that runs them, which is the only living child of the container's own.
func (c *container) services() int {
	c.t.Helper()
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", c.pid()))
	for _, list := range lists {
		children, _ := os.ReadFile(list) // the thread may have ended
		for child := range strings.FieldsSeq(string(children)) {
			if files, _ := os.ReadDir("/proc/" + child + "/fd"); len(files) > 0 {
				pid, err := strconv.Atoi(child)
				check(c.t, err)
				return pid
			}
		}
	}
	c.t.Fatal("the container runs no services")
	return 0
}

func (c *container) stop() {
	c.t.Helper()
	check(c.t, syscall.Kill(c.pid(), syscall.SIGTERM))
	c.exits(0, "Stopped.")
}

func (c *container) exec(args ...string) (string, error) {
	out, err := c.runc(append([]string{"exec", c.id}, args...)...).CombinedOutput()
	return string(out), err
}

// healthy waits for the image's health check to pass.
func (c *container) healthy() *container {
	c.t.Helper()
	return c.passes(imageConfig.Healthcheck.Test[1:]...)
}

// passes waits for a command in the container to succeed.
func (c *container) passes(args ...string) *container {
	c.t.Helper()
	for limit := time.After(waitMax); ; {
		select {
		case <-c.ended:
			c.t.Fatal("the container has ended")
		case <-limit:
			c.t.Fatal("the container is not healthy")
		case <-time.After(250 * time.Millisecond):
		}
		if _, err := c.exec(args...); err == nil {
			return c
		}
	}
}

func (c *container) network() string { return filepath.Join("/proc", fmt.Sprint(c.pid()), "ns/net") }

// inNetwork opens a socket in a network namespace.
func inNetwork(path string, open func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		ns, err := netns.GetFromPath(path)
		if err == nil {
			defer ns.Close()
			err = netns.Set(ns)
		}
		if err == nil {
			err = open()
		}
		result <- err
	}()
	return <-result
}

// transport connects from inside the container's network namespace.
func (c *container) transport() *http.Transport {
	path := c.network()
	transport := &http.Transport{TLSClientConfig: c.tls, DialContext: func(_ context.Context, network, address string) (conn net.Conn, err error) {
		err = inNetwork(path, func() (err error) {
			conn, err = net.Dial(network, address)
			return err
		})
		return conn, err
	}}
	c.t.Cleanup(transport.CloseIdleConnections)
	return transport
}

func (c *container) s3(access, secret string) *minio.Client {
	client, err := minio.New(fmt.Sprint("127.0.0.1:", cmp.Or(c.port, 9000)), &minio.Options{Creds: credentials.NewStaticV4(access, secret, ""), Region: "us-east-1",
		Secure: c.tls != nil, Transport: c.transport()})
	check(c.t, err)
	return client
}
