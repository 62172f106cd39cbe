package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/settings"
)

const recordFile = "setup.json"

// record is what the operator agreed to, and how far it is done.
type record struct {
	Plan plan `json:"plan"`
	// Authority is the fingerprint of the cluster's CA.
	Authority []byte `json:"authority"`
	// First is the server that forms the quorum; Member any that runs a placement member.
	First   bool            `json:"first"`
	Member  bool            `json:"member"`
	Members []client.Member `json:"members"`

	Name     string   `json:"name"`
	Address  string   `json:"address"`
	Zone     string   `json:"zone"`
	Patterns []string `json:"disk_patterns,omitempty"`
	// Unclaimed are the agreed disks, until they are claimed.
	Unclaimed []disk `json:"unclaimed,omitempty"`

	Listen        string `json:"listen"`
	TLSListen     string `json:"tls_listen,omitempty"`
	TLSCertFile   string `json:"tls_cert_file,omitempty"`
	TLSKeyFile    string `json:"tls_key_file,omitempty"`
	Console       bool   `json:"console,omitempty"`
	RootAccessKey string `json:"root_access_key"`

	// Unwritten holds the keys until they are in their own files.
	Unwritten *credentials `json:"unwritten,omitempty"`
	Done      bool         `json:"done"`

	// Recovery is set during --recover, and Recovered after it.
	Recovery  *recoveryState `json:"recovery,omitempty"`
	Recovered bool           `json:"recovered,omitempty"`
	// MovedFrom is the previous address, until no file has it.
	MovedFrom string `json:"moved_from,omitempty"`
	// Erasing is set during StartOver.
	Erasing bool `json:"erasing,omitempty"`

	Container *containerState `json:"container,omitempty"`
}

type credentials struct {
	Secrets      secrets                 `json:"secrets"`
	Certificates map[wire.Role]pki.Files `json:"certificates"`
}

func (m *Machine) readRecord() (*record, error) {
	text, err := os.ReadFile(m.config(recordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	rec := &record{}
	if err == nil {
		err = json.Unmarshal(text, rec)
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", m.config(recordFile), err)
	}
	return rec, nil
}

func (r *run) save() error {
	text, err := json.MarshalIndent(r.record, "", "  ")
	if err != nil {
		return err
	}
	return writeIfChanged(r.config(recordFile), append(text, '\n'))
}

// checkState rejects a configuration that was restored without the state directories.
func (r *run) checkState(remedy string) error {
	var cfg daemon.Config
	if _, err := settings.Read(r.config("daemon.toml"), &cfg); err != nil || r.record.Unwritten != nil || r.record.Recovery != nil || hasState(cfg.Dir) {
		return nil // a later step reports a file that cannot be read
	}
	return denied("this server was set up, but its metadata in %s is missing: mount or restore that directory. If it is lost, %s", cfg.Dir, remedy)
}

// checkSameOptions rejects flags that a repeated run would have to ignore.
func (r *run) checkSameOptions() error {
	o, rec := r.opt, r.record
	if o.Join != "" {
		t, err := parseToken(o.Join)
		if err != nil {
			return err
		}
		if !slices.Equal(t.Authority[:], rec.Authority) {
			return denied("this server belongs to the cluster %q, and the token to another one, which may have the same name. To leave this one, run `ashlar setup --start-over`", rec.Plan.Cluster)
		}
	}
	if differs(o.Servers, rec.Plan.Servers) && rec.Plan.Servers == 1 {
		return denied("this server was set up as a cluster of one. To add servers, run `ashlar setup` here for a token, once for each, and `ashlar setup --join-file -` there")
	}
	for _, f := range []struct {
		flag, file string
		differs    bool
	}{
		{"cluster", "placement", differs(o.Cluster, rec.Plan.Cluster)},
		{"servers", "placement", differs(o.Servers, rec.Plan.Servers)},
		{"code", "placement", o.Code != ashlar.Code{} && o.Code != rec.Plan.Large},
		{"name", "daemon", differs(o.Name, rec.Name)},
		{"zone", "daemon", differs(o.Zone, rec.Zone)},
		{"disk", "daemon", len(o.Disks) > 0 && !slices.Equal(o.Disks, rec.Patterns)},
		{"root-access-key", "gateway", differs(o.RootAccessKey, rec.RootAccessKey)},
		{"root-secret-file", "gateway", o.RootSecretFile != "" && rec.Unwritten == nil && !sameSecret(o.RootSecretFile, r.config(secretFile))},
	} {
		if f.differs {
			return denied("this server was set up with another --%s, which setup cannot change: edit %s and restart the service, or run `ashlar setup --start-over`", f.flag, r.config(f.file+".toml"))
		}
	}
	return nil
}

func differs[T comparable](given, recorded T) bool {
	var zero T
	return given != zero && given != recorded
}
