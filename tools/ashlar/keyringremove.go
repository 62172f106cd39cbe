package main

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/rewrap"
	"ashlar/tools/operate"
)

func keyringRemoveCommand() *cobra.Command {
	var f keyringFlags
	var kms bool
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a key from this server's keyring file, if nothing needs it",
		Long: `Remove a key from this server's keyring file, if nothing needs it.

It reads the metadata as "ashlar keyring status" does. Unless that shows the key as unused, it
is rejected with exit code 3. Backups may still need the key: keep it in your copy.`,
		Args: exactArgs(1, "the name of a key"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key := keyring.Key{Kind: keyring.KindS3, Name: args[0]}
			if kms {
				key.Kind = keyring.KindKMS
			}
			path, _, err := f.locate()
			if err != nil {
				return err
			}
			var since time.Time
			err = editKeyring(path, func(text []byte) ([]byte, error) {
				rest, err := withoutKey(text, key)
				if err != nil {
					return nil, withCode(exitUsage, err)
				}
				report, err := f.do(cmd, operate.KeyringRequest{})
				if err == nil {
					since, err = unusedSince(report, text, key)
				}
				return rest, err
			})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Removed %s from %s. Keep it in your copy while you keep backups from before %s UTC.\nNext:  do the same on the other gateways.\n",
				key, path, since.Format(time.DateTime))
			return err
		},
	}
	f.where.add(cmd)
	cmd.Flags().StringSliceVar(&f.members, "placement", nil, "addresses of placement members")
	cmd.Flags().StringVar(&f.file, "file", "", keyringFileUsage)
	cmd.Flags().BoolVar(&kms, "kms", false, "remove a key for SSE-KMS")
	return cmd
}

func withoutKey(text []byte, key keyring.Key) ([]byte, error) {
	var rest []byte
	for line := range bytes.Lines(text) {
		if f := strings.Fields(string(line)); len(f) != 3 || f[0] != key.Kind || f[1] != key.Name {
			rest = append(rest, line...)
		}
	}
	if len(rest) == len(text) {
		return nil, fmt.Errorf("there is no %s key %q: `ashlar keyring status` lists the keys, and --kms selects those for SSE-KMS", key.Kind, key.Name)
	}
	_, err := keyring.Parse(rest)
	return rest, err
}

// unusedSince makes sure that the report is about the key in the keyring's text, not one of the same name.
func unusedSince(report *operate.KeyringReport, text []byte, key keyring.Key) (time.Time, error) {
	i := slices.IndexFunc(report.Keys, func(u *rewrap.Usage) bool { return u.Kind == key.Kind && u.Name == key.Name })
	if i >= 0 && !report.Keys[i].UnusedSince.IsZero() {
		ring, err := keyring.Parse(text)
		if key.Digest = report.Keys[i].Digest; err == nil && !slices.Contains(ring.Keys(), key) {
			err = withCode(exitRefused, fmt.Errorf("%s stays, because the cluster has another key of that name: "+
				"check --file, --dir, --placement, --admin and ASHLAR_ADMIN", key))
		}
		return report.Keys[i].UnusedSince, err
	}
	why := cmp.Or(report.Rejected, report.Unsure, "`ashlar keyring status` shows what needs it, and `ashlar keyring rewrap` replaces an old key")
	return time.Time{}, withCode(exitRefused, fmt.Errorf("%s is not known to be unused, so it stays: %s", key, why))
}
