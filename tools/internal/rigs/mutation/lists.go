package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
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
	// Detail names the test that has found the mutation, the reason why it is equivalent, or what it has survived.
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
		number++
		if json.Unmarshal(line, &r) != nil || r.Key == "" {
			return nil, fmt.Errorf("%s:%d is not a result: delete the line, or name another file", file, number)
		}
		results[r.Key] = r
	}
	return results, nil
}
