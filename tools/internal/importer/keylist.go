package importer

import (
	"fmt"
	"strconv"
	"strings"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/textfile"
)

// ReadKeys reads Options.Keys from a file with one BUCKET/KEY a line. A line in double quotes is a Go string.
func ReadKeys(path string) (map[string][]string, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the list of keys: %w", err)
	}
	keys, number := map[string][]string{}, 0
	for line := range strings.Lines(string(text)) {
		number++
		line = strings.TrimRight(line, "\r\n")
		if strings.TrimSpace(line) == "" {
			continue
		}
		if unquoted, err := strconv.Unquote(line); err == nil && line[0] == '"' {
			line = unquoted
		}
		bucket, key, _ := strings.Cut(strings.TrimPrefix(line, "s3://"), "/")
		if _, err := s3.ParseBucket(bucket); err != nil || key == "" {
			return nil, fmt.Errorf("%s, line %d: want BUCKET/KEY, not %.80q", path, number, line)
		}
		keys[bucket] = append(keys[bucket], key)
	}
	return keys, nil
}
