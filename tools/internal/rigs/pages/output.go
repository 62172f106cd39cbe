package pages

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Check compares what the command printed with what the page shows, apart from what differs
// between runs. With update, a difference is written into the page and is no error.
func (c Command) Check(output string, update bool) error {
	got, shown := printed(output), c.block.Lines[c.from:c.to]
	switch {
	case slices.EqualFunc(got, shown, func(a, b string) bool { return mask(a) == mask(b) }):
		return nil
	case update:
		return c.write(got)
	}
	return fmt.Errorf("%s, %q: %s printed\n%s\nand the page shows\n%s\nIf the output is right, run this again with -update",
		c.block.Page, c.block.Heading, c.Line, strings.Join(got, "\n"), strings.Join(shown, "\n"))
}

// write reads the page again, because earlier updates may have moved the block.
func (c Command) write(output []string) error {
	text, err := os.ReadFile(c.block.Page)
	if err != nil {
		return err
	}
	b := parse(c.block.Page, string(text))[c.block.number]
	c = b.Commands()[c.number]
	for i, line := range output {
		output[i] = strings.TrimRight(b.indent+line, " ")
	}
	lines := slices.Replace(strings.Split(string(text), "\n"), b.first+c.from, b.first+c.to, output...)
	return os.WriteFile(b.Page, []byte(strings.Join(lines, "\n")), 0o644)
}

var (
	secret = regexp.MustCompile(`(SECRET_ACCESS_KEY='?|ashlar-server1\.)([^\s']{6})[^\s']*`)
	// progress matches lines that a command or a starting gateway prints only if a step takes long
	// enough, and the lines of a status about background work.
	progress = regexp.MustCompile(`^  (\d+ (of \d+ \w+ (read|verified|compared)|hosts have joined|buckets done in|rows (read|written))|rows written:|(listing|reading the history|planning): |measuring )|` +
		`^  (Activity|Consistency|Data check|Trash)  |^time=.* level=WARN .* code=(KEYS_NOT_ON_DISKS|s3gw-(not-formed|no-hosts|no-keys)) `)
)

// A page shows up to similarMax lines in a row that differ only in what is masked. Of more, it
// shows the first two and an ellipsis.
const (
	similarMax = 4
	ellipsis   = "…"
)

// printed returns the lines of an output as a page shows them.
func printed(output string) (shown []string) {
	var lines []string
	for line := range strings.Lines(strings.Trim(secret.ReplaceAllString(output, "$1$2"+ellipsis), "\n")) {
		if !progress.MatchString(line) {
			lines = append(lines, strings.TrimRight(line, " \n"))
		}
	}
	for len(lines) > 0 {
		n := 1
		for n < len(lines) && mask(lines[n]) == mask(lines[0]) {
			n++
		}
		if n > similarMax {
			shown = append(shown, lines[0], lines[1], ellipsis)
		} else {
			shown = append(shown, lines[:n]...)
		}
		lines = lines[n:]
	}
	return shown
}

// variable matches what differs between runs, in the order in which it is masked.
var variable = []*regexp.Regexp{
	// Times.
	regexp.MustCompile(`\d{4}-\d\d-\d\d[T -]\d\d[:-]\d\d(:\d\d(\.\d+)?)?|\b\d{8}-\d{6}\b`),
	regexp.MustCompile(`\b[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4}\b`),
	// Ids, keys and feed positions.
	regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b[0-9a-f]{8,}\b|\b[A-Z0-9]{16,}\b|\bp1[\w-]{16,}`),
	regexp.MustCompile(`(SECRET_ACCESS_KEY=|ashlar-server1\.)\S+|\([0-9a-f]{4}…\)`),
	// Sizes and durations.
	regexp.MustCompile(`\b(\d[\d.,]* ?([KMGT]i?B|kB|B|[Bb]ytes?|[µm]?s|m|seconds?|min|minutes?))+\b`),
	// Ports and devices, and counts that depend on random ids or on the moment.
	regexp.MustCompile(`(127\.0\.0\.1:|/dev/loop|epoch |leader p|leader ashlar-)\d+|\b[1-9]\d* (rows|stripes|groups|more stripes|sealed keys)\b`),
	regexp.MustCompile(`\(groups [^)]*\)|^\d+ +journal +\d+|^(\d+ +){2}1/\d+ +\d+$|[\d.]+ +[\d.]+e-\d+`),
	// The length of the audit log.
	regexp.MustCompile(`records 1 to \d+|\d+ earlier heads?|Head +\d+`),
	// The health at the moment when setup ends.
	regexp.MustCompile(`is (ready|DEGRADED): |^Now it survives the loss of .*`),
	// Who leads, and which disk is the fullest.
	regexp.MustCompile(`^p\d +(leader|voting)|fullest +\S+`),
	// The disks that have been scrubbed since a rebuild.
	regexp.MustCompile(`ago on \d+ of`),
}

// optional matches the ends of lines that come and go. A drain shows a second size only if the two are rounded differently.
var optional = regexp.MustCompile(`; # more after compaction$|, (?:once|until) .* repaired$|; running at full speed on \d+ disks?$|, then #$`)

// mask returns a line without what differs between runs, and without the spaces that align columns.
func mask(line string) string {
	for _, v := range variable {
		line = v.ReplaceAllString(line, "#")
	}
	return strings.Join(strings.Fields(optional.ReplaceAllString(line, "")), " ")
}
