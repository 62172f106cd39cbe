package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/setup"
)

func setupCommand() *cobra.Command {
	var (
		o                      setup.Options
		code, tokenFile, erase string
		asJSON, startOver      bool
	)
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Set up this server: disks, keys, configuration and services",
		Long: `Set up this server: disks, keys, configuration and services.

On the first server, setup lists the blank disks, proposes an erasure code, and says what it
survives. After you agree, it creates the CA, the keyring and the root key, writes the files in
/etc/ashlar, claims the disks and starts the services. It prints the endpoint, the root key, and
the command for the other servers.

Clients use HTTPS with the cluster's own CA, and a printed line makes another machine trust it.
HTTP is on loopback only. --https moves a server that serves HTTP to other machines to this state.

A disk with a known format is never claimed, and one with unknown content needs --accept-erasure.
Running setup again is safe: it continues after a failure, and prints the root key and, on a
placement member, a new token. In a later run, --address, --listen, --https, --console and the --tls
flags change the configuration and restart the services that need it. The --alert flags work in any
run, apply to the entire cluster, and send a test message.
A later run claims no additional disks: use "ashlar disk claim" for those.

--recover brings back a server that has lost its system disk, from its data disks. A single
server needs the root secret, and one of a running cluster a token. The secret is taken from
--root-secret-file, a restored /etc/ashlar or AWS_SECRET_ACCESS_KEY, or else asked for. A copy of
the keyring works too. If all servers of a cluster have lost theirs, begin on one with --servers.

--start-over says what would be lost, and prints a NAME. With --accept-erasure NAME, it removes the
installation and makes its disks blank. It does not overwrite the objects' bytes.`,
		Example: `  ashlar setup
  ashlar setup --console
  ashlar setup --tls-name s3.example.org
  ashlar setup --alert-mail-to ops@example.org --alert-mail-server smtp.example.org:587
  ashlar setup --disk /srv/ashlar
  ashlar setup --servers 3
  ashlar setup --join-file -
  ashlar setup --recover
  ashlar setup --yes --json --disk /dev/sdb --disk /dev/sdc`,
		Args: exactArgs(0, "no arguments: pass a token with --join-file, and disks with --disk"),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if code != "" {
				if o.Code, err = ashlar.ParseCode(code); err != nil {
					return exit.With(exit.Usage, err)
				}
			}
			// An empty variable in a script must not form a second cluster, or claim all disks.
			for flag, empty := range map[string]bool{"join": o.Join == "", "servers": o.Servers == 0, "disk": len(o.Disks) == 0, "join-file": tokenFile == "", "keyring": o.Keyring == ""} {
				if empty && cmd.Flags().Changed(flag) {
					return exit.Errorf(exit.Usage, "--%s needs a value", flag)
				}
			}
			if err := checkSetupFlags(cmd, o.Recover, startOver); err != nil {
				return exit.With(exit.Usage, err)
			}
			if o.Alerts, err = alertSettings(cmd.Flags(), "alert-"); err != nil {
				return err
			}
			in, progress := bufio.NewReader(cmd.InOrStdin()), cmd.OutOrStdout()
			if asJSON {
				progress = cmd.ErrOrStderr()
			}
			o.Confirm = func() error {
				if saidYes(cmd) {
					return nil
				}
				return confirm(cmd.Context(), in, progress, "Continue?", "nothing was changed")
			}
			o.AskSecret = secretAsker(cmd, in, progress)
			if tokenFile != "" {
				if o.Join, err = readToken(cmd.Context(), tokenFile, in, progress); err != nil {
					return err
				}
			}
			machine, err := setup.Local()
			if err != nil {
				return exit.ByKind(err)
			}
			if startOver {
				return exit.ByKind(setup.StartOver(cmd.Context(), machine, erase, o.Confirm, progress))
			}
			if erase != "" {
				o.AcceptErasure = strings.Split(erase, ",")
			}
			result, err := setup.Run(cmd.Context(), machine, o, progress)
			if err != nil {
				return exit.ByKind(recoveryError(cmd, err))
			}
			if err := render(cmd, result); err != nil {
				return err
			}
			return unreadable(result.Recovery)
		},
	}
	f := cmd.Flags()
	f.StringVar(&tokenFile, "join-file", "", "join the cluster whose token is in this `FILE`; - reads standard input")
	f.StringVar(&o.Join, "join", "", "like --join-file, but with the `TOKEN` itself, which other local users can see")
	f.BoolVar(&o.Recover, "recover", false, "bring back a server that has lost its system disk")
	f.StringVar(&o.Keyring, "keyring", "", "with --recover: `FILE` with a copy of the keyring (default: that in /etc/ashlar, or on the data disks)")
	f.BoolVar(&o.KeyringOffDisks, "keyring-off-disks", false, "keep the keyring off the data disks, so that a recovery needs your own copy")
	f.BoolVar(&o.AcceptDataLoss, "accept-data-loss", false, "with --recover: continue despite the losses that the findings list")
	f.BoolVar(&o.AcceptMissingKeys, "accept-missing-keys", false, "with --recover: continue although the keyring does not open everything")
	f.BoolVar(&startOver, "start-over", false, "remove this installation, after saying what is lost")
	f.StringVar(&erase, "accept-erasure", "", "erase the unknown content of the disks with these serial numbers, separated by commas; with --start-over, the installation with this `NAME`")
	f.IntVar(&o.Servers, "servers", 0, "number of servers that form the cluster (default 1)")
	f.StringVar(&code, "code", "", "erasure code, such as 4+2 (default: proposed for the disks and servers)")
	f.StringVar(&o.Cluster, "cluster", "", "name of the cluster (default main)")
	f.StringVar(&o.RootAccessKey, "root-access-key", "", "root access key (default ADMIN)")
	f.StringVar(&o.RootSecretFile, "root-secret-file", "", "`FILE` with the secret of the root key (default: a random secret)")
	f.StringVar(&o.Name, "name", "", "permanent name of this server (default: its host name up to the first dot)")
	f.StringVar(&o.Address, "address", "", "fixed IP address at which the other servers reach this one (default: detected)")
	f.StringVar(&o.Zone, "zone", "", "failure domain of this server (default: that of the first server, or main)")
	f.StringSliceVar(&o.Disks, "disk", nil, "`DEVICE`, directory or pattern to use; can be repeated (default: all blank disks)")
	directoryFlags(f, &o.Directory)
	f.DurationVar(&o.Measure, "measure", 20*time.Second, "duration of the disks' baseline benchmark; 0 skips it")
	f.StringVar(&o.Listen, "listen", "", "address of S3 over unencrypted HTTP (default 127.0.0.1:9000)")
	f.StringVar(&o.TLSListen, "tls-listen", "", "address of S3 over HTTPS (default :9443, or :443 with the two files)")
	f.BoolVar(&o.HTTPS, "https", false, "in a later run: turn on HTTPS, and limit HTTP to loopback unless --listen is given")
	f.StringSliceVar(&o.TLSNames, "tls-name", nil, "further DNS `NAME` or IP address that clients use with the cluster's own CA; can be repeated")
	f.StringVar(&o.TLSCertFile, "tls-cert-file", "", "PEM `FILE` with the certificate chain for HTTPS, instead of the cluster's own CA")
	f.StringVar(&o.TLSKeyFile, "tls-key-file", "", "PEM `FILE` with its private key")
	f.BoolVar(&o.Console, "console", false, "turn on the web console on port 9002, also in a later run; without HTTPS, on loopback only")
	addAlertFlags(f, "alert-")
	addYes(cmd)
	f.BoolVar(&asJSON, "json", false, "print the result as one line of JSON, and the progress to standard error")
	return cmd
}

// checkSetupFlags rejects flags that would be ignored.
func checkSetupFlags(cmd *cobra.Command, recovering, startOver bool) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch name := f.Name; {
		case startOver && name != "start-over" && name != "accept-erasure" && name != "yes":
			err = fmt.Errorf("--%s has no effect with --start-over: run `ashlar setup` with it afterwards", name)
		case recovering && (name == "capacity" || name == "accept-erasure" || name == "accept-no-flush"):
			err = fmt.Errorf("--%s has no effect with --recover", name)
		case !recovering && (name == "keyring" || name == "accept-data-loss" || name == "accept-missing-keys"):
			err = fmt.Errorf("--%s needs --recover", name)
		case name == "join" && cmd.Flags().Changed("join-file"):
			err = errors.New("pass either --join or --join-file")
		}
	})
	return err
}

func readToken(ctx context.Context, path string, in *bufio.Reader, out io.Writer) (token string, err error) {
	if path != "-" {
		if token, err = textfile.Secret(path); err != nil {
			return "", exit.Errorf(exit.Usage, "--join-file: %w", err)
		}
		return token, nil
	}
	if token, err = prompt(ctx, in, out, "Token: "); err == nil && token == "" {
		err = exit.Errorf(exit.Usage, "--join-file: standard input has no token. `ashlar setup` on the first server prints one")
	}
	fmt.Fprintln(out)
	return token, err
}
