package provision

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"

	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/provision/iamsync"
)

// Export returns the account's state in the format that the name of a file asks for, or else as YAML.
// Secrets cannot be read, so each key names a file below secrets/.
func Export(ctx context.Context, c Cluster, path string) ([]byte, error) {
	f := &File{Buckets: map[string]*bucket{}, Policies: map[string]*managedPolicy{}, Groups: map[string]*principal{}, Users: map[string]*user{}}
	if err := f.exportBuckets(ctx, c); err != nil {
		return nil, err
	}
	if err := f.exportIdentities(ctx, c); err != nil {
		return nil, err
	}
	return encode(plain(reflect.ValueOf(f)), path)
}

func encode(tree any, path string) ([]byte, error) {
	if isTOML(path, nil) {
		return printably(tree, toml.Marshal)
	}
	if strings.EqualFold(filepath.Ext(path), ".json") {
		text, err := json.MarshalIndent(tree, "", "  ")
		return append(ui.EscapeJSON(text), '\n'), err
	}
	return printably(tree, encodeYAML)
}

func encodeYAML(tree any) ([]byte, error) {
	var text bytes.Buffer
	out := yaml.NewEncoder(&text)
	out.SetIndent(2)
	if err := out.Encode(tree); err != nil {
		return nil, err
	}
	err := out.Close()
	return text.Bytes(), err
}

func (f *File) exportBuckets(ctx context.Context, c Cluster) error {
	names, err := c.listBuckets(ctx)
	for name := range sorted(names) {
		b := &bucket{Ownership: new(none), PublicBlock: publicBlock{}}
		for _, s := range settings {
			if s.question != "" && c.Ask == nil {
				continue
			}
			if err := c.read(ctx, name, s, b); err != nil {
				return fmt.Errorf("bucket %s: %s: %w", name, s.key, err)
			}
			if !s.preset && b.show(s) == s.unset() {
				b.field(s).SetZero()
			}
		}
		f.Buckets[name] = b
	}
	return err
}

func exportDeclaration(e *iamsync.Entity) declaration {
	if e.Path == "/" {
		return declaration{}
	}
	return declaration{Path: e.Path}
}

func (f *File) exportIdentities(ctx context.Context, c Cluster) error {
	a, err := iamsync.Read(ctx, iamsync.NewClient(c.Gateway))
	if err != nil {
		return err
	}
	ids := identities{f, a}
	for _, e := range a.All(kindPolicy) {
		if err := a.Load(ctx, e); err != nil {
			return err
		}
		f.Policies[e.Name] = &managedPolicy{declaration: exportDeclaration(e), Document: document(e.Document).canonical()}
	}
	for _, e := range a.All(kindGroup) {
		g, err := ids.exportPrincipal(ctx, e)
		if err != nil {
			return err
		}
		f.Groups[e.Name] = &g
	}
	for _, e := range a.All(kindUser) {
		if e.SignOn {
			continue
		}
		if f.Users[e.Name], err = ids.exportUser(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

func (ids identities) exportPrincipal(ctx context.Context, e *iamsync.Entity) (principal, error) {
	if err := ids.account.Load(ctx, e); err != nil {
		return principal{}, err
	}
	p := principal{declaration: exportDeclaration(e), Policies: ids.policyNames(e.Policies), Inline: documentsOf(e.Inline)}
	if p.Buckets = grantsIn(p.Inline[grantsPolicy]); p.Buckets != nil {
		delete(p.Inline, grantsPolicy)
	}
	if len(p.Inline) == 0 {
		p.Inline = nil
	}
	return p, nil
}

func (ids identities) exportUser(ctx context.Context, e *iamsync.Entity) (u *user, err error) {
	u = &user{}
	if u.principal, err = ids.exportPrincipal(ctx, e); err != nil {
		return nil, err
	}
	u.Groups = e.Groups
	if err := ids.account.LoadBoundary(ctx, e); err != nil {
		return nil, err
	}
	if e.Boundary != "" {
		u.Boundary = &ids.policyNames([]string{e.Boundary})[0]
	}
	if err := ids.account.LoadKeys(ctx, e); err != nil {
		return nil, err
	}
	for _, k := range e.Keys {
		has, err := ids.account.ReadKey(ctx, e.Name, k.ID, "")
		if codeOf(err) == "NoSuchEntity" { // it has just been deleted
			continue
		} else if err != nil {
			return nil, err
		}
		if expires := timestampOf(has.Expires); !expires.past() {
			u.Keys = append(u.Keys, &accessKey{ID: k.ID, SecretFile: "secrets/" + url.PathEscape(k.ID),
				Disabled: unlessZero(!k.Active()), Expires: unlessZero(expires), Policy: unlessZero(document(has.Policy).canonical())})
		}
	}
	slices.SortFunc(u.Keys, func(a, b *accessKey) int { return strings.Compare(a.ID, b.ID) })
	return u, nil
}

func unlessZero[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}
