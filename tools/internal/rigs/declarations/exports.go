package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// nameSet has names as the list writes them: "s3gw/store Options.Clock".
type nameSet map[string]bool

// exportedNames returns the names of a module that another module could use, with any build tags. It omits
// generated code, which follows from the wire formats and stored formats.
func exportedNames(module fs.FS) (nameSet, error) {
	packages := map[string]*declared{}
	err := fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && (entry.Name() == "internal" || entry.Name() == "testdata" || entry.Name()[0] == '.'):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(module, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil || file.Name.Name == "main" || ast.IsGenerated(file) {
			return err
		}
		dir := path.Dir(name)
		if packages[dir] == nil {
			packages[dir] = &declared{members: map[string][]string{}, embedded: map[string][]string{}}
		}
		packages[dir].addFile(file)
		return nil
	})
	names := nameSet{}
	for dir, p := range packages {
		for _, name := range exportedOnly(p.topLevel) {
			names[dir+" "+name] = true
			for _, member := range exportedOnly(p.membersOf(name, nil)) {
				names[dir+" "+name+"."+member] = true
			}
		}
	}
	return names, err
}

func exportedOnly(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !ast.IsExported(name) })
}

// declared has the names that one package declares, whether they are exported or not.
type declared struct {
	topLevel []string
	members  map[string][]string // the fields and methods of each type
	embedded map[string][]string // the types that each type embeds
}

func (d *declared) addFile(file *ast.File) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.ValueSpec:
			for _, name := range n.Names {
				d.topLevel = append(d.topLevel, name.Name)
			}
		case *ast.TypeSpec:
			d.topLevel = append(d.topLevel, n.Name.Name)
			d.addFields(n.Name.Name, n.Type)
		case *ast.FuncDecl:
			if n.Recv == nil {
				d.topLevel = append(d.topLevel, n.Name.Name)
			} else {
				owner := typeName(n.Recv.List[0].Type)
				d.members[owner] = append(d.members[owner], n.Name.Name)
			}
		}
		return false
	})
}

// addFields adds the fields of a struct, also those of the structs within it, or the methods of an interface.
func (d *declared) addFields(owner string, definition ast.Expr) {
	ast.Inspect(definition, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncType:
			return false
		case *ast.Field:
			if n.Names == nil {
				d.members[owner] = append(d.members[owner], typeName(n.Type))
				d.embedded[owner] = append(d.embedded[owner], typeName(n.Type))
			}
			for _, name := range n.Names {
				d.members[owner] = append(d.members[owner], name.Name)
			}
			return slices.ContainsFunc(n.Names, (*ast.Ident).IsExported)
		}
		return true
	})
}

// membersOf includes what a type promotes from unexported types. outer has the types that embed it.
func (d *declared) membersOf(owner string, outer []string) []string {
	members := d.members[owner]
	for _, inner := range d.embedded[owner] {
		if !ast.IsExported(inner) && !slices.Contains(outer, inner) {
			members = slices.Concat(members, d.membersOf(inner, append(outer, owner)))
		}
	}
	return members
}

// typeName returns T for T, *T, T[P] and pkg.T.
func typeName(expr ast.Expr) string {
	for n := range ast.Preorder(expr) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			return n.Sel.Name
		case *ast.Ident:
			return n.Name
		}
	}
	return ""
}
