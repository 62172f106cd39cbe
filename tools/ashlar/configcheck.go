package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/settings"
)

func configCommand() *cobra.Command {
	return group("config", "Check the configuration files of the services", configCheckCommand("/etc/ashlar"))
}

func configCheckCommand(dir string) *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE...]",
		Short: "Validate configuration files before a service reads them",
		Long: `Validate configuration files as the services do. An error names its line, if it has one.
The command also lists keys that are merely unused, and warns of risks such as unauthenticated
internal traffic. Those do not change the exit code. Nothing is started, and no secret is printed.

After an upgrade of the package, run it as root before you restart a service. It names what the
new version needs, such as a certificate or a keyring, and does not disturb running services.

Without FILE, placement.toml, daemon.toml and gateway.toml in /etc/ashlar are checked if they
exist. Exit code 2 means that a service would reject one of them, or that a value cannot work,
such as a wildcard in domains. A service still starts with such a value, and logs a warning.`,
		RunE: func(cmd *cobra.Command, files []string) error {
			var errs []error
			if len(files) == 0 {
				files, errs = settings.Existing(dir), append(errs, checkContainer(cmd))
			}
			if len(files) == 0 && errors.Join(errs...) == nil {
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
			return exit.With(exit.Usage, errors.Join(errs...))
		},
	}
}
