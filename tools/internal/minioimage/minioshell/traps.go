package minioshell

// The interpreter ignores exit and return in its own traps, and has none for signals. So each action
// is kept in a private variable with the name of its condition, and this file runs it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"

	"ashlar/tools/internal/cli/exit"
)

const (
	exitAction, errorAction = private + "EXIT", private + "ERR"
	// exitDefault is the code of an exit without an argument, in the action for EXIT.
	exitDefault = private + "default"
	// pendingExit has the commands that complete an exit in the action for ERR.
	pendingExit = private + "pending"
	// actionEnded is set if the action for ERR has reached its end.
	actionEnded = private + "ended"
)

func trap(ctx context.Context, args []string) error {
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	action := ""
	if len(args) > 1 {
		action, args = strings.TrimPrefix(args[0], "-"), args[1:]
	}
	for _, name := range args {
		var err error
		name = strings.ToUpper(name)
		switch name {
		case "0", "EXIT":
			name = "EXIT"
		case "ERR":
			err = interp.HandlerCtx(ctx).Builtin(ctx, []string{"trap", private + `failed "$-"`, name})
		default:
			var signal unix.Signal
			signal, err = parseSignal(name)
			name = strings.TrimPrefix(unix.SignalName(signal), "SIG")
		}
		if err == nil {
			err = setVariable(ctx, private+name, action)
		}
		if err != nil {
			return fmt.Errorf("trap: %w", err)
		}
	}
	return nil
}

// exitShell is the command exit, whose code is no failure for the trap for ERR.
func exitShell(ctx context.Context, args []string) error {
	in := interp.HandlerCtx(ctx)
	if len(args) == 0 {
		args = []string{cmp.Or(variable(ctx, exitDefault), strconv.Itoa(in.LastExitStatus))}
	}
	if err := in.Builtin(ctx, []string{"trap", "ERR"}); err != nil {
		return err
	}
	return in.Builtin(ctx, append([]string{"exit"}, args...))
}

// withStatus returns commands that start with that code in $?.
func withStatus(code int, commands string) string {
	return fmt.Sprintf("%sstatus %d && :; %s", private, code, commands)
}

// finish runs the traps of a script that has ended with result, and returns its final result.
func (s *script) finish(ctx context.Context, runner *interp.Runner, result error) error {
	result = s.completeExit(runner, result)
	if ctx.Err() == nil {
		result = s.runExitAction(ctx, runner, result)
	}
	if ctx.Err() == nil {
		return result
	}
	switch _, failed := errors.AsType[interp.ExitStatus](result); {
	case failed:
	case s.programs.served.Load():
		result = nil
	default:
		result = interp.ExitStatus(terminated) // an unfinished job has not succeeded
	}
	action := cmp.Or(runner.Vars[private+"TERM"].String(), runner.Vars[private+"INT"].String())
	return s.runExitAction(s.life, runner, s.runAction(s.life, runner, "", action, result))
}

func (s *script) runExitAction(ctx context.Context, runner *interp.Runner, result error) error {
	prepare := fmt.Sprintf("%s= %s=%d;", exitAction, exitDefault, codeOf(result))
	return s.runAction(ctx, runner, prepare, runner.Vars[exitAction].String(), result)
}

func (s *script) completeExit(runner *interp.Runner, result error) error {
	return s.runAction(s.life, runner, pendingExit+"=;", runner.Vars[pendingExit].String(), result)
}

// runAction returns the script's result, which the action changes only if it exits.
func (s *script) runAction(ctx context.Context, runner *interp.Runner, prepare, action string, result error) error {
	if action == "" {
		return result
	}
	file, err := parse(prepare+withStatus(codeOf(result), action), s.name)
	if err != nil {
		return fmt.Errorf("trap: %w", err)
	}
	err = runner.Run(ctx, file)
	if runner.Exited() {
		return s.completeExit(runner, err)
	}
	return result
}

// codeOf returns the exit code in an error of the interpreter.
func codeOf(err error) (code int) {
	if status, ok := errors.AsType[interp.ExitStatus](err); ok || err == nil {
		return int(status)
	}
	// The type of a built-in command's error is private, so the code is in its text only.
	if _, err := fmt.Sscanf(err.Error(), "builtin exit status %d", &code); err != nil {
		return exit.Failed
	}
	return code
}

// onFailure is the interpreter's trap for ERR. It runs the action in a subshell, where exit and
// return work, and then adopts the subshell's variables and its exit. The options are those of $-.
func (s *script) onFailure(ctx context.Context, options string) error {
	if variable(ctx, errorAction) == "" {
		return nil
	}
	in := interp.HandlerCtx(ctx)
	id := fmt.Sprint(s.failures.Add(1))
	code := codeOf(in.Builtin(ctx, []string{"eval", fmt.Sprintf("(%saction %s)", private, id)}))
	stored, ok := s.afterAction.LoadAndDelete(id)
	if !ok {
		return ctx.Err()
	}
	after := stored.(map[string]expand.Variable)
	exited, exitsOnError := !after[actionEnded].IsSet(), strings.Contains(options, "e")
	delete(after, actionEnded)
	delete(after, "PWD") // the directory is not adopted
	var commands []string
	for name, v := range after {
		if !reflect.DeepEqual(v, in.Env.Get(name)) {
			commands = append(commands, assignment(name, v))
		}
	}
	if exited || exitsOnError { // each command around the failed one would run the action again
		commands = append(commands, errorAction+"=")
	}
	switch { // only `set -e` can end the script from here, and it keeps the failed command's code
	case exited && exitsOnError:
		commands = append(commands, fmt.Sprintf("%s='exit %d'", pendingExit, code))
	case exited:
		commands = append(commands, fmt.Sprintf("%s='set +e; exit %d'", pendingExit, code), "set -e")
	}
	return in.Builtin(ctx, []string{"eval", strings.Join(commands, "\n")})
}

// runErrorAction is the subshell of onFailure.
func (s *script) runErrorAction(ctx context.Context, id string) error {
	in := interp.HandlerCtx(ctx)
	action := withStatus(in.LastExitStatus, variable(ctx, errorAction))
	text := fmt.Sprintf("%[1]shandler() { local BASH_COMMAND=; %s\n%s=1; }; %[1]shandler \"$@\"", private, action, actionEnded)
	err := in.Builtin(ctx, []string{"eval", rewriteText(text, "")})
	s.afterAction.Store(id, maps.Collect(in.Env.Each))
	return err
}

// assignment returns the command that gives a variable that value.
func assignment(name string, v expand.Variable) string {
	var items []string
	for _, item := range v.List {
		items = append(items, quote(item))
	}
	for key, item := range v.Map {
		items = append(items, "["+quote(key)+"]="+quote(item))
	}
	switch {
	case !v.IsSet() && len(items) == 0:
		return "unset -v " + name
	case v.Kind == expand.Indexed || v.Kind == expand.Associative:
		return name + "=(" + strings.Join(items, " ") + ")"
	case v.Exported:
		return "export " + name + "=" + quote(v.Str)
	}
	return name + "=" + quote(v.Str)
}

func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'"'"'`) + "'" }
