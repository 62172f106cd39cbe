package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/provision"
)

func provisionCommand() *cobra.Command {
	var (
		where          endpointFlags
		dryRun, export bool
		file           *provision.File
	)
	cmd := &cobra.Command{
		Use:   "provision FILE",
		Short: "Make buckets, users, groups, policies and access keys match a file",
		Long: `Make buckets, users, groups, policies and access keys match a TOML or YAML file.

    buckets:
      photos: {versioning: true}
    users:
      gallery:
        buckets: {photos: read-write}
        keys: [{id: gallery, secret-env: GALLERY_SECRET}]

A setting that the file omits stays as it is. A bucket setting in the file, such as lifecycle, replaces
the present one entirely. An identity is removed only if it has "remove: true", and a bucket is never
deleted. Several hosts may apply the same file at once, but different files must not give one setting
different values. docs/reference/provision-file.md lists all keys.

A mistake in the file is reported with its line (exit code 2). The gateway then checks every step,
also in a dry run. If one would fail, nothing changes (exit code 1). A gateway of version 4 cannot
check the steps, so a run through it can stop halfway.

A run revokes keys first, and creates keys only after the buckets and permissions. While a user's
policies are exchanged, the old and the new ones both apply for a moment. After an outage, the
next run continues. Replication rules come last, so that two clusters can provision rules to each
other. If a destination cannot be used, the run applies everything else and exits with code 1.`,
		Example: `  ashlar provision store.yaml --dry-run
  ashlar provision store.yaml
  ashlar provision --export store.toml`,
	}
	cmd.Args = func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) > 1 || len(args) == 0 && !export:
			return exit.Errorf(exit.Usage, "ashlar provision wants one file")
		case export && (dryRun || wantsJSON(cmd)):
			return exit.Errorf(exit.Usage, "--export goes with neither --dry-run nor --json")
		}
		return nil
	}
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		if !export {
			if file, err = provision.Load(args[0], os.Getenv); err != nil {
				return exit.With(exit.Usage, err)
			}
		}
		gateway, err := where.signedClient()
		if err != nil {
			return err
		}
		cluster := provision.Cluster{Gateway: *gateway}
		if operatesGateway(cmd, gateway.Endpoint) {
			ask, end := provision.Operator(targetOf(cmd))
			defer end()
			cluster.Ask = ask
		}
		if export {
			return exportState(cmd, cluster, strings.Join(args, ""))
		}
		run := file.Apply
		if dryRun {
			run = file.Diff
		}
		result, err := run(cmd.Context(), cluster)
		if err != nil && len(result.Changes) == 0 {
			return err
		}
		return errors.Join(err, render(cmd, result))
	}
	where.add(cmd)
	f := cmd.Flags()
	f.StringSlice("placement", nil, "addresses of placement members")
	f.BoolVar(&dryRun, "dry-run", false, "show the differences, and change nothing")
	f.BoolVar(&export, "export", false, "write the cluster's state to a new FILE, or as YAML to standard output")
	return addJSON(cmd)
}

// operatesGateway keeps a file for a remote endpoint from setting quotas in this host's cluster.
func operatesGateway(cmd *cobra.Command, endpoint string) bool {
	own, _ := connect.FindGateway(flagValue(cmd, "dir"), connect.GatewayFile) // no URLs after an error
	return cmd.Flags().Changed("placement") || cmd.Flags().Changed("dir") || slices.Contains(own.URLs, endpoint)
}

func exportState(cmd *cobra.Command, cluster provision.Cluster, path string) error {
	if _, err := os.Lstat(path); err == nil {
		return exit.Errorf(exit.Rejected, "%s exists: delete it, or name a new file", path)
	}
	text, err := provision.Export(cmd.Context(), cluster, path)
	if err != nil {
		return err
	}
	if cluster.Ask == nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: quota, class, ack and compression are left out: run this on a host of the cluster without --endpoint, or add --placement or --dir")
	}
	if path == "" || path == "-" {
		return say(cmd, "%s", text)
	}
	if err := ashlar.WriteFile(path, text, 0o644); err != nil {
		return err
	}
	return say(cmd, "Wrote %s. It has no secrets: put each into the secret-file that its access key names.\n", path)
}
