package layering

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"
	"testing/fstest"
)

// checkHeaders reports each if and switch whose header does work that its condition does not test.
func (c *styleChecker) checkHeaders(f *ast.File) {
	for n := range ast.Preorder(f) {
		if first, tested := headerOf(n); first != nil && !prepares(first, tested) && !declaresForCases(n, first) {
			at := c.fset.Position(first.Pos())
			c.found = append(c.found, Violation{at.Filename, at.Line,
				"the header must set, with := or =, something that the condition tests: move the statement out of it"})
		}
	}
}

// headerOf returns the statement before the semicolon of an if or switch, or nil, and what that if or switch tests.
func headerOf(n ast.Node) (first ast.Stmt, tested []ast.Node) {
	switch n := n.(type) {
	case *ast.IfStmt:
		return n.Init, []ast.Node{n.Cond}
	case *ast.TypeSwitchStmt:
		return n.Init, []ast.Node{n.Assign}
	case *ast.SwitchStmt:
		if n.Tag != nil {
			tested = append(tested, n.Tag)
		}
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				tested = append(tested, e)
			}
		}
		return n.Init, tested
	}
	return nil, nil
}

// prepares reports whether a statement declares or plainly assigns at least one thing that is tested.
func prepares(s ast.Stmt, tested []ast.Node) bool {
	assignment, ok := s.(*ast.AssignStmt)
	if !ok || assignment.Tok != token.DEFINE && assignment.Tok != token.ASSIGN {
		return false
	}
	var targets []string
	for _, e := range assignment.Lhs {
		targets = append(targets, types.ExprString(e))
	}
	for _, condition := range tested {
		for n := range ast.Preorder(condition) {
			if e, ok := n.(ast.Expr); ok && slices.Contains(targets, types.ExprString(e)) {
				return true
			}
		}
	}
	return false
}

// declaresForCases reports whether a statement is a declaration in the header of a switch, whose cases share it.
func declaresForCases(header ast.Node, s ast.Stmt) bool {
	_, isIf := header.(*ast.IfStmt)
	assignment, ok := s.(*ast.AssignStmt)
	return !isIf && ok && assignment.Tok == token.DEFINE
}

func TestUnrelatedWorkInHeadersIsFound(t *testing.T) {
	for source, want := range map[string]int{
		"if v, ok := f(); ok { g(v) }":        0,
		"switch x := f(); y { case 1: g(x) }": 0,
		"if n, err = f(); err != nil {}":      0,
		"if a.b[i] = f(); len(a.b[i]) > 0 {}": 0,
		"switch x = f(); { case x > 0: }":     0,
		"switch x = f(); x {}":                0,
		"switch x = f(); x.(type) {}":         0,
		"for f(); x; i++ {}":                  0,
		"if f(); x {}":                        1,
		"if x := f(); y { g(x) }":             1,
		"if x := f(); y {} else if x {}":      1,
		"if n++; n > 0 {}":                    1,
		"if n += 2; n > 0 {}":                 1,
		"if a.b = f(); a.c {}":                1,
		"if x {} else if y = f(); z {}":       1,
		"switch x = f(); { case y: g(x) }":    1,
		"switch f(); x.(type) {}":             1,
	} {
		file := &fstest.MapFile{Data: []byte("package p\n\nfunc _() { " + source + " }\n")}
		found, err := checkNewerFiles(fstest.MapFS{".ci/older-files": {Data: []byte("older.go\n")}, "older.go": file, "newer.go": file})
		if err != nil || len(found) != want {
			t.Errorf("%s: found %v, %v; want %d", source, found, err, want)
		}
	}
}
