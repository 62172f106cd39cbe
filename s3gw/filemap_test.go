package s3gw

import (
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The package comment is how a reader finds a file among so many, so it must name each of them once.
func TestPackageCommentMapsEveryFile(t *testing.T) {
	server, err := parser.ParseFile(token.NewFileSet(), "server.go", nil, parser.PackageClauseOnly|parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	_, fileMap, found := strings.Cut(server.Doc.Text(), "The files of this folder, by job:")
	if !found {
		t.Fatal("the package comment in server.go has no map of files")
	}
	named := map[string]int{}
	for _, name := range regexp.MustCompile(`\w+\.go\b`).FindAllString(fileMap, -1) {
		named[name]++
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		if !strings.HasSuffix(name, "_test.go") && named[name] != 1 {
			t.Errorf("the map in server.go names %s %d times, want once", name, named[name])
		}
		delete(named, name)
	}
	for name := range named {
		t.Errorf("the map in server.go names %s, which does not exist", name)
	}
}
