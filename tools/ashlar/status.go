package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/placement/health"
)

func statusCommand() *cobra.Command {
	var (
		where         whereFlags
		members       []string
		asJSON, check bool
	)
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health and the failures that it survives",
		Long: `Show the cluster's health and the failures that it survives.

The status comes from the placement quorum, so it is the same on every server. The quorum is
found through --placement, the dev cluster of --dir or --admin, the configuration of a local
service (/etc/ashlar/daemon.toml, gateway.toml or placement.toml), or else ./ashlar-dev.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := askStatus(cmd.Context(), &where, members)
			if err != nil {
				return err
			}
			if asJSON {
				err = json.NewEncoder(cmd.OutOrStdout()).Encode(s)
			} else {
				err = s.Render(cmd.OutOrStdout())
			}
			if err != nil || !check {
				return err
			}
			return verdict(s.Verdict)
		},
	}
	where.add(cmd)
	cmd.Flags().StringSliceVar(&members, "placement", nil, "addresses of placement members")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	cmd.Flags().BoolVar(&check, "check", false, "exit with 10 if the cluster is degraded, full or nearly full, and 11 if data is at risk")
	return cmd
}

// verdict is the exit code of `status --check`; it prints nothing more.
func verdict(v health.Verdict) error {
	switch v {
	case health.Healthy, health.Repairing:
		return nil
	case health.Degraded, health.IsNearFull, health.IsFull:
		return withCode(exitDegraded, errors.New(""))
	default:
		return withCode(exitAtRisk, errors.New(""))
	}
}

func askStatus(ctx context.Context, where *whereFlags, members []string) (health.Status, error) {
	remote, members, err := where.find(members)
	if err != nil {
		return health.Status{}, err
	}
	if remote != nil {
		return remote.Status(ctx)
	}
	id, err := ownIdentity()
	if err != nil {
		return health.Status{}, err
	}
	c, err := connectForStatus(ctx, members, id)
	if err != nil {
		return health.Status{}, err
	}
	defer c.Close()
	s, err := c.Status(ctx)
	if ashlar.Is(err, ashlar.Unavailable) {
		err = fmt.Errorf("%w\nNo placement member responds. Start them; if their directories are lost, see `ashlar recover quorum --help`", err)
	}
	return s, err
}

// configuredMembers finds the quorum in the configuration of a service.
func configuredMembers() ([]string, error) {
	cfg, err := configured()
	if err == nil && cfg == nil {
		err = fmt.Errorf("no service is configured in %s, and there is no dev cluster here: name members of the quorum with --placement, or a dev cluster with --dir", configDir)
	}
	if err != nil {
		return nil, err
	}
	return cfg.Placement, nil
}
