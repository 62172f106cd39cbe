//go:build integration

package python

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

var pythons = []string{"python3", "/usr/bin/python3"}

// forkingAWS returns a program that runs the installed aws-cli without importing it again for each
// of some sixty commands. It returns plain aws if no Python can import it, as with AWS's installer.
func forkingAWS(t *testing.T) string {
	script, err := filepath.Abs("testdata/aws_forks.py")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	socket, program := filepath.Join(dir, "socket"), filepath.Join(dir, "aws")
	for _, python := range pythons {
		server := exec.Command(python, script, "serve", socket)
		server.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LC_ALL=C.UTF-8", "TZ=UTC"}
		in, errIn := server.StdinPipe()
		out, errOut := server.StdoutPipe()
		if errIn != nil || errOut != nil || server.Start() != nil {
			continue
		}
		t.Cleanup(func() {
			in.Close()
			_ = server.Wait() // the commands show a failure
		})
		interpreter, err := bufio.NewReader(out).ReadString('\n')
		if err != nil {
			continue
		}
		text := fmt.Sprintf("#!/bin/sh\nexec '%s' -I -S '%s' call '%s' \"$@\"\n", strings.TrimSpace(interpreter), script, socket)
		// A program that another test forks meanwhile would keep the file open for writing.
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		if err := os.WriteFile(program, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
		return program
	}
	return "aws"
}
