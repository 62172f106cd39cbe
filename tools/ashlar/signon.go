package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ashlar/s3gw"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

func signOnCommand() *cobra.Command {
	return group("sign-on", "Test single sign-on", signOnTestCommand())
}

func signOnTestCommand() *cobra.Command {
	var config string
	var refresh bool
	cmd := &cobra.Command{
		Use:   "test [NAME]",
		Short: "Show what an identity provider says about a person, and the policies that result",
		Long: `Show what an identity provider says about a person, and the user name, groups and policies that
result. With NAME, the LDAP directory is searched as for a sign-in, but no password is tried.

Without NAME, the OpenID Connect provider is tested. The command prints an address, at which you
sign in with a browser. Then paste the address of the console's page that the browser shows.

The command reads gateway.toml and the files that it names, so run it on a gateway's host. It does
not contact the cluster, and changes nothing. So it cannot tell whether the policies exist, or
whether another identity has the user name.

Exit code 1 means that the person could not sign in, or that the provider cannot be used.`,
		Example: "  ashlar sign-on test bob\n  ashlar sign-on test --refresh",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := loadConfig[s3gw.Config](config)
			switch {
			case errors.Is(err, os.ErrPermission):
				return fmt.Errorf("%w: run this as root", err)
			case errors.Is(err, os.ErrNotExist):
				return fmt.Errorf("%w: run this on a gateway's host, or give --config a gateway.toml with an [oidc] or [ldap] table", err)
			case err != nil:
				return err
			}
			report, err := testSignOn(cmd, &cfg, args, refresh)
			if err != nil {
				return exit.ByKind(fmt.Errorf("%s: %w", config, err))
			}
			if wantsJSON(cmd) {
				err = ui.JSON(cmd.OutOrStdout(), report)
			} else {
				err = printSignOn(cmd.OutOrStdout(), report)
			}
			if err == nil && report.Problem != "" {
				return exit.Silently(exit.Failed)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&config, "config", "/etc/ashlar/gateway.toml", "configuration `file` of the gateway")
	addJSON(cmd)
	cmd.Flags().BoolVar(&refresh, "refresh", false, "also try a refresh token; at Dex, that revokes the person's previous one and so stops their keys until they sign in again")
	return cmd
}

func testSignOn(cmd *cobra.Command, cfg *s3gw.Config, args []string, refresh bool) (s3gw.SignOnReport, error) {
	switch {
	case len(args) == 0:
		return cfg.TestOIDC(cmd.Context(), refresh, func(page string) (string, error) { return askForCallback(cmd, page) })
	case refresh:
		return s3gw.SignOnReport{}, exit.Errorf(exit.Usage, "--refresh is for OpenID Connect, and a name is for LDAP: give only one of them")
	}
	return cfg.TestLDAP(cmd.Context(), args[0])
}

// askForCallback keeps standard output free for the report.
func askForCallback(cmd *cobra.Command, page string) (string, error) {
	fmt.Fprintf(cmd.ErrOrStderr(), "Open this address in a browser, and sign in:\n\n  %s\n\nThen paste the address that the browser shows, and press Enter:\n", page)
	lines, found := bufio.NewScanner(cmd.InOrStdin()), make(chan bool, 1)
	go func() { found <- lines.Scan() }() // Ctrl-C cannot interrupt a read; it ends with the process
	select {
	case <-cmd.Context().Done():
		return "", cmd.Context().Err()
	case ok := <-found:
		if !ok {
			return "", cmp.Or(lines.Err(), errors.New("the input has ended without an address"))
		}
		return lines.Text(), nil
	}
}

func printSignOn(w io.Writer, r s3gw.SignOnReport) error {
	t := ui.NewTable(w)
	rows := func(label string, values ...string) {
		if strings.Join(values, "") == "" {
			values = []string{"-"}
		}
		for _, value := range values {
			t.Line("  %s\t%s", label, value)
			label = ""
		}
	}
	if r.Received != nil {
		t.Line("Received from %s:", r.Provider)
		for _, name := range slices.Sorted(maps.Keys(r.Received)) {
			rows(name, r.Received[name]...)
		}
		t.Line("Result:")
		rows("id", r.Subject)
		rows("user", r.User)
		rows("groups with policies", r.MatchedGroups...)
		rows("other groups", slices.DeleteFunc(slices.Clone(r.Groups), func(g string) bool { return slices.Contains(r.MatchedGroups, g) })...)
		rows("policies", r.Policies...)
	}
	for _, warning := range r.Warnings {
		t.Line("warning: %s", warning)
	}
	if r.Problem != "" {
		t.Line("This person cannot sign in: %s", r.Problem)
	}
	return t.Flush()
}
