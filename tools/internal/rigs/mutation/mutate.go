package main

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"strings"
)

// mutation is one change to a source file.
type mutation struct {
	// key is FILE:FUNCTION:HASH:KIND:NUMBER. The hash covers the function's code without comments.
	// So a key survives edits elsewhere, and a result or note never passes to other code.
	key        string
	file       string
	line       int
	source     []byte // of the file
	start, end int    // of the text that is replaced
	with       string
	// edits put the mutation behind its switch. The last one closes what the first has opened.
	edits []edit
	// number is unique in the package.
	number int
	// tests are the packages whose tests should find it.
	tests []string
}

func (m mutation) switchName() string { return fmt.Sprintf("%s:%d", path.Dir(m.file), m.number) }

func (m mutation) String() string {
	return fmt.Sprintf("%s:%d: %.120s -> %.120s", m.file, m.line, oneLine(string(m.source[m.start:m.end])), oneLine(m.with))
}

func oneLine(code string) string { return strings.Join(strings.Fields(code), " ") }

// mutationsOf returns all mutations of the functions in a file.
func mutationsOf(file string, source []byte) ([]mutation, error) {
	set := token.NewFileSet()
	parsed, err := parser.ParseFile(set, file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var all []mutation
	for _, decl := range parsed.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Body == nil {
			continue
		}
		var code strings.Builder
		if err := printer.Fprint(&code, set, f); err != nil {
			return nil, err
		}
		hash, numbers := sha256.Sum256([]byte(oneLine(code.String()))), map[string]int{}
		m := mutator{source: source, set: set, add: func(kind string, n ast.Node, with string, edits ...edit) {
			numbers[kind]++
			start := set.Position(n.Pos())
			all = append(all, mutation{
				key:  fmt.Sprintf("%s:%s:%x:%s:%d", file, f.Name.Name, hash[:4], kind, numbers[kind]),
				file: file, line: start.Line, source: source, start: start.Offset, end: set.Position(n.End()).Offset,
				with: with, edits: edits,
			})
		}}
		ast.Inspect(f.Body, m.visit)
	}
	return all, nil
}

// mutator finds mutations. Each asks its switch only when it would change something, so a test
// that never asks cannot find it.
type mutator struct {
	source []byte
	set    *token.FileSet
	add    func(kind string, n ast.Node, with string, edits ...edit)
}

func (m mutator) offset(p token.Pos) int { return m.set.Position(p).Offset }

func (m mutator) text(n ast.Node) string {
	return string(m.source[m.offset(n.Pos()):m.offset(n.End())])
}

func (m mutator) insert(at token.Pos, text string) edit {
	return edit{m.offset(at), m.offset(at), text}
}

// wrap adds a mutation whose switch stands around the node.
func (m mutator) wrap(kind string, n ast.Node, with, before, after string) {
	m.add(kind, n, with, m.insert(n.Pos(), before), m.insert(n.End(), after))
}

// bounds has the shifted operator of each comparison, and its function in switch.go.txt.
var bounds = map[token.Token]struct {
	shifted  token.Token
	function string
}{
	token.LSS: {token.LEQ, "mutationLess"}, token.LEQ: {token.LSS, "mutationAtMost"},
	token.GTR: {token.GEQ, "mutationGreater"}, token.GEQ: {token.GTR, "mutationAtLeast"},
}

func (m mutator) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.IfStmt:
		m.negate(n.Cond)
	case *ast.ForStmt:
		m.negate(n.Cond)
	case *ast.SwitchStmt:
		for _, clause := range n.Body.List {
			if n.Tag == nil {
				m.negate(clause.(*ast.CaseClause).List...)
			}
		}
	case *ast.ReturnStmt:
		for _, result := range n.Results {
			if b, ok := result.(*ast.BinaryExpr); ok && b.Op.Precedence() <= token.EQL.Precedence() { // a comparison, && or ||
				m.negate(b)
			}
		}
	case *ast.BinaryExpr:
		m.shiftBound(n)
		m.ignoreError(n)
	case *ast.BlockStmt:
		m.drop(n.List)
	case *ast.CaseClause:
		m.drop(n.Body)
	case *ast.CommClause:
		m.drop(n.Body)
	}
	return true
}

func (m mutator) shiftBound(n *ast.BinaryExpr) {
	bound, ok := bounds[n.Op]
	if !ok {
		return
	}
	operator := edit{m.offset(n.OpPos), m.offset(n.OpPos) + len(n.Op.String()), ","}
	m.add("bound", n, fmt.Sprintf("%s %s %s", m.text(n.X), bound.shifted, m.text(n.Y)),
		m.insert(n.Pos(), " "+bound.function+"(#, "), operator, m.insert(n.End(), ")"))
}

func (m mutator) ignoreError(n *ast.BinaryExpr) {
	switch {
	case !comparesError(n):
	case n.Op == token.NEQ:
		m.wrap("error", n, "(false && "+m.text(n)+")", "(", " && !mutationOn(#))")
	default:
		m.wrap("error", n, "(true || "+m.text(n)+")", "(", " || mutationOn(#))")
	}
}

// negate leaves out a plain error check: any test finds its negation, which would flatter the result.
func (m mutator) negate(conditions ...ast.Expr) {
	for _, c := range conditions {
		if c != nil && !comparesError(c) {
			m.wrap("negate", c, "!("+m.text(c)+")", "((", ") != mutationOn(#))")
		}
	}
}

var errorName = regexp.MustCompile(`(\berr|Err|\.Err\(\))$`)

func comparesError(e ast.Expr) bool {
	b, ok := e.(*ast.BinaryExpr)
	return ok && (b.Op == token.NEQ || b.Op == token.EQL) && types.ExprString(b.Y) == "nil" && errorName.MatchString(types.ExprString(b.X))
}

// keptCall matches logging, which changes no result; mutexes, half of whose use always crashes or
// hangs; and panic, without which a function may not compile.
var keptCall = regexp.MustCompile(`^panic$|\.R?(Lock|Unlock)$|(?i:log)(\(\))?\.(Debug|Info|Warn|Error)$`)

func (m mutator) drop(statements []ast.Stmt) {
	kept := func(e ast.Expr) bool {
		call, ok := e.(*ast.CallExpr)
		return ok && keptCall.MatchString(types.ExprString(call.Fun))
	}
	for _, s := range statements {
		drop := false
		switch s := s.(type) {
		case *ast.ExprStmt:
			drop = !kept(s.X)
		case *ast.DeferStmt:
			drop = !kept(s.Call)
		case *ast.AssignStmt:
			drop = s.Tok != token.DEFINE
		case *ast.BranchStmt:
			drop = s.Tok == token.BREAK || s.Tok == token.CONTINUE
		case *ast.IncDecStmt, *ast.SendStmt, *ast.GoStmt:
			drop = true
		}
		if drop {
			m.wrap("drop", s, "if false { "+m.text(s)+" }", "if !mutationOn(#) { ", " }")
		}
	}
}
