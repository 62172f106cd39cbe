package minioshell

// The text that eval, source and traps run. The interpreter parses it itself, so it gets the
// rewritten script as text again.

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"

	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// sourced begins the name of a file that script.open must rewrite.
const sourced = private + "source:"

// rewriteText returns a script with a syntax error unchanged, so that the interpreter reports it.
// The path is that of a sourced file, or "".
func rewriteText(text, path string) string {
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		return text
	}
	if path != "" {
		nameSource(file, path)
	}
	all := &syntax.Block{Stmts: file.Stmts} // unlike a file, it may be left by break and continue
	rewrite(&syntax.Stmt{Cmd: all})
	file.Stmts = all.Stmts
	for node := range syntax.Preorder(file) {
		if subshell, ok := node.(*syntax.Subshell); ok && len(subshell.Stmts) > 0 {
			subshell.Lparen = subshell.Stmts[0].Pos() // otherwise the printer may join "( (" to "(("
		}
	}
	var rewritten strings.Builder
	_ = syntax.NewPrinter().Print(&rewritten, file) // a builder never fails
	return rewritten.String()
}

func (s *script) openSourced(ctx context.Context, name string) (io.ReadWriteCloser, error) {
	path := findSourced(interp.HandlerCtx(ctx), name)
	f, err := s.open(ctx, path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	}
	return stream{io.NopCloser(strings.NewReader(rewriteText(string(text), path))), io.Discard}, nil
}

// findSourced prefers a file in PATH, which need not be executable, to one in the current directory.
func findSourced(in interp.HandlerContext, name string) string {
	if strings.Contains(name, "/") {
		return name
	}
	for _, dir := range filepath.SplitList(in.Env.Get("PATH").String()) {
		path := Call{Dir: in.Dir}.Path(filepath.Join(dir, name))
		if info, err := os.Stat(path); err == nil && !info.IsDir() {
			return path
		}
	}
	return name
}
