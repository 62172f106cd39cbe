package main

// Consent has two forms. --yes answers a question that the command would ask. A flag named
// --accept-RISK permits one risk, for which the command is otherwise rejected, even with --yes.

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
)

// addYes adds --yes to a command that asks a question.
func addYes(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return cmd
}

func saidYes(cmd *cobra.Command) bool { return flagValue(cmd, "yes") == "true" }

// prompt returns one line, which is empty at the end of the input.
func prompt(ctx context.Context, in *bufio.Reader, out io.Writer, question string) (string, error) {
	fmt.Fprint(out, question)
	typed := make(chan string, 1)
	go func() { // ends with the process, if nothing is typed
		line, _ := in.ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case line := <-typed:
		return line, nil
	}
}

func confirm(ctx context.Context, in *bufio.Reader, out io.Writer, question, otherwise string) error {
	word, err := prompt(ctx, in, out, question+" [y/N] ")
	word = strings.ToLower(word)
	if err != nil || word == "y" || word == "yes" {
		return err
	}
	return exit.Errorf(exit.Rejected, "%s. Scripts confirm with --yes", otherwise)
}
