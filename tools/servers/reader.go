package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The pages that are followed.
const (
	installPage       = "docs/start/install.md"
	upgradePage       = "docs/reference/upgrade.md"
	upgradeHeading    = "From version 6: one server at a time"
	portsPage         = "docs/reference/installation.md"
	securityPage      = "docs/tasks/security.md"
	configurationPage = "docs/reference/configuration.md"
	disksPage         = "docs/tasks/disks.md"
	proxiesPage       = "docs/tasks/proxies.md"
)

// answers are what a reader decides: the values of keys in the example of a service.
func (c *cluster) answers(s *server, service string) map[string]string {
	n := c.number(s)
	zone, number, here := string(rune('a'+n)), fmt.Sprint(n+1), `"`+s.ip
	switch service {
	case "placement":
		disks := 0
		for _, s := range c.servers {
			disks += len(s.disks)
		}
		return map[string]string{"name": `"p` + number + `"`, "large": `"` + c.code + `"`, "metrics": here + `:7103"`,
			"expect-hosts": fmt.Sprint(len(c.servers)), "expect-disks": fmt.Sprint(disks)}
	case "daemon":
		return map[string]string{"name": `"` + zone + `1"`, "zone": `"` + zone + `"`, "rack": `"` + zone + `-r1"`,
			"disks": `["/dev/loop*"]`, "metrics": here + `:7203"`}
	default:
		return map[string]string{"name": `"g` + number + `"`, "listen": here + `:9000"`, // for the balancer
			"metrics-listen": here + `:9100"`, "trusted-proxies": `["` + c.servers[0].ip + `"]`}
	}
}

// edit does what the reader does in an editor: it answers the file's questions and puts the
// servers' addresses in the places of those of the example.
func (c *cluster) edit(s *server, file string) error {
	return s.change(file, func(text string) (string, error) {
		for key, value := range c.answers(s, strings.TrimSuffix(filepath.Base(file), ".toml")) {
			if c.asShipped && slices.Contains([]string{"listen", "metrics", "metrics-listen", "trusted-proxies"}, key) {
				continue
			}
			var err error
			if text, err = set(text, key, value); err != nil {
				return "", err
			}
		}
		return c.addresses(s, text), nil
	})
}

// addresses puts those of the servers in the places of the manual's.
func (c *cluster) addresses(s *server, text string) string {
	for i, other := range c.servers {
		text = strings.ReplaceAll(text, fmt.Sprintf("10.0.0.%d:", i+1), other.ip+":")
	}
	return regexp.MustCompile(`10\.0\.[12]\.1:`).ReplaceAllString(text, s.ip+":")
}

func (c *cluster) number(s *server) int { return slices.Index(c.servers, s) }

// change rewrites a file of the server.
func (s *server) change(file string, f func(string) (string, error)) error {
	text, err := os.ReadFile(s.path(file))
	if err != nil {
		return err
	}
	changed, err := f(string(text))
	if err != nil {
		return fmt.Errorf("%s: %s: %w", s.name, file, err)
	}
	return os.WriteFile(s.path(file), []byte(changed), 0o644)
}

// set gives a key of an example its value, also one that stands there as a comment.
func set(text, key, value string) (string, error) {
	line := regexp.MustCompile(`(?m)^#?` + regexp.QuoteMeta(key) + ` =.*$`)
	at := line.FindStringIndex(text)
	if at == nil {
		return "", fmt.Errorf("the example has no key %s", key)
	}
	return text[:at[0]] + key + " = " + value + text[at[1]:], nil
}

// follow runs the lines of a block on a server. service takes the place of "placement", for
// which the page shows how a service is configured.
func (c *cluster) follow(s *server, block []string, service string) error {
	for _, line := range block {
		line = strings.ReplaceAll(line, "placement.toml", service+".toml")
		var err error
		if file, edited := strings.CutPrefix(line, "editor "); edited {
			err = c.edit(s, file)
		} else {
			_, err = s.sh(line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
