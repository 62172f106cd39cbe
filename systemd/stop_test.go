package systemd

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// After an upgrade of the package, the new unit stops the previous daemon, which does not ask for time itself.
func TestTheUnitGivesEveryDaemonTimeToStop(t *testing.T) {
	script := regexp.MustCompile(`(?m)^NotifyAccess=all\n(?s:.*)^ExecStop=-/bin/sh -c '(.*)'$`).FindSubmatch(ours(t, "ashlar-daemon.service"))
	if script == nil {
		t.Fatal("the unit has no ExecStop that may notify")
	}
	dir := t.TempDir()
	if err := os.Symlink("/bin/echo", filepath.Join(dir, "systemd-notify")); err != nil {
		t.Fatal(err)
	}
	daemon := exec.Command("/bin/sh", "-c", `trap 'sleep 0.5; : >stopped; exit' TERM; echo; while sleep 0.1; do :; done`)
	daemon.Dir = dir
	ready, err := daemon.StdoutPipe()
	if err == nil {
		err = daemon.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer daemon.Wait() // unawaited, it stays in the kernel, like one with a hanging drive
	defer daemon.Process.Kill()
	if _, err := bufio.NewReader(ready).ReadByte(); err != nil {
		t.Fatal(err)
	}
	stop := exec.Command("/bin/sh", "-c", strings.ReplaceAll(string(script[1]), "$$", "$"))
	stop.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), fmt.Sprint("MAINPID=", daemon.Process.Pid)}
	if told, err := stop.CombinedOutput(); err != nil || string(told) != "EXTEND_TIMEOUT_USEC=30000000\n" {
		t.Errorf("systemd is told %q: %v", told, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "stopped")); err != nil {
		t.Errorf("ExecStop has ended before the daemon: %v", err)
	}
}
