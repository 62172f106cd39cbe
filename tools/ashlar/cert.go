package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/encryption/certs"
)

func certCommand() *cobra.Command {
	return group("cert", "Create, renew and revoke the certificates for internal TLS",
		certInitCommand(), certTokenCommand(), certJoinCommand(), certRenewCommand(), certRevokeCommand(), certHTTPSCACommand())
}

func certHTTPSCACommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "https-ca [NAME...]",
		Short: "Print the certificate that S3 clients trust, for a gateway with tls-own-ca",
		Long: `Print the certificate that S3 clients trust, for a gateway with tls-own-ca.

It has no secret. It is valid for all gateways at private IP addresses, for this gateway's names, and
for each NAME, which is a DNS name or a public address. After ashlar setup, use the file that it names.`,
		Example: "  ashlar cert https-ca > /etc/ashlar/https-ca.pem",
	}
	config := cmd.Flags().String("config", connect.GatewayFile, "configuration of the gateway")
	cmd.RunE = func(_ *cobra.Command, names []string) error {
		return certs.HTTPSCA(cmd.OutOrStdout(), cmd.ErrOrStderr(), *config, names)
	}
	return cmd
}

func certInitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create the cluster's certificate authority (CA) and its first certificates",
		Long: `Create the cluster's certificate authority (CA), and the certificates of this placement member
and of the operator.

Run this once per cluster, on one placement member. All other services obtain their
certificates with a token: see ashlar cert token. A cluster that runs without TLS is not
affected until you change tls-mode in its configuration files.`,
		Args: cobra.NoArgs,
	}
	o := addCertFlags(cmd)
	operator := cmd.Flags().String("operator-dir", connect.OperatorDir, "directory for the operator's certificate")
	cmd.RunE = func(*cobra.Command, []string) error { return o.Init(cmd.OutOrStdout(), *operator) }
	return cmd
}

func certTokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token --role ROLE",
		Short: "Create a token with which one service obtains its certificate",
		Long: `Create a token with which one service obtains its certificate.

Run this on a placement member that has the CA key. The token is valid once, until it expires,
and only at this member. Treat it as a password: its holder can impersonate the service. A
token for the role placement also delivers the CA key.`,
		Example: "  ashlar cert token --role storage",
		Args:    cobra.NoArgs,
	}
	o := addCertFlags(cmd)
	role := cmd.Flags().String("role", "", "placement, storage, gateway or operator")
	life := cmd.Flags().Duration("life", time.Hour, "how long the token is valid")
	cmd.RunE = func(*cobra.Command, []string) error {
		return o.Token(cmd.OutOrStdout(), cmd.ErrOrStderr(), *role, *life)
	}
	return cmd
}

func certJoinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join TOKEN ADDRESS",
		Short: "Obtain a certificate for this server with a token",
		Long: `Obtain a certificate for this server with a token from ashlar cert token.

ADDRESS is that of the placement member that created the token. The token identifies the CA,
which authenticates the member. The private key is generated here and never leaves this server.`,
		Args: exactArgs(2, "a token and the address of a placement member"),
	}
	o := addCertFlags(cmd)
	replace := cmd.Flags().Bool("replace", false, "replace an existing certificate")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return o.Join(cmd.Context(), cmd.OutOrStdout(), args[0], args[1], *replace)
	}
	return cmd
}

func certRenewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "renew --role ROLE",
		Short: "Renew a certificate of this server now",
		Long: `Renew a certificate of this server now, and adopt the CAs that the placement members trust.

A certificate is valid for 90 days. Services renew theirs after 45 to 60 days, without a restart.
Use this command when you rotate the CA. An expired certificate is renewed too, until the cluster
has run on 30 calendar days since the expiry. A placement member signs its own, without that limit.`,
		Example: "  ashlar cert renew --role storage",
		Args:    cobra.NoArgs,
	}
	o := addCertFlags(cmd)
	role := cmd.Flags().String("role", "", "placement, storage, gateway or operator")
	cmd.RunE = func(*cobra.Command, []string) error { return o.Renew(cmd.Context(), cmd.OutOrStdout(), *role) }
	return cmd
}

func addCertFlags(cmd *cobra.Command) *certs.Options {
	o := &certs.Options{}
	cmd.Flags().StringVar(&o.Config, "config", "", "configuration of the service (default that in /etc/ashlar)")
	cmd.Flags().StringVar(&o.Name, "name", "", "name in the certificate (default that in the configuration, or this machine's)")
	cmd.Flags().StringVar(&o.Dir, "tls-dir", "", "directory for the certificate (default that in the configuration)")
	return o
}

func certRevokeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke --role ROLE NAME",
		Short: "Revoke the certificates of a server or an operator",
		Long: `Revoke all certificates that were issued so far for a role and a name.

Placement members and daemons close and reject connections that use these certificates, and nobody
renews them. The name can join again with a new token. ashlar host remove also revokes the host's
storage certificates.
A placement member has the CA's key: to exclude one, rotate the CA as docs/tasks/security.md says.`,
		Example: "  ashlar cert revoke --role gateway g1",
		Args:    exactArgs(1, "the name in the certificate, for example g1"),
	}
	name := cmd.Flags().String("role", "", "storage, gateway or operator")
	var role wire.Role
	cmd.PreRunE = func(_ *cobra.Command, args []string) (err error) {
		if role, err = wire.ParseRole(*name); err != nil || role == wire.RolePlacement || args[0] == "" {
			return exit.Errorf(exit.Usage, "want a name, and --role storage, gateway or operator; to exclude a placement member, rotate the CA as docs/tasks/security.md says")
		}
		return nil
	}
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, args []string) error {
		if id := q.Identity; id != nil && id.Self().Role == role && id.Self().Name == args[0] {
			return exit.Errorf(exit.Rejected, "%s is the certificate that this command uses: run it with that of another operator", id.Self())
		}
		if _, err := q.Revoke(ctx, role, args[0]); err != nil {
			return err
		}
		return say(cmd, "All %s certificates issued so far for the name %q are revoked.\n", role, args[0])
	})
}
