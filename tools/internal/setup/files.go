package setup

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"text/template"

	"ashlar"
	sealed "ashlar/internal/secrets"
	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// Names in the configuration directory.
const (
	KeyringFile = "keyring"
	SecretFile  = "root.secret"
	OperatorDir = "operator"
)

//go:embed templates
var templateFiles embed.FS

var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{"q": strconv.Quote, "list": quoteAll}).ParseFS(templateFiles, "templates/*"))
})

func quoteAll(texts []string) string {
	var quoted []string
	for _, text := range texts {
		quoted = append(quoted, strconv.Quote(text))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// WriteFiles runs until it has succeeded once. Afterwards the files are the operator's.
func (r *Installer) WriteFiles(context.Context) error {
	rec := r.Record
	if rec.Unwritten == nil {
		return nil
	}
	if err := rec.Unwritten.Certificates[wire.RoleOperator].Save(r.ConfigPath(OperatorDir), true); err != nil {
		return err
	}
	keys := rec.Unwritten.Secrets
	ring, err := sealed.Seal(r.ConfigPath(KeyringFile), keys.Keyring)
	if err != nil {
		return err
	}
	files := map[string][]byte{KeyringFile: ring}
	if !r.Options.NoRootSecret {
		files[SecretFile] = []byte(keys.RootSecret + "\n")
	}
	for name, text := range files {
		if err := errors.Join(create(r.ConfigPath(name), text, 0o600), r.Give(r.ConfigPath(name), "", GatewayService.user, 0o640)); err != nil {
			return err
		}
	}
	for _, path := range []string{rec.TLSCertFile, rec.TLSKeyFile} {
		if path != "" {
			if err := r.LetGatewayRead(path); err != nil {
				return err
			}
		}
	}
	for _, s := range r.ownServices() {
		dir := r.TLSDir(s)
		if s == DaemonService && rec.Recovery != nil {
			dir = r.heldDir()
		}
		if err := rec.Unwritten.Certificates[s.Role].Save(dir, true); err != nil {
			return err
		}
		if err := r.giveTree(r.StatePath(s.Name), s.user); err != nil {
			return err
		}
		text, err := r.RenderConfig(s)
		if err != nil {
			return err
		}
		if err := create(r.ConfigPath(s.Name+".toml"), text, 0o644); err != nil {
			return err
		}
	}
	if rec.Container == nil {
		r.Say("Wrote the configuration and the keys to %s.", r.ConfigDir)
	}
	rec.Unwritten = nil
	return r.SaveRecord()
}

func create(path string, text []byte, mode fs.FileMode) error {
	if Exists(path) {
		return nil
	}
	return ashlar.WriteFile(path, text, mode)
}

func (r *Installer) giveTree(dir, user string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrPermission) && path != dir { // such as lost+found, for the user of a container
			return nil
		}
		if err == nil {
			err = r.Give(path, user, user, 0)
		}
		if errors.Is(err, fs.ErrNotExist) { // the running service has replaced it
			return nil
		}
		return err
	})
}

// MemberAddresses returns the RPC addresses of the placement members.
func (r *Installer) MemberAddresses() (all []string) {
	for _, m := range r.Record.Members {
		all = append(all, m.RPC)
	}
	return all
}

// RenderConfig returns a service's configuration file as the record defines it.
func (r *Installer) RenderConfig(s Service) ([]byte, error) {
	var text bytes.Buffer
	err := templates().ExecuteTemplate(&text, s.Name+".toml", map[string]any{
		"Server": r.Record, "Plan": r.Record.Plan, "Dir": r.StatePath(s.Name), "TLSDir": r.TLSDir(s), "Placement": r.MemberAddresses(),
		"Data": r.at(r.Ports.Data), "Daemon": r.at(r.Ports.Daemon), "Disks": r.configuredDisks(linkDir),
		"ExpectDisks": r.Record.Plan.Servers * r.Record.Plan.DisksNeeded,
		"SecretFile":  r.ConfigPath(SecretFile), "KeyringFile": r.ConfigPath(KeyringFile),
	})
	if r.Record.Container != nil {
		return []byte(health.ForContainer(text.String())), err
	}
	return text.Bytes(), err
}

// ForbidNewQuorum is for the first member once it has state. Its file lists only itself, so
// without its directory it would form a second cluster.
func (r *Installer) ForbidNewQuorum() error {
	return r.EditConfig(PlacementService, func(text []byte) []byte { return SetValue(text, "join-only", "true") })
}

// WriteIfChanged lets a container start on a full volume.
func WriteIfChanged(path string, text []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return ashlar.WriteFile(path, text, 0o600)
}

// SyncDir makes the entries of a directory durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
