package bench

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"ashlar/bench/peers"
	"ashlar/bench/s3"
)

// defaultRows are small objects, middle ones and large ones, with fewer clients the larger they are.
var defaultRows = []string{"put:4KiB:64", "get:4KiB:64", "put:1MiB:16", "get:1MiB:16", "put:64MiB:4", "get:64MiB:4"}

// rowSets are the names that stand for several rows.
var rowSets = map[string][]string{
	"all": slices.Concat(defaultRows, []string{
		"put:4KiB:1", "get:4KiB:1", "head:4KiB:64", "list:4KiB:4", "delete:4KiB:16", "copy:1MiB:16", "copy:64MiB:4", "multipart:128MiB:1",
	}),
	"rebuild": {"get:1MiB:16:rebuild", "put:1MiB:16:rebuild"},
}

// parseRows reads rows such as put:4KiB:64, and the names of rowSets.
func parseRows(texts []string) (rows []peers.Row, err error) {
	for _, text := range texts {
		set, named := rowSets[text]
		if !named {
			set = []string{text}
		}
		for _, text := range set {
			row, err := parseRow(text)
			if err != nil {
				return nil, fmt.Errorf("--row %s: %w", text, err)
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}

func parseRow(text string) (row peers.Row, err error) {
	text, row.Rebuild = strings.CutSuffix(text, ":rebuild")
	parts := strings.Split(text, ":")
	row.Operation = parts[0]
	if len(parts) != 3 || !slices.Contains(s3.Operations(), row.Operation) {
		return row, fmt.Errorf("want an operation (%s), a size and a number of clients, such as put:4KiB:64", strings.Join(s3.Operations(), ", "))
	}
	if row.Rebuild && row.Operation != s3.Get && row.Operation != s3.Put {
		return row, errors.New("only get and put are measured during a rebuild")
	}
	if row.ObjectBytes, err = parseSize(parts[1]); err != nil {
		return row, err
	}
	if row.Concurrent, err = strconv.Atoi(parts[2]); err != nil || row.Concurrent < 1 || row.Concurrent > s3.ConcurrentMax {
		return row, fmt.Errorf("want 1 to %d clients", s3.ConcurrentMax)
	}
	return row, nil
}
