package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"slices"
	"strings"
)

// entries yields the first field and the other fields of each line that is not a comment.
func entries(list string) iter.Seq2[string, []string] {
	return func(yield func(string, []string) bool) {
		for line := range strings.Lines(list) {
			if fields := strings.Fields(line); len(fields) > 0 && fields[0][0] != '#' && !yield(fields[0], fields[1:]) {
				return
			}
		}
	}
}

// readTargets returns all mutations of the files in a list like targets.txt.
func readTargets(tree fs.FS, list string) (all []mutation, err error) {
	counts := map[string]int{} // by package
	for dir, fields := range entries(list) {
		tests := []string{"./" + dir}
		var files []string
		for _, field := range fields {
			if strings.HasPrefix(field, "./") {
				tests = append(tests, field)
				continue
			}
			matches, err := fs.Glob(tree, path.Join(dir, field+".go"))
			matches = slices.DeleteFunc(matches, func(name string) bool {
				return strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, ".pb.go")
			})
			if err != nil || len(matches) == 0 {
				return nil, fmt.Errorf("no file matches %s/%s.go: run the command at the top of the repository, or correct targets.txt", dir, field)
			}
			files = append(files, matches...)
		}
		slices.Sort(files)
		for _, file := range slices.Compact(files) {
			source, err := fs.ReadFile(tree, file)
			if err != nil {
				return nil, err
			}
			found, err := mutationsOf(file, source)
			if err != nil {
				return nil, err
			}
			for _, m := range found {
				m.tests, m.number = tests, counts[dir]
				counts[dir]++
				all = append(all, m)
			}
		}
	}
	return all, nil
}

// readEquivalent returns the reasons, by key, of a list like equivalent.txt.
func readEquivalent(list string) (map[string]string, error) {
	reasons := map[string]string{}
	for key, reason := range entries(list) {
		if len(reason) == 0 {
			return nil, fmt.Errorf("equivalent.txt: give a reason after %s", key)
		}
		reasons[key] = strings.Join(reason, " ")
	}
	return reasons, nil
}

// result is a line of the results file. The last one of a key counts.
type result struct {
	Key     string  `json:"key"`
	Change  string  `json:"change"`
	Outcome outcome `json:"outcome"`
	// Detail names the test that has found the mutation, or the reason why it is equivalent.
	Detail  string `json:"detail,omitempty"`
	Seconds int    `json:"seconds"`
}

func readResults(file string) (map[string]result, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	results, number := map[string]result{}, 0
	for line := range bytes.Lines(text) {
		var r result
		if number++; json.Unmarshal(line, &r) != nil || r.Key == "" {
			return nil, fmt.Errorf("%s:%d is not a result: delete the line, or name another file", file, number)
		}
		results[r.Key] = r
	}
	return results, nil
}
