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

// markTested turns `set -e` off in the subshells and command substitutions of a condition.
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
		default:
			syntax.Walk(statement, markSubstitution)
		}
	}
}

func markSubstitution(node syntax.Node) (descend bool) {
	substitution, ok := node.(*syntax.CmdSubst)
	if ok && len(substitution.Stmts) > 0 && substitution.Stmts[0].Cmd != nil { // $(<FILE) must stay alone
		substitution.Stmts = append([]*syntax.Stmt{privateCall("tested")}, substitution.Stmts...)
	}
	return !ok
}

// asSubshell makes the subshell of a pipeline's command explicit.
func asSubshell(statement *syntax.Stmt) *syntax.Stmt {
	if _, ok := statement.Cmd.(*syntax.Subshell); ok {
		return statement
	}
	return &syntax.Stmt{Cmd: &syntax.Subshell{Stmts: []*syntax.Stmt{statement}}}
}

// excusedCode is the variable with the exit code that the command excuse has hidden, until recall returns it.
const excusedCode = private + "excused"

// excuseAll keeps `set -e` and the trap for ERR from acting after a loop or a branch that ends with
// `false && COMMAND`. Bash continues there, but the interpreter takes it for a failure of the whole.
// So the code is hidden until the outermost command that ends there is over.
func excuseAll(top syntax.Node) {
	syntax.Walk(top, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.File:
			node.Stmts = excused(node.Stmts)
		case *syntax.Block:
			node.Stmts = excused(node.Stmts)
		case *syntax.CaseItem:
			node.Stmts = excused(node.Stmts)
		case *syntax.CmdSubst:
			node.Stmts = excused(node.Stmts)
		case *syntax.ProcSubst:
			node.Stmts = excused(node.Stmts)
		case *syntax.Subshell:
			node.Stmts = excused(node.Stmts)
		case *syntax.IfClause:
			node.Then = excused(node.Then)
		case *syntax.ForClause:
			node.Do = excused(node.Do)
		case *syntax.WhileClause:
			node.Do = excused(node.Do)
		case *syntax.FuncDecl:
			if _, isList := node.Body.Cmd.(*syntax.Block); !isList {
				excuseAlone(node.Body)
			}
		case *syntax.BinaryCmd:
			if node.Op == syntax.Pipe || node.Op == syntax.PipeAll {
				excuseAlone(node.X)
				excuseAlone(node.Y)
			}
		}
		return true
	})
}

func excused(list []*syntax.Stmt) (result []*syntax.Stmt) {
	for _, statement := range list {
		result = append(result, statement)
		if excuseBranches(statement.Cmd) {
			result = append(result, recall())
		}
	}
	return result
}

// excuseAlone is for a statement that is in no list.
func excuseAlone(statement *syntax.Stmt) {
	if excuseBranches(statement.Cmd) {
		statement.Cmd = block(&syntax.Stmt{Cmd: statement.Cmd}, recall()).Cmd
	}
}

func recall() *syntax.Stmt { return joined(privateCall("recall"), syntax.AndStmt, nothing()) }

// excuseBranches reports whether the command now may hide a code. A while loop never passes one on.
func excuseBranches(command syntax.Command) (hides bool) {
	switch command := command.(type) {
	case *syntax.Block:
		hides = command.Lbrace.IsValid() && excuseLast(command.Stmts) // the script has it, and no rewrite
	case *syntax.BinaryCmd:
		hides = (command.Op == syntax.AndStmt || command.Op == syntax.OrStmt) && excuseBranches(command.Y.Cmd)
	case *syntax.ForClause:
		hides = excuseLast(command.Do)
		if hides { // only the last round's code may remain
			command.Do = append([]*syntax.Stmt{recall()}, command.Do...)
		}
	case *syntax.IfClause:
		for ; command != nil; command = command.Else {
			hides = excuseLast(command.Then) || hides
		}
	case *syntax.CaseClause:
		mayFollow := false // after ;& or ;;&
		for _, item := range command.Items {
			hides = excuseLast(item.Stmts) || hides
			if mayFollow && len(item.Stmts) > 0 {
				item.Stmts = append([]*syntax.Stmt{recall()}, item.Stmts...)
			}
			mayFollow = mayFollow || item.Op != syntax.Break
		}
	}
	return hides
}

// excuseLast turns A && B into: if A; then B; else excuse $-; fi
func excuseLast(list []*syntax.Stmt) (hides bool) {
	if len(list) == 0 {
		return false
	}
	last := list[len(list)-1]
	and, ok := last.Cmd.(*syntax.BinaryCmd)
	if !ok || and.Op != syntax.AndStmt {
		return excuseBranches(last.Cmd)
	}
	then := []*syntax.Stmt{and.Y}
	excuseLast(then) // B may be a list too, as after the rewrite of a negation
	otherwise := &syntax.IfClause{Then: []*syntax.Stmt{privateCall("excuse", valueOf("-"))}}
	last.Cmd = &syntax.IfClause{Cond: []*syntax.Stmt{and.X}, Then: then, Else: otherwise}
	return true
}
