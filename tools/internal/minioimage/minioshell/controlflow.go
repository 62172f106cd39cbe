package minioshell

// Corrections of the places where the interpreter's control flow differs from Bash's.

import "mvdan.cc/sh/v3/syntax"

// correctFlow changes one command. The commands inside it must have been corrected before.
func correctFlow(command syntax.Command) {
	switch command := command.(type) {
	case *syntax.Block:
		command.Stmts = leavable(command.Stmts)
	case *syntax.CaseClause:
		for _, item := range command.Items {
			item.Stmts = leavable(item.Stmts)
		}
	case *syntax.IfClause:
		for ; command != nil; command = command.Else {
			command.Then = leavable(command.Then)
			markTested(command.Cond...)
		}
	case *syntax.WhileClause:
		markTested(command.Cond...)
	case *syntax.BinaryCmd:
		if command.Op == syntax.AndStmt || command.Op == syntax.OrStmt {
			markTested(command.X)
			skipAfterJump(command)
		}
	}
}

// rewriteNegation turns `! A` into `if A; then false; fi && :`. The interpreter would apply
// `set -e` inside A, and also negate an `exit 0` there.
func rewriteNegation(statement *syntax.Stmt) {
	if !statement.Negated {
		return
	}
	tested := &syntax.Stmt{Position: statement.Position, Cmd: statement.Cmd, Redirs: statement.Redirs}
	opposite := &syntax.IfClause{Cond: []*syntax.Stmt{tested}, Then: []*syntax.Stmt{privateCall("status", word("1"))}}
	statement.Negated, statement.Redirs = false, nil
	statement.Cmd = joined(&syntax.Stmt{Cmd: opposite}, syntax.AndStmt, nothing()).Cmd
}

// markTested turns `set -e` off in the subshells of a condition.
func markTested(condition ...*syntax.Stmt) {
	for _, statement := range condition {
		switch command := statement.Cmd.(type) {
		case *syntax.BinaryCmd:
			if command.Op == syntax.Pipe || command.Op == syntax.PipeAll {
				command.X, command.Y = asSubshell(command.X), asSubshell(command.Y)
			}
			markTested(command.X, command.Y)
		case *syntax.Subshell:
			command.Stmts = append([]*syntax.Stmt{privateCall("tested")}, command.Stmts...)
		}
	}
}

// asSubshell makes the subshell of a pipeline's command explicit.
func asSubshell(statement *syntax.Stmt) *syntax.Stmt {
	if _, ok := statement.Cmd.(*syntax.Subshell); ok {
		return statement
	}
	return &syntax.Stmt{Cmd: &syntax.Subshell{Stmts: []*syntax.Stmt{statement}}}
}

// excuseBranches keeps `set -e` and the trap for ERR from acting after a loop or a branch that ends with
// `false && COMMAND`. Bash continues there, but the interpreter takes it for a failure of the whole.
func excuseBranches(command syntax.Command) {
	switch command := command.(type) {
	case *syntax.Block:
		if command.Lbrace.IsValid() { // the script has it, and no rewrite
			excuseLast(command.Stmts)
		}
	case *syntax.ForClause:
		excuseLast(command.Do)
	case *syntax.WhileClause:
		excuseLast(command.Do)
	case *syntax.IfClause:
		for ; command != nil; command = command.Else {
			excuseLast(command.Then)
		}
	case *syntax.CaseClause:
		for _, item := range command.Items {
			excuseLast(item.Stmts)
		}
	}
}

// excuseLast turns A && B into: if A; then B; else excuse $-; fi
func excuseLast(list []*syntax.Stmt) {
	if len(list) == 0 {
		return
	}
	last := list[len(list)-1]
	and, ok := last.Cmd.(*syntax.BinaryCmd)
	if !ok || and.Op != syntax.AndStmt {
		excuseBranches(last.Cmd)
		return
	}
	otherwise := &syntax.IfClause{Then: []*syntax.Stmt{privateCall("excuse", valueOf("-"))}}
	last.Cmd = &syntax.IfClause{Cond: []*syntax.Stmt{and.X}, Then: []*syntax.Stmt{and.Y}, Else: otherwise}
}
