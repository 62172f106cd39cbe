package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/ui"
)

// rendered is a result that can be printed for people.
type rendered interface{ Render(io.Writer) error }

// group returns a command that only has subcommands.
func group(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short}
	cmd.AddCommand(commands...)
	return cmd
}

// addJSON adds --json, which printResult and render obey.
func addJSON(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("json", false, "print one line of JSON")
	return cmd
}

func wantsJSON(cmd *cobra.Command) bool { return flagValue(cmd, "json") == "true" }

// printWith prints a result as JSON, or else for people.
func printWith[T any](cmd *cobra.Command, result T, forPeople func(io.Writer, T) error) error {
	if wantsJSON(cmd) {
		return ui.JSON(cmd.OutOrStdout(), result)
	}
	out, flush := ui.ForTerminal(cmd.OutOrStdout())
	defer flush()
	return forPeople(out, result)
}

// printResult prints a result as JSON, or else the text.
func printResult(cmd *cobra.Command, result any, text string) error {
	return printWith(cmd, result, func(io.Writer, any) error { return say(cmd, "%s", text) })
}

func render(cmd *cobra.Command, result rendered) error {
	return printWith(cmd, result, func(w io.Writer, r rendered) error { return r.Render(w) })
}

func say(cmd *cobra.Command, format string, args ...any) error {
	out, flush := ui.ForTerminal(cmd.OutOrStdout())
	defer flush()
	_, err := fmt.Fprintf(out, format, args...)
	return err
}

// progress writes to standard error.
func progress(cmd *cobra.Command) *ui.Progress { return ui.NewProgress(cmd.ErrOrStderr()) }

// quorumFunc is the work of a command that calls the placement quorum.
type quorumFunc func(ctx context.Context, q *connect.Quorum, args []string) error

// onQuorum gives cmd the flags that name a cluster, and runs it with a client of that.
// Usage errors are found before, in Args or PreRunE.
func onQuorum(cmd *cobra.Command, run quorumFunc) *cobra.Command {
	addQuorumFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := targetOf(cmd).Dial(cmd.Context())
		if err != nil {
			return err
		}
		defer q.Close()
		return run(cmd.Context(), q, args)
	}
	return cmd
}

// onFormed is onQuorum with a client that has the map of a formed cluster.
func onFormed(cmd *cobra.Command, run quorumFunc) *cobra.Command {
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, args []string) error {
		if err := q.Formed(ctx); err != nil {
			return err
		}
		return run(ctx, q, args)
	})
}

// asking makes cmd send a question of package operate, and print the response. arguments converts the
// command's arguments into those of the question; nil passes them on unchanged.
func asking(cmd *cobra.Command, question string, response rendered, arguments func([]string) ([]string, error)) *cobra.Command {
	addTargetFlags(addJSON(cmd))
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if arguments != nil {
			if args, err = arguments(args); err != nil {
				return err
			}
		}
		b, err := targetOf(cmd).Ask(cmd.Context(), response, question, args...)
		if err != nil {
			return err
		}
		return printResponse(cmd, response, b)
	}
	return cmd
}

// printResponse is render for a response whose JSON is passed on as it came.
func printResponse(cmd *cobra.Command, response rendered, raw []byte) error {
	if wantsJSON(cmd) {
		return say(cmd, "%s\n", ui.EscapeJSON(raw))
	}
	return render(cmd, response)
}
