//go:build integration

package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"ashlar/internal/integrationtest"
)

// TestJavaScriptTypes checks the programs in JavaScript against the types of the
// packages that they use. .ci/typecheck checks the console's scripts.
func TestJavaScriptTypes(t *testing.T) {
	integrationtest.Slow(t, "runs the TypeScript compiler")
	t.Parallel()
	if !inPath("npm")() {
		t.Skip("not installed: Node.js 26 with npm")
	}
	dir := t.TempDir()
	if err := prepareJavaScript(dir); err != nil {
		t.Fatal(err)
	}
	tsc := exec.CommandContext(t.Context(), filepath.Join(dir, "node_modules", ".bin", "tsc"))
	tsc.Dir = dir
	if out, err := tsc.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
