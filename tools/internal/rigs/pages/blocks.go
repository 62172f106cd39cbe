// Package pages reads the fenced blocks of the manual, so that tests can run them.
//
// A block of the language "console" has commands, each on one line that begins with "$ ", and
// below each what it printed. Command.Check compares that with a real run, or writes the run
// into the page. The package runs nothing itself: tools/internal/rigs/manual runs the blocks on a
// dev cluster, also those marked "console dev", which start their own. tools/servers runs those
// marked "console server" on installed servers, and the test of tools/package those marked
// "console container" and "console kubernetes".
package pages

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Block is a fenced block of a page.
type Block struct {
	Page, Heading string
	Language      string   // all that follows the opening fence
	Lines         []string // without the indentation of the fence

	number int // among the blocks of the page
	first  int // index of its first line in the page
	indent string
}

// Read returns all blocks of a page.
func Read(page string) ([]Block, error) {
	text, err := os.ReadFile(page)
	return parse(page, string(text)), err
}

func parse(page, text string) (blocks []Block) {
	heading, fenced := "", false
	for i, line := range strings.Split(text, "\n") {
		bare := strings.TrimLeft(line, " ")
		language, fence := strings.CutPrefix(bare, "```")
		switch {
		case fenced && bare == "```":
			fenced = false
		case fenced:
			b := &blocks[len(blocks)-1]
			b.Lines = append(b.Lines, strings.TrimPrefix(line, b.indent))
		case fence:
			fenced = true
			blocks = append(blocks, Block{Page: page, Heading: heading, Language: language,
				number: len(blocks), first: i + 1, indent: line[:len(line)-len(bare)]})
		case strings.HasPrefix(line, "#"):
			heading = strings.TrimLeft(line, "# ")
		}
	}
	return blocks
}

// Below returns the blocks below a heading whose language is one of those given. "console" also
// selects "console server". It is an error if there is none.
func Below(page, heading string, languages ...string) (found []Block, err error) {
	blocks, err := Read(page)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		first, _, _ := strings.Cut(b.Language, " ")
		if b.Heading == heading && slices.Contains(languages, first) {
			found = append(found, b)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s has no block of %q below %q", page, languages, heading)
	}
	return found, nil
}

// Command is a command of a console block.
type Command struct {
	Line string // without the prompt

	block    Block
	number   int // among the commands of the block
	from, to int // its output is block.Lines[from:to]
}

// Commands returns the commands of a console block, and none for other blocks.
func (b Block) Commands() (commands []Command) {
	if !strings.HasPrefix(b.Language, "console") {
		return nil
	}
	for i, line := range b.Lines {
		if line, ok := strings.CutPrefix(line, "$ "); ok {
			commands = append(commands, Command{Line: line, block: b, number: len(commands), from: i + 1})
		}
		if len(commands) > 0 {
			commands[len(commands)-1].to = i + 1
		}
	}
	return commands
}
