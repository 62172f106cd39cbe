package minioshell

// A container that only runs mc passes the health check without a store. So the check must know whether a
// script will start a server, before the script has reached that command.

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// scriptBytesMax keeps the search from reading programs and data.
const scriptBytesMax = 1 << 20

// MayServe reports whether a call starts a server, or runs a script that has such a command. It also reads the
// scripts that those name. It runs nothing, so it can miss a command that comes from variables, follows a cd, or is
// passed to a function or a program.
func MayServe(c Call) bool {
	search := serverSearch{dir: c.Dir, scriptDir: c.Dir, env: expand.ListEnviron(c.Environ...), read: map[string]bool{}}
	return search.inCommand(c.Args)
}

type serverSearch struct {
	dir       string
	scriptDir string // of the file that is being searched
	env       expand.Environ
	read      map[string]bool // scripts may name one another
}

func (s serverSearch) inCommand(words []string) bool {
	if len(words) > 0 && slices.Contains([]string{"echo", "printf"}, filepath.Base(words[0])) {
		return false
	}
	if passesServerCommand(words) {
		return true
	}
	words = withoutStarters(words)
	if len(words) == 0 {
		return false
	}
	program, args := words[0], words[1:]
	path, err := interp.LookPathDir(s.dir, s.env, s.besideScript(program))
	if err == nil && !isThisProgram(path) && (s.inFile(path) || s.inParameters(args)) {
		return true
	}
	switch filepath.Base(program) {
	case "minio", "docker-entrypoint.sh":
		return slices.Contains(args, "server") || slices.Contains(args, "$")
	case "ashlar", "$":
		return slices.Equal(args, []string{"container"}) || len(args) > 0 && args[0] == "server"
	case "sh", "bash":
		return s.inShell(args)
	case ".", "source":
		return len(args) > 0 && s.inFile(args[0])
	case "eval":
		return s.inScript(strings.Join(args, " "))
	}
	return false
}

// passesServerCommand recognizes a complete command among the arguments of a function or another program.
func passesServerCommand(words []string) bool {
	i := slices.Index(words, "server")
	return i > 0 && i+1 < len(words) && filepath.Base(words[i-1]) == "minio" && strings.IndexAny(words[i+1], "/.-$") == 0
}

// inParameters is for an entry point that ends with `exec "$@"`, or runs what follows "--".
func (s serverSearch) inParameters(params []string) bool {
	params = params[slices.Index(params, "--")+1:]
	namesHost := len(params) > 0 && params[0] == "minio" && !slices.Contains(params, "server")
	return !namesHost && s.inCommand(params)
}

// besideScript takes the unknown beginning of a path for the script's directory, as in "$(dirname "$0")/start.sh".
func (s serverSearch) besideScript(path string) string {
	if first, rest, _ := strings.Cut(path, "/"); first == "$" {
		return filepath.Join(s.scriptDir, rest)
	}
	return path
}

func (s serverSearch) absolute(path string) string {
	path = s.besideScript(path)
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(s.dir, path)
}

func (s serverSearch) inShell(args []string) bool {
	_, operands, source := splitOptions(args)
	switch {
	case len(operands) == 0 || source == fromInput:
		return false
	case source == fromFile:
		return s.inFile(operands[0]) || s.inParameters(operands[1:])
	}
	return s.inScript(operands[0]) || len(operands) > 2 && s.inParameters(operands[2:])
}

func (s serverSearch) inFile(path string) bool {
	path = s.absolute(path)
	target, _ := filepath.EvalSymlinks(path) // Stat fails without one
	info, err := os.Stat(target)
	if err != nil || !info.Mode().IsRegular() || info.Size() > scriptBytesMax || s.read[target] {
		return false
	}
	s.read[target], s.scriptDir = true, filepath.Dir(path)
	text, err := os.ReadFile(path)
	return err == nil && s.inScript(string(text))
}

func (s serverSearch) inScript(text string) (found bool) {
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil { // the shell reports that
		return false
	}
	entered := s // a cd may be undone, so both directories count
	syntax.Walk(file, func(node syntax.Node) bool {
		if call, ok := node.(*syntax.CallExpr); ok && !found {
			var words []string
			for _, word := range call.Args {
				words = append(words, unquoted(word.Parts))
			}
			if len(words) == 2 && words[0] == "cd" {
				entered.dir = entered.absolute(words[1])
			}
			found = entered.inCommand(words) || entered.dir != s.dir && s.inCommand(words)
		}
		return !found
	})
	return found
}

// unquoted returns the text of a word, with "$" in place of each part that only a run would reveal.
func unquoted(parts []syntax.WordPart) (text string) {
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text += part.Value
		case *syntax.SglQuoted:
			text += part.Value
		case *syntax.DblQuoted:
			text += unquoted(part.Parts)
		default:
			text += "$"
		}
	}
	return text
}

// withoutStarters removes the programs that start the rest of a command, with their options, variables and durations.
func withoutStarters(words []string) []string {
	for i, word := range words {
		starts := slices.Contains([]string{"exec", "env", "nohup", "timeout"}, filepath.Base(word))
		belongsToStarter := i > 0 && (strings.Contains(word, "=") || strings.IndexAny(word, "-0123456789") == 0)
		if !starts && !belongsToStarter {
			return words[i:]
		}
	}
	return nil
}
