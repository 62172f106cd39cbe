package main

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// The environment of a test names the mutation that is on, and the file that lists those it reaches.
const (
	activeEnv  = "ASHLAR_MUTATION"
	reachedEnv = "ASHLAR_MUTATIONS_REACHED"
)

// switchSource is added to each package that has mutations.
//
//go:embed switch.go.txt
var switchSource string

// edit replaces a part of a file. A # in its text stands for the number of the mutation.
type edit struct {
	start, end int
	text       string
}

// withSwitches returns a file with all its mutations, each behind a switch. Outer mutations must
// precede those within them.
func withSwitches(mutations []mutation) []byte {
	var opening, closing []edit
	for _, m := range mutations {
		numbered := slices.Clone(m.edits)
		for i := range numbered {
			numbered[i].text = strings.ReplaceAll(numbered[i].text, "#", strconv.Itoa(m.number))
		}
		last := len(numbered) - 1
		opening, closing = append(opening, numbered[:last]...), append(closing, numbered[last])
	}
	slices.Reverse(closing)
	edits := slices.Concat(closing, opening) // their order at one offset
	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(a.start, b.start) })

	var out []byte
	source, copied := mutations[0].source, 0
	for _, e := range edits {
		out = append(append(out, source[copied:e.start]...), e.text...)
		copied = e.end
	}
	return append(out, source[copied:]...)
}

// writeOverlay writes the files for "go test -overlay" into dir, and returns the flag's value.
// The root of the module is an absolute path, because tests run the go command in their own folders.
func writeOverlay(dir, root string, all []mutation) (string, error) {
	byFile, counts := map[string][]mutation{}, map[string]int{}
	for _, m := range all {
		byFile[m.file] = append(byFile[m.file], m)
		pkg := path.Dir(m.file)
		counts[pkg] = max(counts[pkg], m.number+1)
	}
	sources := map[string][]byte{}
	for file, mutations := range byFile {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, mutations[0].source, parser.PackageClauseOnly)
		if err != nil {
			return "", err
		}
		pkg := path.Dir(file)
		fill := strings.NewReplacer("$PACKAGE", parsed.Name.Name, "$DIR", pkg, "$COUNT", strconv.Itoa(counts[pkg]),
			"$ACTIVE", activeEnv, "$REACHED", reachedEnv)
		sources[file], sources[path.Join(pkg, "mutation_switch.go")] = withSwitches(mutations), []byte(fill.Replace(switchSource))
	}
	replace := map[string]string{}
	for file, source := range sources {
		file = filepath.Join(root, file)
		replace[file] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(replace[file], source, 0o600); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, list, 0o600)
}
