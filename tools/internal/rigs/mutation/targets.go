package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// targetList is a list like targets.txt.
type targetList struct {
	programs, excluded []string
	tests              []testsLine
}

// testsLine names further packages whose tests cover the files at a path.
type testsLine struct {
	path     string
	packages []string
}

func parseTargets(root, text string) (list targetList, err error) {
	for word, fields := range entries(text) {
		paths := fields
		switch {
		case word == "program" && len(fields) == 1:
			list.programs = append(list.programs, fields[0])
		case word == "exclude" && len(fields) > 1:
			list.excluded = append(list.excluded, fields[0])
			paths = fields[:1]
		case word == "tests" && len(fields) > 1:
			list.tests = append(list.tests, testsLine{fields[0], fields[1:]})
		default:
			return list, fmt.Errorf("targets.txt has %s %q: write program PACKAGE, exclude PATH REASON or tests PATH PACKAGE", word, fields)
		}
		for _, name := range paths {
			if _, err := os.Stat(filepath.Join(root, name)); err != nil {
				return list, fmt.Errorf("%w: run the command at the top of the repository, or correct targets.txt", err)
			}
		}
	}
	return list, nil
}

// within reports whether a file has that name, or is below the folder of that name.
func within(file, name string) bool { return strings.HasPrefix(file+"/", name+"/") }

// files returns the files to mutate, relative to the root of the module.
func (l targetList) files(ctx context.Context, root string) (files []string, err error) {
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{slice $.ImportPath (len $.Module.Path)}}/{{println .}}{{end}}{{end}}`
	list := exec.CommandContext(ctx, "go", append([]string{"list", "-C", root, "-buildvcs=false", "-deps", "-f", format}, l.programs...)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the files of %s: %w", l.programs, err)
	}
	for line := range strings.FieldsSeq(string(out)) {
		file := strings.TrimPrefix(line, "/")
		excluded := slices.ContainsFunc(l.excluded, func(name string) bool { return within(file, name) })
		if !excluded && !strings.HasSuffix(file, ".pb.go") {
			files = append(files, file)
		}
	}
	slices.Sort(files)
	return files, nil
}

// testsOf returns the packages whose tests should find the mutations of a file.
func (l targetList) testsOf(file string) []string {
	packages := []string{"./" + path.Dir(file)}
	for _, line := range l.tests {
		for _, pkg := range line.packages {
			if within(file, line.path) && !slices.Contains(packages, pkg) {
				packages = append(packages, pkg)
			}
		}
	}
	return packages
}

// readTargets returns all mutations of the files that a list like targets.txt selects.
func readTargets(ctx context.Context, root, text string) (all []mutation, err error) {
	list, err := parseTargets(root, text)
	if err != nil {
		return nil, err
	}
	files, err := list.files(ctx, root)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{} // by package
	for _, file := range files {
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return nil, err
		}
		found, err := mutationsOf(file, source)
		if err != nil {
			return nil, err
		}
		dir, tests := path.Dir(file), list.testsOf(file)
		for _, m := range found {
			m.tests, m.number = tests, counts[dir]
			counts[dir]++
			all = append(all, m)
		}
	}
	return all, nil
}
