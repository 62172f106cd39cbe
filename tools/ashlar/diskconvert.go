package main

import (
	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/disks/drives"
)

func diskConvertCommand() *cobra.Command {
	var sparse bool
	cmd := &cobra.Command{
		Use:   "convert DIRECTORY",
		Short: "Make the disk file in a directory as short as its content",
		Long: `Make the disk file in a directory as short as its content.

Up to version 5, that file was created sparse and as long as the disk's
capacity. This command replaces it with a packed file, which any backup program
can copy.

Stop the daemon or the container first. The file system needs free space for a
copy of the content. If the command is interrupted, the disk is unchanged.`,
		Args: exactArgs(1, "a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return exit.ByKind(drives.Convert(cmd.Context(), cmd.OutOrStdout(), args[0], sparse))
		},
	}
	cmd.Flags().BoolVar(&sparse, "sparse", false, "write a sparse file instead")
	return cmd
}
