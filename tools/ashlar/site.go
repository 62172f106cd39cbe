package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/replication"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/gateway/sites"
)

func siteCommand() *cobra.Command {
	return group("site", "Keep a standby site, switch over to it, and review conflicts",
		siteSecretCommand(), siteAddCommand(), siteStatusCommand(), siteVerifyCommand(), sitePromoteCommand(), siteDeletionsCommand(), siteConflictsCommand(), siteRemoveCommand())
}

// onSite connects a command to a gateway. With withJSON, it has the flag --json.
func onSite(cmd *cobra.Command, withJSON bool, run func(context.Context, *sites.Command, []string) error) *cobra.Command {
	var where endpointFlags
	var asJSON bool
	where.add(cmd)
	if withJSON {
		cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	}
	if cmd.Args == nil {
		cmd.Args = cobra.NoArgs
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := where.signedClient()
		if err != nil {
			return err
		}
		return run(cmd.Context(), &sites.Command{Client: client, Out: cmd.OutOrStdout(), Notes: cmd.ErrOrStderr(), JSON: asJSON}, args)
	}
	return cmd
}

func siteSecretCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "secret",
		Short: "Print the secret that the other site needs to call this one",
		Long: `Print the secret that the other site needs to call this one.

Run it with this site's root key, and store the result in the secret-file of the other site's
[[replication]] table. The access-key there is this site's root access key. Unlike the root secret,
this secret permits no command and no S3 request.

The secret is derived from the root key, so it changes with that. No gateway needs to run.`,
		Example: "  ashlar site secret",
	}
	return onSite(cmd, false, func(_ context.Context, c *sites.Command, _ []string) error { return c.Secret() })
}

func siteAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add TARGET",
		Short: "Make another cluster the standby of this one",
		Long: `Make another cluster the standby of this one.

TARGET is its name under [[replication]] in gateway.toml. Each site declares the other there, with
the other's "ashlar site secret". The standby must have no users and no objects; its empty buckets
are removed. It receives all identities, buckets and objects, serves reads, and rejects writes.

A site that was installed again rejoins automatically, unless it has objects or users of its own.
--accept-data-loss then removes those users, and treats those objects as deleted at the primary.

Run the command again to change --keep-deleted. Without that flag, the pair keeps its value.
A shorter delay takes effect only after you have confirmed it at the standby, with
"ashlar site deletions --keep-deleted DURATION --accept-data-loss".`,
		Example: "  ashlar site add west",
		Args:    exactArgs(1, "the name of a replication target"),
	}
	keep := cmd.Flags().Duration("keep-deleted", replication.KeepDeletedDefault, "how long the standby keeps a version that was overwritten or deleted permanently")
	overwrite := cmd.Flags().Bool("accept-data-loss", false, "make a site that was installed again the standby, despite the loss of what only it has")
	return onSite(cmd, false, func(ctx context.Context, c *sites.Command, args []string) error {
		c.OverwriteStandby = *overwrite
		if !cmd.Flags().Changed("keep-deleted") {
			return c.Add(ctx, args[0], nil)
		}
		return c.Add(ctx, args[0], keep)
	})
}

func siteStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show the role of this site, and up to when the standby is complete",
		Example: "  ashlar site status",
	}
	check := cmd.Flags().Bool("check", false, "exit with 10 unless there is a standby that is complete, is ready and keeps up")
	return onSite(cmd, true, func(ctx context.Context, c *sites.Command, _ []string) error { return c.Status(ctx, *check) })
}

func siteVerifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Compare both sites, and list what differs",
		Long: `Compare both sites, and list what differs.

Each site lists its identities, buckets and versions. A change that is on its way is waited for.
The exit code is 10 if anything differs.

A standby that is found to have lost something does not count as complete until a run with --deep
or --repair finds it intact. At the primary, --repair sends again what the standby has lost. At the
standby, --repair sends the content that the primary cannot read.`,
		Example: `  ashlar site verify --deep
  ashlar site verify --repair`,
	}
	deep := cmd.Flags().Bool("deep", false, "read every version on both sides")
	repair := cmd.Flags().Bool("repair", false, "like --deep, and send again what the other site has lost")
	return onSite(cmd, true, func(ctx context.Context, c *sites.Command, _ []string) error { return c.Verify(ctx, *deep, *repair) })
}

func sitePromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Make this site the primary",
		Long: `Make this site the primary.

Run it at the standby. The primary pauses writes, sends the rest, and becomes the standby. Nothing
that it has acknowledged is lost, except multipart uploads that are still open. The command warns
if this site lacks a storage class, key, setting or capacity that the primary has. To stop in that
case, run "ashlar site status --check" first.

If the primary is lost, add --accept-missing-writes. The primary is then not asked, even if it runs,
and the command says from when writes may be missing. If the former primary returns, it sends those
writes to this site, and becomes the standby. One exception: a standby that has not been filled yet
asks the primary, and rejects --accept-missing-writes if the primary responds.

If the standby still keeps versions that the primary has deleted (--keep-deleted), the command
counts them and changes nothing, unless --deletions says what happens to them. With --bucket,
--since or --before, "--deletions keep" keeps only those versions, and destroys the others.`,
		Example: `  ashlar site promote
  ashlar site promote --accept-missing-writes
  ashlar site promote --deletions keep --bucket photos --since 2h --accept-data-loss`,
	}
	force := cmd.Flags().Bool("accept-missing-writes", false, "promote this site without the primary; its last writes may be missing")
	timeout := cmd.Flags().Duration("timeout", 5*time.Minute, "maximum wait for the standby to catch up")
	deletions := cmd.Flags().String("deletions", "", "apply the deletions that the standby delays, or keep those versions as conflicts (apply, keep)")
	only := deletionFilterFlags(cmd)
	acceptLoss := cmd.Flags().Bool("accept-data-loss", false, "accept the loss of the deleted versions that --bucket, --since and --before do not keep")
	return onSite(cmd, false, func(ctx context.Context, c *sites.Command, _ []string) error {
		switch {
		case only.All():
		case *deletions != replication.DeletionsKeep:
			return exit.Errorf(exit.Usage, "--bucket, --since and --before need --deletions keep")
		case !*acceptLoss:
			return exit.Errorf(exit.Rejected, "this keeps only the versions that were deleted %v, and destroys the others: see `ashlar site deletions`, and add --accept-data-loss", only)
		}
		return c.Promote(ctx, *force, *deletions, *only, *timeout)
	})
}

func siteConflictsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "conflicts",
		Short: "List the changes that two sites have accepted at the same time",
		Long: `List the changes that two sites have accepted at the same time.

Of two writes to a key, the later one is current and the other is kept as a version. --choose
makes the other one current. For a conflict of the kind "deletion", --choose deletes the kept version
permanently. Any choice is rejected if it would destroy a version that the other site never had.
--dismiss changes no object.

Conflicts of two-way bucket replication are listed at the site whose write has prevailed: ask both.`,
		Example: `  ashlar site conflicts
  ashlar site conflicts --choose 3f2a9c0d41e6b758`,
	}
	choose := cmd.Flags().StringSlice("choose", nil, "put the other side of these conflicts in force")
	dismiss := cmd.Flags().StringSlice("dismiss", nil, "remove these conflicts from the list")
	deletions := cmd.Flags().Bool("dismiss-deletions", false, "dismiss all conflicts of the kind \"deletion\"; their versions stay")
	buckets := cmd.Flags().StringArray("bucket", nil, "with --dismiss-deletions, only in this bucket; can be repeated")
	return onSite(cmd, true, func(ctx context.Context, c *sites.Command, _ []string) error {
		switch {
		case *deletions && (len(*choose)+len(*dismiss) > 0 || c.JSON):
			return exit.Errorf(exit.Usage, "give --dismiss-deletions without --choose, --dismiss and --json")
		case *deletions:
			return c.DismissDeletions(ctx, *buckets)
		case len(*buckets) > 0:
			return exit.Errorf(exit.Usage, "--bucket needs --dismiss-deletions")
		case len(*choose)+len(*dismiss) == 0 && !cmd.Flags().Changed("choose") && !cmd.Flags().Changed("dismiss"):
			return c.Conflicts(ctx)
		case len(*choose)+len(*dismiss) == 0 || c.JSON:
			return exit.Errorf(exit.Usage, "--choose and --dismiss take the ids that the list shows, and print no JSON")
		}
		if err := c.Resolve(ctx, *choose, true); err != nil {
			return err
		}
		return c.Resolve(ctx, *dismiss, false)
	})
}

func siteRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove",
		Short: "Take this site out of its pair",
		Long: `Take this site out of its pair.

Run it at the primary, and then at the standby, which accepts writes from then on. Both keep
their data and users. The primary first sends what was written before the command. If that takes
more than 20 seconds, the command fails and changes nothing.

This cannot be undone: "ashlar site add" accepts only an empty standby.`,
		Example: "  ashlar site remove",
	}
	force := cmd.Flags().Bool("accept-missing-writes", false, "leave although the last writes of the primary may be missing at the standby")
	return onSite(cmd, false, func(ctx context.Context, c *sites.Command, _ []string) error { return c.Remove(ctx, *force) })
}
