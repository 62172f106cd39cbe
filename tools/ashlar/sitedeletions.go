package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/s3gw/replication"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/gateway/sites"
)

// deletionFilterFlags adds the flags that select deletions.
func deletionFilterFlags(cmd *cobra.Command) *replication.DeletionFilter {
	filter, f := &replication.DeletionFilter{}, cmd.Flags()
	f.StringArrayVar(&filter.Buckets, "bucket", nil, "only the deletions in this bucket; can be repeated")
	f.Var(exactMomentFlag{momentFlag{&filter.Since}}, "since", "only the deletions since this time or age, such as 2h or \"yesterday 14:00\"")
	f.Var(exactMomentFlag{momentFlag{&filter.Before}}, "before", "only the deletions before this time")
	return filter
}

func siteDeletionsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "deletions",
		Short: "Show the deleted versions that the standby keeps, or release them",
		Long: `Show the deleted versions that the standby keeps, or release them.

The standby keeps what the primary has deleted permanently or overwritten, for --keep-deleted
from when it learns of that. Either site shows these versions. Read them at the standby, by the
ids that --list prints.

--apply and --keep-deleted work only at the standby, and are recorded in its audit log. --apply
destroys the versions now, except those under a compliance retention. With --unreadable it
destroys only those that it cannot read, and is rejected while an offline disk may return. At a former
primary that is returning, --unreadable without --bucket, --since or --before also abandons the
versions that it cannot read and has not sent to the new primary.`,
		Example: `  ashlar site deletions --bucket photos --list
  ashlar site deletions --apply --bucket backups --before 2d --accept-data-loss
  ashlar site deletions --keep-deleted 1d --accept-data-loss`,
	}
	filter, f := deletionFilterFlags(cmd), cmd.Flags()
	list := f.Bool("list", false, "print each version")
	apply := f.Bool("apply", false, "destroy the versions now")
	unreadable := f.Bool("unreadable", false, "with --apply, only versions whose content cannot be read")
	delay := f.Duration("keep-deleted", 0, "set the standby's delay, also for the versions that it keeps already")
	acceptLoss := f.Bool("accept-data-loss", false, "continue although the standby may have the only copy")
	return onSite(cmd, true, func(ctx context.Context, c *sites.Command, _ []string) error {
		switch setsDelay := f.Changed("keep-deleted"); {
		case setsDelay && (*apply || !filter.All()):
			return exit.Errorf(exit.Usage, "--keep-deleted applies to all deletions: give it without --apply, --bucket, --since and --before")
		case (setsDelay || *apply) && (*list || c.JSON):
			return exit.Errorf(exit.Usage, "--list and --json only show versions: give them without --apply and --keep-deleted")
		case *unreadable && !*apply:
			return exit.Errorf(exit.Usage, "--unreadable needs --apply")
		case setsDelay:
			return c.SetDelay(ctx, *delay, *acceptLoss)
		case !*apply:
			return c.Deletions(ctx, *filter, *list)
		case !*acceptLoss:
			return exit.Errorf(exit.Rejected, "the standby may have the last copy of these versions: review them without --apply, and add --accept-data-loss")
		}
		return c.ApplyDeletions(ctx, *filter, *unreadable)
	})
}
