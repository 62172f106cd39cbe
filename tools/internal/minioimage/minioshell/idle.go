package minioshell

// A container without a store passes the health check only if its command can no longer start a server.
// This file finds out when that is so for one process.

import (
	"context"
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

// idle is a command that only a stop signal, kill or timeout ends. In a client, it calls MarkIdle as soon as it
// is all that runs in this process. Nothing can start after that, until it ends.
func (p *Programs) idle(ctx context.Context) error {
	for p.concurrent.Load() > 0 {
		if err := ashlar.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	_, hasTimeout := ctx.Deadline()
	isClient := p.hasClientScript.Load() && !p.mayServe.Load()
	if isClient && !hasTimeout && p.MarkIdle != nil {
		defer p.MarkIdle()()
	}
	<-ctx.Done()
	return ctx.Err()
}
