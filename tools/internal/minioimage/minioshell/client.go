package minioshell

// The allow-list that tells a client's script from one that may be meant to start a server. It covers the
// commands that never run too, because a fault can make a script skip its server.

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"

	"ashlar/tools/internal/minioimage/unixtools"
)

// clientCommands never run another command. The programs of unixtools have no means to.
var clientCommands = append(strings.Fields(`mc which : [ break cd continue echo exit false getopts kill printf pwd read
	return set shift shopt test true type ulimit umask unset wait`), unixtools.Names()...)

// namesPATH finds a script that may give those names to other programs.
var namesPATH = regexp.MustCompile(`\bPATH\b`)

// programDirs are the paths at which the image has its programs.
var programDirs = []string{"/bin/", "/usr/bin/", "/opt/bin/", "/opt/bitnami/minio/bin/", "/opt/bitnami/minio-client/bin/"}

// isClientCommand accepts a bare name, or the image's own path.
func isClientCommand(command string) bool {
	dir, name := filepath.Split(command)
	return (dir == "" || slices.Contains(programDirs, dir)) && slices.Contains(clientCommands, name)
}

// isClientScript reports whether a script has only clientCommands and calls of its own functions.
func isClientScript(c Call, text string) bool {
	env := expand.ListEnviron(c.Environ...)
	isMounted := func(command string) bool {
		path, err := interp.LookPathDir(c.Dir, env, command)
		return err == nil && !isThisProgram(path)
	}
	// Unlike this shell, a mounted one can replace itself with this process, after it has skipped a server.
	if isMounted("sh") || isMounted("bash") || namesPATH.MatchString(text) {
		return false
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		return false
	}
	commands, functions := commandsOf(file)
	for _, command := range commands {
		// If the script skips a function's declaration, the name must have no other meaning.
		isTaken := Has(command) || interp.IsBuiltin(command) || command == "ashlar" || strings.Contains(command, "/")
		isFunction := functions[command] && !isTaken
		if isMounted(command) || !isFunction && !isClientCommand(command) {
			return false
		}
	}
	return true
}

// commandsOf returns "" for a command whose name is not literal.
func commandsOf(file *syntax.File) (commands []string, functions map[string]bool) {
	functions = map[string]bool{}
	for node := range syntax.Preorder(file) {
		switch node := node.(type) {
		case *syntax.FuncDecl:
			functions[node.Name.Value] = true
		case *syntax.CallExpr:
			words := node.Args
			if len(words) > 0 && words[0].Lit() == "exec" {
				words = words[1:]
			}
			if len(words) > 0 {
				commands = append(commands, words[0].Lit())
			}
		}
	}
	return commands, functions
}
