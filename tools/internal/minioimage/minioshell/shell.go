package minioshell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"

	"ashlar"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/minioimage/minioserver"
)

// stopWait is how long a job or a mounted program may take to stop. Either may run the server.
const stopWait = 30 * time.Second

// drainWait is how long a process substitution may outlast its script.
const drainWait = 2 * time.Second

// The exit codes that scripts expect.
const (
	timedOut   = 124
	notFound   = 127
	brokenPipe = 128 + int(syscall.SIGPIPE)
	terminated = 128 + int(syscall.SIGTERM)
)

// private begins the names of the variables and commands that this package adds to a script. State
// that a subshell inherits, but cannot change for its parent, is kept in such variables.
const private = "__ashlar_"

// script is one run of the shell.
type script struct {
	programs *Programs
	name     string
	started  time.Time
	// path is the value of PATH at the start.
	path string
	// failures numbers the runs of the trap for ERR. afterAction has a run's variables under its number.
	failures    atomic.Int64
	afterAction sync.Map
	// life outlasts the container's stop signal, so that a trap still finds its jobs.
	life context.Context
	// running counts the commands. A server in the background must stop in order before the process ends.
	running sync.WaitGroup
	mu      struct {
		sync.Mutex
		ended bool
		jobs  []*job
		// files are the open descriptors from 3.
		files map[string]*os.File
	}
}

// shell runs the script of -c, of a file or of standard input.
func (p *Programs) shell(ctx context.Context, c Call) error {
	options, operands, source := splitOptions(c.Args[1:])
	text, name, params, err := readScript(ctx, c, source, operands)
	if err != nil {
		return err
	}
	if source != fromInput && isClientScript(c, text) {
		p.hasClientScript.Store(true)
	} else {
		p.mayServe.Store(true)
	}
	isTyped := source == fromInput && ui.IsTerminal(c.In)
	return p.interpret(ctx, c, text, name, slices.Concat(withoutIgnoredOptions(options), []string{"--"}, params), isTyped)
}

// interpret runs a script, or the commands that a person types. The params are arguments of the command set.
func (p *Programs) interpret(ctx context.Context, c Call, text, name string, params []string, isTyped bool) error {
	file, err := parse(text, name)
	if err != nil {
		return err
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	foreground, interrupt := context.WithCancel(ctx)
	s := &script{programs: p, name: name, life: life, started: time.Now(), path: c.Getenv("PATH")}
	s.mu.files = map[string]*os.File{}
	defer s.close()
	defer end()
	defer interrupt()
	// After `set -a`, a script that runs as a process would inherit the traps of its parent.
	environ := slices.DeleteFunc(slices.Clone(c.Environ), func(line string) bool { return strings.HasPrefix(line, private) })
	runner, err := interp.New(interp.Env(expand.ListEnviron(append(environ, "BASH_SOURCE="+name)...)), interp.Dir(c.Dir),
		interp.StdIO(c.In, c.Out, c.Err), interp.Params(params...),
		interp.CallHandler(redirectBuiltin), interp.OpenHandler(s.open), interp.ProcSubstHandler(p.substituteProcess),
		interp.ExecHandlers(func(interp.ExecHandlerFunc) interp.ExecHandlerFunc { return s.exec }))
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	if isTyped {
		err = prompt(foreground, c, runner)
	} else {
		err = runner.Run(foreground, file)
	}
	err = s.finish(foreground, runner, err)
	end()
	drain(life, runner)
	if status, ok := errors.AsType[interp.ExitStatus](err); ok {
		return exit.Silently(int(status))
	}
	return err
}

// drain gives the tee of `exec > >(tee FILE)` time to write the script's last lines.
func drain(ctx context.Context, runner *interp.Runner) {
	done := make(chan struct{})
	go func() { // the caller stops whatever still runs after drainWait, which ends this too
		runner.WaitBackground()
		close(done)
	}()
	_ = ashlar.SleepUnless(context.WithoutCancel(ctx), drainWait, done) // only a cancellation fails
}

func (s *script) close() {
	s.mu.Lock()
	s.mu.ended = true
	for _, f := range s.mu.files {
		f.Close()
	}
	s.mu.Unlock()
	s.running.Wait()
}

// prompt runs the commands that a person types.
func prompt(ctx context.Context, c Call, runner *interp.Runner) (result error) {
	in, err := c.Open(ctx, "-")
	if err != nil {
		return err
	}
	parser := syntax.NewParser()
	fmt.Fprint(c.Err, "$ ")
	for statements, err := range parser.InteractiveSeq(in) {
		if err != nil {
			return err
		}
		if parser.Incomplete() {
			fmt.Fprint(c.Err, "> ")
			continue
		}
		for _, statement := range statements {
			rewrite(statement)
			result = runner.Run(ctx, statement)
			if runner.Exited() {
				return result
			}
		}
		fmt.Fprint(c.Err, "$ ")
	}
	return result
}

type scriptSource int

const (
	fromFile scriptSource = iota
	fromArgument
	fromInput
)

// splitOptions returns the shell's options in the form of the command set.
func splitOptions(args []string) (options, operands []string, source scriptSource) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		option := args[0]
		args = args[1:]
		if strings.HasPrefix(option, "--") { // such as --login and --norc: there is no profile to read
			continue
		}
		for _, letter := range option[1:] {
			switch {
			case letter == 'c':
				source = fromArgument
			case letter == 's':
				source = fromInput
			case letter == 'l' || letter == 'i':
			case letter == 'o' && len(args) > 0:
				options, args = append(options, "-o", args[0]), args[1:]
			default:
				options = append(options, "-"+string(letter))
			}
		}
	}
	if source == fromFile && len(args) == 0 {
		source = fromInput
	}
	return options, args, source
}

func readScript(ctx context.Context, c Call, source scriptSource, operands []string) (text, name string, params []string, err error) {
	name = filepath.Base(c.Args[0])
	switch {
	case source == fromFile:
		content, err := c.ReadFile(ctx, operands[0])
		return string(content), operands[0], operands[1:], exit.With(notFound, err)
	case source == fromInput && ui.IsTerminal(c.In):
		return "", name, operands, nil
	case source == fromInput:
		content, err := c.ReadFile(ctx, "-")
		return string(content), name, operands, err
	case len(operands) == 0:
		return "", "", nil, exit.Errorf(exit.Usage, "%s -c needs a command", name)
	case len(operands) == 1:
		return operands[0], name, nil, nil
	}
	return operands[0], cmp.Or(operands[1], name), operands[2:], nil
}

// begin counts a command. It is false once the script has ended.
func (s *script) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.ended {
		s.running.Add(1)
	}
	return !s.mu.ended
}

// exec runs a program for a script. One that the user has mounted overrides a built-in one.
func (s *script) exec(ctx context.Context, args []string) error {
	in := interp.HandlerCtx(ctx)
	if name, ok := strings.CutPrefix(args[0], private); ok {
		return s.builtin(ctx, name, args[1:])
	}
	if !s.begin() {
		return context.Canceled
	}
	defer s.running.Done()
	if variable(ctx, inPipeline) != "" {
		s.programs.concurrent.Add(1)
		defer s.programs.concurrent.Add(-1)
	}
	if variable(ctx, "PATH") != s.path { // the script has computed the variable's name
		s.programs.mayServe.Store(true)
	}
	path, missing := interp.LookPathDir(in.Dir, in.Env, args[0])
	switch {
	case missing == nil && !(Has(args[0]) && isThisProgram(path)):
		s.programs.mayServe.Store(true)
		err := interp.DefaultExecHandler(stopWait)(ctx, args)
		if errors.Is(err, context.Canceled) && s.programs.HasStore() { // it may have run the server, and reports no failure
			s.programs.served.Store(true)
		}
		return err
	case !Has(args[0]):
		return status(ctx, exit.Errorf(notFound, "%s: this image has no such program. Run it in another container: see %s", args[0], minioserver.Page))
	}
	return status(ctx, s.programs.Run(ctx, Call{Args: args, Environ: exported(in.Env), Dir: in.Dir, In: in.Stdin, Out: in.Stdout, Err: in.Stderr}))
}

// status prints a command's error, and returns its exit code for the interpreter.
func status(ctx context.Context, err error) error {
	switch {
	case err == nil, ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return err
	case errors.Is(err, syscall.EPIPE) && errors.As(err, new(*os.PathError)):
		return interp.ExitStatus(brokenPipe)
	case err.Error() != "":
		fmt.Fprintln(interp.HandlerCtx(ctx).Stderr, "ashlar:", ui.EscapeLines(err.Error()))
	}
	return interp.ExitStatus(exit.Code(err))
}

func exported(env expand.Environ) (environ []string) {
	for name, v := range maps.Collect(env.Each) { // an inner scope comes later
		if v.Exported && v.IsSet() && !strings.HasPrefix(name, private) {
			environ = append(environ, name+"="+v.String())
		}
	}
	slices.Sort(environ)
	return environ
}

func isThisProgram(path string) bool {
	self, errSelf := os.Stat("/proc/self/exe")
	other, errOther := os.Stat(path)
	return errSelf == nil && errOther == nil && os.SameFile(self, other)
}
