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
	"ashlar/tools/settings"
)

// place says where a role has its certificate on a server.
type place struct {
	service string // whose file in /etc/ashlar has the name and the directory
	user    string // who owns the files
}

var places = map[wire.Role]place{
	wire.RolePlacement: {"placement", "ashlar-placement"},
	wire.RoleStorage:   {"daemon", "ashlar"},
	wire.RoleGateway:   {"gateway", "ashlar-gateway"},
	wire.RoleOperator:  {},
}

// Options say whose certificate is meant, where the configuration does not.
type Options struct{ Config, Name, Dir string }

// service is what a service's file says of itself.
type service struct {
	path    string            // of the file, empty if there is none
	uses    string            // the directory in which the service looks for its certificate
	Name    string            `toml:"name"`
	Cluster string            `toml:"cluster"`
	Dir     string            `toml:"dir"`
	TLSMode string            `toml:"tls-mode"`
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
			s.path = path
		}
	}
	s.uses = cmp.Or(s.TLSDir, settings.DefaultTLSDir(at.service, s.Dir))
	if role == wire.RoleOperator {
		s.uses = cmp.Or(s.TLSDir, connect.OperatorDir)
	}
	s.Name, s.TLSDir = cmp.Or(o.Name, s.Name), cmp.Or(o.Dir, s.uses)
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
	own := s.TLSDir
	state := filepath.Dir(settings.DefaultTLSDir(places[role].service, s.Dir)) // a gateway has no key for it
	if _, err := os.Stat(state); errors.Is(err, fs.ErrNotExist) && filepath.Dir(s.TLSDir) == state {
		own = state // Save creates the state directory too
	}
	if err := files.Save(s.TLSDir, replace); err != nil {
		return exit.RejectedIf(err, ashlar.Exists)
	}
	if err := fileaccess.Own(own, places[role].user); err != nil {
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
	if role != wire.RoleOperator {
		s.advise(out, cmp.Or(s.path, filepath.Join(connect.ConfigDir, places[role].service+".toml")))
	}
	return nil
}

// advise says what the service's file needs for the new certificate to be used.
func (s service) advise(out io.Writer, file string) {
	if s.TLSMode == wire.TLSOff {
		fmt.Fprintf(out, "%s has tls-mode = \"off\". In a running cluster, change it to \"prefer\" and restart the service: "+
			"see \"Enable TLS in a running cluster\" in docs/tasks/security.md. In a new cluster, remove that line.\n", file)
	}
	if s.TLSDir != s.uses || s.path == "" { // a file that is written later may have another dir
		fmt.Fprintf(out, "To use this certificate, write this into %s, above the first [table]:\n\n  tls-dir = %q\n", file, s.TLSDir)
	}
}
