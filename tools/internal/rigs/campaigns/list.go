package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// campaign is a row of the table.
type campaign struct{ name, command string }

const (
	tableHead = "| name | checks | command |\n|---|---|---|\n"
	// scratch is the variable that names a new directory beside the campaign's log.
	scratch = "SCRATCH"
)

var (
	tableRow = regexp.MustCompile("^\\| `([a-z0-9-]+)` \\| .+ \\| `([^`]+)` \\|$")
	variable = regexp.MustCompile(`\$[A-Z_]+`)
)

// parseList rejects a row that it cannot read, so that no campaign is left out unnoticed.
func parseList(page string) (list []campaign, err error) {
	_, table, _ := strings.Cut(page, tableHead)
	table, _, _ = strings.Cut(table, "\n\n")
	for line := range strings.Lines(table) {
		cells := tableRow.FindStringSubmatch(strings.TrimSpace(line))
		if cells == nil || slices.ContainsFunc(list, func(c campaign) bool { return c.name == cells[1] }) {
			return nil, fmt.Errorf("%s: give this row a unique `name`, what it checks and one `command`: %s", listFile, line)
		}
		list = append(list, campaign{cells[1], strings.ReplaceAll(cells[2], `\|`, "|")})
	}
	if list == nil {
		return nil, fmt.Errorf("%s has no table that begins with %q", listFile, tableHead)
	}
	return list, nil
}

// variables returns those that the arguments must give.
func (c campaign) variables() (names []string) {
	for _, use := range variable.FindAllString(c.command, -1) {
		if use != "$"+scratch {
			names = append(names, use[1:])
		}
	}
	return names
}

// choose returns the named campaigns, or all, and the values of variables. It takes none from the
// environment, where a name such as MC may be meant for something else.
func choose(list []campaign, args []string) (chosen []campaign, values map[string]string, err error) {
	values = map[string]string{}
	for _, arg := range args {
		if name, value, ok := strings.Cut(arg, "="); ok {
			if !slices.ContainsFunc(list, func(c campaign) bool { return slices.Contains(c.variables(), name) }) {
				return nil, nil, fmt.Errorf("no campaign has the variable %s: see %s", name, listFile)
			}
			values[name] = value
			continue
		}
		at := slices.IndexFunc(list, func(c campaign) bool { return c.name == arg })
		if at < 0 {
			return nil, nil, fmt.Errorf("no campaign is called %q: see %s", arg, listFile)
		}
		chosen = append(chosen, list[at])
	}
	if chosen == nil {
		chosen = list
	}
	return chosen, values, nil
}
