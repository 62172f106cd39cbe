//go:build integration && containers

package main

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"ashlar"
	"ashlar/diskmgr/blockdev/looptest"
)

// The placement directories of two containers go back in time, and no command is needed.
func TestPeersRestoreMembers(t *testing.T) {
	p := newPeers(t)
	p.form()
	dir := func(i int) string { return p.stores[i].volume + "/state/placement" }
	p.signal(syscall.SIGTERM, 0, 1)
	for i := range 2 {
		output(t, "cp", "-a", dir(i), dir(i)+".image")
	}
	p.start(0, 1)
	p.ready(0, 1, 2)
	p.prints(2, "status", "HEALTHY ")

	p.signal(syscall.SIGKILL, 0, 1)
	for i := range 2 {
		output(t, "mv", dir(i), dir(i)+".newer")
		output(t, "mv", dir(i)+".image", dir(i))
	}
	p.start(0, 1)
	for i := range 2 {
		p.await(i, "this member is rebuilt from the others", p.running[i].log)
		if kept, _ := filepath.Glob(dir(i) + "/etcd/member-replaced-*"); len(kept) != 1 {
			t.Errorf("store-%d has kept %q", i, kept)
		}
	}
	p.ready(0, 1, 2)
	p.prints(2, "status", "3 of 3 voting")
	p.prints(2, "status", "HEALTHY ")
	p.verify(0)
}

// fails runs a command that must end with an exit code and a message.
func (p *peers) fails(i int, command string, code int, want string) {
	p.t.Helper()
	out, err := p.running[i].exec(strings.Fields("ashlar " + command)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != code || !strings.Contains(out, want) {
		p.t.Fatalf("%s: %v; want exit code %d and %q in:\n%s", command, err, code, want, out)
	}
}

// once runs a command that must succeed at its first attempt.
func (p *peers) once(i int, command, want string) string {
	p.t.Helper()
	out, err := p.running[i].exec(strings.Fields("ashlar " + command)...)
	p.t.Logf("%s:\n%s", command, out)
	if err != nil || !strings.Contains(out, want) || strings.Contains(out, "systemctl") {
		p.t.Fatalf("%s: %v; want %q", command, err, want)
	}
	return out
}

// interrupt kills a command when it prints a text.
func (p *peers) interrupt(i int, command, at string) {
	p.t.Helper()
	c, pidFile := p.running[i], p.t.TempDir()+"/pid"
	cmd := c.runc(append([]string{"exec", "--pid-file", pidFile, c.id, "ashlar"}, strings.Fields(command)...)...)
	out, err := cmd.StdoutPipe()
	check(p.t, errors.Join(err, cmd.Start()))
	for lines := bufio.NewScanner(out); !strings.Contains(lines.Text(), at); {
		if !lines.Scan() {
			p.t.Fatalf("%s has ended before %q", command, at)
		}
	}
	text, err := os.ReadFile(pidFile)
	check(p.t, err)
	pid, err := strconv.Atoi(string(text))
	check(p.t, err)
	check(p.t, syscall.Kill(pid, syscall.SIGKILL))
	_ = cmd.Wait() // it was killed
}

func TestPeersRestoreBackup(t *testing.T) {
	p := newPeers(t)
	p.form()
	const backup, restore = "/data/state/test.bak", "container restore --yes /data/state/test.bak"
	p.once(0, "backup create "+backup, "")
	p.once(0, "bucket create later", "")
	p.underLoad(1, func() {
		p.fails(0, "container restore "+backup, 3, "Confirm with --yes")
		p.fails(0, "container restore --yes /data/config/setup.json", 2, "/data/state/backup")
		p.fails(0, "container restore", 2, "/data/state/test.bak")
		p.once(1, "container recover", "needs no recovery")
	})
	p.signal(syscall.SIGTERM, 2)
	p.fails(0, restore, 3, "store-2."+peerDomain+" does not respond")
	p.prints(0, "status --json", "check the container and its log on store-2")
	p.start(2)
	p.ready(2)

	// A restore that has only stopped the services can be cancelled.
	p.interrupt(0, restore, "Starting an empty placement quorum")
	p.probes("a backup is being restored", 0, 1, 2)
	p.await(1, "decided", func() string {
		out, err := p.running[1].exec("ashlar", "container", "recover")
		t.Log(out)
		if err == nil {
			p.prints(1, "bucket list", "later")
		} else if !strings.Contains(out, "has not finished") { // or an order was already on its way
			return out
		}
		return "decided"
	})

	// One that has replaced the quorum continues, also after a crash of the containers.
	p.interrupt(0, restore, "Starting the daemons")
	p.signal(syscall.SIGKILL, 0, 1, 2)
	p.start(0, 1, 2)
	p.prints(1, "container recover", "has not finished")
	p.once(0, restore, "The backup is restored")
	p.ready(0, 1, 2)
	if out := p.once(2, "bucket list", "photos"); strings.Contains(out, "later") {
		t.Error("the bucket from after the backup is left")
	}
	get(t, p.running[2].s3("app-key", "the-secret-of-app"))

	undo, _ := filepath.Glob(p.stores[0].volume + "/state/before-restore-*.bak")
	p.once(0, "container restore --yes /data/state/"+filepath.Base(undo[0]), "To undo the restore")
	p.ready(0, 1, 2)
	p.once(1, "bucket list", "later")
	p.verify(1)
	p.prints(0, "status", "HEALTHY")
}

func TestPeersMoveToOtherNames(t *testing.T) {
	p := newPeers(t)
	p.form()
	p.signal(syscall.SIGTERM, 0) // so that its volume is not the newest
	p.underLoad(1, func() { p.prints(1, "status", "2 of 3 hosts") })
	p.signal(syscall.SIGKILL, 1, 2)

	// Other names change nothing without the command.
	p.rename("elsewhere.test")
	p.start(0, 1)
	p.probes("run `ashlar recover`", 0, 1)
	p.fails(0, "container recover", 3, "store-2.elsewhere.test does not respond")
	p.signal(syscall.SIGTERM, 0, 1)
	p.rename(peerDomain)
	p.start(1, 2)
	p.ready(1, 2)
	p.signal(syscall.SIGKILL, 1, 2)

	p.rename("elsewhere.test")
	p.start(0, 1, 2)
	p.probes("run `ashlar recover`", 0, 1, 2)
	if out := p.once(0, "container recover", "quorum continues from"); strings.Contains(out, "from store-0") {
		t.Error("the quorum continues from the oldest member")
	}
	p.ready(0, 1, 2)
	p.verify(0)

	// A malformed provision file does not stop a store that has objects.
	p.signal(syscall.SIGTERM, 0)
	check(t, os.WriteFile(p.bundle+"/rootfs/etc/store.yaml", []byte("buckets: {photos: {versoning: true}}"), 0o644))
	p.start(0)
	p.ready(0)
	p.prints(1, "status", "3 of 3 voting")
	p.prints(1, "status", "did you mean versioning?")
	p.verify(0)
}

// The member that is left has missed writes, and the journal on the others' devices has them.
func TestPeersRecoverFromAStaleMember(t *testing.T) {
	p := newPeers(t)
	for i := range p.stores {
		device, _ := looptest.Device(t, 3*ashlar.GiB, 512)
		p.stores[i] = p.stores[i].with("ASHLAR_CAPACITY=")
		p.stores[i].devices, p.stores[i].groups = []string{device}, []int{deviceGroup}
	}
	p.form()
	p.signal(syscall.SIGTERM, 2)
	p.underLoad(0, func() { p.succeeds(0, "bucket create later") })
	p.prints(0, "status", "all metadata is on the data disks, lag 0.0 s")
	p.signal(syscall.SIGTERM, 0, 1)
	p.stores[0].volume, p.stores[1].volume = newVolume(t), newVolume(t)
	p.start(0, 1, 2)
	p.probes("run `ashlar recover`", 0, 1)
	p.once(2, "container recover", "from the journal")
	p.ready(0, 1, 2)
	p.once(2, "bucket list", "later")
	p.verify(2)
}

// A single container restores a backup without another start, as a pod must.
func TestPeersAloneRestore(t *testing.T) {
	p := newPeers(t)
	p.run(0, "ASHLAR_PEERS=", "ASHLAR_PROVISION_FILE=/etc/passwd").exits(2, "ASHLAR_PROVISION_FILE")
	p.run(0, "ASHLAR_PEERS=")
	p.ready(0)
	put(t, p.running[0].s3("ADMIN", rootSecret))
	p.once(0, "backup create /data/state/test.bak", "")
	p.once(0, "bucket create later", "")
	p.once(0, "container restore --yes /data/state/test.bak", "The backup is restored")
	p.ready(0)
	if out := p.once(0, "bucket list", "photos"); strings.Contains(out, "later") {
		t.Error("the bucket from after the backup is left")
	}
	p.signal(syscall.SIGKILL, 0)
	p.run(0, "ASHLAR_PEERS=", "ASHLAR_PROVISION_FILE=/etc/missing.yaml")
	p.ready(0)
	p.prints(0, "status", "PROVISION_FAILED")
	p.verify(0)
}
