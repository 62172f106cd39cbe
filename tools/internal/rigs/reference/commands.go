package reference

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commands returns the shared flags, a table of the top-level commands, and a section for every command.
func commands(root *cobra.Command) string {
	var out strings.Builder
	shared := findSharedFlags(root)
	fmt.Fprintf(&out, "```text\n%s```\n\n", shared.below.of(root).FlagUsagesWrapped(LineMax))
	out.WriteString("## All commands\n\n| command | purpose |\n|---|---|\n")
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() {
			fmt.Fprintf(&out, "| [`%s`](#ashlar-%s) | %s |\n", c.Name(), c.Name(), c.Short)
		}
	}
	out.WriteString("\n")
	for _, c := range available(root) {
		writeCommand(&out, c, shared)
	}
	return out.String()
}

// available returns a command and all below it that the help lists.
func available(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, available(sub)...)
		}
	}
	return all
}

// writeCommand writes the help of a command. Help is laid out for a
// terminal, so it goes into a fenced block. An inherited flag is listed where it is declared.
func writeCommand(out *strings.Builder, c *cobra.Command, shared sharedFlags) {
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
	flags := shared.split(c)
	if own := flags.of(nil); own.HasFlags() {
		parts = append(parts, "Flags:\n"+own.FlagUsagesWrapped(LineMax))
	}
	if ofGroup := shared.below.of(c); c.HasParent() && ofGroup.HasFlags() {
		parts = append(parts, "Flags that several of these commands share:\n"+ofGroup.FlagUsagesWrapped(LineMax))
	}
	for i, part := range parts {
		parts[i] = strings.TrimRight(part, "\n")
	}
	fmt.Fprintf(out, "%s %s\n\n```text\n%s\n```\n\n", level, c.CommandPath(), strings.Join(parts, "\n\n"))
	for place := c; place != nil; place = place.Parent() {
		out.WriteString(linkToShared(place, flags.of(place)))
	}
}

// linkToShared returns a paragraph that names flags, and links to the place that describes them.
func linkToShared(place *cobra.Command, flags *pflag.FlagSet) string {
	if !flags.HasFlags() {
		return ""
	}
	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, "`--"+f.Name+"`") })
	section := "[Shared flags](#shared-flags)"
	path := place.CommandPath()
	if place.HasParent() {
		section = fmt.Sprintf("[Flags of %s](#%s)", path, strings.ReplaceAll(path, " ", "-"))
	}
	return paragraph(section + ": " + strings.Join(names, ", "))
}
