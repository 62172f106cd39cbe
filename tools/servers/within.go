package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/tools/network"
)

// stepTime bounds a step, whatever it waits for.
const stepTime = 10 * time.Minute

// cluster is the servers and what a reader knows of them.
type cluster struct {
	manual   manual
	net      *network.Network
	servers  []*server
	dir      string // in memory, for everything that is written
	lower    string // the file system of a new server
	deb      string // the package
	previous string // version 6: its folder for -upgrade, and otherwise its program
	images   string // for -security: the folder of the unpacked images and their volumes
	code     string // of large stripes
	secret   string // of the first access key
	certbot  string // the certificate that stands for one of a public CA

	asShipped bool  // the reader opens no optional port
	update    bool  // write what commands print into the pages
	outdated  error // where the pages show something else
}

// within runs in the namespaces: it boots the servers and does all steps until one fails. prepared
// is what this kind of run needs besides the package.
func within(kind, root, deb, dir, prepared string, update bool) error {
	m, err := readManual()
	if err != nil {
		return err
	}
	c := &cluster{manual: m, dir: dir, lower: root, deb: deb, previous: prepared, images: prepared, update: update, code: "8+4"}
	disks := 4 // three servers hold the widest stripe
	if kind == short || kind == security {
		c.code, disks = "2+1", 1 // a disk is measured for 20 seconds when it is claimed
	}
	names := []string{"server1", "server2", "server3"}
	if kind == setup {
		names = append(names, "server4")
	}
	var others []string
	if kind == security {
		others = append([]string{"single"}, otherNodes...)
	}
	if err := c.build(root, names, others, disks); err != nil {
		return err
	}
	passed := 0
	last := step{"the pages show what the commands printed", func(context.Context) error { return c.outdated }}
	for _, s := range append(c.steps(kind), last) {
		begun := time.Now()
		ended := make(chan error, 1)
		go func() { ended <- s.do(context.Background()) }()
		var err error
		select {
		case err = <-ended:
		case <-time.After(stepTime):
			err = errors.New("it has not ended")
		}
		took := time.Since(begun).Round(100 * time.Millisecond)
		if err != nil { // the steps after it build on it
			fmt.Printf("FAILED %7v  %s: %v\n", took, s.name, err)
			c.explain()
			fmt.Printf("%d passed, 1 failed\n", passed)
			return errors.New("the servers do not do what the manual says")
		}
		fmt.Printf("ok     %7v  %s\n", took, s.name)
		passed++
	}
	fmt.Printf("%d passed, 0 failed\n", passed)
	return nil
}

// build makes the network and the servers, each with so many disks.
func (c *cluster) build(root string, names, otherNodes []string, disks int) error {
	groups, err := cgroupRoot()
	if err != nil {
		return err
	}
	// Mounts from here on are ours alone.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return err
	}
	if err := unix.Mount(groups, "/sys/fs/cgroup", "", unix.MS_BIND, ""); err != nil {
		return err
	}
	for _, at := range []string{c.dir, "/run"} { // systemd-nspawn leaves files in /run
		if err := unix.Mount("tmpfs", at, "tmpfs", 0, "mode=755,size=80%"); err != nil {
			return err
		}
	}
	if c.net, err = network.New(slices.Concat(names, otherNodes)...); err != nil {
		return err
	}
	for _, name := range names {
		s, err := newServer(name, c.net.IP(name), root, c.dir, disks)
		if err != nil {
			return err
		}
		c.servers = append(c.servers, s)
	}
	return nil
}

// each does the same on all servers at once.
func (c *cluster) each(f func(*server) error) error {
	errs := make([]error, len(c.servers))
	var all sync.WaitGroup
	for i, s := range c.servers {
		all.Go(func() { errs[i] = f(s) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// inTurn does the same on one server after the other, until it fails.
func (c *cluster) inTurn(f func(*server) error) error {
	for _, s := range c.servers {
		if err := f(s); err != nil {
			return err
		}
	}
	return nil
}

// explain prints what the servers have to say about a failure.
func (c *cluster) explain() {
	for _, s := range c.servers {
		if s.init == 0 {
			continue
		}
		said, err := s.sh("timeout 20 ashlar status; systemctl --failed --no-legend; journalctl --no-pager --priority warning --lines 20 --output short-iso --unit 'ashlar*'")
		fmt.Printf("---- %s ----\n%s", s.name, said)
		if err != nil {
			fmt.Println(err)
		}
	}
}
