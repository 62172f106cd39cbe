package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw/textfile"
)

func clusterCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "cluster", Short: "Create and renew the certificates for internal TLS"}
	cmd.AddCommand(clusterInitCommand(), clusterTokenCommand(), clusterJoinCommand(), clusterRenewCommand(), clusterRevokeCommand())
	return cmd
}

// place says where a role has its certificate on a server.
type place struct {
	service string // whose file in /etc/ashlar has the name and the directory
	user    string // who owns the files
	dir     string // if the file does not say
}

var places = map[wire.Role]place{
	wire.RolePlacement: {"placement", "ashlar-placement", "/var/lib/ashlar/placement/tls"},
	wire.RoleStorage:   {"daemon", "ashlar", "/var/lib/ashlar/daemon/tls"},
	wire.RoleGateway:   {"gateway", "ashlar-gateway", "/var/lib/ashlar/gateway/tls"},
	wire.RoleOperator:  {"", "", operatorDir},
}

// seatFlags say whose certificate is made, where the configuration does not.
type seatFlags struct{ config, name, dir string }

func (f *seatFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.config, "config", "", "configuration of the service (default that in /etc/ashlar)")
	cmd.Flags().StringVar(&f.name, "name", "", "name in the certificate (default that in the configuration, or this machine's)")
	cmd.Flags().StringVar(&f.dir, "tls-dir", "", "directory for the certificate (default that in the configuration)")
}

// seat is what a service's file says of itself.
type seat struct {
	path    string            // of the file, empty if there is none
	says    bool              // tls-dir is set there
	Name    string            `toml:"name"`
	Cluster string            `toml:"cluster"`
	TLSDir  string            `toml:"tls-dir"`
	RPC     map[string]string `toml:"rpc"`
	Members []string          `toml:"placement"`
}

// members are the addresses of the quorum, empty if the file has none.
func (s seat) members() []string {
	return slices.AppendSeq(slices.Clone(s.Members), maps.Values(s.RPC))
}

func (f *seatFlags) seat(role wire.Role) (seat, error) {
	at, s := places[role], seat{}
	path := f.config
	if path == "" && at.service != "" {
		path = filepath.Join(configDir, at.service+".toml")
	}
	if path != "" {
		b, err := textfile.Read(path)
		if err != nil && (f.config != "" || !errors.Is(err, fs.ErrNotExist)) {
			return s, err
		}
		if err == nil {
			if err := toml.Unmarshal(b, &s); err != nil {
				return s, fmt.Errorf("%s cannot be read: ask ashlar config check", path)
			}
			s.path, s.says = path, s.TLSDir != ""
		}
	}
	if f.name != "" {
		s.Name = f.name
	}
	if f.dir != "" {
		s.TLSDir = f.dir
	}
	if s.TLSDir == "" {
		s.TLSDir = at.dir
	}
	if s.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return s, err
		}
		s.Name = host
	}
	return s, nil
}

// keep saves the files for the user of the service, and says what is left to do.
func (s seat) keep(out io.Writer, files pki.Files, role wire.Role, replace bool) error {
	if err := files.Save(s.TLSDir, replace); err != nil {
		if ashlar.Is(err, ashlar.Exists) {
			return withCode(exitRefused, err)
		}
		return err
	}
	if err := own(s.TLSDir, places[role].user); err != nil {
		return err
	}
	certs, err := wire.ParseCertificates(files.Certificate)
	if err != nil {
		return err
	}
	who, err := wire.SubjectOf(certs[0])
	if err != nil {
		return err
	}
	renewed := "The service renews it."
	if role == wire.RoleOperator {
		renewed = "Commands renew it, and so does ashlar-renew.timer in " + operatorDir + "."
	}
	fmt.Fprintf(out, "%s has its certificate in %s. It is good until %s. %s\n", who, s.TLSDir, certs[0].NotAfter.Format(time.DateOnly), renewed)
	if role != wire.RoleOperator && !s.says {
		file := s.path
		if file == "" {
			file = filepath.Join(configDir, places[role].service+".toml")
		}
		fmt.Fprintf(out, "Write this into %s, above the first [table], and restart the service:\n\n  tls-dir = %q\n\n"+
			"If the cluster already runs without certificates, follow \"Enable TLS in a running cluster\" in docs/security.md.\n", file, s.TLSDir)
	}
	return nil
}

// own gives what is in a directory to a service's user, if we may and there is one.
func own(dir, name string) error {
	who, err := user.Lookup(name)
	if name == "" || err != nil || os.Geteuid() != 0 {
		return nil
	}
	uid, errU := strconv.Atoi(who.Uid)
	gid, errG := strconv.Atoi(who.Gid)
	if err := errors.Join(errU, errG); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if err := os.Lchown(path, uid, gid); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil // a used token, or another command's temporary file
	})
}

func clusterInitCommand() *cobra.Command {
	var (
		where    seatFlags
		operator string
	)
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create the cluster's certificate authority (CA) and its first certificates",
		Long: `Create the cluster's certificate authority (CA), and the certificates of this placement member
and of the operator.

Run this once per cluster, on one placement member. All other services obtain their
certificates with a token: see ashlar cluster token. A running cluster is not affected until
you set tls-dir in its configuration files.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := where.seat(wire.RolePlacement)
			if err != nil {
				return err
			}
			if s.path == "" {
				return withCode(exitUsage, fmt.Errorf("there is no %s/placement.toml: write it first, or name it with --config", configDir))
			}
			if _, err := os.Stat(filepath.Join(operator, wire.CertificateFile)); err == nil {
				return withCode(exitRefused, fmt.Errorf("%s has a certificate already: rename it, or name another directory with --operator-dir", operator))
			}
			now := time.Now()
			authority, err := pki.NewAuthority(s.Cluster, now)
			if err != nil {
				return err
			}
			files, err := authority.Issue(wire.RolePlacement, s.Name, now, pki.Life)
			if err != nil {
				return err
			}
			if err := s.keep(cmd.OutOrStdout(), files, wire.RolePlacement, false); err != nil {
				return err
			}
			if files, err = authority.Issue(wire.RoleOperator, "admin", now, pki.Life); err != nil {
				return err
			}
			return seat{TLSDir: operator}.keep(cmd.OutOrStdout(), files, wire.RoleOperator, false)
		},
	}
	where.add(cmd)
	cmd.Flags().StringVar(&operator, "operator-dir", operatorDir, "directory for the operator's certificate")
	return cmd
}

func clusterTokenCommand() *cobra.Command {
	var (
		where seatFlags
		role  string
		life  time.Duration
	)
	cmd := &cobra.Command{
		Use:   "token --role ROLE",
		Short: "Create a token with which one service obtains its certificate",
		Long: `Create a token with which one service obtains its certificate.

Run this on a placement member that has the CA key. The token is valid once, until it expires,
and only at this member. Treat it as a password: its holder can impersonate the service. A
token for the role placement also delivers the CA key.`,
		Example: "  ashlar cluster token --role storage",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := wire.ParseRole(role)
			if err != nil || life <= 0 || life > tokenLifeMax {
				return withCode(exitUsage, errors.Join(err, fmt.Errorf("want --role placement, storage, gateway or operator, and --life up to %v", tokenLifeMax)))
			}
			s, err := where.seat(wire.RolePlacement)
			if err != nil {
				return err
			}
			authority, err := pki.OpenAuthority(s.TLSDir)
			if err != nil {
				return err
			}
			now := time.Now()
			token := pki.NewToken(authority.Certificate(), r)
			if err := errors.Join(pki.Forget(s.TLSDir, now), token.Offer(s.TLSDir, now.Add(life)), own(s.TLSDir, places[wire.RolePlacement].user)); err != nil {
				return err
			}
			addr := s.RPC[s.Name]
			if addr == "" {
				addr = "ADDRESS" // of this member, as [rpc] has it
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "ashlar cluster join %s %s\n", token, addr)
			fmt.Fprintf(cmd.ErrOrStderr(), "Run this on the new server within %v. It works once, while this placement member runs with tls-dir.\n", life)
			return err
		},
	}
	where.add(cmd)
	cmd.Flags().StringVar(&role, "role", "", "placement, storage, gateway or operator")
	cmd.Flags().DurationVar(&life, "life", time.Hour, "how long the token is valid")
	return cmd
}

// tokenLifeMax bounds the life of a token.
const tokenLifeMax = 30 * 24 * time.Hour

func clusterJoinCommand() *cobra.Command {
	var (
		where   seatFlags
		replace bool
	)
	cmd := &cobra.Command{
		Use:   "join TOKEN ADDRESS",
		Short: "Obtain a certificate for this server with a token",
		Long: `Obtain a certificate for this server with a token from ashlar cluster token.

ADDRESS is that of the placement member that created the token. The token identifies the CA,
which authenticates the member. The private key is generated here and never leaves this server.`,
		Args: exactArgs(2, "a token and the address of a placement member"),
		RunE: func(cmd *cobra.Command, args []string) error {
			token, err := pki.ParseToken(args[0])
			if err != nil {
				return withCode(exitUsage, err)
			}
			s, err := where.seat(token.Role)
			if err != nil {
				return err
			}
			if _, err := os.Stat(filepath.Join(s.TLSDir, wire.CertificateFile)); err == nil && !replace {
				return withCode(exitRefused, fmt.Errorf("%s has a certificate already: --replace obtains a new one, and the token was not used", s.TLSDir))
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), joinMax)
			defer cancel()
			files, err := placement.Join(ctx, args[1], token, s.Name)
			if ashlar.Is(err, ashlar.Denied) {
				return withCode(exitRefused, err)
			}
			if err != nil {
				return err
			}
			return s.keep(cmd.OutOrStdout(), files, token.Role, replace)
		},
	}
	where.add(cmd)
	cmd.Flags().BoolVar(&replace, "replace", false, "replace an existing certificate")
	return cmd
}

// joinMax bounds the talk with the member.
const joinMax = 30 * time.Second

func clusterRenewCommand() *cobra.Command {
	var (
		where seatFlags
		role  string
	)
	cmd := &cobra.Command{
		Use:   "renew --role ROLE",
		Short: "Renew a certificate of this server now",
		Long: `Renew a certificate of this server now, and adopt the CAs that the placement members trust.

Services do this automatically after about 45 of 90 days, and need no restart. Use this command
when you rotate the CA. An expired certificate is renewed too, until the cluster has run for 30
days after the expiry. A placement member signs its own.`,
		Example: "  ashlar cluster renew --role storage",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := wire.ParseRole(role)
			if err != nil {
				return withCode(exitUsage, err)
			}
			s, err := where.seat(r)
			if err != nil {
				return err
			}
			revived := false
			if r == wire.RolePlacement { // no member may be running; if this fails, the others are asked
				revived, _ = pki.ReviveMember(s.TLSDir, time.Now())
			}
			id, err := wire.OpenRenewable(s.TLSDir, "", r, nil)
			if err == nil && !revived {
				err = renewAt(cmd.Context(), s.members(), id)
			}
			if id != nil {
				err = errors.Join(err, own(s.TLSDir, places[r].user))
			}
			if err != nil {
				return err
			}
			_, until := id.Valid()
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is good until %s.\n", id.Self(), until.Format(time.DateOnly))
			return err
		},
	}
	where.add(cmd)
	cmd.Flags().StringVar(&role, "role", "", "placement, storage, gateway or operator")
	return cmd
}
