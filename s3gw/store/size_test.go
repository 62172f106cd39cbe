package store

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// A new mechanism gets a package below s3gw/internal, and Store forwards to it.
func TestStoreHasFewMethods(t *testing.T) {
	const methodsMax = 120
	names, err := filepath.Glob("*.go")
	want(t, err, nil)
	var methods []string
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		want(t, err, nil)
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if ok && f.Recv != nil && strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") == "Store" && !forwards(f.Body) {
				methods = append(methods, f.Name.Name)
			}
		}
	}
	t.Logf("%d methods do more than forward", len(methods))
	if len(methods) == 0 || len(methods) > methodsMax {
		t.Errorf("Store has %d methods that do more than forward, want 1 to %d: %v", len(methods), methodsMax, methods)
	}
}

// forwards reports whether a body is one call. A function literal among its arguments could hide any
// amount of work, so it does not count.
func forwards(body *ast.BlockStmt) bool {
	if len(body.List) != 1 {
		return false
	}
	var only ast.Expr
	switch statement := body.List[0].(type) {
	case *ast.ExprStmt:
		only = statement.X
	case *ast.ReturnStmt:
		if len(statement.Results) == 1 {
			only = statement.Results[0]
		}
	}
	if _, isCall := only.(*ast.CallExpr); !isCall {
		return false
	}
	for node := range ast.Preorder(only) {
		if _, isLiteral := node.(*ast.FuncLit); isLiteral {
			return false
		}
	}
	return true
}
