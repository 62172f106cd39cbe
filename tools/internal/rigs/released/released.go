// Package released gives a test the ashlar binary of an earlier release.
//
// Tests of upgrades start a cluster with that binary, and continue with the one of this tree from
// devtest.Program. Building a release needs the git history and takes minutes, so those tests also
// accept the path of a binary.
package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Program returns the binary at a path, or builds that of a commit.
func Program(t testing.TB, pathOrCommit string) string {
	t.Helper()
	if _, err := os.Stat(pathOrCommit); err == nil {
		return pathOrCommit
	}
	dir := t.TempDir()
	// Unlike go build, go run caches the binary for the next test.
	build := exec.Command("bash", "-o", "pipefail", "-c",
		`git -C "$(git rev-parse --show-toplevel)" archive "$0" | tar -x -C "$1" && cd "$1" && go run -exec "cp -t ." ./tools/ashlar`, pathOrCommit, dir)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%s is no file, and cannot be built from the git history: %v\n%s", pathOrCommit, err, out)
	}
	return filepath.Join(dir, "ashlar")
}
