package minioshell

// The options of printf and read that the interpreter lacks.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/unixtools"
)

// printToVariable takes the arguments after `printf -v`.
func printToVariable(ctx context.Context, args []string) error {
	if len(args) > 1 && args[1] == "--" {
		args = append([]string{args[0]}, args[2:]...)
	}
	if len(args) < 2 || !syntax.ValidName(args[0]) {
		return exit.Errorf(exit.Usage, "printf -v: want the name of a plain variable, and a format")
	}
	name, format, values := args[0], args[1], args[2:]
	var text strings.Builder
	for {
		part, used, err := expand.Format(&expand.Config{}, format, values)
		if err != nil {
			return fmt.Errorf("printf: %w", err)
		}
		text.WriteString(part)
		values = values[used:]
		if used == 0 || len(values) == 0 {
			return setVariable(ctx, name, text.String())
		}
	}
}

// delimitedOptions reports whether read has -d, no other option than -r, and one variable.
func delimitedOptions(args []string) (unixtools.Options, bool) {
	o, err := unixtools.Parse("r d=", args)
	return o, err == nil && o.Has("d") && len(o.Operands) == 1 && syntax.ValidName(o.Operands[0])
}

// readDelimited is `read -d`. As in Bash, it sets the variable and fails if the input ends first.
func readDelimited(ctx context.Context, o unixtools.Options) error {
	shell := interp.HandlerCtx(ctx)
	in, err := Call{In: shell.Stdin}.Open(ctx, "-")
	if err != nil {
		return err
	}
	delimiter := (o.Value("d") + "\x00")[0]
	text, errRead := readUntil(in, delimiter, o.Has("r"))
	fields := expand.ReadFields(&expand.Config{Env: shell.Env}, string(text), 1, o.Has("r"))
	if err := setVariable(ctx, o.Operands[0], strings.Join(fields, "")); err != nil {
		return err
	}
	if errors.Is(errRead, io.EOF) {
		return exit.Silently(exit.Failed)
	}
	return errRead
}

// readUntil reads single bytes, because the rest belongs to the next command.
func readUntil(in io.Reader, delimiter byte, raw bool) (text []byte, err error) {
	var next [1]byte
	escaped := false
	for {
		if _, err := io.ReadFull(in, next[:]); err != nil || next[0] == delimiter && !escaped {
			return text, err
		}
		if escaped && next[0] == '\n' {
			text = text[:len(text)-1]
		} else if next[0] != 0 {
			text = append(text, next[0])
		}
		escaped = !raw && !escaped && next[0] == '\\'
	}
}
