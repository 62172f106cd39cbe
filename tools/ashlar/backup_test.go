package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestBackupToStandardOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	var stdout, stderr strings.Builder
	cmd := &cobra.Command{}
	cmd.SetOut(&stdout)
	cmd.SetErr(&stderr)
	if err := streamBackup(cmd, func(w io.Writer) error { _, err := io.WriteString(w, "rows"); return err }); err != nil {
		t.Fatal(err)
	}
	cmd.Print("summary")
	if files, _ := os.ReadDir("."); stdout.String() != "rows" || stderr.String() != "summary" || len(files) > 0 {
		t.Errorf("standard output has %q, standard error %q, and the folder %v", &stdout, &stderr, files)
	}
}
