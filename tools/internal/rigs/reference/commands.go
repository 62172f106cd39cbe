package reference

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// commands returns a table of the top-level commands, and a section for every command.
func commands(root *cobra.Command) string {
	var out strings.Builder
	out.WriteString("## All commands\n\n| command | purpose |\n|---|---|\n")
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() {
			fmt.Fprintf(&out, "| [`%s`](#ashlar-%s) | %s |\n", c.Name(), c.Name(), c.Short)
		}
	}
	out.WriteString("\n")
	writeCommand(&out, root)
	return out.String()
}

// writeCommand writes the help of a command and of those below it. Help is laid out for a
// terminal, so it goes into a fenced block. An inherited flag is listed where it is declared.
func writeCommand(out *strings.Builder, c *cobra.Command) {
	level := "##"
	if c.HasParent() && c.Parent().HasParent() {
		level = "###"
	}
	parts := []string{c.UseLine(), cmp.Or(c.Long, c.Short)}
	if len(c.Aliases) > 0 {
		parts = append(parts, "Aliases: "+strings.Join(c.Aliases, ", "))
	}
	if c.Example != "" {
		parts = append(parts, "Examples:\n"+c.Example)
	}
	if c.HasAvailableLocalFlags() {
		parts = append(parts, "Flags:\n"+c.LocalFlags().FlagUsagesWrapped(LineMax))
	}
	for i, part := range parts {
		parts[i] = strings.TrimRight(part, "\n")
	}
	fmt.Fprintf(out, "%s %s\n\n```text\n%s\n```\n\n", level, c.CommandPath(), strings.Join(parts, "\n\n"))
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			writeCommand(out, sub)
		}
	}
}
