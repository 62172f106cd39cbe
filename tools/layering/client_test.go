package layering

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

// clientHeader finds the headers by which a proxy says who its client is.
var clientHeader = regexp.MustCompile(`(?i)^(x-forwarded-\w+|x-real-ip|forwarded)$`)

// TestOnePackageKnowsTheClient: only s3gw/peer reads from a request who sent it, and whether by TLS.
// Behind a proxy, any other package would get the proxy's values.
func TestOnePackageKnowsTheClient(t *testing.T) {
	integrationtest.Slow(t, "compiles the gateway")
	exports := exportData(t, "./s3gw/...")
	for name := range exports {
		folder, ours := strings.CutPrefix(name, "ashlar/")
		if !ours || folder == "s3gw/peer" || folder != "s3gw" && !strings.HasPrefix(folder, "s3gw/") {
			continue
		}
		files, err := filepath.Glob(filepath.Join(tree, folder, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		sources := map[string]any{}
		for _, file := range files {
			if !strings.HasSuffix(file, "_test.go") {
				sources[file] = nil
			}
		}
		for _, found := range readsOfClient(t, exports, sources) {
			t.Error(found + ": ask s3gw/peer who the client is")
		}
	}
	planted := readsOfClient(t, exports, map[string]any{"a.go": `package a
import "net/http"
func f(r *http.Request) (string, bool, string) { return r.RemoteAddr, r.TLS != nil, r.Header.Get("X-Forwarded-For") }`})
	if len(planted) != 3 {
		t.Errorf("the rule finds %q of three violations", planted)
	}
}

// readsOfClient lists where the package of the sources reads what s3gw/peer is there for.
func readsOfClient(t *testing.T, exports map[string]string, sources map[string]any) (found []string) {
	t.Helper()
	fset := token.NewFileSet()
	var files []*ast.File
	for name, text := range sources {
		f, err := parser.ParseFile(fset, name, text, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	lookup := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", lookup)}
	if _, err := config.Check("checked", fset, files, info); err != nil {
		t.Fatal(err)
	}
	for at, s := range info.Selections {
		field := s.Obj()
		if field.Pkg() != nil && field.Pkg().Path() == "net/http" && (field.Name() == "RemoteAddr" || field.Name() == "TLS") {
			found = append(found, fmt.Sprintf("%s: .%s of a request", fset.Position(at.Pos()), field.Name()))
		}
	}
	for _, f := range files {
		ast.Inspect(f, func(n ast.Node) bool {
			if text, ok := n.(*ast.BasicLit); ok && clientHeader.MatchString(strings.Trim(text.Value, "\"`")) {
				found = append(found, fmt.Sprintf("%s: %s", fset.Position(text.Pos()), text.Value))
			}
			return true
		})
	}
	return found
}

// exportData returns the files of what the packages and all that they import export.
func exportData(t *testing.T, packages string) map[string]string {
	t.Helper()
	command := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", packages)
	command.Dir = tree
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	return exports
}
