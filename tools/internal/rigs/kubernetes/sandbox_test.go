//go:build integration && kubernetes

package kubernetes

import (
	"flag"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

var keepLogs = flag.String("logs", "", "`directory` that receives the logs of Kubernetes and the pods")

const (
	sandboxVariable = "KUBERNETES_SANDBOX"
	cgroupRoot      = "/sys/fs/cgroup"
	nodeAddress     = "10.244.0.1"
	podNetwork      = "10.244.0.0/24"
	serviceNetwork  = "10.96.0.0/24"
)

// kubeletSysctls have no namespace, and a kubelet would set them for the entire machine.
var kubeletSysctls = map[string]string{
	"vm/overcommit_memory": "1", "vm/panic_on_oom": "0", "kernel/panic": "10", "kernel/panic_on_oops": "1",
	"kernel/keys/root_maxkeys": "1000000", "kernel/keys/root_maxbytes": "25000000",
}

// sandbox calls prepare, and then runs the test again in new namespaces, where it calls inside.
// All processes and mounts end with those namespaces.
func sandbox(t *testing.T, prepare, inside func(t *testing.T, dir string)) {
	if dir := os.Getenv(sandboxVariable); dir != "" && os.Getppid() == 1 {
		isolate(t, dir)
		inside(t, dir)
		return
	}
	if _, err := os.Stat(cgroupRoot + "/cpuset"); err != nil || os.Geteuid() != 0 {
		t.Fatal("the campaign needs root and cgroup v1")
	}
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	dir, err := os.MkdirTemp("", "kube") // short, for the paths of sockets
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	t.Cleanup(func() { detachLoopDevices(t, dir) })
	check(t, os.Mkdir(dir+"/log", 0o755))
	prepare(t, dir)

	const script = `for g in $CGROUPS; do echo $$ >$g/cgroup.procs; done
exec unshare --cgroup --net --mount --pid --uts --ipc --kill-child --mount-proc catatonit -- "$@"`
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", script, "sh"}, os.Args...)...)
	if deadline, ok := t.Deadline(); ok { // the inner test times out first, so that this one cleans up
		cmd.Args = append(cmd.Args, "-test.timeout="+(time.Until(deadline)*9/10).String())
	}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, sandboxVariable + "=" + dir,
		"CGROUPS=" + strings.Join(createCgroups(t, filepath.Base(dir)), " ")}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = cmd.Run()
	if *keepLogs != "" {
		run(t, "cp", "-rT", dir+"/log", *keepLogs)
	}
	check(t, err)
}

// hierarchy is a line of /proc/self/cgroup. That of cgroup v2 has no controllers.
type hierarchy struct{ controllers, mountPoint, path string }

func hierarchies(t *testing.T) (all []hierarchy) {
	for line := range strings.Lines(read(t, "/proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		name := strings.TrimPrefix(fields[1], "name=")
		if name == "" {
			name = "unified"
		}
		all = append(all, hierarchy{fields[1], cgroupRoot + "/" + name, fields[2]})
	}
	return all
}

// createCgroups creates them below those of this process, whose limits thus still apply.
func createCgroups(t *testing.T, name string) (groups []string) {
	for _, h := range hierarchies(t) {
		parent := filepath.Join(h.mountPoint, h.path)
		group := filepath.Join(parent, name)
		check(t, os.Mkdir(group, 0o755))
		t.Cleanup(func() {
			if usage, err := os.ReadFile(group + "/cpuacct.usage"); err == nil {
				used, _ := time.ParseDuration(strings.TrimSpace(string(usage)) + "ns")
				t.Logf("CPU time: %v", used.Round(time.Second))
			}
			eventually(t, "remove "+group, func() error {
				_, err := try("", "find", group, "-type", "d", "-delete")
				return err
			})
		})
		if h.controllers == "cpuset" {
			for _, file := range []string{"/cpuset.cpus", "/cpuset.mems"} {
				write(t, group+file, read(t, parent+file))
			}
		}
		groups = append(groups, group)
	}
	return groups
}

// detachLoopDevices finds those that the test and the kubelets have attached for block volumes.
func detachLoopDevices(t *testing.T, dir string) {
	devices, _ := filepath.Glob("/dev/loop[0-9]*")
	for _, device := range devices {
		f, err := os.Open(device)
		if err != nil {
			continue
		}
		if info, err := unix.IoctlLoopGetStatus64(int(f.Fd())); err == nil && strings.HasPrefix(string(info.File_name[:]), dir+"/") {
			check(t, unix.IoctlSetInt(int(f.Fd()), unix.LOOP_CLR_FD, 0))
		}
		f.Close()
	}
}

// isolate hides the machine's sockets, cgroups and sysctls, and creates the network.
func isolate(t *testing.T, dir string) {
	mount := func(source, target, kind string, flags uintptr, options string) {
		if err := unix.Mount(source, target, kind, flags, options); err != nil {
			t.Fatalf("mount %s: %v", target, err)
		}
	}
	check(t, unix.Unmount("/sys", unix.MNT_DETACH))
	mount("sysfs", "/sys", "sysfs", unix.MS_RDONLY, "")
	for _, target := range []string{"/run", "/var/lib", "/var/log", cgroupRoot} {
		mount("tmpfs", target, "tmpfs", 0, "mode=755")
	}
	for _, h := range hierarchies(t) {
		check(t, os.Mkdir(h.mountPoint, 0o755))
		if h.controllers == "" {
			mount("cgroup2", h.mountPoint, "cgroup2", 0, "")
		} else {
			mount("cgroup", h.mountPoint, "cgroup", 0, h.controllers)
		}
	}
	for _, target := range []string{"/proc/sys/fs", "/proc/sys/kernel", "/proc/sys/vm"} {
		mount(target, target, "", unix.MS_BIND, "")
		mount("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	for name, value := range kubeletSysctls {
		mount(write(t, dir+"/sysctl/"+name, value), "/proc/sys/"+name, "", unix.MS_BIND, "")
	}
	mount(write(t, dir+"/resolv.conf", "nameserver "+nodeAddress+"\n"), "/etc/resolv.conf", "", unix.MS_BIND, "")
	mount("", "/", "", unix.MS_REC|unix.MS_SHARED, "") // unshare has cut the link to the machine's mounts
	for _, command := range []string{"link set lo up", "link add pods address 02:00:00:00:00:01 up type bridge",
		"address add " + nodeAddress + "/24 dev pods", "route add " + serviceNetwork + " dev pods"} {
		run(t, "ip", strings.Fields(command)...)
	}
}

const waitMax = 6 * time.Minute

func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	start := time.Now()
	for err := f(); err != nil; err = f() {
		if time.Since(start) > waitMax {
			t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(time.Second + time.Since(start)/20)
	}
}
