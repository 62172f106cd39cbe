package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar/placement/wire"
)

func clusterRevokeCommand() *cobra.Command {
	var (
		quorum quorumFlags
		role   string
	)
	cmd := &cobra.Command{
		Use:   "revoke --role ROLE NAME",
		Short: "Revoke the certificates of a server or an operator",
		Long: `Revoke all certificates that were issued so far for a role and a name.

Placement members and daemons close their connections, reject new ones and do not renew them.
The name can join again with a new token. ashlar host remove does this for the role storage.
A placement member has the CA's key: to exclude one, rotate the CA as docs/security.md says.`,
		Example: "  ashlar cluster revoke --role gateway g1",
		Args:    exactArgs(1, "the name in the certificate, for example g1"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := wire.ParseRole(role)
			if err != nil || r == wire.RolePlacement || args[0] == "" {
				return withCode(exitUsage, errors.New("want a name, and --role storage, gateway or operator; to exclude a placement member, rotate the CA as docs/security.md says"))
			}
			c, err := quorum.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			if id := quorum.identity; id != nil && id.Self().Role == r && id.Self().Name == args[0] {
				return withCode(exitRefused, fmt.Errorf("%s is the certificate that this command uses: run it with that of another operator", id.Self()))
			}
			if _, err := c.Revoke(cmd.Context(), r, args[0]); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "All %s certificates issued so far for the name %q are revoked.\n", r, args[0])
			return err
		},
	}
	quorum.add(cmd)
	cmd.Flags().StringVar(&role, "role", "", "storage, gateway or operator")
	return cmd
}
