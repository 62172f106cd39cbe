package bench

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar/bench/internal/floor"
)

// floorCommand is the process that `bench peers --start-in` starts as the floor.
func floorCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "floor",
		Short:  "Serve only the required hashes, ciphers and device I/O, with options from standard input",
		Args:   cobra.NoArgs,
		Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			var o floor.Options
			if err := json.NewDecoder(c.InOrStdin()).Decode(&o); err != nil {
				return fmt.Errorf("want the options that `ashlar bench peers --start-in` sends on standard input: %w", err)
			}
			ctx, release := untilInterrupted(c.Context())
			defer release()
			return floor.Serve(ctx, o, func(url string) { fmt.Fprintln(c.OutOrStdout(), url) })
		},
	}
}
