package minioshell

// The interpreter cannot stop a job, and has only the descriptors 0 to 2. So a script is rewritten
// to call commands of this package, whose names begin with the prefix private:
//
//	COMMAND &       { fork; { body() { COMMAND; }; job; } & }
//	$!              $last
//	exec 3<>PATH    open 3 '<>' PATH && exec
//	COMMAND >&3     COMMAND >/dev/fd/3

import (
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"ashlar/tools/internal/cli/exit"
)

func parse(text, name string) (*syntax.File, error) {
	file, err := syntax.NewParser().Parse(strings.NewReader(text), name)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	rewrite(file)
	return file, nil
}

func rewrite(top syntax.Node) {
	rewriteVariables(top)
	var statements []*syntax.Stmt
	syntax.Walk(top, func(node syntax.Node) bool {
		if statement, ok := node.(*syntax.Stmt); ok {
			rewriteNegation(statement)
			rewriteCountingLoop(statement)
			rewriteLoopVariable(statement)
			statements = append(statements, statement)
		}
		return true
	})
	for _, statement := range slices.Backward(statements) {
		correctFlow(statement.Cmd)
	}
	noteLoops(top, "")
	for _, statement := range statements {
		rewriteDescriptors(statement)
		if statement.Background {
			body := *statement
			body.Background = false
			job := block(&syntax.Stmt{Cmd: &syntax.FuncDecl{Name: &syntax.Lit{Value: jobBody}, Body: block(&body)}}, privateCall("job"))
			job.Background = true
			*statement = *block(privateCall("fork"), job)
		}
	}
	excuseAll(top)
	for node := range syntax.Preorder(top) {
		if statement, ok := node.(*syntax.Stmt); ok {
			markPipeline(statement)
		}
	}
}

func rewriteDescriptors(statement *syntax.Stmt) {
	call, _ := statement.Cmd.(*syntax.CallExpr)
	isExec := call != nil && len(call.Args) == 1 && call.Args[0].Lit() == "exec"
	var opens []*syntax.Stmt
	var kept []*syntax.Redirect
	for _, r := range statement.Redirs {
		switch {
		case isExec && r.N != nil && isExtraDescriptor(r.N.Value):
			opens = append(opens, privateCall("open", word(r.N.Value), word(r.Op.String()), r.Word))
			continue
		case r.Op == syntax.RdrClob: // there is no noclobber to override
			r.Op = syntax.RdrOut
		case r.Op == syntax.DplOut && isExtraDescriptor(r.Word.Lit()):
			r.Op, r.Word = syntax.RdrOut, word(descriptorDir+r.Word.Lit())
		case r.Op == syntax.DplIn && isExtraDescriptor(r.Word.Lit()):
			r.Op, r.Word = syntax.RdrIn, word(descriptorDir+r.Word.Lit())
		case r.Op == syntax.DplOut && strings.HasPrefix(r.Word.Lit(), "/"):
			r.Op = syntax.RdrAll
		}
		kept = append(kept, r)
	}
	statement.Redirs = kept
	for _, open := range slices.Backward(opens) {
		rest := &syntax.Stmt{Cmd: statement.Cmd, Redirs: statement.Redirs}
		// The block lets `set -e` see a failure.
		statement.Cmd, statement.Redirs = block(joined(open, syntax.AndStmt, rest)).Cmd, nil
	}
}

func isExtraDescriptor(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && n > 2
}

func word(text string) *syntax.Word {
	return &syntax.Word{Parts: []syntax.WordPart{&syntax.SglQuoted{Value: text}}}
}

func block(statements ...*syntax.Stmt) *syntax.Stmt {
	return &syntax.Stmt{Cmd: &syntax.Block{Stmts: statements}}
}

func privateCall(name string, args ...*syntax.Word) *syntax.Stmt {
	return &syntax.Stmt{Cmd: &syntax.CallExpr{Args: append([]*syntax.Word{word(private + name)}, args...)}}
}
