package reference

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A flag is shared if this many commands have the same one. The top of the page is far from a command,
// so it takes only the flags that a reader meets often.
const (
	sharedInGroupMin = 3
	sharedAtTopMin   = 5
)

// definition is all that the help says about a flag.
type definition struct{ name, shorthand, kind, usage, defaultValue string }

func definitionOf(f *pflag.Flag) definition {
	return definition{f.Name, f.Shorthand, f.Value.Type(), f.Usage, f.DefValue}
}

// sharedFlags has the flags that are described once, at the lowest command above all that have them.
type sharedFlags struct {
	describedAt map[definition]*cobra.Command
	below       flagSets
}

// flagSets groups flags by the command that describes them.
type flagSets map[*cobra.Command]*pflag.FlagSet

func (sets flagSets) of(c *cobra.Command) *pflag.FlagSet {
	if sets[c] == nil {
		sets[c] = pflag.NewFlagSet("", pflag.ContinueOnError)
	}
	return sets[c]
}

func findSharedFlags(root *cobra.Command) sharedFlags {
	var flags []*pflag.Flag
	users := map[definition][]*cobra.Command{}
	for _, c := range available(root) {
		for _, f := range visibleFlags(c.LocalFlags()) {
			flags = append(flags, f)
			users[definitionOf(f)] = append(users[definitionOf(f)], c)
		}
	}
	// A section describes each name only once, so the most common meaning goes first.
	slices.SortStableFunc(flags, func(a, b *pflag.Flag) int { return len(users[definitionOf(b)]) - len(users[definitionOf(a)]) })
	shared := sharedFlags{map[definition]*cobra.Command{}, flagSets{}}
	for _, f := range flags {
		commands := users[definitionOf(f)]
		place, needed := commonAncestor(commands), sharedInGroupMin
		if place == root {
			needed = sharedAtTopMin
		}
		if len(commands) >= needed && shared.below.of(place).Lookup(f.Name) == nil {
			shared.below.of(place).AddFlag(f)
			shared.describedAt[definitionOf(f)] = place
		}
	}
	return shared
}

// split returns the flags of a command by where they are described. Those that it does not share are at nil.
func (s sharedFlags) split(c *cobra.Command) flagSets {
	sets := flagSets{}
	for _, f := range visibleFlags(c.LocalFlags()) {
		sets.of(s.describedAt[definitionOf(f)]).AddFlag(f)
	}
	return sets
}

func commonAncestor(commands []*cobra.Command) *cobra.Command {
	ancestor := commands[0]
	for _, c := range commands {
		for !strings.HasPrefix(c.CommandPath()+" ", ancestor.CommandPath()+" ") {
			ancestor = ancestor.Parent()
		}
	}
	return ancestor
}

func visibleFlags(set *pflag.FlagSet) (flags []*pflag.Flag) {
	set.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			flags = append(flags, f)
		}
	})
	return flags
}
