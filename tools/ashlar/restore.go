package main

import (
	"bufio"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/recovery/backupfile"
	"ashlar/tools/internal/recovery/local"
)

// restoring is a run of `ashlar restore` or `ashlar container restore`.
type restoring struct {
	cmd                      *cobra.Command
	path                     string
	run                      local.Recovery
	dryRun, acceptUnreadable bool
	// previewed says that the hidden objects were named, and confirmed that the operator has agreed to hide objects.
	previewed, confirmed bool
	// wayBack says how to return to the present state once the restore has begun.
	wayBack string
}

func (r *restoring) addFlags(cmd *cobra.Command) {
	r.cmd = addYes(cmd)
	addBackupKeyFlags(cmd, &r.run)
	cmd.Flags().BoolVar(&r.run.AcceptMissingKeys, "accept-missing-keys", false, "continue although the keyring does not open the journal, so that revoked keys can return")
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "name all objects that the restore would hide or make unreadable in the running store, and change nothing")
	cmd.Flags().BoolVar(&r.acceptUnreadable, "accept-unreadable-objects", false, "restore although the data of some objects in the backup is gone, or cannot be checked")
}

func restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a metadata backup into an empty cluster with the same disks",
		Long: `Restore a metadata backup into an empty cluster with the same disks.

First run it with --dry-run, while the cluster still serves. Then start a new placement quorum with
empty directories, run this command, and start the daemons while it waits. Hosts are recognized by
name and disks by label. A quorum that already has a host is rejected with exit code 3.

Before the restored metadata serves, the command names the newer objects that it hides, and asks.
Without a terminal, it needs --yes. If objects of the backup are missing from the disks, or need
disks that do not respond, it needs --accept-unreadable-objects.

If the restore is interrupted, run it again. Previous metadata directories are kept. Access keys and
certificates that were revoked since the backup stay revoked.` + backupKeyHelp + backupURLHelp,
		Args: exactArgs(1, "a backup"),
	}
	r := restoring{wayBack: "To return to the present state, empty the placement quorum again, and run `ashlar recover`"}
	r.addFlags(cmd)
	cmd.PreRunE = func(*cobra.Command, []string) error { return r.checkCanConfirm() }
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		r.path, r.run.Target = args[0], q.Target
		if r.dryRun {
			return r.preview(ctx, q)
		}
		err := r.restore(ctx, q, func() error {
			_, err := fmt.Fprintln(cmd.ErrOrStderr(), "The quorum has the cluster map. Start the daemons: the restore continues when they have joined.")
			return err
		})
		if ashlar.Is(err, ashlar.Denied) {
			return exit.Errorf(exit.Rejected, "%w. See docs/tasks/backup.md; a container needs `ashlar container restore`", err)
		}
		return err
	})
}

// checkCanConfirm comes before the first change, because a restore that stops at its question leaves the store down.
func (r *restoring) checkCanConfirm() error {
	if r.dryRun || saidYes(r.cmd) || ui.IsTerminal(r.cmd.InOrStdin()) {
		return nil
	}
	return exit.Errorf(exit.Rejected, "nothing was changed. Confirm with --yes")
}

func (r *restoring) opener(ctx context.Context, bar *ui.Progress) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return backupfile.Open(ctx, r.path, bar) }
}

// preview compares the backup with a cluster that is running.
func (r *restoring) preview(ctx context.Context, q *connect.Quorum) error {
	if err := r.run.ReadNamedKeys(); err != nil {
		return err
	}
	m, err := q.Await(ctx, (*topology.Map).Formed)
	if err == nil {
		err = connect.CheckListening(m)
	}
	if err != nil {
		return err
	}
	bar := progress(r.cmd)
	// r.run gets no Place here: the restore will have an empty quorum, and cannot take the key from this map.
	run := &recovery.Run{Place: q.Client, Hosts: q.Hosts, Out: bar, DryRun: r.dryRun, UnlockBackup: r.run.BackupKey(ctx)}
	run.CheckJournalKey = r.run.OpensJournal
	if r.dryRun && !wantsJSON(r.cmd) {
		run.Out = r.cmd.OutOrStdout()
	}
	effect, err := run.PreviewRestore(ctx, r.opener(ctx, bar))
	bar.Clear()
	r.previewed = !effect.Uncounted
	switch {
	case err != nil:
		return err
	case r.dryRun && wantsJSON(r.cmd):
		return ui.JSON(r.cmd.OutOrStdout(), effect)
	case r.dryRun && effect == recovery.Effect{}:
		return say(r.cmd, "The restore would hide no object, and make none unreadable.\n")
	case !r.dryRun && effect.Unreadable > 0 && !r.acceptUnreadable:
		return exit.Errorf(exit.Rejected, "nothing was changed. Choose a newer backup, or add --accept-unreadable-objects; --dry-run names all objects")
	case !r.dryRun && effect.Unverified > 0 && !r.acceptUnreadable:
		return exit.Errorf(exit.Rejected, "nothing was changed. Bring back the disks that do not respond, or add --accept-unreadable-objects; --dry-run names all objects")
	}
	return nil
}

// approve decides about a restore that has begun.
func (r *restoring) approve(ctx context.Context, effect recovery.Effect) error {
	stop := func(consent string) error {
		return exit.Errorf(exit.Rejected, "%w. To continue, run it again with %s. %s", container.ErrDeclined, consent, r.wayBack)
	}
	switch {
	case effect.Unreadable > 0 && !r.acceptUnreadable:
		return stop("--accept-unreadable-objects")
	case effect.Unverified > 0 && !r.acceptUnreadable:
		return stop("all disks responding, or with --accept-unreadable-objects")
	case effect.Hidden == 0 && !effect.Uncounted, r.confirmed, saidYes(r.cmd):
		return nil
	case !ui.IsTerminal(r.cmd.InOrStdin()), confirm(ctx, bufio.NewReader(r.cmd.InOrStdin()), r.cmd.ErrOrStderr(), "Continue?", "") != nil:
		return stop("--yes")
	}
	return nil
}

func (r *restoring) restore(ctx context.Context, q *connect.Quorum, startDaemons func() error) error {
	q.Follow(ctx)
	bar := progress(r.cmd)
	run := &r.run
	run.Place, run.Hosts, run.Out, run.Previewed = q.Client, q.Hosts, bar, r.previewed
	run.StartHosts = func() error { bar.Clear(); return startDaemons() }
	if !r.previewed || !r.acceptUnreadable { // pieces may have been freed since the preview
		run.ApproveRestore = func(effect recovery.Effect) error { bar.Clear(); return r.approve(ctx, effect) }
	}
	info, err := run.Restore(ctx, r.opener(ctx, bar))
	bar.Clear()
	if err != nil {
		return err
	}
	return printBackup(r.cmd, info, nil)
}
