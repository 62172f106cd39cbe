package minioshell

// The variables that Bash computes.

import (
	"fmt"
	"slices"

	"mvdan.cc/sh/v3/syntax"
)

func rewriteVariables(top syntax.Node) {
	syntax.Walk(top, func(node syntax.Node) bool {
		p, ok := node.(*syntax.ParamExp)
		return !ok || !rewriteExpansion(p)
	})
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

func wordOf(part syntax.WordPart) *syntax.Word { return &syntax.Word{Parts: []syntax.WordPart{part}} }
