package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/tools/internal/setup"
)

func setupCommand() *cobra.Command {
	var (
		o           setup.Options
		code        string
		yes, asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Set up this server: disks, keys, configuration and services",
		Long: `Set up this server: disks, keys, configuration and services.

On the first server, setup lists the blank disks, proposes an erasure code, and says what it
survives. After you agree, it creates the CA, the keyring and the root key, writes the files in
/etc/ashlar, claims the disks and starts the services. It prints the endpoint, the root key, and
the command for the other servers.

A disk that is not blank is never claimed. Running setup again is safe: it continues after a
failure, changes no configuration except for --console, and prints the keys and a new token.`,
		Example: `  ashlar setup
  ashlar setup --console
  ashlar setup --servers 3
  ashlar setup --join TOKEN
  ashlar setup --yes --json --disk /dev/sdb --disk /dev/sdc`,
		Args: exactArgs(0, "no arguments: pass a token with --join, and disks with --disk"),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if code != "" {
				if o.Code, err = ashlar.ParseCode(code); err != nil {
					return withCode(exitUsage, err)
				}
			}
			// An empty variable in a script must not form a second cluster, or claim all disks.
			for flag, empty := range map[string]bool{"join": o.Join == "", "servers": o.Servers == 0, "disk": len(o.Disks) == 0} {
				if empty && cmd.Flags().Changed(flag) {
					return withCode(exitUsage, fmt.Errorf("--%s needs a value", flag))
				}
			}
			progress := cmd.OutOrStdout()
			if asJSON {
				progress = cmd.ErrOrStderr()
			}
			o.Confirm = func() error {
				if yes {
					return nil
				}
				return confirmSetup(cmd.Context(), cmd.InOrStdin(), progress)
			}
			machine, err := setup.Local()
			if err != nil {
				return withKindCode(err)
			}
			result, err := setup.Run(cmd.Context(), machine, o, progress)
			if err != nil {
				return withKindCode(err)
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(result)
			}
			return result.Render(cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Join, "join", "", "join the cluster whose first server printed this `TOKEN`")
	f.IntVar(&o.Servers, "servers", 0, "number of servers that form the cluster (default 1)")
	f.StringVar(&code, "code", "", "erasure code, such as 4+2 (default: proposed for the disks and servers)")
	f.StringVar(&o.Cluster, "cluster", "", "name of the cluster (default main)")
	f.StringVar(&o.RootAccessKey, "root-access-key", "", "root access key (default ADMIN)")
	f.StringVar(&o.RootSecretFile, "root-secret-file", "", "`FILE` with the secret of the root key (default: a random secret)")
	f.StringVar(&o.Name, "name", "", "permanent name of this server (default: its host name)")
	f.StringVar(&o.Address, "address", "", "fixed IP address at which the other servers reach this one (default: detected)")
	f.StringVar(&o.Zone, "zone", "", "failure domain of this server (default: that of the first server, or main)")
	f.StringSliceVar(&o.Disks, "disk", nil, "`DEVICE` or pattern to use; can be repeated (default: all blank disks)")
	f.DurationVar(&o.Measure, "measure", 20*time.Second, "duration of the disks' baseline benchmark; 0 skips it")
	f.StringVar(&o.Listen, "listen", "", "address of S3 over HTTP (default :9000)")
	f.StringVar(&o.TLSListen, "tls-listen", "", "address of S3 over HTTPS (default :443, with the two files)")
	f.StringVar(&o.TLSCertFile, "tls-cert-file", "", "PEM `FILE` with the certificate chain for HTTPS")
	f.StringVar(&o.TLSKeyFile, "tls-key-file", "", "PEM `FILE` with its private key")
	f.BoolVar(&o.Console, "console", false, "turn on the web console on port 9002, also in a later run; without HTTPS, on loopback only")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	f.BoolVar(&asJSON, "json", false, "print the result as one line of JSON, and the progress to standard error")
	return cmd
}

func confirmSetup(ctx context.Context, in io.Reader, out io.Writer) error {
	fmt.Fprint(out, "Continue? [y/N] ")
	answer := make(chan string, 1)
	go func() { // ends with the process, if nothing is typed
		line, _ := bufio.NewReader(in).ReadString('\n') // the end of the input means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case word := <-answer:
		if word == "y" || word == "yes" {
			return nil
		}
		return withCode(exitRefused, errors.New("nothing was changed. Scripts confirm with --yes"))
	}
}

// withKindCode gives an error the exit code of its kind.
func withKindCode(err error) error {
	switch {
	case ashlar.Is(err, ashlar.Invalid):
		return withCode(exitUsage, err)
	case ashlar.Is(err, ashlar.Denied), ashlar.Is(err, ashlar.Exists):
		return withCode(exitRefused, err)
	}
	return err
}
