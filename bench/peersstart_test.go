package bench

import (
	"io"
	"strings"
	"testing"
)

func TestPeersStartRejectsBadArguments(t *testing.T) {
	for want, args := range map[string][]string{
		"need --start-in":    {"--minio", "minio"},
		"destroy a disk":     {"servers.toml", "--row", "all", "--row", "rebuild"},
		"only get and put":   {"--start-in", t.TempDir(), "--row", "list:1:1:rebuild"},
		"takes neither":      {"--start-in", t.TempDir(), "servers.toml"},
		"writable directory": {"--start-in", t.TempDir() + "/absent"},
		"want 1 or 3":        {"--start-in", t.TempDir(), "--hosts", "2"},
		"internal or none":   {"--start-in", t.TempDir(), "--use-tls", "yes"},
		"sse-kms or none":    {"--start-in", t.TempDir(), "--encryption", "aes"},
		"on one port":        {"--start-in", t.TempDir(), "--use-tls", "internal", "--minio", "minio"},
		"key service":        {"--start-in", t.TempDir(), "--encryption", "sse-kms", "--seaweedfs", "weed"},
		"Ashlar and MinIO":   {"--start-in", t.TempDir(), "--compression", "--seaweedfs", "weed"},
		"name at least":      {"--start-in", t.TempDir(), "--content", t.TempDir()},
		"server's program":   {"--start-in", t.TempDir(), "--other-ashlar", t.TempDir() + "/absent"},
	} {
		c := peersCommand()
		c.SetArgs(args)
		c.SetErr(io.Discard)
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", args, err, want)
		}
	}
}
