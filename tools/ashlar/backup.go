package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/client"
	"ashlar/daemon/meta/backup"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func backupCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "backup", Short: "Back up the cluster's metadata"}
	cmd.AddCommand(backupCreateCommand(), backupVerifyCommand())
	return cmd
}

// backupLine is what the commands print with --json.
type backupLine struct {
	Backup  string    `json:"backup"`
	Cluster string    `json:"cluster"`
	Created time.Time `json:"created"`
	Shards  int       `json:"shards"`
	Rows    uint64    `json:"rows"`
	// WholeUntil is when pieces of what was deleted or overwritten since may be
	// freed, by the trash grace that was given.
	WholeUntil *time.Time `json:"whole_until,omitempty"`
}

func printBackup(cmd *cobra.Command, info backup.Info, until *time.Time, asJSON bool) error {
	line := backupLine{info.ID.String(), info.Map.Name, info.Created, info.Shards, info.Rows, until}
	if asJSON {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(line)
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
	var (
		quorum quorumFlags
		grace  time.Duration
		maxAge time.Duration
		keep   int
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "create FILE",
		Short: "Write a backup of all metadata shards and the cluster map",
		Long: `Write a point-in-time backup of all metadata shards and the cluster map.

Metadata writes pause for a few milliseconds. The backup does not contain object data, which
stays on the disks. Set --trash-grace to the daemons' value: it determines until when every
object in the backup is guaranteed intact. FILE "-" is standard output.

With --keep, FILE is a directory: the backup gets a new name there and is verified, and this
cluster's older backups beyond that number are removed. ashlar-backup.timer does this daily.`,
		Args: exactArgs(1, "the file to write; it must not exist"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("keep") && (keep < 1 || args[0] == "-") {
				return withCode(exitUsage, errors.New("--keep needs a number from 1, and a directory"))
			}
			place, hosts, err := quorum.connect(cmd)
			if err != nil {
				return err
			}
			defer place.Close()
			defer hosts.Close()
			m, err := awaitMap(cmd.Context(), place, quorum.members, (*topology.Map).Formed)
			if err != nil {
				return err
			}
			if err := checkListening(m); err != nil {
				return err
			}
			var info backup.Info
			write := func(w io.Writer) (err error) {
				info, err = backup.Create(cmd.Context(), backup.Cluster{Maps: place.Map, Dial: hosts.Shards}, w)
				return err
			}
			if keep == 0 {
				err = writeBackup(cmd, args[0], write)
			} else {
				var path string
				path, err = keepBackup(args[0], m.Cluster.String(), keep, write, func(r io.Reader) error {
					_, err := backup.Read(r, backup.Visitor{})
					return err
				})
				if path != "" {
					cmd.PrintErrln("wrote", path)
				}
			}
			if err != nil {
				return err
			}
			if err := place.BackedUp(cmd.Context(), maxAge); err != nil {
				cmd.PrintErrln("warning: the backup is complete, but `ashlar status` will not know of it:", err)
			}
			until := info.Created.Add(grace)
			return printBackup(cmd, info, &until, asJSON)
		},
	}
	quorum.add(cmd)
	cmd.Flags().DurationVar(&grace, "trash-grace", daemon.TrashGraceDefault, "trash-grace of the daemons")
	cmd.Flags().IntVar(&keep, "keep", 0, "write into the directory FILE, and keep this many backups there")
	cmd.Flags().DurationVar(&maxAge, "warn-after", health.BackupMaxAgeDefault, "raise BACKUP_OLD if no other backup follows within this time")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

// writeBackup writes to a new file, which it removes on failure. For "-" it writes to standard
// output, and diverts what the command prints afterwards to standard error.
func writeBackup(cmd *cobra.Command, path string, write func(io.Writer) error) error {
	if path == "-" {
		out := cmd.OutOrStdout()
		cmd.SetOut(cmd.ErrOrStderr())
		return write(out)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// checkListening refuses a cluster in one process: its hosts call one another
// directly and open no listener.
func checkListening(m *topology.Map) error {
	for i := range m.Hosts {
		if strings.HasSuffix(m.Hosts[i].RPC, ":0") {
			return fmt.Errorf("host %s has no listener, as all hosts of a cluster in one process: run it with `ashlar dev --processes`", m.Hosts[i].Name)
		}
	}
	return nil
}

func backupVerifyCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: `Read a backup and verify every checksum; FILE "-" is standard input`,
		Args:  exactArgs(1, "a backup"),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := cmd.InOrStdin()
			if args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			info, err := backup.Read(in, backup.Visitor{})
			if err != nil {
				return err
			}
			return printBackup(cmd, info, nil, asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

func restoreCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a metadata backup into an empty cluster with the same disks",
		Long: `Restore a metadata backup into an empty cluster with the same disks.

Start a new placement quorum with empty directories, run this command, and start the daemons
while it waits. Hosts are recognized by name and disks by label. A quorum that already has a
host is rejected with exit code 3. If the restore is interrupted, run it again. Previous
metadata directories are kept.`,
		Args: exactArgs(1, "a backup"),
		RunE: func(cmd *cobra.Command, args []string) error {
			place, hosts, err := quorum.connect(cmd)
			if err != nil {
				return err
			}
			defer place.Close()
			defer hosts.Close()
			info, err := backup.Restore(cmd.Context(), place, hosts.Shards, func() (io.ReadCloser, error) { return os.Open(args[0]) },
				func() error {
					_, err := fmt.Fprintln(cmd.ErrOrStderr(), "The quorum has the cluster map. Start the daemons: the restore continues when they have joined.")
					return err
				})
			if ashlar.Is(err, ashlar.Denied) {
				return withCode(exitRefused, fmt.Errorf("%w. See backup.md; a container needs `ashlar container restore`", err))
			}
			if err != nil {
				return err
			}
			return printBackup(cmd, info, nil, asJSON)
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

// connect follows the quorum until the command ends, and reaches the hosts.
func (q *quorumFlags) connect(cmd *cobra.Command) (*placement.Client, *client.Hosts, error) {
	place, err := q.client(cmd.Context())
	if err != nil {
		return nil, nil, err
	}
	go place.Run(cmd.Context()) // ends with the command, or when the client closes
	return place, client.NewHosts(place.Map).Secure(q.identity), nil
}
