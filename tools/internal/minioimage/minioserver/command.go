package minioserver

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The flags of `minio server`.
var (
	usedFlags    = []string{"address", "console-address", "certs-dir", "config-dir"}
	shortFlags   = map[string]string{"S": "certs-dir", "C": "config-dir"}
	quietFlags   = []string{"quiet", "anonymous", "compat", "no-compat"} // without a value, and without an effect on clients
	ignoredFlags = strings.Fields(`ftp sftp license memlimit shutdown-timeout idle-timeout read-header-timeout conn-user-timeout
		dns-cache-ttl max-idle-conns-per-host send-buf-size recv-buf-size crossdomain-xml log-dir log-size log-compress log-prefix`)
)

// pathsMax is far above the drives of one server.
const pathsMax = 256

var errDistributed = errors.New("a MinIO of several servers has no direct replacement: " +
	"start a cluster as container-cluster.md describes, and copy the objects with `ashlar import`")

// command is the command line of `minio server`.
type command struct {
	flags          map[string]string
	paths, ignored []string
}

// IsCommand reports whether arguments are MinIO's, so that they cannot be meant for Ashlar.
func IsCommand(args []string) bool {
	if len(args) == 0 || !strings.HasPrefix(args[0], "-") {
		return len(args) > 0 && (args[0] == "server" || filepath.Base(args[0]) == "minio")
	}
	_, err := parseCommand(args)
	return err == nil
}

// parseCommand accepts flags anywhere and with one dash or two, as MinIO does.
func parseCommand(args []string) (command, error) {
	c := command{flags: map[string]string{}}
	if len(args) == 0 {
		return c, nil
	}
	var words []string
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") {
			words = append(words, args[i])
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if long, ok := shortFlags[name]; ok {
			name = long
		}
		switch {
		case slices.Contains(quietFlags, name):
			continue
		case name == "json":
			c.ignored = append(c.ignored, "--json")
			continue
		case name == "config":
			return c, errors.New("--config is not supported: put the file's paths and addresses into the command, and its root key into MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")
		case name == "interface":
			return c, errors.New("--interface is not supported: name the interface's address in --address")
		case slices.Contains(ignoredFlags, name):
			c.ignored = append(c.ignored, "--"+name)
		case !slices.Contains(usedFlags, name):
			return c, fmt.Errorf("`minio server` has no flag %q: see %s", "--"+name, Page)
		}
		if !hasValue {
			i++
			if i == len(args) {
				return c, fmt.Errorf("--%s needs a value", name)
			}
			value = args[i]
		}
		c.flags[name] = value
	}
	if len(words) > 0 && filepath.Base(words[0]) == "minio" {
		words = words[1:]
	}
	if len(words) == 0 || words[0] != "server" {
		return c, errors.New("of MinIO's commands, only `server` is supported, as in: server /data --console-address :9001")
	}
	c.paths, c.ignored = words[1:], slices.Compact(c.ignored)
	return c, nil
}

var ellipsis = regexp.MustCompile(`\{([0-9]{1,9})\.\.\.([0-9]{1,9})\}`)

// expandPaths turns /data{1...4} into four paths. A range keeps the leading zeros of its start.
func expandPaths(patterns []string) (paths []string, err error) {
	for len(patterns) > 0 {
		pattern := patterns[0]
		patterns = patterns[1:]
		if strings.Contains(pattern, "://") {
			return nil, fmt.Errorf("the drives are URLs: %w", errDistributed)
		}
		at := ellipsis.FindStringSubmatchIndex(pattern)
		if at == nil {
			path, err := filepath.Abs(pattern)
			if err != nil || path == "/" || strings.ContainsAny(path, `{}*?[\"`) {
				return nil, fmt.Errorf("%q: want a path such as /data, or a range such as /data{1...4}", pattern)
			}
			if slices.Contains(paths, path) {
				return nil, fmt.Errorf("the command names %s twice", path)
			}
			paths = append(paths, path)
			continue
		}
		start := pattern[at[2]:at[3]]
		first, _ := strconv.Atoi(start) // nine digits at most
		last, _ := strconv.Atoi(pattern[at[4]:at[5]])
		if last < first || len(paths)+len(patterns)+last-first >= pathsMax {
			return nil, fmt.Errorf("%q: want a rising range, and at most %d paths", pattern, pathsMax)
		}
		var expanded []string
		for n := first; n <= last; n++ {
			expanded = append(expanded, fmt.Sprintf("%s%0*d%s", pattern[:at[0]], len(start), n, pattern[at[1]:]))
		}
		patterns = append(expanded, patterns...)
	}
	return paths, nil
}
