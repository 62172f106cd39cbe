package simulation

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// runsBeside starts the test in another process, and reports its result after the sequential tests. Those
// use one core, so that process gets one worker less. A goroutine could not do this: a run takes the only
// processor of its process, and is not preempted.
//
// It returns false if the caller has to do the work: in that process, or if -run has chosen some tests.
func runsBeside(t *testing.T) bool {
	if flag.Lookup("test.run").Value.String() != "" || *workers < 2 {
		return false
	}
	var args []string
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") || f.Name == "test.short" || f.Name == "test.timeout" {
			args = append(args, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	args = append(args, "-test.run=^"+t.Name()+"$", fmt.Sprint("-workers=", *workers-1))
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // another test may panic
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Parallel()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("\n%s", text)
	return true
}
