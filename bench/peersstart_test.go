package bench

import (
	"io"
	"strings"
	"testing"
)

func TestPeersStartRejectsBadArguments(t *testing.T) {
	for want, args := range map[string][]string{
		"need --start":       {"--minio", "minio"},
		"takes neither":      {"--start", t.TempDir(), "servers.toml"},
		"writable directory": {"--start", t.TempDir() + "/absent"},
	} {
		c := peersCommand()
		c.SetArgs(args)
		c.SetErr(io.Discard)
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", args, err, want)
		}
	}
}
