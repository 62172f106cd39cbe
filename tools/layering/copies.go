package layering

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

var (
	logCall   = regexp.MustCompile(`^((Debug|Info|Warn|Error)(Context)?|Log|With|Any|String)$`)
	errorName = regexp.MustCompile(`^(err|Err|Error|Cause|.*[a-z]Err)$`)
	keyText   = regexp.MustCompile(`^"[a-z_-]+"$`)
	waitName  = regexp.MustCompile(`(?i)^(sleep|pause)`)
)

// ships reports whether a package is part of the product, and no rig or conformance suite.
func (p *policy) ships(pkg string) bool {
	return !strings.HasSuffix(pkg, "test") && !p.matches(p.rigs, pkg)
}

// reservedUse checks "import/path" or "import/path.Name" against the section [only].
func (c *checker) reservedUse(file string, line int, pkg, use string) {
	for _, r := range c.only {
		if slices.Contains(r.what, use) && c.ships(pkg) && !c.matches(r.who, pkg) {
			c.add(file, line, fmt.Sprintf("%s is only for %s: STYLE.md says what to use (policy.txt:%d)", use, strings.Join(r.who, " "), r.line))
		}
	}
}

// ownCopy returns the rule of STYLE.md's "One of each" that a node of shipped code breaks, or "".
func ownCopy(n ast.Node, pkg string) string {
	switch n := n.(type) {
	case *ast.FuncDecl:
		if pkg != "." && waitName.MatchString(n.Name.Name) && usesTimer(n) {
			return n.Name.Name + " waits in its own way: use ashlar.Sleep, SleepUnless or Backoff"
		}
	case *ast.CallExpr:
		if method, ok := n.Fun.(*ast.SelectorExpr); !ok || !logCall.MatchString(method.Sel.Name) {
			break
		}
		for i := 1; i < len(n.Args); i++ {
			key := logKey(n.Args[i-1])
			if key == "err" || key == "cause" || key != "" && key != "error" && errorName.MatchString(lastName(n.Args[i])) {
				return fmt.Sprintf(`an error is logged under the key %q: use "error"`, key)
			}
		}
	}
	return ""
}

func usesTimer(fn *ast.FuncDecl) bool {
	for n := range ast.Preorder(fn) {
		if s, ok := n.(*ast.SelectorExpr); ok && lastName(s.X) == "time" && slices.Contains([]string{"Sleep", "After", "NewTimer"}, s.Sel.Name) {
			return true
		}
	}
	return false
}

// logKey returns the text of a string literal that is one word in lower case, or "".
// The fields of S3's errors, which are added in the same way, are capitalised.
func logKey(e ast.Expr) string {
	if literal, ok := e.(*ast.BasicLit); ok && keyText.MatchString(literal.Value) {
		return strings.Trim(literal.Value, `"`)
	}
	return ""
}

// lastName returns c for c, a.b.c and a.b.c(x). Without types, names are what tells an error.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	}
	return ""
}
