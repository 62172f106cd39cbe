package miniomc

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar/tools/internal/minioimage/unixtools"
)

// onTerminal returns what run prints to a terminal.
func onTerminal(t *testing.T, run func(io.Writer)) string {
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	run(terminal)
	terminal.Close()
	text, _ := io.ReadAll(screen) // it ends with EIO
	return string(text)
}

func TestNamesStayTextOnATerminal(t *testing.T) {
	const name = "a\x1b[31m\nsecond\u009b\u202e"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte("second\x1b[31m\u009b\u202e"), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(line string, out io.Writer) {
		c := unixtools.Call{Args: strings.Split(strings.ReplaceAll(line, "NAME", name), " "), Environ: []string{"HOME=" + dir}, Dir: dir, Out: out, Err: out}
		if c.Args[0] == "mc" {
			_ = Run(t.Context(), c, "", nil) // the output is checked
		} else if err := unixtools.Run(t.Context(), c, nil, nil); err != nil {
			t.Error(err)
		}
	}
	for _, line := range []string{"mc ls ./", "mc ls --json ./", "mc find ./", "mc stat ./NAME", "mc cat ./NAME", "mc cat ./NAMEs", "mc cp ./NAME ./copy", "ls", "cat NAME"} {
		text := onTerminal(t, func(out io.Writer) { run(line, out) })
		if !strings.Contains(text, "second") || strings.Contains(text, "\nsecond") || strings.ContainsAny(text, "\x1b\u009b\u202e") {
			t.Errorf("%s prints %q", line, text)
		}
	}
	for _, line := range []string{"mc find ./", "ls"} {
		var pipe strings.Builder
		run(line, &pipe)
		if !strings.Contains(pipe.String(), name) {
			t.Errorf("%s gives a script %q", line, pipe.String())
		}
	}
}
