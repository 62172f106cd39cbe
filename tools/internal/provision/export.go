package provision

import (
	"bytes"
	"cmp"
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
	tree := plain(reflect.ValueOf(f))
	if isTOML(path, nil) {
		return toml.Marshal(tree)
	}
	if strings.EqualFold(filepath.Ext(path), ".json") {
		text, err := json.MarshalIndent(tree, "", "  ")
		return append(text, '\n'), err
	}
	var text bytes.Buffer
	out := yaml.NewEncoder(&text)
	out.SetIndent(2)
	err := cmp.Or(out.Encode(tree), out.Close())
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

func (e *entity) declaration() declaration {
	if e.Path == "/" {
		return declaration{}
	}
	return declaration{Path: e.Path}
}

func (f *File) exportIdentities(ctx context.Context, c Cluster) error {
	a, err := c.readAccount(ctx)
	if err != nil {
		return err
	}
	for _, e := range a.entities[kindPolicy] {
		doc, err := a.readPolicy(ctx, e)
		if err != nil {
			return err
		}
		f.Policies[e.name()] = &managedPolicy{declaration: e.declaration(), Document: doc}
	}
	for _, e := range a.entities[kindGroup] {
		g, err := a.exportPrincipal(ctx, kindGroup, e)
		if err != nil {
			return err
		}
		f.Groups[e.name()] = &g.principal
	}
	for _, e := range a.entities[kindUser] {
		if e.SignOn != nil {
			continue
		}
		if f.Users[e.name()], err = a.exportPrincipal(ctx, kindUser, e); err != nil {
			return err
		}
	}
	return nil
}

func (a *account) exportPrincipal(ctx context.Context, k kind, e *entity) (*user, error) {
	u, err := a.readPrincipal(ctx, k, e)
	if err != nil {
		return nil, err
	}
	if u.Buckets = grantsIn(u.Inline[grantsPolicy]); u.Buckets != nil {
		delete(u.Inline, grantsPolicy)
	}
	if u.declaration = e.declaration(); len(u.Inline) == 0 {
		u.Inline = nil
	}
	if k == kindUser {
		u.Keys, err = a.exportKeys(ctx, e.name())
	}
	return u, err
}

func (a *account) exportKeys(ctx context.Context, user string) (keys []*accessKey, err error) {
	r, err := a.get(ctx, "ListAccessKeys", "UserName", user)
	for _, id := range slices.Sorted(slices.Values(r.Keys)) {
		k, err := a.readKey(ctx, user, id, "")
		if err != nil {
			return nil, err
		}
		if k != nil && !timestampOf(k.Expires).past() {
			keys = append(keys, &accessKey{ID: id, SecretFile: "secrets/" + url.PathEscape(id),
				Disabled: unlessZero(k.Inactive), Expires: unlessZero(timestampOf(k.Expires)), Policy: unlessZero(document(k.Policy))})
		}
	}
	return keys, err
}

func unlessZero[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}
