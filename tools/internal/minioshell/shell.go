package minioshell

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"

	"ashlar/tools/internal/exit"
	"ashlar/tools/internal/minioserver"
)

// killAfter is how long a mounted program may take to end after an interrupt.
const killAfter = 2 * time.Second

// notFound is a shell's exit code for an unknown program.
const notFound = 127

// jobs are the programs of a script. A server in the background must stop in order before the process ends.
type jobs struct {
	all   sync.WaitGroup
	mu    sync.Mutex
	ended bool
}

// add is false once the script has ended.
func (j *jobs) add() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.ended {
		j.all.Add(1)
	}
	return !j.ended
}

func (j *jobs) wait() {
	j.mu.Lock()
	j.ended = true
	j.mu.Unlock()
	j.all.Wait()
}

// shell runs the script of -c, or that in a file.
func (p *Programs) shell(ctx context.Context, c Call) error {
	script, name, params, err := readScript(c)
	if err != nil {
		return err
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(script), name)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	var running jobs
	parent := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	runner, err := interp.New(interp.Env(expand.ListEnviron(c.Environ...)), interp.Dir(c.Dir), interp.StdIO(c.In, c.Out, c.Err), interp.Params(params...),
		interp.ExecHandlers(func(interp.ExecHandlerFunc) interp.ExecHandlerFunc {
			return func(ctx context.Context, args []string) error {
				if !running.add() {
					return context.Canceled
				}
				defer running.all.Done()
				return p.exec(ctx, args)
			}
		}))
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	err = runner.Run(ctx, file)
	cancel()
	running.wait()
	if status, ok := errors.AsType[interp.ExitStatus](err); ok {
		return exit.Silently(int(status))
	}
	if parent.Err() != nil && errors.Is(err, parent.Err()) { // the container was told to stop
		return nil
	}
	return err
}

// readScript returns the options and arguments in the form of the command set.
func readScript(c Call) (script, name string, params []string, err error) {
	args, inline := c.Args[1:], false
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		option := args[0]
		args = args[1:]
		for _, letter := range option[1:] {
			switch {
			case letter == 'c':
				inline = true
			case letter == 'l' || letter == '-': // there is no profile to read
			case letter == 'o' && len(args) > 0:
				params, args = append(params, "-o", args[0]), args[1:]
			default:
				params = append(params, "-"+string(letter))
			}
		}
	}
	if len(args) == 0 {
		return "", "", nil, exit.Errorf(exit.Usage, "this image has no interactive shell: run a command directly, such as `ashlar status`")
	}
	if inline {
		script, name, args = args[0], filepath.Base(c.Args[0]), args[min(2, len(args)):]
	} else {
		if name = args[0]; !filepath.IsAbs(name) {
			name = filepath.Join(c.Dir, name)
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return "", "", nil, exit.With(notFound, err)
		}
		script, args = string(text), args[1:]
	}
	return script, name, slices.Concat(params, []string{"--"}, args), nil
}

// exec runs a program for a script. One that the user has mounted overrides a built-in one.
func (p *Programs) exec(ctx context.Context, args []string) error {
	in := interp.HandlerCtx(ctx)
	path, missing := interp.LookPathDir(in.Dir, in.Env, args[0])
	if missing == nil && !(Has(args[0]) && isThisProgram(path)) {
		return interp.DefaultExecHandler(killAfter)(ctx, args)
	}
	err := exit.Errorf(notFound, "%s: this image has no such program. Run it in another container: see %s", args[0], minioserver.Page)
	if Has(args[0]) {
		call := Call{Args: args, Dir: in.Dir, In: in.Stdin, Out: in.Stdout, Err: in.Stderr}
		in.Env.Each(func(name string, v expand.Variable) bool {
			if v.Exported || !v.IsSet() { // an inner scope comes later, and an empty value counts as none
				call.Environ = append(call.Environ, name+"="+v.String())
			}
			return true
		})
		err = p.Run(ctx, call)
	}
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	if err.Error() != "" {
		fmt.Fprintln(in.Stderr, "ashlar:", err)
	}
	return interp.ExitStatus(exit.Code(err))
}

func isThisProgram(path string) bool {
	self, errSelf := os.Stat("/proc/self/exe")
	other, errOther := os.Stat(path)
	return errSelf == nil && errOther == nil && os.SameFile(self, other)
}
