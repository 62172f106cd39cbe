package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta/backup"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/recovery/backupfile"
	"ashlar/tools/internal/recovery/local"
)

func backupCommand() *cobra.Command {
	return group("backup", "Back up the cluster's metadata", backupCreateCommand(), backupVerifyCommand())
}

const backupURLHelp = `

FILE can be in another S3 store: https://HOST/BUCKET/KEY. Set ASHLAR_BACKUP_ACCESS_KEY and
ASHLAR_BACKUP_SECRET_KEY, and ASHLAR_BACKUP_REGION unless it is us-east-1.`

const backupKeyHelp = `

An encrypted backup opens with a keyring of its time, with the key server, or with a data disk and
the present root secret or keyring. The command tries those of this server.`

func addBackupKeyFlags(cmd *cobra.Command, r *local.Recovery) {
	cmd.Flags().StringVar(&r.KeyringFile, "keyring", "", "the cluster's keyring (default: that of gateway.toml)")
	cmd.Flags().StringVar(&r.SecretFile, "secret-file", "", "file with the present root secret, which opens an encrypted backup together with a data disk (default: that of gateway.toml)")
	cmd.Flags().StringSliceVar(&r.Devices, "devices", nil, "devices of the cluster that have the key of an encrypted backup (default: those of daemon.toml)")
}

// backupLine is what the commands print with --json.
type backupLine struct {
	Backup  string    `json:"backup"`
	Cluster string    `json:"cluster"`
	Created time.Time `json:"created"`
	Shards  int       `json:"shards"`
	Rows    uint64    `json:"rows"`
	// WholeUntil is when pieces of what was deleted or overwritten since may be
	// freed, by the trash grace.
	WholeUntil *time.Time `json:"whole_until,omitempty"`
	// Locked says that no key was at hand, so that only the checksums were verified.
	Locked bool `json:"locked,omitempty"`
}

func printBackup(cmd *cobra.Command, info backup.Info, until *time.Time) error {
	line := backupLine{Backup: info.ID.String(), Created: info.Created, Shards: info.Shards, Rows: info.Rows, WholeUntil: until}
	if line.Locked = info.Map == nil; line.Locked {
		line.Cluster = info.Lock.Name
	} else {
		line.Cluster = info.Map.Name
	}
	if wantsJSON(cmd) {
		return ui.JSON(cmd.OutOrStdout(), line)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "backup %s of cluster %q: %d shards, %d rows, as of %s\n",
		line.Backup, line.Cluster, line.Shards, line.Rows, line.Created.Format(time.RFC3339))
	if err == nil && until != nil {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), `All its objects are intact until %s (trash grace). After that, the pieces of objects
deleted or overwritten since the backup may be freed.
`, until.Format(time.RFC3339))
	}
	return err
}

func backupCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create FILE",
		Short: "Write a backup of all metadata shards and the cluster map",
		Long: `Write a point-in-time backup of all metadata shards and the cluster map.

Metadata writes pause for a few milliseconds. The backup does not contain object data, which
stays on the disks. That data stays for the daemons' trash-grace, counted from the backup, unless you
run "ashlar gc empty". Later, the backup may be unable to restore objects that were deleted,
replaced or rewritten since. FILE "-" is standard output. Without --keep, FILE must not exist yet.
The backup of a store with a keyring or a key server is encrypted.

With --keep, FILE is a directory: the backup gets a new name there and is verified, and this
cluster's older backups beyond that number are removed. ashlar-backup.timer does this daily.

If the command crashes or gets SIGKILL, repeat it within 90 seconds as the same user, and the
backup continues, unless FILE is "-".` + backupURLHelp,
		Args: exactArgs(1, "the file to write; it must not exist"),
	}
	grace := cmd.Flags().Duration("trash-grace", 0, "trash-grace of the daemons, used only for the printed time (default: the shortest that they report)")
	keep := cmd.Flags().Int("keep", 0, "write into the directory FILE, and keep this many backups there")
	maxAge := cmd.Flags().Duration("warn-after", 0, "raise BACKUP_OLD if no other backup follows within this time (default: as for the previous backup, at first 50h)")
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		if cmd.Flags().Changed("keep") && (*keep < 1 || args[0] == "-") {
			return exit.Errorf(exit.Usage, "--keep needs a number from 1, and a directory")
		}
		if cmd.Flags().Changed("warn-after") && *maxAge <= 0 {
			*maxAge = health.BackupMaxAgeDefault
		}
		return nil
	}
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		info, err := createBackup(cmd, q, args[0], *keep)
		if err != nil {
			return err
		}
		if err := q.BackedUp(ctx, *maxAge); err != nil {
			cmd.PrintErrln("warning: the backup is complete, but `ashlar status` will not know of it:", err)
		}
		if !cmd.Flags().Changed("trash-grace") {
			if *grace, err = backupfile.TrashGrace(ctx, q.Map(), client.NewMeta(q.Map, q.Hosts.Shards)); err != nil {
				cmd.PrintErrln("warning: the backup is complete, but it is not known how long deleted objects stay intact:", err)
				return printBackup(cmd, info, nil)
			}
		}
		return printBackup(cmd, info, new(info.Created.Add(*grace)))
	})
}

func createBackup(cmd *cobra.Command, q *connect.Quorum, path string, keep int) (info backup.Info, err error) {
	var remote backupfile.Remote
	if backupfile.IsURL(path) {
		if remote, err = backupfile.ParseURL(path, keep > 0); err != nil {
			return info, exit.With(exit.Usage, err)
		}
	}
	m, err := q.Await(cmd.Context(), (*topology.Map).Formed)
	if err == nil {
		err = connect.CheckListening(m)
	}
	if err == nil {
		err = backupfile.CheckComplete(cmd.Context(), q, client.NewMeta(q.Map, q.Hosts.Shards))
	}
	if err == nil && backupfile.IsURL(path) {
		err = remote.CheckOutside(cmd.Context(), m.Cluster.String())
	}
	if err != nil {
		return info, err
	}
	bar := progress(cmd)
	defer bar.Clear()
	cluster := backup.Cluster{Maps: q.Map, Dial: q.Hosts.Shards}
	write := func(w io.Writer) (err error) {
		info, err = backup.Create(cmd.Context(), cluster, backupfile.Counted(w, bar))
		return err
	}
	report := func(written backup.Info, kept int64, err error) error {
		if info = written; kept > 0 {
			fmt.Fprintf(bar, "continued the interrupted backup of %s after %s\n", info.Created.Format(time.RFC3339), ashlar.FormatSize(kept))
		}
		return err
	}
	resume := func(f *os.File, w io.Writer) error {
		return report(backup.Resume(cmd.Context(), cluster, f, backupfile.Counted(w, bar)))
	}
	upload := func(u *backupfile.Upload) error { return report(backup.ResumeUpload(cmd.Context(), cluster, u)) }
	verify := func(r io.Reader) error {
		_, err := backup.Read(r, backup.Visitor{Unlock: backup.WithKey(info.Map.NamesKey())})
		return err
	}
	switch isURL := backupfile.IsURL(path); {
	case keep == 0 && isURL:
		err = remote.Create(cmd.Context(), bar, upload)
	case path == "-":
		err = streamBackup(cmd, write)
	case keep == 0:
		err = backupfile.Create(path, resume)
	case isURL:
		path, err = remote.Rotate(cmd.Context(), m.Cluster.String(), keep, bar, upload, verify)
	default:
		path, err = backupfile.Rotate(path, m.Cluster.String(), keep, resume, func(f *os.File) error { return verify(backupfile.Shown(f, bar)) })
	}
	if keep > 0 && path != "" {
		fmt.Fprintln(bar, "wrote", path)
	}
	return info, err
}

// streamBackup writes to standard output, and diverts what the command prints afterwards to standard error.
func streamBackup(cmd *cobra.Command, write func(io.Writer) error) error {
	out := cmd.OutOrStdout()
	cmd.SetOut(cmd.ErrOrStderr())
	return write(out)
}

func backupVerifyCommand() *cobra.Command {
	var keys local.Recovery
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: `Read a backup and verify every checksum; FILE "-" is standard input`,
		Long: `Read a backup and verify every checksum. FILE "-" is standard input.` + backupKeyHelp + ` Without a key, it
verifies only the checksums, and says so. That is an error if you have named a key.` + backupURLHelp,
		Args: exactArgs(1, "a backup"),
		RunE: func(cmd *cobra.Command, args []string) error {
			in, bar := cmd.InOrStdin(), progress(cmd)
			if args[0] != "-" {
				f, err := backupfile.Open(cmd.Context(), args[0], bar)
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			keys.Target = targetOf(cmd)
			info, err := backup.Verify(in, keys.BackupKey(cmd.Context()))
			bar.Clear()
			if errors.Is(err, backup.ErrLocked) && !keys.NamesAKey() {
				cmd.PrintErrln("warning: only the checksums were verified, because", err)
			} else if err != nil {
				return err
			}
			return printBackup(cmd, info, nil)
		},
	}
	addDirFlag(cmd)
	addBackupKeyFlags(cmd, &keys)
	return addJSON(cmd)
}
