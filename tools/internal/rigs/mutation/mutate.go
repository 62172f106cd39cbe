package main

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"regexp"
	"slices"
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
	// tests are the packages whose tests should find it.
	tests []string
}

func (m mutation) apply() []byte {
	return slices.Concat(m.source[:m.start], []byte(m.with), m.source[m.end:])
}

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
		m := mutator{
			text: func(n ast.Node) string {
				return string(source[set.Position(n.Pos()).Offset:set.Position(n.End()).Offset])
			},
			add: func(kind string, n ast.Node, with string) {
				numbers[kind]++
				start := set.Position(n.Pos())
				all = append(all, mutation{
					key:  fmt.Sprintf("%s:%s:%x:%s:%d", file, f.Name.Name, hash[:4], kind, numbers[kind]),
					file: file, line: start.Line, source: source, start: start.Offset, end: set.Position(n.End()).Offset, with: with,
				})
			},
		}
		ast.Inspect(f.Body, m.visit)
	}
	return all, nil
}

// mutator finds mutations. Each keeps the code that it disables, so that no variable becomes unused.
type mutator struct {
	text func(ast.Node) string
	add  func(kind string, n ast.Node, with string)
}

var shifted = map[token.Token]token.Token{token.LSS: token.LEQ, token.LEQ: token.LSS, token.GTR: token.GEQ, token.GEQ: token.GTR}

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
		if op, ok := shifted[n.Op]; ok {
			m.add("bound", n, fmt.Sprintf("%s %s %s", m.text(n.X), op, m.text(n.Y)))
		} else if comparesError(n) {
			m.add("error", n, fmt.Sprintf("(%s)", asIfNoError(n.Op, m.text(n))))
		}
	case *ast.BlockStmt:
		m.drop(n.List)
	case *ast.CaseClause:
		m.drop(n.Body)
	case *ast.CommClause:
		m.drop(n.Body)
	}
	return true
}

func asIfNoError(op token.Token, comparison string) string {
	if op == token.NEQ {
		return "false && " + comparison
	}
	return "true || " + comparison
}

// negate leaves out a plain error check: any test finds its negation, which would flatter the result.
func (m mutator) negate(conditions ...ast.Expr) {
	for _, c := range conditions {
		if c != nil && !comparesError(c) {
			m.add("negate", c, "!("+m.text(c)+")")
		}
	}
}

var errorName = regexp.MustCompile(`(\berr|Err|\.Err\(\))$`)

func comparesError(e ast.Expr) bool {
	b, ok := e.(*ast.BinaryExpr)
	return ok && (b.Op == token.NEQ || b.Op == token.EQL) && types.ExprString(b.Y) == "nil" && errorName.MatchString(types.ExprString(b.X))
}

// keptCall matches logging, which changes no result, and mutexes, half of whose use always crashes or hangs.
var keptCall = regexp.MustCompile(`\.R?(Lock|Unlock)$|(?i:log)(\(\))?\.(Debug|Info|Warn|Error)$`)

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
		case *ast.IncDecStmt, *ast.SendStmt, *ast.GoStmt, *ast.BranchStmt:
			drop = true
		}
		if drop {
			m.add("drop", s, "if false { "+m.text(s)+" }")
		}
	}
}
