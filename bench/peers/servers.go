package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ashlar/bench/s3"
)

// ServersMax is how many servers the page has colours for.
const ServersMax = 8

// Server is a server that the user has started, as the file of servers describes it.
type Server struct {
	Name  string `toml:"name" json:"name"`
	About string `toml:"about" json:"about,omitempty"` // how it was set up, for the reader

	Endpoints []string `toml:"endpoints" json:"-"`
	AccessKey string   `toml:"access-key" json:"-"`
	SecretKey string   `toml:"secret-key" json:"-"`
	Region    string   `toml:"region" json:"-"`
	CAFile    string   `toml:"ca-file" json:"-"`
	Insecure  bool     `toml:"insecure" json:"-"`
	Bucket    string   `toml:"bucket" json:"-"` // one that exists; else each turn makes its own

	// Floor: it does only the work that is required. Its CPU time is compared, and nothing else.
	Floor bool `toml:"-" json:"floor,omitempty"`

	// DuringRebuild makes the server lose a disk, calls turn while that is rebuilt, and returns when the
	// server is healthy again. It fails unless the rebuild spanned the turn. If it is nil, NoRebuild may say why.
	DuringRebuild func(ctx context.Context, turn func()) (Rebuild, error) `toml:"-" json:"-"`
	NoRebuild     string                                                  `toml:"-" json:"-"`

	// Encryption and KMSKey are those of s3.Options.
	Encryption string `toml:"-" json:"-"`
	KMSKey     string `toml:"-" json:"-"`

	// PIDs are its processes; what they have started counts too.
	PIDs []int `toml:"pids" json:"pids,omitempty"`
	// Metrics and Disks are those of s3.Options.
	Metrics []string `toml:"metrics" json:"-"`
	Disks   string   `toml:"disks" json:"-"`
}

const serverKeys = "name, about, endpoints, access-key, secret-key, region, ca-file, insecure, bucket, pids, metrics, disks"

// ReadServers reads the file of servers. Its errors name the line and the key, never a
// value, because there are secrets in the file.
func ReadServers(path string) ([]Server, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var file struct {
		Server []Server `toml:"server"`
	}
	err = toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(&file)
	var unknown *toml.StrictMissingError
	var bad *toml.DecodeError
	switch {
	case errors.As(err, &unknown):
		line, _ := unknown.Errors[0].Position()
		return nil, fmt.Errorf("%s, line %d: unknown key: want [[server]] and below it %s", path, line, serverKeys)
	case errors.As(err, &bad):
		line, _ := bad.Position()
		return nil, fmt.Errorf("%s, line %d: %s", path, line, wanted(bad.Key()))
	case err != nil:
		return nil, fmt.Errorf("%s: not the file of servers that is wanted", path)
	case len(file.Server) == 0:
		return nil, fmt.Errorf("%s: no server in it: want [[server]] and below it %s", path, serverKeys)
	}
	return file.Server, nil
}

// wanted describes the form of a configuration key's value, for an error message.
func wanted(key toml.Key) string {
	if len(key) == 0 {
		return `not written as TOML wants it: KEY = VALUE, texts in quotes`
	}
	last := key[len(key)-1]
	switch last {
	case "endpoints":
		return `endpoints: want a list: ["http://127.0.0.1:9000"]`
	case "metrics":
		return `metrics: want a list: ["http://127.0.0.1:7203/metrics"]`
	case "pids":
		return "pids: want a list of numbers: [1234, 1235]"
	case "insecure":
		return "insecure: want true or false"
	case "server":
		return "want [[server]], with two brackets, before the keys of each server"
	}
	return last + ": want a quoted string, once"
}

// checkServers rejects, before the first turn, what would fail in every turn.
func checkServers(o Options) error {
	if len(o.Servers) == 0 || len(o.Servers) > ServersMax {
		return fmt.Errorf("%d servers: want 1 to %d", len(o.Servers), ServersMax)
	}
	seen := map[string]bool{}
	for i, s := range o.Servers {
		if strings.TrimSpace(s.Name) == "" {
			return fmt.Errorf("server %d has no name", i+1)
		}
		if seen[s.Name] {
			return fmt.Errorf("two servers are called %s", s.Name)
		}
		seen[s.Name] = true
		for _, row := range o.Rows {
			options, err := o.turnOptions(s, row)
			if err == nil {
				err = s3.Check(options)
			}
			if err != nil {
				return fmt.Errorf("server %s, %s: %w", s.Name, row.Name(), err)
			}
		}
	}
	return nil
}
