package main

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// listPath names the exports that were added on purpose since the last release.
const listPath = ".ci/new-exports"

// checkExports returns an error unless the list has exactly the names that the tree adds to the release.
func checkExports(release, tree fs.FS) error {
	released, err := exportedNames(release)
	if err != nil {
		return err
	}
	current, err := exportedNames(tree)
	if err != nil {
		return err
	}
	listed, err := readList(tree)
	if err != nil {
		return err
	}
	added := current.without(released)
	problems := ""
	if missing := added.without(listed); len(missing) > 0 {
		problems += "\nUnexport these names, move them below internal/, or list them with a reason:\n" + missing.String()
	}
	if stale := listed.without(added); len(stale) > 0 {
		problems += "\nRemove these names from the list, because they are gone or released:\n" + stale.String()
	}
	if problems != "" {
		return fmt.Errorf("the new exported names differ from %s%s", listPath, problems)
	}
	return nil
}

// readList reads paragraphs that begin with a comment. Each further line has a package and some of its names.
func readList(tree fs.FS) (nameSet, error) {
	text, err := fs.ReadFile(tree, listPath)
	if err != nil {
		return nil, err
	}
	names := nameSet{}
	hasReason := false
	for i, line := range strings.Split(string(text), "\n") {
		words := strings.Fields(line)
		switch {
		case len(words) == 0:
			hasReason = false
		case line[0] == '#':
			hasReason = hasReason || len(words) > 1
		case !hasReason:
			return nil, fmt.Errorf("%s:%d: begin the paragraph with a comment that gives the reason", listPath, i+1)
		default:
			for _, name := range words[1:] {
				names[words[0]+" "+name] = true
			}
		}
	}
	return names, nil
}

func (s nameSet) without(other nameSet) nameSet {
	rest := nameSet{}
	for name := range s {
		if !other[name] {
			rest[name] = true
		}
	}
	return rest
}

// String returns lines for the list.
func (s nameSet) String() string {
	const columnsMax = 120
	var lines []string
	for _, entry := range slices.Sorted(maps.Keys(s)) {
		dir, name, _ := strings.Cut(entry, " ")
		last := len(lines) - 1
		if last >= 0 && strings.HasPrefix(lines[last], dir+" ") && len(lines[last])+len(name) < columnsMax {
			lines[last] += " " + name
		} else {
			lines = append(lines, entry)
		}
	}
	return strings.Join(lines, "\n")
}
