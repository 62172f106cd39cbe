package layering

import (
	"go/build"
	"strings"
	"testing"
)

// Placement may import daemon/transport only while that brings nothing else of the daemon with it. The
// lines of policy.txt add up, so they cannot say that.
func TestTransportIsALeaf(t *testing.T) {
	const transport = module + "/daemon/transport"
	leaf, err := build.ImportDir("../../daemon/transport", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range leaf.Imports {
		if strings.HasPrefix(path, module+"/") && !strings.HasPrefix(path, module+"/internal/") {
			t.Errorf("%s imports %s; pass in what it needs of that", transport, path)
		}
	}
}
