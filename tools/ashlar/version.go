package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"ashlar/systemd/metrics"
)

// version is the one source of all version numbers. Between releases, tools/package adds the
// commit to it (-ldflags "-X main.version=…").
var version = "7.0.0-dev"

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), versionLine())
			return err
		},
	}
}

func versionLine() string {
	revision := metrics.Revision()
	if revision != "" {
		revision = " " + revision
	}
	return fmt.Sprintf("ashlar %s%s %s %s/%s (SIMD: %v)", version, revision, runtime.Version(), runtime.GOOS, runtime.GOARCH, metrics.SIMDInUse())
}
