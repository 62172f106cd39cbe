package dev_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestRestart closes a cluster and starts it again on its directory.
func TestRestart(t *testing.T) {
	t.Parallel()
	t.Run("one process", func(t *testing.T) {
		t.Parallel()
		restart(t, func(cfg dev.Config) (running, error) { return dev.Start(t.Context(), cfg, dev.Options{}) })
	})
	t.Run("processes", func(t *testing.T) {
		t.Parallel()
		restart(t, func(cfg dev.Config) (running, error) {
			return dev.StartProcesses(t.Context(), cfg, dev.Options{Program: devtest.Program(t)})
		})
	})
}

// running is a cluster of either form.
type running interface {
	dev.Target
	S3() string
	Config() dev.Config
	Close()
}

func restart(t *testing.T, start func(dev.Config) (running, error)) {
	cfg := clustertest.Config(t)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.Profile = 3, 1, 3, 3, ashlar.Code{K: 2, M: 1}
	if c, err := start(foreign(t, cfg)); err == nil {
		c.Close()
		t.Fatal("a directory of somebody else was taken")
	} else if !strings.Contains(err.Error(), "choose another --dir") {
		t.Fatal(err)
	}
	c, err := start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close) // before its directory is removed, which would end this process
	objects := clustertest.Samples(3, "restart")
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	clustertest.PutAll(t, client, objects)
	before, err := c.Status(t.Context())
	c.Close()
	if err != nil {
		t.Fatal(err)
	}

	// Without flags and keys: everything is as it was.
	again := dev.Defaults()
	again.Dir, again.S3, again.Admin = cfg.Dir, cfg.S3, cfg.Admin
	again.MissingAfter = cfg.MissingAfter
	if c, err = start(again); err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got := c.Config()
	if got.Profile != cfg.Profile || got.Zones != 3 || got.Hosts != 1 || got.Disks != 3 || got.AccessKey != cfg.AccessKey || got.SecretKey != cfg.SecretKey {
		t.Errorf("started again as %+v", got)
	}
	devtest.AwaitHealthy(t, clustertest.HealBound, c.Status)
	after, err := c.Status(t.Context())
	if err != nil || after.Cluster != before.Cluster || after.Disks != before.Disks || after.Hosts != before.Hosts || after.Epoch < before.Epoch {
		t.Errorf("status %+v, %v; before %+v", after, err, before)
	}
	client = clustertest.S3Client(t, c.S3(), got)
	clustertest.CheckAll(t, client, objects, "after the restart")
	out, err := client.ListBuckets(t.Context(), &s3.ListBucketsInput{})
	if err != nil || len(out.Buckets) != 1 || aws.ToString(out.Buckets[0].Name) != clustertest.BucketName {
		t.Errorf("buckets %+v, %v", out, err)
	}
	clustertest.PutAll(t, client, clustertest.Samples(4, "later"))
}

// foreign makes a directory that holds something else.
func foreign(t *testing.T, cfg dev.Config) dev.Config {
	cfg.Dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(cfg.Dir, "thesis.tex"), []byte("the only copy"), 0o600); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// TestKillAll runs the command itself, kills its whole tree with SIGKILL, and
// starts it again.
func TestKillAll(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"one process", "processes"} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			cfg := clustertest.Config(t)
			args := []string{"dev", "--json", "--dir", cfg.Dir, "--s3", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--disks", "2", "--disk-size", "512MiB"}
			args = append(args, racetest.Scaled(nil, []string{"--hosts", "1", "--members", "1"})...)
			children := 0
			if form == "processes" {
				args, children = append(args, "--processes"), racetest.Scaled(13, 6)
			}
			first := startCommand(t, cfg, args)
			objects := clustertest.Samples(5, "killed")
			client := clustertest.S3Client(t, first.S3, cfg)
			clustertest.MakeBucket(t, client)
			clustertest.PutAll(t, client, objects)
			first.killTree(t, children)

			second := startCommand(t, cfg, args)
			client = clustertest.S3Client(t, second.S3, cfg)
			clustertest.CheckAll(t, client, objects, "after kill -9 of everything")
			clustertest.PutAll(t, client, clustertest.Samples(6, "later"))
			second.killTree(t, children)
		})
	}
}

// TestWritesSurviveTheLossOfAllState kills the command just after a write. Its three hosts are on one machine.
func TestWritesSurviveTheLossOfAllState(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	args := []string{"dev", "--json", "--dir", cfg.Dir, "--s3", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--hosts", "1", "--members", "1", "--disks", "2", "--disk-size", "512MiB"}
	first := startCommand(t, cfg, args)
	client := clustertest.S3Client(t, first.S3, cfg)
	clustertest.MakeBucket(t, client)
	objects := clustertest.ShortSamples(9, "last")
	clustertest.PutAll(t, client, objects)
	first.killTree(t, 0)
	for _, dir := range []string{"placement", "hosts/a1/state", "hosts/b1/state", "hosts/c1/state"} {
		if err := os.Rename(filepath.Join(cfg.Dir, dir), filepath.Join(t.TempDir(), "lost")); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command(devtest.Program(t), "recover", "--dir", cfg.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	second := startCommand(t, cfg, args)
	clustertest.CheckAll(t, clustertest.S3Client(t, second.S3, cfg), objects, "after the recovery")
}

// command is a running `ashlar dev`.
type command struct {
	S3    string `json:"s3"`
	Admin string `json:"admin"`
	cmd   *exec.Cmd
}

func startCommand(t *testing.T, cfg dev.Config, args []string) *command {
	t.Helper()
	c := &command{cmd: exec.Command(devtest.Program(t), args...)}
	c.cmd.Env = append(os.Environ(), "ASHLAR_ACCESS_KEY="+cfg.AccessKey, "ASHLAR_SECRET_KEY="+cfg.SecretKey)
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var errs strings.Builder
	c.cmd.Stderr = &errs
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if c.cmd.ProcessState == nil {
			c.cmd.Process.Kill()
			c.cmd.Wait()
		}
	})
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, c)
	}
	if err != nil {
		c.cmd.Process.Kill()
		c.cmd.Wait()
		t.Fatalf("%v: %v\n%s", args, err, errs.String())
	}
	return c
}

// killTree kills the command and waits until its children are gone as well:
// they must not outlive it.
func (c *command) killTree(t *testing.T, children int) {
	t.Helper()
	pids := childrenOf(c.cmd.Process.Pid)
	if len(pids) != children {
		t.Errorf("%d children, want %d", len(pids), children)
	}
	if err := c.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	c.cmd.Wait()
	devtest.Eventually(t, time.Minute, func() error {
		for _, pid := range pids {
			// A dead child may wait for whoever inherited it to take note.
			if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil && !strings.Contains(string(b), ") Z ") {
				return fmt.Errorf("process %d has outlived its parent", pid)
			}
		}
		return nil
	})
}

// childrenOf lists the processes whose parent is pid.
func childrenOf(pid int) (children []int) {
	names, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			continue // it has ended
		}
		_, rest, _ := strings.Cut(string(b), ") ")
		fields := strings.Fields(rest)
		if len(fields) > 1 && fields[1] == strconv.Itoa(pid) {
			child, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			children = append(children, child)
		}
	}
	slices.Sort(children)
	return children
}
