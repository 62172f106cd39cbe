// Command declarations copies a module without function bodies, comments and tests.
//
// The copy has the same exported API as the module, at a fraction of the size and compile
// time. That of the last release is committed as the baseline of .ci/apidiff, which cannot
// rely on the history: CI may have a shallow clone.
//
//	declarations MODULE-DIRECTORY OUTPUT-DIRECTORY
//
// With -check it compares a module with such a copy instead. It fails unless .ci/new-exports lists
// exactly the exported names that the module adds outside its internal folders.
//
//	declarations -check COPY-DIRECTORY MODULE-DIRECTORY
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "-check":
		err = checkExports(os.DirFS(args[1]), os.DirFS(args[2]))
	case len(args) == 2 && args[0] != "-check":
		err = run(args[0], args[1])
	default:
		fmt.Fprintln(os.Stderr, "usage: declarations MODULE-DIRECTORY OUTPUT-DIRECTORY")
		fmt.Fprintln(os.Stderr, "       declarations -check COPY-DIRECTORY MODULE-DIRECTORY")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "declarations:", err)
		os.Exit(1)
	}
}

func run(module, out string) error {
	list := exec.Command("go", "list", "-deps", "-json=ImportPath,Name,Dir,GoFiles,DepOnly", "./...")
	list.Dir, list.Stderr = module, os.Stderr
	listed, err := list.Output()
	if err != nil {
		return err
	}
	names := map[string]string{} // by import path; a package is listed after its imports
	for packages := json.NewDecoder(bytes.NewReader(listed)); ; {
		var p struct {
			ImportPath, Name, Dir string
			GoFiles               []string
			DepOnly               bool
		}
		if err := packages.Decode(&p); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		names[p.ImportPath] = p.Name
		if p.DepOnly || p.Name == "main" {
			continue
		}
		dir := filepath.Join(out, p.ImportPath)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		for _, name := range p.GoFiles {
			text, err := strip(filepath.Join(p.Dir, name), names)
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, name), text, 0o644)
			}
			if err != nil {
				return err
			}
		}
	}
}

// strip returns a file without its function bodies and the imports that only they use.
func strip(path string, packageNames map[string]string) ([]byte, error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	endless, used := &ast.BlockStmt{List: []ast.Stmt{&ast.ForStmt{Body: &ast.BlockStmt{}}}}, map[string]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			n.Body = endless
		case *ast.FuncLit:
			n.Body = endless
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok {
				used[x.Name] = true
			}
		}
		return true
	})
	for _, decl := range file.Decls {
		if imports, ok := decl.(*ast.GenDecl); ok && imports.Tok == token.IMPORT {
			imports.Lparen = imports.Pos() // "import ()" may be empty
			imports.Specs = slices.DeleteFunc(imports.Specs, func(s ast.Spec) bool {
				spec := s.(*ast.ImportSpec)
				if spec.Name != nil {
					return !used[spec.Name.Name]
				}
				return !used[packageNames[strings.Trim(spec.Path.Value, `"`)]]
			})
		}
	}
	var text bytes.Buffer
	err = format.Node(&text, positions, file)
	return text.Bytes(), err
}
