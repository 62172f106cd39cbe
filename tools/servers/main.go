// Command servers installs Ashlar on three servers of its own as the manual says, and
// breaks them:
//
//	go run ./tools/servers              # as root, at the top of the repository
//	go run ./tools/servers -short       # installs, stores and reads
//	go run ./tools/servers -security    # that, and the table of docs/reference/security.md: for .ci/run
//	go run ./tools/servers -upgrade     # from the previous release, set up by hand, to the package and to TLS
//	go run ./tools/servers -example     # follows docs/start/install-example.md
//	go run ./tools/servers -recover     # destroys system disks, and recovers with what setup has printed
//	go run ./tools/servers -setup       # that, and ashlar setup on one server and on three others
//	go run ./tools/servers -alerts      # mail for a dead disk, its replacement and a lost quorum
//
// The servers boot systemd in containers of systemd-nspawn. Their disks are loop devices, and each
// is placement member, host and gateway at once; HAProxy runs on the first. What is run on them
// is taken from the fenced blocks of docs/start/install.md, in their order, and of the pages that it
// sends its reader to. Only what a reader has to decide stands in this package (reader.go).
// Blocks marked "console server" must show what their commands print; -update rewrites them.
//
// Every step prints one line with its time. The last line is "N passed, N failed", and the
// exit status is 0 only if nothing failed.
//
// The command starts itself again in namespaces for mounts, processes and the network. Servers,
// file systems and addresses are in there and end with it, however it ends; the loop devices are
// detached by their last close. Of this machine the servers see their loop devices alone, and
// /sys read-only.
//
// Their root file system is made once, with mmdebstrap, in the folder of -cache. It also needs
// systemd-container, util-linux and awscli, and for -security skopeo and umoci. Version 6 is
// built from the repository's history, which a shallow clone does not have.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"
)

// inside is the first argument of the process in the namespaces.
const inside = "inside-namespaces"

// The kinds of runs.
const (
	full     = "full"
	short    = "short"
	upgrade  = "upgrade"
	example  = "example"
	setup    = "setup"
	alerts   = "alerts"
	recovery = "recover"
	security = "security"
)

func main() {
	var err error
	if len(os.Args) == 8 && os.Args[1] == inside {
		err = within(os.Args[2], os.Args[3], os.Args[4], os.Args[5], os.Args[6], os.Args[7] == "true")
	} else {
		err = command()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "servers:", err)
		os.Exit(1)
	}
}

func command() error {
	base, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	cache := flag.String("cache", filepath.Join(base, "ashlar-servers"), "`folder` for the root file system of the servers")
	update := flag.Bool("update", false, "write what the commands print into the console blocks of the manual")
	kind := full
	flag.BoolFunc("short", "install, store and read, and break nothing", func(string) error { kind = short; return nil })
	flag.BoolFunc("upgrade", "take over servers that were set up by hand with the previous release", func(string) error { kind = upgrade; return nil })
	flag.BoolFunc("example", "follow the example installation, create a user and replace a disk", func(string) error { kind = example; return nil })
	flag.BoolFunc("setup", "use ashlar setup on one server and on three others, recover one of each, and stop one", func(string) error { kind = setup; return nil })
	flag.BoolFunc("alerts", "get mail for a dead disk, its replacement and two stopped servers", func(string) error { kind = alerts; return nil })
	flag.BoolFunc("recover", "destroy the system disks of a new store, of one of version 6, and after rotations", func(string) error { kind = recovery; return nil })
	flag.BoolFunc("security", "like -short; then observe each way of installing, for the table of the manual", func(string) error { kind = security; return nil })
	previous := flag.String("previous", previousCommit, "version 6, as a `program` or a commit")
	built := flag.String("deb", "", "install this `package` instead of building one")
	flag.Parse()
	if os.Geteuid() != 0 {
		return errors.New("only root can boot servers")
	}
	for _, program := range []string{"mmdebstrap", "systemd-nspawn", "nsenter", "losetup", "aws"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w: install mmdebstrap, systemd-container, util-linux and awscli", err)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *cache, err = filepath.Abs(*cache); err != nil {
		return err
	}
	include := packages
	if kind == alerts {
		include += "," + mailPackage
	}
	root, err := rootFS(ctx, *cache, include)
	if err != nil {
		return err
	}
	deb, err := filepath.Abs(*built)
	if *built == "" {
		deb, err = buildPackage()
	}
	if err != nil {
		return err
	}
	prepared := ""
	switch kind {
	case upgrade:
		prepared, err = earlierRelease(ctx, *cache, previousCommit)
	case setup, recovery:
		prepared, err = earlierProgram(ctx, *cache, *previous)
	case security:
		if prepared, err = os.MkdirTemp(*cache, "images-"); err == nil { // a container does not accept a volume in memory
			defer os.RemoveAll(prepared)
			err = unpackImages(deb, prepared)
		}
	}
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "ashlar-servers-")
	if err != nil {
		return err
	}
	defer os.Remove(dir) // what is in it is in memory, and gone
	groups, err := cgroupRoot()
	if err != nil {
		return err
	}
	group := filepath.Join(groups, filepath.Base(dir)) // of the servers
	if err := os.Mkdir(group, 0o755); err != nil {
		return err
	}
	err = isolated(ctx, kind, root, deb, dir, prepared, fmt.Sprint(*update))
	if ctx.Err() != nil {
		err = context.Cause(ctx) // the signal
	}
	return errors.Join(err, removeGroup(group))
}

// buildPackage runs the command of the manual that builds the packages, and returns the path
// of the one for Debian.
func buildPackage() (string, error) {
	blocks, err := commands(installPage, "Install the package")
	if err != nil {
		return "", err
	}
	cmd := exec.Command("bash", "-c", blocks[0][0])
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", blocks[0][0], err)
	}
	deb := regexp.MustCompile(`\S+\.deb\b`).FindString(string(out))
	if deb == "" {
		return "", fmt.Errorf("%s names no package for Debian: %s", blocks[0][0], out)
	}
	return filepath.Abs(deb)
}

// isolated runs this program again in namespaces of its own. When that process ends, the
// kernel ends all others in there.
func isolated(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append([]string{inside}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Setpgid:    true, // Ctrl-C is for this process, which then ends that one
		Pdeathsig:  syscall.SIGKILL,
	}
	return cmd.Run()
}
