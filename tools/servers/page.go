package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"ashlar/tools/internal/rigs/pages"
)

// commands returns the commands of the sh and console blocks below a heading of a page.
func commands(page, heading string) ([][]string, error) {
	return blocks(page, heading, "sh", "console")
}

// blocks returns the lines of the fenced blocks below a heading of a page, one list for each block,
// without empty lines and without the output that a console block shows.
func blocks(page, heading string, languages ...string) (found [][]string, err error) {
	below, err := pages.Below(page, heading, languages...)
	for _, b := range below {
		var lines []string
		for _, c := range b.Commands() {
			lines = append(lines, c.Line)
		}
		if lines == nil {
			lines = slices.DeleteFunc(b.Lines, func(line string) bool { return line == "" })
		}
		found = append(found, lines)
	}
	return found, err
}

// foreignDevice is a device of this machine that a server sees in /sys and does not have.
var foreignDevice = regexp.MustCompile(`(?m)^/dev/\S+ .* not used: .*\n`)

var certificateWords = regexp.MustCompile(`('-----BEGIN CERTIFICATE-----') .* ('-----END CERTIFICATE-----')`)

// shown compares the outputs of a block's commands with the page, if the block shows output.
// A difference fails the run only at its end, because no later step depends on it.
func (c *cluster) shown(page, heading string, block int, outputs ...string) error {
	below, err := pages.Below(page, heading, "sh", "console")
	if err != nil {
		return err
	}
	echo := []string{"[y/N] ", "[y/N] y\n"} // as on a terminal
	for i, s := range c.servers {
		echo = append(echo, s.ip, fmt.Sprint("10.0.0.", i+1))
	}
	for i, command := range below[block].Commands() {
		out := foreignDevice.ReplaceAllString(strings.NewReplacer(echo...).Replace(outputs[i]), "")
		out = certificateWords.ReplaceAllString(out, "$1 MIIC… $2")
		c.outdated = errors.Join(c.outdated, command.Check(out, c.update))
	}
	return nil
}

// manual has the commands that the steps follow, block by block.
type manual struct {
	install, start, upgrade, newCluster, secrets, buckets, user, replace [][]string
	members, hosts, gateways                                             [][]string // of the example
}

func readManual() (m manual, failed error) {
	read := func(page, heading string) [][]string {
		found, err := commands(page, heading)
		failed = errors.Join(failed, err)
		return found
	}
	m.install = read(installPage, "Install the package")
	m.start = read(installPage, "Configure and start the services")
	m.upgrade = read(upgradePage, upgradeHeading)
	m.newCluster = read(securityPage, "A new cluster")
	m.secrets = read(configurationPage, "Secret files")
	m.buckets = read(singlePage, "Buckets and keys")
	m.user = read(identityPage, "A user for one bucket")
	m.replace = read(disksPage, replaceHeading)
	m.members = read(examplePage, "1. Placement members")
	m.hosts = read(examplePage, "2. Hosts")
	m.gateways = read(examplePage, "3. Gateways")
	return m, failed
}
