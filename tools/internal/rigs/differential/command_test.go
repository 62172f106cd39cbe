//go:build integration

package differential

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/importer"
)

// command is one run of `ashlar import`. An undo has no source.
type command struct {
	from, to *site
	args     []string
	// key reads the source in place of its root.
	key string
	// answer, if set, is typed on a terminal.
	answer string
	// kill, if set, ends the process when it is done.
	kill context.Context
}

// line is a line of the command's output.
type line struct {
	Type, Bucket, Key, Version, Item, Reason string
	ID, Accept, Undo                         string
	AcceptNew                                string `json:"accept_new"`
}

func (l line) String() string {
	return fmt.Sprintf("%s %s: %s", l.Type, strings.Join(strings.Fields(l.Bucket+" "+l.Key+" "+l.Version+" "+l.Item), " "), l.Reason)
}

type output struct {
	lines []line
	// ended says that it printed its totals, ok that it exited with 0.
	ended, ok bool
	// undo names the run for --undo, without the interrupted runs that it repeats: the invariants compare one run.
	undo   string
	stderr string
}

func (c command) run() output {
	t := c.to.t
	t.Helper()
	program := c.to.program
	if program == "" {
		program = devtest.Program(t)
	}
	if c.kill == nil {
		c.kill = t.Context()
	}
	cmd := exec.CommandContext(c.kill, program, append([]string{"import", "--endpoint", c.to.url, "--json"}, c.args...)...)
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=400", "ASHLAR_ACCESS_KEY=" + c.to.root, "ASHLAR_SECRET_KEY=" + secretOf(c.to.root)}
	if c.from != nil {
		if c.key == "" {
			c.key = c.from.root
		}
		cmd.Args = append(cmd.Args, c.from.url)
		cmd.Env = append(cmd.Env, "ASHLAR_SOURCE_ACCESS_KEY="+c.key, "ASHLAR_SOURCE_SECRET_KEY="+c.from.secretOf(c.key))
	}
	if c.answer != "" {
		cmd.Stdin = terminal(t, c.answer+"\n")
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	clear(c.to.histories)
	out := output{ok: err == nil, stderr: stderr.String()}
	if strings.Contains(out.stderr, "goroutine ") {
		t.Fatalf("the import %s crashed: %s", c.args, out.stderr)
	}
	for text := range bytes.Lines(stdout) {
		var l line
		if err := json.Unmarshal(text, &l); err != nil && c.kill.Err() == nil {
			t.Fatalf("the import %s printed %q: %v", c.args, text, err)
		}
		if l.Type == "end" {
			out.ended = true
			if slices.ContainsFunc(out.lines, func(l line) bool { return l.Type == "note" && l.Item == "undo" }) {
				out.undo, _, _ = strings.Cut(l.Undo, ",")
			}
		} else {
			out.lines = append(out.lines, l)
		}
	}
	return out
}

// terminal returns a terminal on which the text has been typed.
func terminal(t *testing.T, text string) *os.File {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { keyboard.Close() })
	must(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	must(t, err)
	device, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { device.Close() })
	_, err = keyboard.WriteString(text)
	must(t, err)
	return device
}

func (o output) ofType(kind string) (list []line) {
	for _, l := range o.lines {
		if l.Type == kind {
			list = append(list, l)
		}
	}
	return list
}

func (o output) stops() []line { return o.ofType("stop") }

func (o output) String() (text string) {
	for _, l := range o.lines {
		if l.Type != "note" {
			text += "\t" + l.String() + "\n"
		}
	}
	return text + "\t" + o.stderr
}

func (o output) mustHaveEnded(t *testing.T) {
	t.Helper()
	if !o.ended {
		t.Fatalf("the import did not end:\n%v", o)
	}
}

func (o output) notices() (list []importer.Notice) {
	for _, l := range o.lines {
		list = append(list, importer.Notice{Type: l.Type, Bucket: l.Bucket, Key: l.Key, Version: l.Version, Item: l.Item, Reason: l.Reason})
	}
	return list
}

// runImport runs the command to its end, and returns its lines and whether it exited with 0.
func runImport(from, to *site, args ...string) (notices []importer.Notice, ok bool) {
	to.t.Helper()
	out := command{from: from, to: to, args: args}.run()
	out.mustHaveEnded(to.t)
	return out.notices(), out.ok
}

func lineOf(n importer.Notice) string {
	return line{Type: n.Type, Bucket: n.Bucket, Key: n.Key, Version: n.Version, Item: n.Item, Reason: n.Reason}.String()
}
