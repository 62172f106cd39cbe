package minioshell

// The programs that start another one.

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/unixtools"
)

// start runs a command as a script would.
func (p *Programs) start(ctx context.Context, c Call, command []string) error {
	// A shell, as in `#!/usr/bin/env bash`, checks its own script.
	if len(command) > 0 && !isClientCommand(command[0]) && !slices.Contains([]string{"sh", "bash"}, filepath.Base(command[0])) {
		p.mayServe.Store(true)
	}
	return p.interpret(ctx, c, `"$@"`, "sh", append([]string{"--"}, command...), false)
}

func (p *Programs) env(ctx context.Context, c Call) error {
	args := c.Args[1:]
	if len(args) > 0 && strings.HasPrefix(args[0], "-") {
		return exit.Errorf(exit.Usage, "env %s: this image's env has no options. Use the shell's unset", args[0])
	}
	for ; len(args) > 0 && strings.Contains(args[0], "="); args = args[1:] {
		c.Environ = append(slices.Clip(c.Environ), args[0])
	}
	if len(args) == 0 {
		args = []string{"printenv"}
	}
	return p.start(ctx, c, args)
}

// timeout ignores the choice of a signal, because a command in this process stops in only one way.
func (p *Programs) timeout(ctx context.Context, c Call) error {
	args := c.Args[1:]
	for len(args) > 1 && strings.HasPrefix(args[0], "-") {
		if slices.Contains([]string{"-s", "--signal", "-k", "--kill-after"}, args[0]) {
			args = args[1:]
		}
		args = args[1:]
	}
	if len(args) < 2 {
		return exit.Errorf(exit.Usage, "timeout: want a duration and a command")
	}
	limit, err := unixtools.Seconds(args[0])
	if err != nil {
		return err
	}
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	err = p.start(ctx, c, args[1:])
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return exit.Silently(timedOut)
	}
	return err
}
