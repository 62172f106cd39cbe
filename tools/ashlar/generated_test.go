package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/tools/internal/rigs/reference"
)

var update = flag.Bool("update", false, "write the generated pages of docs/reference")

func TestManualReferenceIsCurrent(t *testing.T) {
	// Some flags take their defaults from these.
	for _, variable := range []string{"AWS_ENDPOINT_URL", "AWS_DEFAULT_REGION", "ASHLAR_ADMIN", "ASHLAR_GATEWAYS"} {
		t.Setenv(variable, "")
	}
	generated, err := reference.Pages(root(), repository)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range generated {
		path := filepath.Join(repository, "docs/reference", name)
		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		got, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != want {
			source, _, _ := strings.Cut(want, "\n")
			t.Errorf("docs/reference/%s differs from its source. Edit the source, not the page:\n%s", name, source)
		}
	}
}
