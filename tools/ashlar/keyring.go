package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/encryption/keyfile"
	"ashlar/tools/operate"
)

func keyringCommand() *cobra.Command {
	return group("keyring", "Rotate the encryption keys", keyringAddCommand(), keyringExportCommand(), keyringRewrapCommand(), keyringRemoveCommand(), keyringForgetCommand(), keyringRecoverCommand(), keyringQuestion(&cobra.Command{
		Use:   "status",
		Short: "Show what needs each key, and which keys may be removed",
		Long: `Show what needs each key, and which keys may be removed.

It reads the metadata of every object version, multipart upload and access key.

A key that nothing needs is "unused". It is "waiting" instead for up to 35 seconds after a write has
named it, and while the report says "Remove no key yet". A later write makes it "needed" again, but
a write in progress gets 503 if its SSE-KMS key becomes "unused". A key that was replaced and then
reported as "unused" does not become current again, whatever the keyring file says.
While partitions split or move, their versions can be counted more than once.`,
	}, func(cmd *cobra.Command) error { return reportKeyring(cmd, operate.KeyringRequest{}) }))
}

func keyringQuestion(cmd *cobra.Command, run func(*cobra.Command) error) *cobra.Command {
	addTargetFlags(addJSON(cmd))
	cmd.Args, cmd.RunE = cobra.NoArgs, func(cmd *cobra.Command, _ []string) error { return run(cmd) }
	return cmd
}

const keyringFileUsage = "the keyring `file`; by default that of the dev cluster, or keyring-file of " + connect.GatewayFile

// locateKeyring returns the keyring's path, and the configuration of this server's gateway if it has one.
func locateKeyring(cmd *cobra.Command) (_ string, cfg s3gw.Config, _ error) {
	file, target := flagValue(cmd, "keyring"), targetOf(cmd)
	if target.Dir != "" && len(target.Members) == 0 {
		return cmp.Or(file, filepath.Join(target.Dir, "etc", "keyring")), cfg, nil
	}
	if _, err := os.Stat(connect.GatewayFile); !errors.Is(err, fs.ErrNotExist) {
		if cfg, err = loadConfig[s3gw.Config](connect.GatewayFile); err != nil {
			return "", cfg, err
		}
	}
	path := cmp.Or(file, cfg.KeyringFile)
	if path == "" || strings.HasPrefix(path, "credential:") {
		return "", cfg, exit.Errorf(exit.Usage, "this server has no readable keyring-file: pass --keyring")
	}
	return path, cfg, nil
}

// askKeyring has no time limit, except in a dev cluster, whose own process does the work.
func askKeyring(cmd *cobra.Command, req operate.KeyringRequest) (*operate.KeyringReport, error) {
	ctx, target := cmd.Context(), targetOf(cmd)
	if target.IsDev() {
		report := &operate.KeyringReport{}
		b, err := json.Marshal(req)
		if err == nil {
			_, err = target.Ask(ctx, report, operate.Keyring, string(b))
		}
		return report, err
	}
	c, end, err := target.Operate(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	c.Progress = progress(cmd)
	defer c.Progress.Clear()
	return c.Keyring(ctx, req, func(format string, args ...any) { fmt.Fprintf(c.Progress, format+"\n", args...) })
}

func reportKeyring(cmd *cobra.Command, req operate.KeyringRequest) error {
	report, err := askKeyring(cmd, req)
	switch {
	case err != nil:
		return err
	case report.Rejected != "":
		return exit.With(exit.Rejected, errors.New(report.Rejected))
	}
	if err = render(cmd, report); err == nil && report.Failed > 0 {
		err = fmt.Errorf("this keyring cannot open %d sealed keys; the first: %s", report.Failed, report.FirstFailure)
	}
	return err
}

func keyringRewrapCommand() *cobra.Command {
	var moves []string
	req := operate.KeyringRequest{KMS: map[string]string{}}
	cmd := keyringQuestion(&cobra.Command{
		Use:   "rewrap",
		Short: "Seal everything that needs an old key with the current one",
		Long: `Seal everything that needs an old key with the current one.

Only the sealed keys in the metadata change. Object data, version ids, ETags, times and locks
stay, and no event is sent. Clients continue to work. If it is interrupted, run it again.
While a gateway lacks the current key, the command is rejected with exit code 3.
Objects that name an SSE-KMS key of the keyring keep that key, unless you pass --move-kms.

Other keyring commands may run at the same time. If one of them removes or abandons a key that
the rewrap seals with, the rewrap stops with exit code 3.`,
	}, func(cmd *cobra.Command) error {
		for _, move := range moves {
			old, name, _ := strings.Cut(move, "=")
			if old == "" || name == "" || req.KMS[old] != "" {
				return exit.Errorf(exit.Usage, "--move-kms %s: want OLD=NEW, once for each key", move)
			}
			req.KMS[old] = name
		}
		path, gateway, err := locateKeyring(cmd)
		if err != nil {
			return err
		}
		if req.Keyring, err = textfile.Read(path); err == nil && len(req.Keyring) == 0 {
			err = fmt.Errorf("%s is empty", path)
		}
		req.Vault = gateway.Vault
		if err != nil {
			return err
		}
		return reportKeyring(cmd, req)
	})
	cmd.Flags().String("keyring", "", keyringFileUsage)
	cmd.Flags().StringSliceVar(&moves, "move-kms", nil, "also move the objects of an SSE-KMS key to another, as OLD=NEW")
	cmd.Flags().BoolVar(&req.Force, "accept-unconfirmed-keyring", false, "trust that gateways of older versions have this keyring; if not, their reads fail")
	return cmd
}

func keyringForgetCommand() *cobra.Command {
	var req operate.KeyringRequest
	cmd := keyringQuestion(&cobra.Command{
		Use:   "forget",
		Short: "Give up a gateway that is gone, a lost key, or the present root secret",
		Long: `Give up a gateway that is gone, a lost key, or the present root secret.

A gateway that lacks a key of the cluster is not ready and rejects writes. If the key is lost
permanently, --accept-lost-key lets the gateways serve without it. The objects and access keys that
it has sealed stay unreadable; "ashlar keyring status" counts them. Nothing is deleted, so they can
be read again if the key is found. Give no new key its name.

A root secret that was replaced does not seal the data disks again by itself. To return to it, as
after a typo, give it to all gateways, and pass --accept-earlier-secret.`,
	}, func(cmd *cobra.Command) error {
		if named := len(req.ForgetGateways)+len(req.ForgetKeys) > 0; named == req.AcceptEarlierSecret {
			return exit.Errorf(exit.Usage, "pass --gateway or --accept-lost-key, or only --accept-earlier-secret")
		}
		_, err := askKeyring(cmd, req)
		if err == nil && req.AcceptEarlierSecret {
			_, err = fmt.Fprintln(cmd.ErrOrStderr(), "The earlier secret opens the data disks now, and the later one does not.")
		}
		if err != nil || len(req.ForgetKeys) == 0 {
			return err
		}
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "Abandoned %s. Gateways serve without it, and cannot read the objects and access keys that it has sealed.\n"+
			"Next:  `ashlar keyring status` counts those.\n", strings.Join(req.ForgetKeys, ", "))
		return err
	})
	cmd.Flags().StringSliceVar(&req.ForgetGateways, "gateway", nil, "a gateway that will not return, or will have the current keyring when it does")
	cmd.Flags().StringSliceVar(&req.ForgetKeys, "accept-lost-key", nil, "a key that gateways may drop although data needs it; that data becomes unreadable")
	cmd.Flags().BoolVar(&req.AcceptEarlierSecret, "accept-earlier-secret", false, "seal the data disks with the gateways' secret although it was replaced; whoever knows it can open them")
	return cmd
}

func keyringAddCommand() *cobra.Command {
	var kms bool
	cmd := &cobra.Command{
		Use:   "add [NAME]",
		Short: "Append a new key to the keyring file; NAME defaults to the date and time",
		Long: `Append a new key to the keyring file. NAME defaults to the date and time.

If the file does not exist, the command creates it. Do that once per cluster, and copy the file
to the other gateways.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, _, err := locateKeyring(cmd)
			if err != nil {
				return err
			}
			kind, name := keyring.KindS3, append(args, time.Now().UTC().Format("20060102-150405"))[0]
			if kms {
				kind = keyring.KindKMS
			}
			add := func(text []byte) ([]byte, error) { return keyring.Append(text, kind, name) }
			if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
				text, err := add(nil)
				if err == nil && !kms {
					text, err = keyring.WithHTTPSSecret(text)
				}
				if err == nil {
					err = keyfile.Create(path, text)
				}
				if err != nil {
					return err
				}
				return say(cmd, "Created the keyring %s with %s %s. It does not open objects that another keyring has encrypted.\n"+
					"Next:  copy it to every gateway, with the same group and mode, and to a safe place outside the cluster.\n", path, kind, name)
			}
			if err := keyfile.Edit(path, add); err != nil {
				return err
			}
			return say(cmd, "Added %s %s to %s.\nNext:  append its line to the keyring of every other gateway. They use it once all of them and the data disks have it.\n", kind, name, path)
		},
	}
	addDirFlag(cmd)
	cmd.Flags().String("keyring", "", keyringFileUsage)
	cmd.Flags().BoolVar(&kms, "kms", false, "add a key for SSE-KMS")
	return cmd
}

func keyringExportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print the keyring with its secret keys, also if a container has sealed the file",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			path, _, err := locateKeyring(cmd)
			if err != nil {
				return err
			}
			text, err := textfile.Read(path)
			if err == nil {
				_, err = cmd.OutOrStdout().Write(text)
			}
			return err
		},
	}
	addDirFlag(cmd)
	cmd.Flags().String("keyring", "", keyringFileUsage)
	return cmd
}

func keyringRemoveCommand() *cobra.Command {
	var kms bool
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a key from this server's keyring file, if nothing needs it",
		Long: `Remove a key from this server's keyring file, if nothing needs it.

It reads the metadata as "ashlar keyring status" does. Unless that shows the key as unused, the
command is rejected with exit code 3. Backups may still need the key: keep a copy of it.
The file's only sse-s3 key stays even then, because it seals the settings of alerts.`,
		Args: exactArgs(1, "the name of a key"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key := keyring.Key{Kind: keyring.KindS3, Name: args[0]}
			if kms {
				key.Kind = keyring.KindKMS
			}
			path, gateway, err := locateKeyring(cmd)
			if err != nil {
				return err
			}
			since, err := keyfile.Remove(path, key, gateway.TLSOwnCA, func() (*operate.KeyringReport, error) { return askKeyring(cmd, operate.KeyringRequest{}) })
			if err != nil {
				return err
			}
			return say(cmd, "Removed %s from %s. Keep a copy of it while you keep backups from before %s UTC.\nNext:  do the same on the other gateways.\n",
				key, path, since.Format(time.DateTime))
		},
	}
	addTargetFlags(cmd)
	cmd.Flags().String("keyring", "", keyringFileUsage)
	cmd.Flags().BoolVar(&kms, "kms", false, "remove a key for SSE-KMS")
	return cmd
}
