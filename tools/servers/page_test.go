package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCommandsAreThoseOfTheBlocks(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	text := "# Page\n\n```sh\nabove\n```\n\n## Here\n\n1. First:\n\n   ```sh\n   one   # why\n     two\n\n   three\n   ```\n\n```toml\nno = 1\n# no heading\n```\n\n```\nplain\n```\n\n" +
		"```sh\n# a comment is no heading\nfour\n```\n\n## Below\n\n```sh\nfive\n```\n"
	if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := commands(page, "Here")
	want := [][]string{{"one   # why", "  two", "three"}, {"# a comment is no heading", "four"}}
	if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	got, err = blocks(page, "Here", "")
	if err != nil || !slices.EqualFunc(got, [][]string{{"plain"}}, slices.Equal) {
		t.Errorf("the block without a language is %q, %v", got, err)
	}
	if _, err := commands(page, "Elsewhere"); err == nil {
		t.Error("a heading that is not there is no error")
	}
}

// The servers are not booted by go test: this finds a page that changed and is not followed.
func TestPagesHaveWhatIsFollowed(t *testing.T) {
	t.Chdir("../..")
	for _, c := range []struct {
		page, heading string
		starts        []string // of the first and last line of each block
	}{
		{installPage, "Install the package", []string{"go run ./tools/package", "apt install ./dist/"}},
		{installPage, "Configure and start the services", []string{"cp /usr/share/ashlar/examples/placement.toml", "systemctl start", "ashlar disk list", "ashlar disk claim"}},
		{installPage, "Set up the servers", []string{"ashlar setup --servers 3", "ashlar setup --servers 3", "ashlar setup --join-file -", "ashlar setup --join-file -"}},
		{recoveryPage, recoveryHeading, []string{"ashlar setup --recover", "ashlar setup", "ashlar setup --recover --join-file -", "ashlar setup", "ashlar setup --recover", "ashlar setup"}},
		{backupPage, "A server", []string{"systemctl stop", "systemctl start", "systemctl stop", "ashlar recover"}},
		{singlePage, "Install", []string{"apt install ./dist/", "apt install ./dist/", "ashlar setup", "ashlar setup"}},
		{portsPage, "Start over", []string{"ashlar setup --start-over", "ashlar setup --start-over"}},
		{httpsPage, certbotHeading, []string{"ashlar setup --tls-cert-file", "ashlar setup"}},
		{singlePage, "Buckets and keys", []string{"ashlar bucket create photos", "ashlar key create --bucket photos"}},
		{upgradePage, upgradeHeading, []string{"systemctl restart ashlar-daemon ", "systemctl restart ashlar-daemon "}},
		{securityPage, "A new cluster", []string{"ashlar cert init", "ashlar cert init", "ashlar cert token --role placement", "ashlar cert token"}},
		{configurationPage, "Secret files", []string{"install ", "openssl rand"}},
		{disksPage, "Replace a failed disk", []string{"ashlar status", "ashlar status", "ashlar disk replace b1/d02", "ashlar disk replace"}},
	} {
		blocks, err := commands(c.page, c.heading)
		if err != nil {
			t.Error(err)
			continue
		}
		var lines []string
		for _, b := range blocks {
			lines = append(lines, b[0], b[len(b)-1])
		}
		if !slices.EqualFunc(lines, c.starts, strings.HasPrefix) {
			t.Errorf("%s, %q: the blocks begin and end with %q, and tools/servers follows %q", c.page, c.heading, lines, c.starts)
		}
	}
}

func TestPortsThatRespond(t *testing.T) {
	text, err := os.ReadFile("../../" + portsPage)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := openPorts(string(text)), []string{"9000", "443", "9443", "9002", "7103", "7203", "9100"}; !slices.Equal(got, want) {
		t.Errorf("%s lets %v answer strangers, want %v", portsPage, got, want)
	}
}
