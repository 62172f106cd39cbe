package settings

// A protection that a file does not mention is on. In a Config that a Go program fills, an empty
// TLSDir means no TLS, so every shipped service gets its Config from Read.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"ashlar/daemon"
	"ashlar/placement"
	secure "ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
)

const (
	configDir = "/etc/ashlar/"
	// stateRoot has the state directories of the units, which systemd mounts before it starts them.
	stateRoot = "/var/lib/ashlar/"
)

// DefaultTLSDir is where a service has its certificate if its file names no tls-dir. StateDir is
// the key dir of that file, which a gateway does not have.
func DefaultTLSDir(service, stateDir string) string {
	return filepath.Join(cmp.Or(stateDir, stateRoot+service), "tls")
}

// internalTLS is what a configuration says about its certificate.
type internalTLS struct {
	service        string
	role           secure.Role
	stateDir, mode string
	dir            *string // nil if the configuration is not that of a service
}

func internalTLSOf(cfg any) internalTLS {
	switch c := cfg.(type) {
	case *placement.Config:
		return internalTLS{"placement", secure.RolePlacement, c.Dir, c.TLSMode, &c.TLSDir}
	case *daemon.Config:
		return internalTLS{"daemon", secure.RoleStorage, c.Dir, c.TLSMode, &c.TLSDir}
	case *s3gw.Config:
		return internalTLS{"gateway", secure.RoleGateway, "", c.TLSMode, &c.TLSDir}
	}
	return internalTLS{}
}

func (f *File) setDefaults(cfg any) {
	if t := internalTLSOf(cfg); t.dir != nil && *t.dir == "" && t.mode != secure.TLSOff {
		*t.dir, f.defaultTLSDir = DefaultTLSDir(t.service, t.stateDir), true
	}
}

// Unprotected fails, and names the remedies, if the service lacks a certificate or an encryption key
// that its file does not waive. MayArrive says that it lacks only files that may still be written or mounted.
func (f *File) Unprotected(cfg any) (mayArrive bool, err error) {
	certificateMay, errCertificate := f.lacksCertificate(internalTLSOf(cfg))
	keyMay, errKey := true, error(nil)
	if c, ok := cfg.(*s3gw.Config); ok {
		keyMay, errKey = f.lacksKey(c)
	}
	return certificateMay && keyMay, errors.Join(errCertificate, errKey)
}

func (f *File) lacksCertificate(t internalTLS) (mayArrive bool, err error) {
	if t.dir == nil || *t.dir == "" || secure.CheckTLS(*t.dir, t.mode) != nil { // the service reports a wrong mode
		return true, nil
	}
	_, err = os.Stat(filepath.Join(*t.dir, secure.CertificateFile))
	switch {
	case errors.Is(err, fs.ErrPermission) && f.defaultTLSDir: // nothing shows that there is one
		return true, f.at(0, fmt.Errorf("cannot look for the certificate: %w", err))
	case !errors.Is(err, fs.ErrNotExist):
		return true, nil
	}
	config := ""
	if f.Path != configDir+t.service+".toml" {
		config = " --config " + f.Path
	}
	text := fmt.Sprintf("the %s service does not start without a certificate, and %s has none.", t.service, *t.dir)
	if f.defaultTLSDir {
		text += "\n  If its cluster already runs without TLS, add this as the first line of the file. docs/tasks/security.md says how to enable TLS later." +
			"\n      tls-mode = \"off\""
	}
	if t.role == secure.RolePlacement {
		text += "\n  On the first member of a new cluster, run:\n      ashlar cert init" + config
	}
	text += "\n  To join a cluster that has TLS, run this on a running placement member, and then the command that it prints on this server"
	if config != "" {
		text += ", with" + config
	}
	text += ":\n      ashlar cert token --role " + string(t.role)
	return !f.defaultTLSDir || mayBeUnmounted(t.stateDir), f.at(f.line("tls-dir"), errors.New(text))
}

func mayBeUnmounted(stateDir string) bool {
	return stateDir != "" && !strings.HasPrefix(stateDir, stateRoot) && !hasBegun(stateDir)
}

func (f *File) lacksKey(c *s3gw.Config) (mayArrive bool, err error) {
	const add = "ashlar keyring add --keyring "
	var line int
	var remedy string
	switch {
	case c.DefaultEncryption != "": // the gateway checks "AES256" itself
		return true, nil
	case c.Vault != nil && c.Vault.SSES3Key != "":
		return true, nil
	case c.Vault != nil:
		line, remedy = f.line("vault"), "Create a key in the Transit engine, and name it below [vault]:\n      sse-s3-key = \"NAME\""
	case c.KeyringFile == "":
		const path = configDir + "keyring"
		remedy = "If the cluster has a keyring, copy it to " + path + " from another gateway, or run `ashlar keyring recover --keyring " + path + "`." +
			"\n  Otherwise create it, and copy it to the other gateways:\n      " + add + path +
			"\n  Then add this as the first line of the file:\n      keyring-file = \"" + path + "\""
	default:
		if r, err := keyring.Read(c.KeyringFile); err != nil || r.Seals(store.SSES3) { // the gateway reports the error
			return true, nil
		}
		mayArrive, line = true, f.line("keyring-file")
		remedy = "If the cluster has an sse-s3 key, copy the keyring from another gateway, or run `ashlar keyring recover`." +
			"\n  Otherwise add a key, and copy the file to the other gateways:\n      " + add + c.KeyringFile
	}
	return mayArrive, f.at(line, errors.New("the gateway does not start without a key that encrypts objects.\n  "+remedy+
		"\n  Or, to store objects unencrypted, add this as the first line of the file:\n      default-encryption = \"none\""))
}
