package minioshell

// The variables that Bash computes.

import (
	"fmt"
	"slices"

	"mvdan.cc/sh/v3/syntax"
)

// SECONDS keeps the value that was assigned to it, and assignedAt the script's clock at that time.
// A variable that counted by itself would stop in a job, which gets a copy of all values.
const seconds, assignedAt = "SECONDS", private + "assigned"

const pipeStatus = "PIPESTATUS"

func rewriteVariables(top syntax.Node) {
	syntax.Walk(top, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.ParamExp:
			return !rewriteExpansion(node)
		case *syntax.CallExpr:
			node.Assigns = noteAssignment(node.Assigns)
		case *syntax.DeclClause:
			node.Args = noteAssignment(node.Args)
		case *syntax.ArithmExp:
			rewriteOperands(&node.X)
		case *syntax.ArithmCmd:
			rewriteOperands(&node.X)
		case *syntax.CStyleLoop:
			rewriteOperands(&node.Init, &node.Cond, &node.Post)
		case *syntax.LetClause:
			for i := range node.Exprs {
				rewriteOperands(&node.Exprs[i])
			}
		}
		return true
	})
}

// nameSource gives a sourced file its own variable for BASH_SOURCE, which its functions also read later.
func nameSource(file *syntax.File, path string) {
	own, used := fmt.Sprintf("%ssource%x", private, path), false
	for node := range syntax.Preorder(file) {
		if p, ok := node.(*syntax.ParamExp); ok && p.Param != nil && p.Param.Value == "BASH_SOURCE" {
			p.Param.Value, used = own, true
		}
	}
	if !used {
		return
	}
	mainScript := wordOf(&syntax.DblQuoted{Parts: valueOf("0").Parts})
	paths := &syntax.ArrayExpr{Elems: []*syntax.ArrayElem{{Value: bare(quote(path))}, {Value: mainScript}}}
	assign := &syntax.CallExpr{Assigns: []*syntax.Assign{{Name: &syntax.Lit{Value: own}, Array: paths}}}
	file.Stmts = slices.Insert(file.Stmts, 0, &syntax.Stmt{Cmd: assign})
}

func noteAssignment(all []*syntax.Assign) []*syntax.Assign {
	if slices.ContainsFunc(all, func(a *syntax.Assign) bool { return a.Name != nil && a.Name.Value == seconds && !a.Naked }) {
		return append(all, &syntax.Assign{Name: &syntax.Lit{Value: assignedAt}, Value: clock()})
	}
	return all
}

// rewriteOperands gives the computed variables in arithmetic a dollar sign, for rewriteExpansion.
func rewriteOperands(operands ...*syntax.ArithmExpr) {
	for _, operand := range operands {
		switch x := (*operand).(type) {
		case *syntax.Word:
			if name := x.Lit(); name == seconds || name == pipeStatus {
				*operand = wordOf(&syntax.ParamExp{Param: &syntax.Lit{Value: name}})
			}
		case *syntax.ParenArithm:
			rewriteOperands(&x.X)
		case *syntax.UnaryArithm:
			if x.Op != syntax.Inc && x.Op != syntax.Dec {
				rewriteOperands(&x.X)
			}
		case *syntax.BinaryArithm:
			rewriteOperands(&x.Y)
			if !slices.Contains(assignments, x.Op) {
				rewriteOperands(&x.X)
			} else if name, ok := x.X.(*syntax.Word); ok && x.Op == syntax.Assgn && name.Lit() == seconds {
				x.Y = &syntax.BinaryArithm{Op: syntax.Sub, X: &syntax.ParenArithm{X: x.Y}, Y: sinceAssignment()} // reading adds it again
			}
		}
	}
}

var assignments = []syntax.BinAritOperator{syntax.Assgn, syntax.AddAssgn, syntax.SubAssgn, syntax.MulAssgn, syntax.QuoAssgn,
	syntax.RemAssgn, syntax.AndAssgn, syntax.OrAssgn, syntax.XorAssgn, syntax.ShlAssgn, syntax.ShrAssgn}

func sinceAssignment() syntax.ArithmExpr {
	return &syntax.ParenArithm{X: &syntax.BinaryArithm{Op: syntax.Sub, X: clock(), Y: bare(assignedAt)}}
}

// clock expands to the seconds since the script's start.
func clock() *syntax.Word {
	return wordOf(&syntax.CmdSubst{Stmts: []*syntax.Stmt{privateCall("clock")}})
}

// rewriteExpansion reports whether it has replaced the expansion.
func rewriteExpansion(p *syntax.ParamExp) bool {
	switch {
	case p.Param == nil:
		return false
	case p.Param.Value == "!":
		p.Param.Value, p.Short = lastJob, false // printed without braces, the name would include the letters after it
		return false
	case p.Param.Value == "LINENO" && isPlain(p): // printing moves the lines
		*p = expansionOf(&syntax.Lit{Value: fmt.Sprint(p.Pos().Line())})
	case p.Param.Value == seconds && isPlain(p):
		*p = expansionOf(&syntax.ArithmExp{X: &syntax.BinaryArithm{Op: syntax.Add, X: bare(seconds), Y: sinceAssignment()}})
	case p.Param.Value == seconds:
		*p = rejection("this shell has no operators for SECONDS. Copy it to another variable first")
	case p.Param.Value == pipeStatus:
		*p = rejection("this shell does not support PIPESTATUS. Use set -o pipefail")
	default:
		return false
	}
	return true
}

// isPlain reports whether an expansion gives the unchanged value of a variable that is not empty.
func isPlain(p *syntax.ParamExp) bool {
	return !p.Length && !p.Excl && p.Index == nil && p.Slice == nil && p.Repl == nil &&
		(p.Exp == nil || slices.Contains([]syntax.ParExpOperator{syntax.DefaultUnset, syntax.DefaultUnsetOrNull}, p.Exp.Op))
}

// expansionOf returns ${unset-VALUE}, which can replace another expansion in place.
func expansionOf(value syntax.WordPart) syntax.ParamExp {
	return syntax.ParamExp{Param: &syntax.Lit{Value: private + "unset"}, Exp: &syntax.Expansion{Op: syntax.DefaultUnset, Word: wordOf(value)}}
}

// rejection returns an expansion that ends the script, but only once the script reaches it.
func rejection(why string) syntax.ParamExp {
	return syntax.ParamExp{Param: &syntax.Lit{Value: private + "unsupported"}, Exp: &syntax.Expansion{Op: syntax.ErrorUnset, Word: bare(why)}}
}

func bare(text string) *syntax.Word { return wordOf(&syntax.Lit{Value: text}) }

func wordOf(part syntax.WordPart) *syntax.Word { return &syntax.Word{Parts: []syntax.WordPart{part}} }
