package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// packChart writes the archive that `helm package` would, without needing Helm.
func (r *release) packChart(work string) error {
	stamps := map[string]map[string]string{
		"Chart.yaml":  {"version": chartVersion(r.version), "appVersion": imageTag(r.version)},
		"values.yaml": {"  repository": r.repository},
	}
	var entries []entry
	source := os.DirFS("tools/package/chart")
	err := fs.WalkDir(source, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasPrefix(d.Name(), ".") {
			return err
		}
		text, err := fs.ReadFile(source, name)
		if err != nil {
			return err
		}
		for key, value := range stamps[name] {
			line := regexp.MustCompile(`(?m)^` + key + `: \S+`)
			if len(line.FindAll(text, 2)) != 1 {
				return fmt.Errorf("%s must have exactly one line that begins with %q", name, key)
			}
			text = line.ReplaceAllLiteral(text, fmt.Appendf(nil, "%s: %q", key, value))
		}
		entries = append(entries, file("ashlar/"+name, 0o644, text))
		return nil
	})
	path := filepath.Join(work, "ashlar-"+chartVersion(r.version))
	if err == nil {
		err = writeTar(path, entries, r.date)
	}
	if err == nil {
		err = compress(path)
	}
	if err != nil {
		return err
	}
	return os.Rename(path+".gz", path+".tgz")
}
