package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pelletier/go-toml/v2"

	placement "ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/s3gw/textfile"
	"ashlar/tools/settings"
)

// Where commands find the cluster, and who they are.
const (
	ConfigDir   = "/etc/ashlar"
	OperatorDir = ConfigDir + "/operator"
	GatewayFile = ConfigDir + "/gateway.toml"
	identityVar = "ASHLAR_TLS_DIR"
	modeVar     = "ASHLAR_TLS_MODE"
)

// ServiceFiles are those parts of the services' files that say where the cluster is.
type ServiceFiles struct {
	Placement []string          `toml:"placement"`
	RPC       map[string]string `toml:"rpc"`
	Dir       string            `toml:"dir"`
	TLSDir    string            `toml:"tls-dir"` // also the default, if that exists
	TLSMode   string            `toml:"tls-mode"`
}

var warnOfMembers sync.Once

// Configured reads the first service that this machine is configured for, nil if there is none.
func Configured() (*ServiceFiles, error) {
	for _, name := range []string{"daemon", "gateway", "placement"} {
		path := filepath.Join(ConfigDir, name+".toml")
		b, err := textfile.Read(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		cfg := &ServiceFiles{}
		if err := toml.Unmarshal(b, cfg); err != nil {
			return nil, fmt.Errorf("%s cannot be read: ask ashlar config check", path)
		}
		if cfg.TLSDir == "" && cfg.TLSMode != wire.TLSOff {
			// Without that directory, services of an earlier release may still run here without TLS.
			dir := settings.DefaultTLSDir(name, cfg.Dir)
			if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
				cfg.TLSDir = dir
			}
		}
		cfg.Placement = slices.AppendSeq(cfg.Placement, maps.Values(cfg.RPC))
		if cfg.Placement != nil {
			announced, err := placement.ReadAnnounced(cfg.TLSDir)
			if err != nil && os.Geteuid() == 0 { // other users are not meant to read it
				warnOfMembers.Do(func() { fmt.Fprintf(os.Stderr, "warning: only the placement members in %s are known: %v\n", path, err) })
			}
			cfg.Placement = append(cfg.Placement, announced...)
		}
		return cfg, nil
	}
	return nil, nil
}

// OwnIdentity is who commands are to the services: the directory that ASHLAR_TLS_DIR names, the
// operator's, or that of a service on this machine, which may read the status but change nothing. Nil
// if there is none.
func OwnIdentity() (*wire.Identity, error) {
	cfg, err := Configured()
	if err != nil {
		return nil, err
	}
	cfg = cmp.Or(cfg, &ServiceFiles{})
	dir, mode := os.Getenv(identityVar), os.Getenv(modeVar)
	if dir == "" {
		dir = cfg.TLSDir
		if _, err := os.Stat(OperatorDir); err == nil {
			dir = OperatorDir
		}
	}
	switch {
	case dir == "" || mode == wire.TLSOff:
		return nil, nil
	case mode == "" && cfg.TLSMode == wire.TLSOff:
		mode = wire.TLSPrefer // the services here have no certificates yet
	case mode == "":
		mode = cfg.TLSMode
	}
	return wire.OpenRenewable(dir, mode, "", nil)
}

// connectTo makes a client of the quorum that shows who we are, and renews the operator's
// certificate if that is due.
func connectTo(ctx context.Context, members []string, id *wire.Identity) (*placement.Client, error) {
	if err := renewOperator(ctx, members, id); err != nil {
		return nil, err
	}
	return placement.New(placement.Config{Members: members, Identity: id})
}

// Limits of the time that a command spends on its certificate.
const (
	renewMax        = 3 * time.Second
	renewExpiredMax = 30 * time.Second
)

var errOperatorExpired = errors.New("the operator certificate has expired and could not be renewed")

// renewOperator renews an operator's certificate after half of its life. A failure matters
// only once it has expired: until then the next command tries again.
func renewOperator(ctx context.Context, members []string, id *wire.Identity) error {
	if id == nil || id.Self().Role != wire.RoleOperator {
		return nil
	}
	if from, until := id.Valid(); time.Since(from) <= until.Sub(from)/2 {
		return nil
	}
	limit := renewMax
	if id.Expired() {
		limit = renewExpiredMax
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := Renew(ctx, members, id); err != nil && id.Expired() {
		return fmt.Errorf("%s: %w: %w", id.Dir(), errOperatorExpired, err)
	}
	return nil
}

// Renew renews a certificate at the members, or at those that this machine is configured with.
func Renew(ctx context.Context, members []string, id *wire.Identity) (err error) {
	if len(members) == 0 {
		if members, err = configuredMembers(); err != nil {
			return err
		}
	}
	c, err := placement.New(placement.Config{Members: members, Identity: id})
	if err != nil {
		return err
	}
	defer c.Close()
	reply, err := c.Renew(ctx)
	if err != nil {
		return err
	}
	return id.Take(reply)
}

// connectForStatus is connectTo for calls that every role may make. If the operator's certificate
// is beyond renewal, it uses that of a service on this machine.
func connectForStatus(ctx context.Context, members []string, id *wire.Identity) (*placement.Client, error) {
	c, err := connectTo(ctx, members, id)
	if !errors.Is(err, errOperatorExpired) || os.Getenv(identityVar) != "" {
		return c, err
	}
	cfg, _ := Configured() // OwnIdentity has reported the error
	if cfg == nil || cfg.TLSDir == "" {
		return nil, err
	}
	service, failed := wire.OpenIdentity(cfg.TLSDir, cfg.TLSMode, "", nil)
	if failed != nil {
		return nil, err
	}
	fmt.Fprintln(os.Stderr, "warning:", err)
	return connectTo(ctx, members, service)
}

// configuredMembers finds the quorum in the configuration of a service.
func configuredMembers() ([]string, error) {
	cfg, err := Configured()
	if err == nil && cfg == nil {
		err = fmt.Errorf("no service is configured in %s: run `ashlar setup` to set up this server, or name a cluster with --placement or --dir", ConfigDir)
	}
	if err != nil {
		return nil, err
	}
	return cfg.Placement, nil
}
