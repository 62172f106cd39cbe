package main

import (
	"github.com/spf13/cobra"

	"ashlar/placement/health"
	"ashlar/tools/internal/cli/exit"
)

func statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health and the failures that it survives",
		Long: `Show the cluster's health and the failures that it survives.

The status comes from the placement quorum, so it is the same on every server. The quorum is
found through --placement, the dev cluster of --dir or --admin, the configuration of a local
service (/etc/ashlar/daemon.toml, gateway.toml or placement.toml), or else ./ashlar-dev.
If no placement member responds, the exit code is 1, even with --check.`,
		Args: cobra.NoArgs,
	}
	addTargetFlags(addJSON(cmd))
	check := cmd.Flags().Bool("check", false, "exit with 10 if the cluster is degraded, full or nearly full, and 11 if data is at risk or unavailable, or if that is unknown")
	strict := cmd.Flags().Bool("strict", false, "like --check, but also exit with 10 for anything else that needs an operator, such as a disk to replace")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		status := targetOf(cmd).RecentStatus
		*check = *check || *strict
		if *check { // a script acts on it
			status = targetOf(cmd).Status
		}
		s, err := status(cmd.Context())
		if err == nil {
			err = render(cmd, s)
		}
		if err != nil || !*check {
			return err
		}
		if *strict {
			return checkStrictly(s)
		}
		return verdict(s.Verdict)
	}
	return cmd
}

// checkStrictly is the exit code of `status --strict`.
func checkStrictly(s health.Status) error {
	err := verdict(s.Verdict)
	if err == nil && s.NeedsOperator() {
		return exit.Silently(exit.Degraded)
	}
	return err
}

// verdict is the exit code of `status --check`; it prints nothing more.
func verdict(v health.Verdict) error {
	switch v {
	case health.Healthy, health.Repairing:
		return nil
	case health.Degraded, health.IsNearFull, health.IsFull:
		return exit.Silently(exit.Degraded)
	default:
		return exit.Silently(exit.AtRisk)
	}
}
