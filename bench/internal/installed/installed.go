// Package installed starts the servers that `ashlar bench peers --start` compares.
//
// Ashlar runs as users install it: three daemons with four disks each, a gateway and a placement
// member as separate processes, with 8+4, internal TLS and encryption. The same cluster also runs
// in one process, which shows what the path between processes costs. Another release of Ashlar
// and a distributed MinIO with the same number of disks and parity can run beside them.
// All processes end with this one.
package installed

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"ashlar/bench/peers"
)

// Limits for one server to start and to stop.
const (
	startMax = 3 * time.Minute
	stopMax  = 30 * time.Second
)

// Options name the programs. Only Ashlar is required.
type Options struct {
	// Dir gets a temporary directory for all disks.
	Dir           string
	Ashlar, Other string
	// MinIO needs a network namespace: see Isolate.
	MinIO    string
	Progress func(string)
}

// Servers are the running servers.
type Servers struct {
	All []peers.Server

	dir      string
	children []*child
}

// Start returns when all servers respond. A failed start leaves nothing behind.
func Start(ctx context.Context, o Options) (_ *Servers, err error) {
	s := &Servers{}
	if s.dir, err = os.MkdirTemp(o.Dir, "ashlar-peers-"); err != nil {
		return nil, fmt.Errorf("--start needs a writable directory: %w", err)
	}
	separate := []string{"--processes", "--gateways", "1", "--tls-inside"}
	const about = "3 hosts with 4 disks, 8+4, encrypted, no read cache"
	for _, a := range []struct {
		name, about, program string
		start                func(context.Context, string, *peers.Server) error
	}{
		{"Ashlar", about + ", separate processes with TLS", o.Ashlar, s.ashlar(separate)},
		{"MinIO", "3 processes with 4 directories, EC:4, no TLS, no encryption", o.MinIO, s.minio},
		{"other Ashlar", filepath.Base(o.Other) + ", set up like the first", o.Other, s.ashlar(separate)},
		{"one process", "Ashlar in one process, " + about, o.Ashlar, s.ashlar(nil)},
	} {
		if a.program == "" {
			continue
		}
		o.Progress("starting " + a.name)
		server := peers.Server{Name: a.name, About: a.about, AccessKey: "bench", SecretKey: rand.Text()}
		starting, cancel := context.WithTimeout(ctx, startMax)
		err := a.start(starting, a.program, &server)
		cancel()
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%s did not start: %w", a.name, err), s.Stop())
		}
		s.All = append(s.All, server)
	}
	return s, nil
}

func (s *Servers) ashlar(form []string) func(context.Context, string, *peers.Server) error {
	return func(ctx context.Context, program string, server *peers.Server) error {
		cmd := exec.Command(program, slices.Concat([]string{
			"dev", "--json", "--dir", filepath.Join(s.dir, fmt.Sprint("ashlar", len(s.All))), "--s3", "127.0.0.1:0", "--admin", "127.0.0.1:0",
			"--zones", "1", "--hosts", "3", "--disks", "4", "--disk-size", "16GiB", "--profile", "8+4", "--members", "1", "--read-cache=false",
		}, form)...)
		out, in, err := os.Pipe()
		if err != nil {
			return err
		}
		defer out.Close()
		cmd.Stdout = in
		c, err := s.run(cmd)
		in.Close()
		if err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { out.Close() })()
		line, err := bufio.NewReader(out).ReadBytes('\n')
		if err != nil {
			return c.failure(errors.Join(ctx.Err(), err))
		}
		var ready struct {
			S3     string `json:"s3"`
			Access string `json:"access_key"`
			Secret string `json:"secret_key"`
		}
		err = json.Unmarshal(line, &ready)
		server.Endpoints, server.AccessKey, server.SecretKey, server.PIDs = []string{ready.S3}, ready.Access, ready.Secret, []int{cmd.Process.Pid}
		return err
	}
}

// Stop ends the servers and removes their data.
func (s *Servers) Stop() error {
	for _, c := range s.children {
		_ = c.cmd.Process.Signal(os.Interrupt) // it may have ended already
	}
	for _, c := range s.children {
		kill := time.AfterFunc(stopMax, func() { _ = c.cmd.Process.Kill() })
		<-c.ended
		kill.Stop()
	}
	return os.RemoveAll(s.dir)
}

// child is a process that was started.
type child struct {
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

// run starts a server, with its messages in a file.
func (s *Servers) run(cmd *exec.Cmd) (*child, error) {
	log, err := os.CreateTemp(s.dir, "log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	if cmd.Stderr = log; cmd.Stdout == nil {
		cmd.Stdout = log
	}
	c, err := start(cmd, &syscall.SysProcAttr{})
	if err != nil {
		return nil, err
	}
	c.log = log.Name()
	s.children = append(s.children, c)
	return c, nil
}

// start starts a process that dies with this one and does not get the terminal's signals.
func start(cmd *exec.Cmd, attr *syscall.SysProcAttr) (*child, error) {
	attr.Setpgid, attr.Pdeathsig = true, syscall.SIGKILL
	cmd.SysProcAttr = attr
	c, forked := &child{cmd: cmd, ended: make(chan struct{})}, make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig is sent when the thread that forked ends
		defer close(c.ended)
		err := cmd.Start()
		if forked <- err; err == nil {
			_ = cmd.Wait() // the result is in ProcessState
		}
	}()
	return c, <-forked
}

// failure adds the end of the process's messages to an error.
func (c *child) failure(err error) error {
	text, _ := os.ReadFile(c.log)
	return fmt.Errorf("%w; it printed: %s", err, text[max(0, len(text)-2000):])
}
