package minioshell

// The built-in commands that the interpreter lacks, or has only in part.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"mvdan.cc/sh/v3/interp"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/unixtools"
)

// redirectBuiltin renames those commands, so that the interpreter passes them to script.exec,
// or corrects their arguments.
func redirectBuiltin(ctx context.Context, args []string) ([]string, error) {
	switch args[0] {
	case "builtin", "command": // the interpreter does not pass their operands through here
		if len(args) > 1 && interp.IsBuiltin(args[1]) {
			inner, err := redirectBuiltin(ctx, args[1:])
			if err != nil || strings.HasPrefix(inner[0], private) {
				return inner, err
			}
			return append([]string{args[0]}, inner...), nil
		}
	case "eval":
		return []string{"eval", rewriteText(strings.Join(args[1:], " "), "")}, nil
	case ".", "source":
		if len(args) > 1 {
			return append([]string{args[0], sourced + args[1]}, args[2:]...), nil
		}
	case "break", "continue":
		return withAddedLoops(args, variable(ctx, loopsAround)), nil
	case "return":
		if len(args) == 1 { // the interpreter would return 0
			return []string{"return", strconv.Itoa(interp.HandlerCtx(ctx).LastExitStatus)}, nil
		}
	case "exec", "exit", "fg", "jobs", "kill", "trap", "ulimit", "umask", "wait":
		return append([]string{private + args[0]}, args[1:]...), nil
	case "disown": // jobs get no SIGHUP anyway
		return []string{":"}, nil
	case "printf":
		if len(args) > 1 && args[1] == "--" {
			return append([]string{"printf"}, args[2:]...), nil
		}
		if len(args) > 1 && args[1] == "-v" {
			return append([]string{private + "printf"}, args[2:]...), nil
		}
	case "cd":
		return withoutCdOptions(interp.HandlerCtx(ctx).Dir, args[1:]), nil
	case "shopt":
		if slices.Equal(args[1:], []string{"-s", "inherit_errexit"}) { // it always applies
			return []string{":"}, nil
		}
	case "set":
		return append([]string{"set"}, withoutIgnoredOptions(args[1:])...), nil
	}
	return args, nil
}

// withoutCdOptions returns a call of cd in which -P has been applied to the path.
func withoutCdOptions(dir string, args []string) []string {
	o, err := unixtools.Parse("L P", args)
	if err == nil {
		args = o.Operands
	}
	if o.Has("P") && len(args) == 1 {
		if path, err := (Call{Dir: dir}).RealPath(args[0]); err == nil { // otherwise cd reports the error
			args = []string{path}
		}
	}
	return append([]string{"cd"}, args...)
}

// withoutIgnoredOptions removes -E and -m, which always apply, and -v, which only prints.
func withoutIgnoredOptions(args []string) (kept []string) {
	for len(args) > 0 && len(args[0]) > 1 && args[0] != "--" && strings.ContainsAny(args[0][:1], "-+") {
		letters, hasName := strings.CutSuffix(strings.NewReplacer("E", "", "m", "", "v", "").Replace(args[0]), "o")
		args = args[1:]
		if len(letters) > 1 {
			kept = append(kept, letters)
		}
		if hasName && len(args) > 0 {
			if !slices.Contains([]string{"errtrace", "monitor", "verbose"}, args[0]) {
				kept = append(kept, letters[:1]+"o", args[0])
			}
			args = args[1:]
		}
	}
	return append(kept, args...)
}

func (s *script) builtin(ctx context.Context, name string, args []string) error {
	in := interp.HandlerCtx(ctx)
	switch name {
	case "fork":
		return s.fork(ctx)
	case "job":
		return s.runJob(ctx)
	case "clock":
		_, err := fmt.Fprintln(in.Stdout, int(time.Since(s.started).Seconds()))
		return err
	case "excuse":
		if strings.Contains(strings.Join(args, ""), "e") || variable(ctx, errorAction) != "" {
			return setVariable(ctx, excusedCode, strconv.Itoa(in.LastExitStatus))
		}
		return exitStatus(in.LastExitStatus)
	case "recall":
		code, err := strconv.Atoi(variable(ctx, excusedCode))
		if err != nil { // none is hidden
			return exitStatus(in.LastExitStatus)
		}
		return cmp.Or(setVariable(ctx, excusedCode, ""), exitStatus(code))
	case "tested": // `set +e` that keeps $?
		if err := in.Builtin(ctx, []string{"set", "+e"}); err != nil || in.LastExitStatus == 0 {
			return err
		}
		return interp.ExitStatus(in.LastExitStatus)
	case "status":
		code, _ := strconv.Atoi(args[0])
		return exitStatus(code)
	case "failed":
		return s.onFailure(ctx, args[0])
	case "action":
		return s.runErrorAction(ctx, args[0])
	case "exit":
		return exitShell(ctx, args)
	case "open":
		return status(ctx, s.setDescriptor(ctx, args[0], args[1], strings.Join(args[2:], " ")))
	case "exec":
		if len(args) > 0 { // the program replaces the shell and its traps
			if err := trap(ctx, []string{"-", "EXIT", "ERR", "TERM", "INT"}); err != nil {
				return err
			}
		}
		return in.Builtin(ctx, append([]string{"exec"}, args...))
	case "fg":
		if len(args) == 0 {
			args = []string{variable(ctx, lastJob)}
		}
		return s.wait(ctx, args)
	case "wait":
		return s.wait(ctx, args)
	case "jobs":
		for _, j := range s.children(ctx) {
			fmt.Fprintln(in.Stdout, j.id)
		}
		return nil
	case "printf":
		return status(ctx, printToVariable(ctx, args))
	case "kill":
		return status(ctx, s.kill(ctx, args))
	case "trap":
		return status(ctx, trap(ctx, args))
	case "ulimit":
		return status(ctx, ulimit(in, args))
	case "umask":
		return status(ctx, umask(in, args))
	}
	return interp.ExitStatus(notFound)
}

func exitStatus(code int) error {
	if code <= 0 {
		return nil
	}
	return interp.ExitStatus(code)
}

func variable(ctx context.Context, name string) string {
	return interp.HandlerCtx(ctx).Env.Get(name).String()
}

func setVariable(ctx context.Context, name, value string) error {
	return interp.HandlerCtx(ctx).Builtin(context.WithoutCancel(ctx), []string{"eval", name + "=" + quote(value)})
}

func umask(in interp.HandlerContext, args []string) error {
	if len(args) == 0 {
		mask := syscall.Umask(0o077) // reading sets it, and the server may create a file meanwhile
		syscall.Umask(mask)
		_, err := fmt.Fprintf(in.Stdout, "%04o\n", mask)
		return err
	}
	mask, err := strconv.ParseUint(args[0], 8, 9)
	if err != nil {
		return fmt.Errorf("umask %s: want an octal number such as 027", args[0])
	}
	syscall.Umask(int(mask))
	return nil
}

var limits = []struct {
	option   string
	resource int
	unit     uint64
}{{"n", unix.RLIMIT_NOFILE, 1}, {"u", unix.RLIMIT_NPROC, 1}, {"c", unix.RLIMIT_CORE, 1024}, {"l", unix.RLIMIT_MEMLOCK, 1024}, {"s", unix.RLIMIT_STACK, 1024}}

func ulimit(in interp.HandlerContext, args []string) error {
	usage := exit.Errorf(exit.Usage, "ulimit: want one of -n, -u, -c, -l and -s, with a number or unlimited. Set other limits on the container")
	o, err := unixtools.Parse("S H n u c l s", args)
	if err != nil || len(o.Operands) > 1 {
		return usage
	}
	for _, l := range limits {
		if !o.Has(l.option) {
			continue
		}
		var limit syscall.Rlimit
		if err := syscall.Getrlimit(l.resource, &limit); err != nil {
			return err
		}
		if len(o.Operands) == 0 {
			if o.Has("H") {
				limit.Cur = limit.Max
			}
			text := "unlimited"
			if limit.Cur != unix.RLIM_INFINITY {
				text = fmt.Sprint(limit.Cur / l.unit)
			}
			_, err := fmt.Fprintln(in.Stdout, text)
			return err
		}
		value, err := strconv.ParseUint(o.Operands[0], 10, 53)
		value *= l.unit
		if o.Operands[0] == "unlimited" {
			value = unix.RLIM_INFINITY
		} else if err != nil {
			return usage
		}
		if o.Has("S") || !o.Has("H") {
			limit.Cur = value
		}
		if o.Has("H") || !o.Has("S") {
			limit.Max = value
		}
		if err := syscall.Setrlimit(l.resource, &limit); err != nil {
			return fmt.Errorf("ulimit: %w", err)
		}
		return nil
	}
	return usage
}
