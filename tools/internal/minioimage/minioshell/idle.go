package minioshell

// A container without a store passes the health check only if its command can no longer start a server.
// This file finds out when that is so for one process.

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"

	"ashlar"
)

// inPipeline is the variable that is set in each command of a pipeline.
const inPipeline = private + "piped"

// markPipeline sets inPipeline with the redirection 2>&$((inPipeline=2)). Unlike an added command, that
// keeps $?, and `set -x` does not print it. With lastpipe the variable outlasts the pipeline, so the script
// is never idle.
func markPipeline(statement *syntax.Stmt) {
	if !isPipeline(statement) {
		return
	}
	pipeline := statement.Cmd.(*syntax.BinaryCmd)
	for _, stage := range []*syntax.Stmt{pipeline.X, pipeline.Y} {
		if isPipeline(stage) { // it has a call of its own
			continue
		}
		assign := &syntax.BinaryArithm{Op: syntax.Assgn, X: wordOf(&syntax.Lit{Value: inPipeline}), Y: wordOf(&syntax.Lit{Value: "2"})}
		target := wordOf(&syntax.ArithmExp{X: assign})
		mark := &syntax.Redirect{N: &syntax.Lit{Value: "2"}, Op: syntax.DplOut, Word: target}
		stage.Redirs = append([]*syntax.Redirect{mark}, stage.Redirs...)
	}
}

func isPipeline(statement *syntax.Stmt) bool {
	command, ok := statement.Cmd.(*syntax.BinaryCmd)
	return ok && (command.Op == syntax.Pipe || command.Op == syntax.PipeAll)
}

// substituteProcess counts a process substitution until it has ended.
func (p *Programs) substituteProcess(ctx context.Context, op syntax.ProcOperator) (*interp.ProcSubstFile, error) {
	file, err := interp.DefaultProcSubstHandler()(ctx, op)
	if err != nil {
		return nil, err
	}
	p.concurrent.Add(1)
	cleanup := file.Cleanup
	file.Cleanup = func() error {
		defer p.concurrent.Add(-1)
		return cleanup()
	}
	return file, nil
}

// namesServer reports whether a script has the command `minio server`. A fault can make the script skip it.
func namesServer(file *syntax.File) bool {
	for node := range syntax.Preorder(file) {
		if call, ok := node.(*syntax.CallExpr); ok && isServerCommand(unquoted(call.Args)) {
			return true
		}
	}
	return false
}

// isServerCommand accepts any wrapper before the program, options after it, and the script of a shell's -c.
func isServerCommand(words []string) bool {
	if len(words) == 0 || slices.Contains([]string{"echo", "printf", ":", "mc"}, filepath.Base(words[0])) {
		return false
	}
	inShell := false
	for i, word := range words[:len(words)-1] {
		switch strings.Trim(filepath.Base(word), `"'`) {
		case "sh", "bash":
			inShell = true
		case "minio", "docker-entrypoint.sh":
			if slices.Contains(words[i:], "server") {
				return true
			}
		case "-c":
			script, err := syntax.NewParser().Parse(strings.NewReader(words[i+1]), "")
			if inShell && err == nil && namesServer(script) {
				return true
			}
		}
	}
	return false
}

// unquoted returns the text of each word without the quotes at its ends.
func unquoted(words []*syntax.Word) (texts []string) {
	for _, word := range words {
		var printed strings.Builder
		_ = syntax.NewPrinter().Print(&printed, word) // a Builder does not fail
		text := printed.String()
		if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
			text = text[1:last]
		}
		texts = append(texts, text)
	}
	return texts
}

func (p *Programs) noteServer() {
	if p.NoteServer != nil {
		p.NoteServer()
	}
}

// idle is a command that only a stop signal, kill or timeout ends.
func (p *Programs) idle(ctx context.Context) error {
	defer p.markWhenAlone(ctx, p.MarkIdle)()
	<-ctx.Done()
	return ctx.Err()
}

// markWhenAlone calls mark as soon as the caller's command is all that runs in this process. Nothing can start
// after that, until the command ends. The caller must then call end.
func (p *Programs) markWhenAlone(ctx context.Context, mark func() (unmark func())) (end func()) {
	if _, hasTimeout := ctx.Deadline(); hasTimeout || mark == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var marking sync.WaitGroup
	marking.Go(func() {
		for p.concurrent.Load() > 0 {
			if ashlar.Sleep(ctx, time.Second) != nil {
				return
			}
		}
		defer mark()()
		<-ctx.Done()
	})
	return func() {
		cancel()
		marking.Wait()
	}
}

// namesInterpreter reports whether a file begins with #!. The interpreter runs any other script in this
// process, without the handlers that count its jobs.
func namesInterpreter(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, 2)) // too short after an error
	return string(start) == "#!"
}
