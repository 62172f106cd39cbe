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
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/s3gw/transit"
	"ashlar/tools/operate"
)

func keyringCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "keyring", Short: "Rotate the encryption keys"}
	cmd.AddCommand(keyringAddCommand(), keyringRewrapCommand(), keyringRemoveCommand(), keyringForgetCommand())
	var f keyringFlags
	cmd.AddCommand(f.command(&cobra.Command{
		Use:   "status",
		Short: "Show what needs each key, and which keys may be removed",
		Long: `Show what needs each key, and which keys may be removed.

It reads the metadata of every object version, multipart upload and access key.`,
	}, func(cmd *cobra.Command) error { return f.report(cmd, operate.KeyringRequest{}) }))
	return cmd
}

type keyringFlags struct {
	askFlags
	file string
}

func (f *keyringFlags) command(cmd *cobra.Command, run func(*cobra.Command) error) *cobra.Command {
	f.askFlags.command(cmd, operate.Keyring, nil, nil)
	cmd.Args, cmd.RunE = cobra.NoArgs, func(cmd *cobra.Command, _ []string) error { return run(cmd) }
	return cmd
}

const keyringFileUsage = "the keyring; by default that of the dev cluster, or keyring-file of " + gatewayFile

// locate returns the keyring's path, and the Vault of this server's gateway if it has one.
func (f *keyringFlags) locate() (string, *transit.Config, error) {
	if f.where.dir != "" && len(f.members) == 0 {
		return cmp.Or(f.file, filepath.Join(f.where.dir, "etc", "keyring")), nil, nil
	}
	var cfg s3gw.Config
	if _, err := os.Stat(gatewayFile); !errors.Is(err, fs.ErrNotExist) {
		if cfg, err = loadConfig[s3gw.Config](gatewayFile); err != nil {
			return "", nil, err
		}
	}
	path := cmp.Or(f.file, cfg.KeyringFile)
	if path == "" || strings.HasPrefix(path, "credential:") {
		return "", nil, withCode(exitUsage, errors.New("this server has no readable keyring-file: pass --file"))
	}
	return path, cfg.Vault, nil
}

// do has no time limit, except in a dev cluster, whose own process does the work.
func (f *keyringFlags) do(cmd *cobra.Command, req operate.KeyringRequest) (*operate.KeyringReport, error) {
	ctx := cmd.Context()
	remote, members, err := f.where.find(f.members)
	if err != nil {
		return nil, err
	}
	if remote != nil {
		report := &operate.KeyringReport{}
		b, err := json.Marshal(req)
		if err == nil {
			b, err = remote.Ask(ctx, operate.Keyring, []string{string(b)})
		}
		if err == nil {
			err = json.Unmarshal(b, report)
		}
		return report, err
	}
	c, end, err := dialOperator(ctx, members)
	if err != nil {
		return nil, err
	}
	defer end()
	return c.Keyring(ctx, req, func(format string, args ...any) { fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...) })
}

func (f *keyringFlags) report(cmd *cobra.Command, req operate.KeyringRequest) error {
	report, err := f.do(cmd, req)
	switch {
	case err != nil:
		return err
	case report.Rejected != "":
		return withCode(exitRefused, errors.New(report.Rejected))
	case f.asJSON:
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(report)
	default:
		err = report.Render(cmd.OutOrStdout())
	}
	if err == nil && report.Failed > 0 {
		err = fmt.Errorf("this keyring cannot open %d sealed keys; the first: %s", report.Failed, report.FirstFailure)
	}
	return err
}

func keyringRewrapCommand() *cobra.Command {
	var f keyringFlags
	var moves []string
	req := operate.KeyringRequest{KMS: map[string]string{}}
	cmd := f.command(&cobra.Command{
		Use:   "rewrap",
		Short: "Seal everything that needs an old key with the current one",
		Long: `Seal everything that needs an old key with the current one.

Only the sealed keys in the metadata change. Object data, version ids, ETags, times and locks
stay, and no event is sent. Clients continue to work. If it is interrupted, run it again.
While a gateway lacks the current key, it is rejected with exit code 3.`,
	}, func(cmd *cobra.Command) error {
		for _, move := range moves {
			old, name, _ := strings.Cut(move, "=")
			if old == "" || name == "" || req.KMS[old] != "" {
				return withCode(exitUsage, fmt.Errorf("--kms %s: want OLD=NEW, once for each key", move))
			}
			req.KMS[old] = name
		}
		path, vault, err := f.locate()
		if err != nil {
			return err
		}
		if req.Keyring, err = textfile.Read(path); err == nil && len(req.Keyring) == 0 {
			err = fmt.Errorf("%s is empty", path)
		}
		if req.Vault = vault; err != nil {
			return err
		}
		return f.report(cmd, req)
	})
	cmd.Flags().StringVar(&f.file, "file", "", keyringFileUsage)
	cmd.Flags().StringSliceVar(&moves, "kms", nil, "also move the objects of an SSE-KMS key to another, as OLD=NEW")
	cmd.Flags().BoolVar(&req.Force, "force", false, "trust that gateways of older versions have this keyring; if not, their reads fail")
	return cmd
}

func keyringForgetCommand() *cobra.Command {
	var f keyringFlags
	var req operate.KeyringRequest
	cmd := f.command(&cobra.Command{
		Use:   "forget",
		Short: "Stop waiting for a gateway that is gone, or give up a key",
	}, func(cmd *cobra.Command) error {
		if len(req.ForgetGateways)+len(req.ForgetKeys) == 0 {
			return withCode(exitUsage, errors.New("pass --gateway or --accept-data-loss"))
		}
		_, err := f.do(cmd, req)
		return err
	})
	cmd.Flags().StringSliceVar(&req.ForgetGateways, "gateway", nil, "a gateway that will not return without the current keyring")
	cmd.Flags().StringSliceVar(&req.ForgetKeys, "accept-data-loss", nil, "a key that gateways may drop although data needs it; that data becomes unreadable")
	return cmd
}

func keyringAddCommand() *cobra.Command {
	var f keyringFlags
	var kms bool
	cmd := &cobra.Command{
		Use:   "add [NAME]",
		Short: "Append a new key to the keyring file; NAME defaults to the date and time",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, _, err := f.locate()
			if err != nil {
				return err
			}
			kind, name := keyring.KindS3, append(args, time.Now().UTC().Format("20060102-150405"))[0]
			if kms {
				kind = keyring.KindKMS
			}
			if err := editKeyring(path, func(text []byte) ([]byte, error) { return keyring.Append(text, kind, name) }); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Added %s %s to %s.\nNext:  update your copy outside the cluster, then copy the file to all gateways. They use the key once all have it.\n", kind, name, path)
			return err
		},
	}
	addDirFlag(cmd, &f.where.dir)
	cmd.Flags().StringVar(&f.file, "file", "", keyringFileUsage)
	cmd.Flags().BoolVar(&kms, "kms", false, "add a key for SSE-KMS")
	return cmd
}

// editKeyring replaces the file atomically, with the same owner and mode.
func editKeyring(name string, change func([]byte) ([]byte, error)) error {
	path, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	dir, err := lockDirectory(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	text, err := textfile.Read(path)
	if err == nil {
		text, err = change(text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return replaceIn(dir, filepath.Base(path), ".keyring.partial", func(f *os.File) error {
		owner := info.Sys().(*syscall.Stat_t)
		_, err := f.Write(text)
		return errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)), f.Chmod(info.Mode().Perm()))
	})
}
