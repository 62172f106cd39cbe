package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repository = "../../../.."

var (
	goTestFlags = []string{"p", "parallel", "race", "run", "short", "skip", "tags", "timeout", "v"}
	// harnesses define flags for the tests that import them.
	harnesses = []string{"tools/internal/rigs/clustertest", "tools/internal/rigs/manybuckets"}

	packageArgument = regexp.MustCompile(` \./([\w/]*)(?:\{(\S+)\})?`)
	flagArgument    = regexp.MustCompile(` -([a-z][\w.-]*)`)
	runArgument     = regexp.MustCompile(` -(?:run|skip) ['"]?([^ '"]+)`)
	testFunction    = regexp.MustCompile(`func (Test\w+)\(t `)
	subtestName     = regexp.MustCompile(`[\w-]+`)
)

// Campaigns run rarely, and "go test -run 'A|B'" even passes after B has been renamed.
func TestCommandsNameWhatExists(t *testing.T) {
	for _, c := range realList(t) {
		t.Run(c.Name, func(t *testing.T) {
			for _, full := range []bool{false, true} {
				checkNames(t, c.resolved(full, 1).Command)
			}
		})
	}
}

func checkNames(t *testing.T, command string) {
	dirs := slices.Clone(harnesses)
	for _, found := range packageArgument.FindAllStringSubmatch(command, -1) {
		for choice := range strings.SplitSeq(found[2], ",") {
			dirs = append(dirs, found[1]+strings.TrimSuffix(choice, "..."))
		}
	}
	source := sourceOf(t, dirs)
	for _, found := range flagArgument.FindAllStringSubmatch(command, -1) {
		if !slices.Contains(goTestFlags, found[1]) && !strings.Contains(source, `"`+found[1]+`", `) {
			t.Errorf("%s: the flag -%s does not exist", command, found[1])
		}
	}
	for _, found := range runArgument.FindAllStringSubmatch(command, -1) {
		tests, subtests, _ := strings.Cut(found[1], "/")
		defined := testFunction.FindAllStringSubmatch(source, -1)
		for choice := range strings.SplitSeq(tests, "|") {
			pattern := regexp.MustCompile(choice)
			if !slices.ContainsFunc(defined, func(test []string) bool { return pattern.MatchString(test[1]) }) {
				t.Errorf("%s: no test matches %s", command, choice)
			}
		}
		for _, name := range subtestName.FindAllString(subtests, -1) {
			if !strings.Contains(source, `"`+name+`", `) {
				t.Errorf("%s: the subtest %s does not exist", command, name)
			}
		}
	}
}

// sourceOf returns the text of the Go files in some directories, whatever their build tags are.
func sourceOf(t *testing.T, dirs []string) string {
	var source strings.Builder
	for _, dir := range dirs {
		files, err := os.ReadDir(filepath.Join(repository, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if filepath.Ext(file.Name()) != ".go" {
				continue
			}
			text, err := os.ReadFile(filepath.Join(repository, dir, file.Name()))
			if err != nil {
				t.Fatal(err)
			}
			source.Write(text)
		}
	}
	return source.String()
}
