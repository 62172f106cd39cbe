// Package configkeys describes the keys of the services' configuration files.
//
// SERVICE.toml in this folder describes each key of that service's Config type exactly once. Two things are
// generated from it: the example files of the packages (tools/manual), and the page
// docs/reference/configuration.md (tools/internal/rigs/reference). The package does not know the Config types;
// the generator of the page compares the descriptions with them.
package configkeys

import (
	"bytes"
	"embed"
	"fmt"

	"github.com/pelletier/go-toml/v2"
)

//go:embed *.toml
var files embed.FS

// Table describes one table of a configuration file.
type Table struct {
	Name string // empty for the top-level keys
	// About is Markdown that precedes the keys. For the top-level keys it has an example of the file. For
	// a table it begins with the table's header as code.
	About string
	Keys  []Row
}

// Row describes a key, or several with ", " between their names and between their defaults. Meaning is Markdown.
// A test of package settings compares the defaults with those of the services.
type Row struct{ Name, Default, Meaning string }

// Of returns the tables of "placement", "daemon" or "gateway". The top-level keys come first.
func Of(service string) ([]Table, error) {
	text, err := files.ReadFile(service + ".toml")
	if err != nil {
		return nil, err
	}
	var file struct{ Table []Table }
	if err := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(&file); err != nil {
		return nil, fmt.Errorf("configkeys: %s.toml: %w", service, err)
	}
	return file.Table, nil
}
