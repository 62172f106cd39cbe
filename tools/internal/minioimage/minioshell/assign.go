package minioshell

// The option of printf that the interpreter lacks.

import (
	"context"
	"fmt"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"ashlar/tools/internal/cli/exit"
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
