package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents|copyright)`)

// licences writes third-party.gz: the licences of Go and of every module that is linked, which
// whoever passes the binary on has to pass on too.
func licences(stage, arch string) error {
	root, err := run(nil, "go", "env", "GOROOT")
	if err != nil {
		return err
	}
	list, err := run(goEnv(arch), "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}{{end}}{{end}}", "./tools/ashlar")
	if err != nil {
		return err
	}
	modules := strings.Split(list, "\n")
	slices.Sort(modules)
	var text bytes.Buffer
	for _, module := range append([]string{"Go\t" + root}, slices.Compact(modules)...) {
		name, dir, ok := strings.Cut(module, "\t")
		if !ok {
			continue
		}
		files, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		before := text.Len()
		for _, f := range files {
			if f.IsDir() || !licenceFile.MatchString(f.Name()) {
				continue
			}
			content, err := os.ReadFile(filepath.Join(dir, f.Name()))
			if err != nil {
				return err
			}
			fmt.Fprintf(&text, "==== %s: %s ====\n\n%s\n\n", name, f.Name(), bytes.TrimSpace(content))
		}
		if text.Len() == before {
			return errors.New(name + " has no licence: it may not be passed on")
		}
	}
	path := filepath.Join(stage, "third-party")
	if err := os.WriteFile(path, text.Bytes(), 0o644); err != nil {
		return err
	}
	return compress(path)
}
