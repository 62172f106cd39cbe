package minioshell

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/unixtools"
)

// someFailed is the exit code of xargs if a command has failed.
const someFailed = 123

// wantsValue matches the options of xargs whose value is the next argument.
var wantsValue = regexp.MustCompile(`^(-[r0]*[nId]|--delimiter)$`)

func (p *Programs) xargs(ctx context.Context, c Call) (result error) {
	commands, errInput := xargsCommands(ctx, c)
	c.In = nil
	for _, command := range commands {
		switch err := p.start(ctx, c, command); {
		case ctx.Err() != nil || exit.Code(err) == notFound:
			return err
		case err != nil:
			result = exit.Silently(someFailed)
		}
	}
	if errInput != nil {
		return fmt.Errorf("xargs: %w", errInput)
	}
	return result
}

// xargsCommands returns an error in the input together with the commands for the items before it.
func xargsCommands(ctx context.Context, c Call) (commands [][]string, err error) {
	end := 1 // of the options
	for ; end < len(c.Args) && strings.HasPrefix(c.Args[end], "-"); end++ {
		if wantsValue.MatchString(c.Args[end]) && end+1 < len(c.Args) {
			end++
		}
	}
	o, err := unixtools.Parse("r|no-run-if-empty 0|null d|delimiter= n= I=", c.Args[1:end])
	if err != nil {
		return nil, err
	}
	command := c.Args[end:]
	if len(command) == 0 {
		command = []string{"echo"}
	}
	input, errRead := c.ReadFile(ctx, "-")
	items, errSplit := xargsItems(input, o)
	perCommand, errNumber := o.Number("n", len(items))
	switch err := errors.Join(errRead, errNumber); {
	case err != nil:
		return nil, err
	case o.Has("I"):
		for _, item := range items {
			filled := slices.Clone(command)
			for i, arg := range filled {
				filled[i] = strings.ReplaceAll(arg, o.Value("I"), item)
			}
			commands = append(commands, filled)
		}
	case len(items) == 0 && !o.Has("r") && errSplit == nil:
		commands = append(commands, command)
	default:
		for some := range slices.Chunk(items, max(perCommand, 1)) {
			commands = append(commands, slices.Concat(command, some))
		}
	}
	return commands, errSplit
}

// xargsItems takes the items literally if the options name a delimiter.
func xargsItems(input []byte, o unixtools.Options) (items []string, err error) {
	delimiter := o.Value("d")
	switch {
	case o.Has("0") || delimiter == `\0`:
		delimiter = "\x00"
	case !o.Has("d"):
		return splitItems(input, o.Has("I"))
	case len(delimiter) != 1:
		delimiter, err = strconv.Unquote(`"` + delimiter + `"`)
		if err != nil || len(delimiter) != 1 {
			return nil, fmt.Errorf(`the delimiter is %q: want one character, or an escape such as \n`, o.Value("d"))
		}
	}
	if len(input) == 0 {
		return nil, nil
	}
	return strings.Split(strings.TrimSuffix(string(input), delimiter), delimiter), nil
}

// splitItems splits at blanks and newlines, or at newlines only, and removes quotes and backslashes.
func splitItems(input []byte, byLine bool) (items []string, err error) {
	var item []byte
	var openQuote byte
	begun, escaped := false, false
	for _, b := range append(input, '\n') {
		switch {
		case openQuote != 0 && b == '\n':
			return items, errors.New("the input has an unmatched quote")
		case openQuote != 0 && b == openQuote:
			openQuote = 0
		case openQuote != 0 || escaped:
			item, escaped = append(item, b), false
		case b == '\\':
			escaped, begun = true, true
		case b == '"' || b == '\'':
			openQuote, begun = b, true
		case b == '\n' || (b == ' ' || b == '\t') && !(byLine && begun):
			if begun {
				items = append(items, string(item))
			}
			item, begun = nil, false
		default:
			item, begun = append(item, b), true
		}
	}
	return items, nil
}
