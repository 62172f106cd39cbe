package certs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/pelletier/go-toml/v2"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/config/fileaccess"
)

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
	wire.RoleOperator:  {"", "", connect.OperatorDir},
}

// Options say whose certificate is meant, where the configuration does not.
type Options struct{ Config, Name, Dir string }

// service is what a service's file says of itself.
type service struct {
	path    string            // of the file, empty if there is none
	says    bool              // tls-dir is set there
	Name    string            `toml:"name"`
	Cluster string            `toml:"cluster"`
	TLSDir  string            `toml:"tls-dir"`
	RPC     map[string]string `toml:"rpc"`
	Members []string          `toml:"placement"`
}

func (o Options) service(role wire.Role) (service, error) {
	at, s := places[role], service{}
	path := o.Config
	if path == "" && at.service != "" {
		path = filepath.Join(connect.ConfigDir, at.service+".toml")
	}
	if path != "" {
		b, err := textfile.Read(path)
		if err != nil && (o.Config != "" || !errors.Is(err, fs.ErrNotExist)) {
			return s, err
		}
		if err == nil {
			if err := toml.Unmarshal(b, &s); err != nil {
				return s, fmt.Errorf("%s cannot be read: ask ashlar config check", path)
			}
			s.path, s.says = path, s.TLSDir != ""
		}
	}
	s.Name, s.TLSDir = cmp.Or(o.Name, s.Name), cmp.Or(o.Dir, s.TLSDir, at.dir)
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
func (s service) keep(out io.Writer, files pki.Files, role wire.Role, replace bool) error {
	if err := files.Save(s.TLSDir, replace); err != nil {
		return exit.RejectedIf(err, ashlar.Exists)
	}
	if err := fileaccess.Own(s.TLSDir, places[role].user); err != nil {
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
		renewed = "Commands renew it, and so does ashlar-renew.timer in " + connect.OperatorDir + "."
	}
	fmt.Fprintf(out, "%s has its certificate in %s. It is good until %s. %s\n", who, s.TLSDir, certs[0].NotAfter.Format(time.DateOnly), renewed)
	if role != wire.RoleOperator && !s.says {
		file := cmp.Or(s.path, filepath.Join(connect.ConfigDir, places[role].service+".toml"))
		fmt.Fprintf(out, "Write this into %s, above the first [table], and restart the service:\n\n  tls-dir = %q\n\n"+
			"If the cluster already runs without certificates, follow \"Enable TLS in a running cluster\" in docs/tasks/security.md.\n", file, s.TLSDir)
	}
	return nil
}
