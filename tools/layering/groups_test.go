package layering

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestInternalPackagesAreGrouped(t *testing.T) {
	const entriesMax = 15
	root := os.DirFS(tree)
	architecture, err := fs.ReadFile(root, "ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{"s3gw/internal", "tools/internal"} {
		entries, err := fs.ReadDir(root, folder)
		if err != nil {
			t.Fatal(err)
		}
		if len(entries) > entriesMax {
			t.Errorf("%s has %d entries, want at most %d: add to a group", folder, len(entries), entriesMax)
		}
		for _, entry := range entries {
			if !strings.Contains(string(architecture), "| `"+entry.Name()+"` |") {
				t.Errorf("ARCHITECTURE.md has no row for %s/%s", folder, entry.Name())
			}
			checkGroupComment(t, root, path.Join(folder, entry.Name()))
		}
	}
	checkGroupComment(t, root, "internal")
}

// checkGroupComment checks that a folder without code of its own has a doc.go that names each of its packages.
func checkGroupComment(t *testing.T, root fs.FS, group string) {
	entries, err := fs.ReadDir(root, group)
	if err != nil {
		t.Fatal(err)
	}
	isCode := func(e fs.DirEntry) bool { return path.Ext(e.Name()) == ".go" && e.Name() != "doc.go" }
	if slices.ContainsFunc(entries, isCode) {
		return
	}
	comment, err := fs.ReadFile(root, group+"/doc.go")
	if err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(strings.NewReplacer(",", " ", ".", " ").Replace(string(comment)))
	for _, entry := range entries {
		if entry.IsDir() && !slices.Contains(words, entry.Name()) {
			t.Errorf("%s/doc.go does not say what %s is for", group, entry.Name())
		}
	}
}
