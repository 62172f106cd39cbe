package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"ashlar"
)

func placementCommand() *cobra.Command {
	cmd := serviceCommand("placement", "Run a member of the placement quorum, or replace one", runPlacement)
	cmd.AddCommand(placementReplaceCommand(), placementGroupsCommand())
	return cmd
}

func placementReplaceCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{
		Use:   "replace NAME",
		Short: "Allow a member that lost its directory to rejoin the quorum",
		Long: `Allow a member that lost its directory to rejoin the quorum.

Such a member is rejected until you run this, because it has forgotten what it acknowledged.
A majority of the members must be running. Afterwards, start the member under the same name,
on the same or another server. It copies the state from the others and then votes, and they
learn its address. Replacing a running member is rejected with exit code 3.`,
		Example: "  ashlar placement replace p3",
		Args:    exactArgs(1, "the name of a member, for example p3"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := quorum.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			err = c.ReplaceMember(cmd.Context(), args[0])
			switch {
			case ashlar.Is(err, ashlar.Denied):
				return withCode(exitRefused, err)
			case ashlar.Is(err, ashlar.Invalid):
				return withCode(exitUsage, err)
			case err != nil:
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s may rejoin: start ashlar-placement on its machine, with an empty directory. `ashlar status` says when it votes.\n", args[0])
			return err
		},
	}
	quorum.add(cmd)
	return cmd
}
