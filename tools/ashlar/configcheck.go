package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/config/upgradesteps"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/settings"
	"ashlar/tools/signed"
)

func configCommand() *cobra.Command {
	return group("config", "Check the configuration files of the services", configCheckCommand(connect.ConfigDir))
}

func configCheckCommand(dir string) *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE...] [-- MINIO-COMMAND]",
		Short: "Validate configuration files before a service reads them",
		Long: `Validate configuration files as the services do. An error names its line, if it has one.
The command also lists keys that are merely unused, and warns of risks such as unauthenticated
internal traffic. Those do not change the exit code. Nothing is started, and no secret is printed.

After an upgrade of the package, run it as root before you restart a service. It names what the
new version needs, such as a certificate or a keyring, and does not disturb running services.
Without FILE, it also names the upgrade steps for a store of version 6. If that store runs, it
looks for the policies and access keys that they apply to.

For a container, run it in the new image, with the container's volumes and variables. If that has
MinIO's command, append it, as in "config check -- server /data --console-address :9001".

Without FILE, placement.toml, daemon.toml and gateway.toml in /etc/ashlar are checked if they
exist. Exit code 2 means that a service would reject one of them, or that a value cannot work,
such as a wildcard in domains. A service still starts with such a value, and logs a warning.`,
		RunE: func(cmd *cobra.Command, files []string) error {
			var minioArgs []string
			if cmd.ArgsLenAtDash() == 0 && minioserver.IsCommand(files) {
				files, minioArgs = nil, files
			}
			var volume container.Findings
			errs, all := []error{nil}, len(files) == 0
			if all {
				files = settings.Existing(dir)
				volume, errs[0] = checkContainer(cmd, minioArgs)
			}
			if len(files) == 0 && errs[0] == nil && !volume.HasStore {
				return exit.Errorf(exit.Usage, "no service is configured in %s: name the files", dir)
			}
			for _, path := range files {
				service, remarks, err := settings.Check(path)
				if errors.Is(err, os.ErrPermission) {
					err = fmt.Errorf("%w: run this as root", err)
				}
				if err != nil {
					errs = append(errs, err)
				} else {
					fmt.Fprintf(cmd.OutOrStdout(), "%s: the %s loads it\n", path, service)
				}
				for _, remark := range remarks {
					fmt.Fprintf(cmd.OutOrStdout(), "%s, %s\n", path, remark)
				}
				if warnings, err := settings.Warnings(path); err == nil { // Check has reported the error
					for _, warning := range warnings {
						fmt.Fprintf(cmd.OutOrStdout(), "%s: warning: %s\n", path, warning)
					}
				}
			}
			if _, _, err := new(endpointFlags).given(); err != nil {
				fmt.Fprintf(cmd.OutOrStdout(), "warning: commands that call a gateway fail in this environment: %v\n", err)
			}
			if all && dir == connect.ConfigDir { // only its cluster is known
				printUpgradeSteps(cmd, volume)
			}
			return exit.With(exit.Usage, errors.Join(errs...))
		},
	}
}

// The store may be stopped, or have very many buckets. The steps that it could rule out are then named.
const versionTimeout, upgradeStepsTimeout = 3 * time.Second, time.Minute

// printUpgradeSteps prints nothing for a store that is known to be upgraded.
func printUpgradeSteps(cmd *cobra.Command, volume container.Findings) {
	ctx, cancel := context.WithTimeout(cmd.Context(), versionTimeout)
	defer cancel()
	store := upgradesteps.Store{BackupEnv: connect.ConfigDir + "/backup.env"}
	status, err := connect.Target{}.Status(ctx)
	if err == nil && status.FeatureLevel != 0 {
		store.Status = &status
	}
	switch older := store.Status != nil && status.FeatureLevel < topology.Level7; {
	case older || volume.OfVersion6:
	case store.Status == nil && !container.Inside():
		fmt.Fprintln(cmd.OutOrStdout(), "The cluster did not report its version. If that is 6 or earlier, CHANGELOG.md has further upgrade steps.")
		return
	default:
		return
	}
	if gateway, err := loadConfig[s3gw.Config](connect.GatewayFile); err == nil { // the check has reported the error
		store.Gateway = &gateway
	}
	if g, err := connect.FindGateway("", connect.GatewayFile); err == nil && g.SecretKey != "" {
		store.Root = &signed.Client{Endpoint: g.URLs[0], Keys: signed.Keys{AccessKey: g.AccessKey, SecretKey: g.SecretKey, Region: cmp.Or(g.Region, "us-east-1")}}
	}
	ctx, cancel = context.WithTimeout(cmd.Context(), upgradeStepsTimeout)
	defer cancel()
	for _, step := range store.Steps(ctx) {
		fmt.Fprintln(cmd.OutOrStdout(), "upgrade step:", step)
	}
}
