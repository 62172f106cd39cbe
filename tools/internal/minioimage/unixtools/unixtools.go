// Package unixtools has the Unix programs that start-up scripts use in MinIO's images.
//
// Each has only its common options, and rejects any other by name. The programs are functions,
// because the image's shell runs them in its own process. So they take the directory, the
// variables and the streams from a [Call], never from the process. The package knows nothing of
// the shell or of S3. Package minioshell calls it, and package miniomc shares Call and Options.
package unixtools

import (
	"context"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// Call is one start of a program.
type Call struct {
	// Args begin with the program's name. Of two variables with one name, the later counts.
	Args, Environ []string
	Dir           string
	// In may be nil.
	In       io.Reader
	Out, Err io.Writer
}

// Getenv returns the value of a variable, or "".
func (c Call) Getenv(name string) string {
	for _, line := range slices.Backward(c.Environ) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return value
		}
	}
	return ""
}

// EscapeOnTerminal keeps names and content from controlling an output that is a terminal. Call flush at the end.
func (c *Call) EscapeOnTerminal() (flush func()) {
	var flushOut, flushErr func()
	c.Out, flushOut = ui.ForTerminal(c.Out)
	c.Err, flushErr = ui.ForTerminal(c.Err)
	return func() { flushOut(); flushErr() }
}

// Path resolves a name in the call's directory. An empty name stays empty, so that an unset
// variable in a script never means that directory.
func (c Call) Path(name string) string {
	switch {
	case name == "":
		return ""
	case filepath.IsAbs(name):
		return filepath.Clean(name)
	}
	return filepath.Join(c.Dir, name)
}

// RealPath resolves the symbolic links in the name of an existing file.
func (c Call) RealPath(name string) (string, error) {
	if name == "" {
		return "", os.ErrNotExist
	}
	if !filepath.IsAbs(name) {
		name = c.Dir + "/" + name // Path would remove a link before ".."
	}
	return filepath.EvalSymlinks(name)
}

// Open opens a file, or the call's input for "-" and /dev/stdin. Reads fail when ctx ends.
func (c Call) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if name != "-" && name != "/dev/stdin" {
		f, err := os.Open(c.Path(name))
		return interruptible{f, ctx}, err
	}
	if c.In == nil {
		return io.NopCloser(strings.NewReader("")), nil
	}
	return interruptible{io.NopCloser(c.In), ctx}, nil
}

// ReadFile returns all that Open reads.
func (c Call) ReadFile(ctx context.Context, name string) ([]byte, error) {
	in, err := c.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return io.ReadAll(in)
}

// interruptible abandons a read when ctx ends, because a read of standard input has no deadline.
type interruptible struct {
	io.ReadCloser
	ctx context.Context
}

func (r interruptible) Read(p []byte) (int, error) {
	var n int
	buffer, done := make([]byte, min(len(p), 64<<10)), make(chan error, 1)
	go func() {
		var err error
		n, err = r.ReadCloser.Read(buffer)
		done <- err
	}()
	select {
	case err := <-done:
		return copy(p, buffer[:n]), err
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}

// OwnCheck may check the container's own server in place of a request for a health path at a host.
// It reports whether it did.
type OwnCheck func(ctx context.Context, host, path string) (checked bool, err error)

// invocation is a call with its parsed arguments.
type invocation struct {
	Call
	Options
	ctx      context.Context
	ownCheck OwnCheck
	idle     func(context.Context) error
	// onTerminal says that a person reads the output.
	onTerminal bool
}

// programs has the options of each program in the form of [Parse], and its least number of operands.
var programs = map[string]struct {
	options     string
	operandsMin int
	run         func(*invocation) error
}{
	"awk":      {"F=", 1, awk},
	"base64":   {"d|decode w|wrap=", 0, convertBase64},
	"basename": {"", 1, basename},
	"cat":      {"", 0, cat},
	"chmod":    {"R|recursive", 2, chmod},
	"chown":    {"R|recursive", 2, chown},
	"cp":       {"r|R|recursive|a f|force", 2, cp},
	"curl":     {curlOptions, 1, curl},
	"cut":      {"d|delimiter= f|fields= c|b=", 0, cut},
	"date":     {"u|utc Iseconds|Is", 0, date},
	"dirname":  {"", 1, dirname},
	"expr":     {"", 1, expr},
	"grep":     {"q|quiet|silent i|ignore-case v|invert-match c|count o w x E F e=", 0, grep},
	"head":     {"n|lines= c|bytes=", 0, head},
	"hostname": {"", 0, hostname},
	"id":       {"u g", 0, id},
	"ls":       {"1 a|A l h d", 0, ls},
	"mkdir":    {"p|parents m|mode=", 1, mkdir},
	"mktemp":   {"d|directory", 0, mktemp},
	"mv":       {"f|force", 2, mv},
	"nc":       {"z v w=", 2, nc},
	"printenv": {"", 0, printenv},
	"readlink": {"f|canonicalize|e", 1, readlink},
	"realpath": {"e", 1, realpath},
	"rm":       {"r|R|recursive f|force", 0, rm},
	"sed":      {"E|r e= i n", 0, sed},
	"seq":      {"", 1, seq},
	"sleep":    {"", 1, sleep},
	"sort":     {"r u", 0, sortLines},
	"tail":     {"n|lines= f|F|follow", 0, tail},
	"tee":      {"a|append", 0, tee},
	"touch":    {"", 1, touch},
	"tr":       {"d c s", 1, tr},
	"wc":       {"l c w", 0, wc},
	"wget":     {"q|quiet nv|no-verbose spider no-check-certificate no-proxy O|output-document= T|timeout= t|tries= U|user-agent=", 1, wget},
}

// Names returns the names of the programs, sorted.
func Names() []string { return slices.Sorted(maps.Keys(programs)) }

// Run runs one of Names. The error has its exit code. A program that has nothing to do but wait for
// the end of ctx calls idle for that.
func Run(ctx context.Context, c Call, ownCheck OwnCheck, idle func(context.Context) error) error {
	name, args := filepath.Base(c.Args[0]), c.Args[1:]
	if (name == "head" || name == "tail") && len(args) > 0 && len(args[0]) > 1 && strings.TrimRight(args[0], "0123456789") == "-" {
		args = append([]string{"-n", args[0][1:]}, args[1:]...)
	}
	if name == "expr" { // a negative number is no option
		args = append([]string{"--"}, args...)
	}
	program := programs[name]
	options, err := Parse(program.options, args)
	switch {
	case err != nil:
	case len(options.Operands) < program.operandsMin:
		err = exit.Errorf(exit.Usage, "an argument is missing")
	default:
		v := &invocation{c, options, ctx, ownCheck, idle, ui.IsTerminal(c.Out)}
		defer v.EscapeOnTerminal()()
		err = program.run(v)
	}
	if err == nil || err.Error() == "" {
		return err
	}
	return exit.Errorf(exit.Code(err), "%s: %w", name, err)
}

// unsupported rejects a use that the complete program has.
func unsupported(what string) error {
	return exit.Errorf(exit.Usage, "this image does not support %s: run the command in another image, or mount a static build of the program", what)
}
