package miniomc_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/minioshell"
)

func TestAFailedListingOfAFolderIsNoUnknownAlias(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/seed", 0o755), os.Symlink("missing", dir+"/seed/a")); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	p := minioshell.Programs{HasStore: func() bool { return false }}
	err := p.Run(t.Context(), minioshell.Call{Args: strings.Fields("mc -C mc ls seed"), Dir: dir, Out: &out, Err: &out})
	if exit.Code(err) != 1 || !strings.Contains(out.String(), "seed/a") {
		t.Errorf("%v: %s", err, &out)
	}
}
