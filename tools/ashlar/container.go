package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/placement/health"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/recovery/local"
)

func containerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "container",
		Short: "Run a store, or one host of a cluster, in the container image",
		Long: `Run a store, or one host of a cluster, in the container image. This is its default command.

The first start creates the store on the devices in /dev/ashlar or, without any, in a file on
the volume at /data. The environment configures it:

  ASHLAR_ACCESS_KEY, ASHLAR_SECRET_KEY   the root key (required)
  ASHLAR_BUCKETS                         buckets to create, separated by commas
  ASHLAR_PROVISION_FILE                  a file for "ashlar provision", applied at every start
  ASHLAR_CAPACITY                        upper limit of the objects' file (default: the volume's size)
  ASHLAR_CODE                            erasure code of a new store (default: depends on its disks)
  ASHLAR_GATEWAY_CONFIG                  further lines of gateway.toml
  ASHLAR_DAEMON_CONFIG                   further lines of daemon.toml
  ASHLAR_KEYRING_FILE                    the encryption keys (default: created at the first start)
  ASHLAR_PREVIOUS_KEY                    for one start after a change of the key that seals the volume
  ASHLAR_ACCEPT_ERASURE                  devices whose unknown content the first start may overwrite
  ASHLAR_ACCEPT_NO_FLUSH                 true accepts a volume that does not flush
  ASHLAR_PROBE_LISTEN                    address of /live and /ready
  ASHLAR_METRICS                         true serves /metrics on the ports 7103, 7203 and 9100
  ASHLAR_ALERT_MAIL_TO and others        one for each flag of "ashlar alert set"
  ASHLAR_LOG_LEVEL                       debug, info, warn (default) or error

Three or more containers form a cluster with:

  ASHLAR_PEERS                           the DNS names of all, in the same order everywhere
  ASHLAR_CLUSTER_SECRET                  the source of their certificates and default keyring
  ASHLAR_NAME                            which of them this is (default: the hostname)
  ASHLAR_ZONE, ASHLAR_RACK               its zone, and the machine on which it runs

The root key, the cluster secret, the previous key, the zone and the alert settings can come from
files: append _FILE to the variable's name. Any other variable ASHLAR_* stops the start.

The root key is never stored. With ASHLAR_KEYRING_FILE or ASHLAR_CLUSTER_SECRET, which a single
container accepts too, a copy of the volume yields no objects without that key.

The image also accepts the command and the variables of MinIO: see docs/tasks/replace-minio.md.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if isProcess(cmd) && !container.IsChild() {
				return container.RunChild(cmd.Context(), os.Args, os.Environ(), "")
			}
			limitContainerHeap()
			return exit.ByKind(thisContainer(cmd).Serve(cmd.Context()))
		},
	}
	cmd.AddCommand(containerHealthCommand(), containerOkToStopCommand(), containerRecoverCommand(), containerRestoreCommand())
	return cmd
}

func thisContainer(cmd *cobra.Command) *container.Container {
	return &container.Container{Environ: os.Environ(), Out: cmd.OutOrStdout(), Command: func(ctx context.Context, args ...string) error {
		inner := root()
		inner.SetArgs(args)
		inner.SetOut(io.Discard)
		inner.SetErr(io.Discard) // the services log to the process's own
		return inner.ExecuteContext(ctx)
	}}
}

// checkContainer is the part of `ashlar config check` for the variables of a container, and MinIO's command.
func checkContainer(cmd *cobra.Command, minioArgs []string) (container.Findings, error) {
	if !container.Inside() && len(minioArgs) == 0 {
		return container.Findings{}, nil
	}
	c := thisContainer(cmd)
	if len(minioArgs) > 0 {
		c.MinIOArgs = minioArgs
	} else if inImageForMinIO() {
		c.MinIOArgs = []string{"server"}
	}
	found, err := c.Check()
	if found.OfVersion6 && len(minioArgs) == 0 && inImageForMinIO() {
		found.Warnings = append(found.Warnings, "MinIO's flags were not checked: append -- and the container's command")
	}
	for _, warning := range found.Warnings {
		fmt.Fprintln(cmd.OutOrStdout(), "the container's variables: warning:", warning)
	}
	return found, err
}

// healthTimeout is below that of the image's health check.
const healthTimeout = 8 * time.Second

func containerHealthCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "health",
		Short: "Check that the container serves its objects",
		Long: `Check that the container serves its objects.

The exit code is 0 when the buckets are created, the gateway is ready, and the health status is
neither UNAVAILABLE nor UNKNOWN. Otherwise it is 1. A store with a failed disk passes while it
can serve, so monitor it with "ashlar status --strict". If ASHLAR_PROVISION_FILE was not applied,
a second line says why, and the check still passes.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if isClientContainer() {
				return say(cmd, "This container has no store, and only runs mc.\n")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), healthTimeout)
			defer cancel()
			status, err := containerHealth(ctx)
			if err != nil && lacksStoreInImageForMinIO() {
				err = fmt.Errorf("%w. If this container only runs mc, disable its health check or replace it with `mc ready ALIAS`", err)
			}
			if err != nil {
				return exit.With(exit.Failed, err) // Docker reserves the other exit codes
			}
			if problem := container.ProvisionProblem(); problem != "" {
				return say(cmd, "%s\n%s\n", status, problem)
			}
			return say(cmd, "%s\n", status)
		},
	}
}

func containerHealth(ctx context.Context) (health.Verdict, error) {
	if !container.Started() {
		return "", errors.New("the store has not started: see the container's log")
	}
	gateway, err := connect.FindGateway("", connect.GatewayFile)
	if err != nil {
		return "", err
	}
	if err := container.GatewayReady(ctx, gateway.URLs[0]); err != nil {
		return "", err
	}
	st, err := connect.Target{}.Status(ctx)
	if err == nil && (st.Verdict == health.Unavailable || st.Verdict == health.Unknown) {
		err = fmt.Errorf("%s: see `ashlar status`", st.Verdict)
	}
	return st.Verdict, err
}

func containerOkToStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ok-to-stop",
		Short: "Check that the cluster can spare this container",
		Long: `Check that the cluster can spare this container, as "ashlar host ok-to-stop" does.

The exit code is 0 if it can or if the container is not part of a cluster, and 3 otherwise.
With --timeout, the command waits for its turn, as a preStop hook needs. After it has returned 0,
the other containers get no turn for a minute, or until this one has stopped. Without
--timeout, it reserves no turn, so two containers can both get 0.

So that an entire cluster can stop, the wait also ends with 0 after ten seconds in which there is
no placement quorum, or in which all other containers are waiting or stopping too.`,
		Args: cobra.NoArgs,
	}
	wait := cmd.Flags().Duration("timeout", 0, "maximum wait until the cluster can spare it")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return exit.ByKind(container.AwaitSpare(cmd.Context(), *wait, cmd.OutOrStdout()))
	}
	return cmd
}

func containerRecoverCommand() *cobra.Command {
	var r local.Recovery
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover containers after lost volumes, or under other DNS names",
		Long: `Recover containers after lost volumes, or under other DNS names. In a container, "ashlar recover"
does the same.

In a cluster, start all containers as usual, and run this inside one of them. If two of the first
three have lost their volumes, or the volumes come from another namespace, the placement quorum
continues from the newest member that is left. Then the command recovers the metadata and the
objects, if they need that. If two containers have lost their disks too, the last writes may be
lost, and the command needs --accept-data-loss. It changes nothing in a store that works.

For a single container, run this in place of the default command, with an empty volume, the
store's devices and its usual variables. Then start the container as usual.

If it is interrupted, run it again.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return leadRecovery(cmd, &r, true) },
	}
	cmd.Flags().StringVar(&r.KeyringFile, "keyring", "", "`file` with the store's encryption keys (default: those on the volume or the disks)")
	cmd.Flags().BoolVar(&r.AcceptDataLoss, "accept-data-loss", false, "continue despite the losses that the findings list")
	cmd.Flags().BoolVar(&r.AcceptMissingKeys, "accept-missing-keys", false, "continue although the keyring does not open everything")
	return cmd
}

func containerRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore [FILE]",
		Short: "Restore a backup of the containers' metadata",
		Long: `Restore a backup of the containers' metadata, as "ashlar restore" does on servers.

Run this inside a running container; in a cluster, all must run. The command asks, and stops S3 in
all containers until it is done. If all metadata shards serve, it first backs up the present state,
so that you can undo the restore. Otherwise its question warns that there will be no such backup,
and it continues without --accept-data-loss. Before it asks, it names the newer objects that it will
hide. If objects of the backup are missing from the disks, or cannot be checked, it needs
--accept-unreadable-objects. Without a terminal, it needs --yes. Without FILE, it names the backups
on this container's volume. FILE "-" is standard input.

A single container that does not start can run this in place of its default command. It then does
not back up the present state. If a restore is interrupted, run it again.` + backupURLHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 { // the image has no ls
				return exit.Errorf(exit.Usage, "name a backup. This container has:\n  %s", cmp.Or(strings.Join(container.Backups(), "\n  "), "none"))
			}
			return exactArgs(1, "a backup")(cmd, args)
		},
	}
	var r restoring
	r.addFlags(cmd)
	withoutUndo := cmd.Flags().Bool("accept-data-loss", false, "accept the loss of the present state, and do not back it up first")
	moved := cmd.Flags().Bool("accept-moved-data", false, "restore a backup from before a change of hosts or disks, although objects may be unreadable")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r.path = args[0]
		if r.path == "-" {
			copied, err := copyInput(cmd.InOrStdin())
			if err != nil {
				return err
			}
			defer copied.Close()
			r.path = fmt.Sprint("/proc/self/fd/", copied.Fd())
		}
		steps := container.RestoreSteps{WithoutUndo: *withoutUndo, AcceptMovedData: *moved,
			AcceptUnreadable: r.acceptUnreadable || *moved, CheckCanConfirm: r.checkCanConfirm, Unlock: r.run.BackupKey(cmd.Context())}
		connected := func(ctx context.Context, do func(*connect.Quorum) error) error {
			q, err := connect.Target{}.Dial(ctx)
			if err != nil {
				return err
			}
			defer q.Close()
			return do(q)
		}
		steps.Preview = func(ctx context.Context) error {
			return connected(ctx, func(q *connect.Quorum) error { return r.preview(ctx, q) })
		}
		if r.dryRun {
			return exit.ByKind(steps.Preview(cmd.Context()))
		}
		steps.Restore = func(ctx context.Context, startDaemons func() error) error {
			r.acceptUnreadable = steps.AcceptUnreadable // only the restored map shows what --accept-moved-data accepts
			return connected(ctx, func(q *connect.Quorum) error { return r.restore(ctx, q, startDaemons) })
		}
		steps.Confirm = func(question string) error {
			r.confirmed = true // or the restore ends
			if err := say(cmd, "%s\n", question); err != nil || saidYes(cmd) {
				return err
			}
			if err := r.checkCanConfirm(); err != nil {
				return err
			}
			return confirm(cmd.Context(), bufio.NewReader(cmd.InOrStdin()), cmd.OutOrStdout(), "Continue?", "nothing was changed")
		}
		next := "ashlar status"
		running, err := thisContainer(cmd).Running()
		if running != nil {
			r.wayBack = "Or restore another backup"
			steps.BackedUp = func(path string) { r.wayBack = "To return to the present state, restore " + path }
			err = running.Restore(cmd.Context(), r.path, steps)
		} else if err == nil {
			next, r.wayBack = "start the container as usual", "To return to the present state, run `ashlar recover` in its place"
			err = thisContainer(cmd).Restore(cmd.Context(), r.path, steps)
		}
		if err != nil {
			return exit.ByKind(err)
		}
		return say(cmd, "The backup is restored.\nNext:  %s\n", next)
	}
	return cmd
}

// copyInput returns a temporary file without a name, because a restore reads its backup several times.
func copyInput(in io.Reader) (*os.File, error) {
	f, err := os.CreateTemp("", "ashlar-restore-")
	if err != nil {
		return nil, err
	}
	var size int64
	if err = os.Remove(f.Name()); err == nil {
		size, err = io.Copy(f, in)
	}
	if err == nil && size == 0 {
		err = exit.Errorf(exit.Usage, "standard input is empty: kubectl exec and docker exec need -i")
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
