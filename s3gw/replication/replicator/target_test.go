package replicator

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOpenNamesWhatIsWrong(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("hidden"), 0o600); err != nil {
		t.Fatal(err)
	}
	good := Config{Name: "west", Endpoint: "https://west.example/", AccessKey: "k", SecretFile: secret}
	for says, spoil := range map[string]func(*Config){
		"declared twice":     func(*Config) {},
		"want https":         func(c *Config) { c.Endpoint = "west.example:9000" },
		"without a bucket":   func(c *Config) { c.Endpoint += "photos" },
		"without keys":       func(c *Config) { c.Endpoint = "https://k:hidden@west.example" },
		"plain-http":         func(c *Config) { c.Endpoint = "http://west.example" },
		"access-key":         func(c *Config) { c.AccessKey = "" },
		"secret-file":        func(c *Config) { c.SecretFile += ".none" },
		"ca-file":            func(c *Config) { c.CAFile = secret },
		"bytes-per-second":   func(c *Config) { c.BytesPerSecond = 10 },
		"requests":           func(c *Config) { c.Requests = -1 },
		"SOURCE:DESTINATION": func(c *Config) { c.Destinations = []string{"1/a*:b", "photos"} },
	} {
		bad := good
		spoil(&bad)
		targets, err := Open([]Config{good, bad})
		if len(targets) != 1 || err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", says, err)
		}
	}
}
