package setup

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"text/template"

	"ashlar"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// Names in the configuration directory.
const (
	keyringFile = "keyring"
	secretFile  = "root.secret"
	operatorDir = "operator"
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

// writeFiles runs until it has succeeded once. Afterwards the files are the operator's.
func (r *run) writeFiles(context.Context) error {
	rec := r.record
	if rec.Unwritten == nil {
		return nil
	}
	if err := rec.Unwritten.Certificates[wire.RoleOperator].Save(r.config(operatorDir), true); err != nil {
		return err
	}
	keys := rec.Unwritten.Secrets
	for name, text := range map[string][]byte{keyringFile: keys.Keyring, secretFile: []byte(keys.RootSecret + "\n")} {
		if err := errors.Join(create(r.config(name), text, 0o600), r.Give(r.config(name), "", gatewayService.user, 0o640)); err != nil {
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
		dir := r.tlsDir(s)
		if s == daemonService && rec.Recovery != nil {
			dir = r.heldDir()
		}
		if err := rec.Unwritten.Certificates[s.role].Save(dir, true); err != nil {
			return err
		}
		if err := r.giveTree(r.state(s.name), s.user); err != nil {
			return err
		}
		text, err := r.render(s)
		if err != nil {
			return err
		}
		if err := create(r.config(s.name+".toml"), text, 0o644); err != nil {
			return err
		}
	}
	if rec.Container == nil {
		r.say("Wrote the configuration and the keys to %s.", r.ConfigDir)
	}
	rec.Unwritten = nil
	return r.save()
}

func create(path string, text []byte, mode fs.FileMode) error {
	if exists(path) {
		return nil
	}
	return ashlar.WriteFile(path, text, mode)
}

func (r *run) giveTree(dir, user string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = r.Give(path, user, user, 0)
		}
		if errors.Is(err, fs.ErrNotExist) { // the running service has replaced it
			return nil
		}
		return err
	})
}

func (r *run) memberAddresses() (all []string) {
	for _, m := range r.record.Members {
		all = append(all, m.RPC)
	}
	return all
}

func (r *run) render(s service) ([]byte, error) {
	var text bytes.Buffer
	err := templates().ExecuteTemplate(&text, s.name+".toml", map[string]any{
		"Server": r.record, "Plan": r.record.Plan, "Dir": r.state(s.name), "TLSDir": r.tlsDir(s), "Placement": r.memberAddresses(),
		"Data": r.at(r.Ports.Data), "Daemon": r.at(r.Ports.Daemon), "Disks": r.configuredDisks(linkDir),
		"ExpectDisks": r.record.Plan.Servers * r.record.Plan.DisksNeeded,
		"SecretFile":  r.config(secretFile), "KeyringFile": r.config(keyringFile),
	})
	if r.record.Container != nil {
		return []byte(health.ForContainer(text.String())), err
	}
	return text.Bytes(), err
}

// forbidNewQuorum is for the first member once it has state. Its file lists only itself, so
// without its directory it would form a second cluster.
func (r *run) forbidNewQuorum() error {
	return r.edit(placementService, func(text []byte) []byte { return setValue(text, "join-only", "true") })
}
