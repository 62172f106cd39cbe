package pages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, text string) (page string, commands []Command) {
	t.Helper()
	page = filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	blocks, err := Below(page, "Here", "console")
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range blocks {
		commands = append(commands, b.Commands()...)
	}
	return page, commands
}

func TestOnlyWhatVariesIsMasked(t *testing.T) {
	for _, c := range []struct {
		shown, printed string
		same           bool
	}{
		{"HEALTHY · epoch 9 · 6.1 MiB  at 127.0.0.1:2280", "HEALTHY · epoch 12 · 900 B at 127.0.0.1:31000", true},
		{"backup 4344c6b9ba31 as of 2026-12-26T18:57:48Z, 7s old", "backup 07ecf6b1742e as of 2027-01-02T03:04:05Z, 1m2s old", true},
		{"Reading.", "Reading.\n  1 of 15 devices read", true},
		{"usable 5.7 GiB", "usable 6.8 GiB, then 6.7 GiB", true},
		{"survives 2 disks", "survives 2 disks, then 1 disk", false},
		{"HEALTHY", "DEGRADED", false},
		{"any 2 disks", "any 1 disks", false},
		{"erasure code 4+2", "erasure code 8+4", false},
		{"0 stripes cannot be read", "3 stripes cannot be read", false},
		{"one", "one\ntwo", false},
		{"one\ntwo", "one", false},
	} {
		_, commands := write(t, "## Here\n```console\n$ command\n"+c.shown+"\n```\n")
		if err := commands[0].Check(c.printed+"\n", false); (err == nil) != c.same {
			t.Errorf("the page shows %q, and %q was printed: %v", c.shown, c.printed, err)
		}
	}
}

func TestUpdateWritesOnlyWhatDiffers(t *testing.T) {
	const before = "## Here\n\n1. Step\n\n   ```console\n   $ first\n   $ second\n   took 1s\n   ```\n\n```console server\n$ third\nold\n```\n"
	const after = "## Here\n\n1. Step\n\n   ```console\n   $ first\n   a\n\n     AWS_SECRET_ACCESS_KEY=secret…\n   $ second\n   took 1s\n   ```\n\n" +
		"```console server\n$ third\n/dev/loop1\n/dev/loop1\n…\n```\n"
	outputs := []string{"a\n\n  AWS_SECRET_ACCESS_KEY=secret/and+more\n", "took 5s\n", strings.Repeat("/dev/loop1\n", similarMax+1)}
	page, commands := write(t, before)
	for i, c := range commands {
		if err := c.Check(outputs[i], true); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != after {
		t.Fatalf("the page is now\n%s%v", got, err)
	}
	_, commands = write(t, after)
	for i, c := range commands {
		if err := c.Check(outputs[i], false); err != nil {
			t.Error(err)
		}
	}
}
