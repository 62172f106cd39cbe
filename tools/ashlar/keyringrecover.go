package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/encryption/keyfile"
	"ashlar/tools/internal/recovery/local"
)

func keyringRecoverCommand() *cobra.Command {
	var source local.KeySource
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Bring the keyring file back from the data disks",
		Long: `Bring the keyring file back from the data disks.

It opens the keyring on this server's data disks, or else the one that the placement quorum has
for them. A missing file is created. An existing one gets the keys that it lacks, and loses none.
A running gateway loads the file by itself.

The secret is that of --secret-file. Otherwise the command tries those of gateway.toml and
AWS_SECRET_ACCESS_KEY, and then asks. It is rejected with exit code 3 if the secret is wrong.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			path, _, err := locateKeyring(cmd)
			if err != nil {
				return err
			}
			source.Target, source.Ask = targetOf(cmd), secretAsker(cmd, bufio.NewReader(cmd.InOrStdin()), cmd.ErrOrStderr())
			text, err := source.Keyring(cmd.Context())
			if err != nil {
				return exit.ByKind(recoveryError(cmd, err))
			}
			added, err := keyfile.Restore(path, text)
			if err != nil {
				return err
			}
			if len(added) == 0 {
				return say(cmd, "%s has all keys of the data disks.\n", path)
			}
			return say(cmd, "Added %s to %s.\n", strings.Join(added, ", "), path)
		},
	}
	addTargetFlags(cmd)
	cmd.Flags().String("keyring", "", keyringFileUsage)
	cmd.Flags().StringVar(&source.SecretFile, "secret-file", "", "`file` with the root secret, or with the secret of recovery-secret-file")
	cmd.Flags().StringSliceVar(&source.Devices, "devices", nil, "`devices`, directories or patterns to read (default: the disks of daemon.toml, or all)")
	return cmd
}

// secretAsker returns what asks for the root secret. A terminal does not show it.
func secretAsker(cmd *cobra.Command, in *bufio.Reader, out io.Writer) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		const question = "Root secret (AWS_SECRET_ACCESS_KEY): "
		defer fmt.Fprintln(out)
		f, ok := cmd.InOrStdin().(*os.File)
		if !ok || !term.IsTerminal(int(f.Fd())) {
			return prompt(ctx, in, out, question)
		}
		state, err := term.MakeRaw(int(f.Fd()))
		if err != nil {
			return "", err
		}
		defer term.Restore(int(f.Fd()), state)
		secret, err := term.NewTerminal(struct {
			io.Reader
			io.Writer
		}{f, out}, "").ReadPassword(question)
		if err == io.EOF { // also Ctrl-C
			return "", nil
		}
		return strings.TrimSpace(secret), err
	}
}
