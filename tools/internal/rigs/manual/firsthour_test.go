//go:build integration

package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/tools/dev/devtest"
)

const firstHour = "start/first-hour.md"

var exportLine = regexp.MustCompile(`export (AWS_.*)\n`)

// TestFirstHour follows the guided tour, on the cluster that its own command starts.
func TestFirstHour(t *testing.T) {
	integrationtest.Slow(t, "starts a cluster")
	t.Parallel()
	program := devtest.Program(t)
	if _, err := exec.LookPath("aws"); err != nil {
		t.Skip(err)
	}
	devtest.Admit(t)
	r := &reader{t: t, dir: t.TempDir(), shown: map[string]int{},
		env: []string{"PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH"), "AWS_EC2_METADATA_DISABLED=true"}}

	variables, stop := r.startDev()
	r.env = append(r.env, variables...)
	keyOfAnn := exported(r.show(firstHour, "Create a bucket and a user", 0))
	if keyOfAnn == nil {
		t.Fatal("the new user's key was not printed")
	}
	r.env = append(r.env, keyOfAnn...)
	r.await("ashlar status", "Survives now +any 2 disks", passing)
	r.show(firstHour, "Store an object", 0)

	r.show(firstHour, "Break a disk", 0)
	r.await("ashlar status", "safe to pull", "")
	r.show(firstHour, "Break a disk", 1)
	r.await("ashlar status", " 12 disks", "DISK_FAILED|DISK_REPLACE|Moving|Rebuilding")

	stop()
	recovery := r.block(firstHour, "Recover from a disaster", "sh", 0).Lines
	if out, err := r.try(strings.Join(recovery, " && ")); err != nil || !strings.Contains(out, "\nRECOVERED\n") {
		t.Fatalf("the recovery printed\n%s%v", out, err)
	}
	variables, _ = r.startDev() // with another port
	r.env = append(append(r.env, variables...), keyOfAnn...)
	r.show(firstHour, "Recover from a disaster", 0)
}

// exported returns the variables of the line that the page tells the reader to paste.
func exported(output string) []string {
	line := exportLine.FindStringSubmatch(output)
	if line == nil {
		return nil
	}
	return strings.Fields(line[1])
}

// startDev runs the page's "ashlar dev" on free ports until it is ready. stop is Ctrl-C.
func (r *reader) startDev() (variables []string, stop func()) {
	line := r.block(firstHour, "Start a cluster", "sh", 1).Lines[0]
	cmd := exec.Command("bash", "-c", "exec "+line+" --s3 127.0.0.1:0 --admin-listen 127.0.0.1:0")
	log, err := os.CreateTemp(r.dir, "terminal")
	if err != nil {
		r.t.Fatal(err)
	}
	defer log.Close()
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.dir, append(os.Environ(), r.env...), log, log
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := cmd.Process.Signal(os.Interrupt); err != nil {
			r.t.Error(err)
		}
		if err := cmd.Wait(); err != nil {
			r.t.Errorf("%s: %v", line, err)
		}
	})
	r.t.Cleanup(stop)
	devtest.Eventually(r.t, bound, func() error {
		printed, err := os.ReadFile(log.Name())
		if variables = exported(string(printed)); err == nil && variables == nil {
			err = fmt.Errorf("%s is not ready, and printed\n%s", line, printed)
		}
		return err
	})
	return variables, stop
}
