package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"ashlar/tools/network"
)

// unpackImages unpacks the tags of the image that was built with a package into a folder.
func unpackImages(deb, folder string) error {
	archives, _ := filepath.Glob(filepath.Join(filepath.Dir(deb), "ashlar-image_*_"+runtime.GOARCH+".tar"))
	slices.SortFunc(archives, func(a, b string) int { return modified(b) - modified(a) })
	if len(archives) == 0 {
		return fmt.Errorf("there is no image beside %s: `go run ./tools/package` builds both", deb)
	}
	for _, tag := range []string{"latest", "minio"} {
		layout := filepath.Join(folder, "oci") + ":" + tag
		if _, err := run("skopeo", "--insecure-policy", "copy", "oci-archive:"+archives[0]+":localhost/ashlar:"+tag, "oci:"+layout); err != nil {
			return err
		}
		if _, err := run("umoci", "unpack", "--image", layout, filepath.Join(folder, tag)); err != nil {
			return err
		}
	}
	return nil
}

func modified(path string) int {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return int(info.ModTime().Unix())
}

// process is a program that runs on a node of the network.
type process struct {
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

func start(n *network.Network, node, dir string, env []string, args ...string) (*process, error) {
	log, err := os.CreateTemp(dir, node+"-*.log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p := &process{exec.Command(args[0], args[1:]...), log.Name(), make(chan struct{})}
	p.cmd.Dir, p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr, p.cmd.SysProcAttr = dir, env, log, log, &syscall.SysProcAttr{Setpgid: true}
	if entered := n.Enter(node, func() { err = p.cmd.Start() }); entered != nil || err != nil {
		return nil, errors.Join(entered, err)
	}
	go func() {
		_ = p.cmd.Wait() // ProcessState has the exit code
		close(p.ended)
	}()
	return p, nil
}

func (p *process) said() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

func (p *process) kill() {
	if !p.hasEnded() {
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // it may just have ended
	}
	<-p.ended
}

// wait returns what the program has printed, and an error unless it succeeds.
func (p *process) wait(ctx context.Context) (string, error) {
	defer context.AfterFunc(ctx, p.kill)()
	<-p.ended
	if !p.cmd.ProcessState.Success() {
		return p.said(), fmt.Errorf("%v\n%s", p.cmd.ProcessState, lastLines(p.said(), 15))
	}
	return p.said(), nil
}

// enterImage gives a process the files, the user and the mounts that a container runtime would.
const enterImage = `root=$1 volume=$2 auth=$3 user=$4; shift 4
mkdir -p "$root"/{proc,sys,dev,auth,data}; touch "$root/etc/hosts"
mount --bind -o ro "$root" "$root"
mount --bind "$volume" "$root/data"; mount --bind -o ro "$auth" "$root/auth"; mount --bind "$auth/hosts" "$root/etc/hosts"
mount -t proc proc "$root/proc"; mount --bind -o ro /sys "$root/sys"; mount -t tmpfs -o mode=755 dev "$root/dev"; cp -a /dev/{null,urandom} "$root/dev"
exec env --ignore-environment "${@:2:$1}" "$(command -v chroot)" --userspec "$user" "$root" "${@:$1+2}"`

// runImage starts a tag of the image with its own command, unless there are arguments. auth appears as /auth,
// and has the file hosts.
func (c *cluster) runImage(node, tag, volume, auth string, env []string, args ...string) (*process, error) {
	var spec struct {
		Process struct {
			Args, Env []string
			User      struct{ UID, GID int }
		}
	}
	text, err := os.ReadFile(filepath.Join(c.images, tag, "config.json"))
	if err == nil {
		err = json.Unmarshal(text, &spec)
	}
	if err != nil {
		return nil, err
	}
	p := spec.Process
	if err := errors.Join(os.MkdirAll(volume, 0o755), os.Chown(volume, p.User.UID, p.User.GID)); err != nil {
		return nil, err
	}
	if args != nil {
		p.Args = append(p.Args[:1], args...)
	}
	env = append(slices.DeleteFunc(p.Env, func(v string) bool { return strings.HasPrefix(v, "TERM=") }), env...)
	return start(c.net, node, c.dir, os.Environ(), slices.Concat([]string{"unshare", "--mount", "bash", "-ec", enterImage, "-",
		filepath.Join(c.images, tag, "rootfs"), volume, auth, fmt.Sprint(p.User.UID, ":", p.User.GID), fmt.Sprint(len(env))}, env, p.Args)...)
}
