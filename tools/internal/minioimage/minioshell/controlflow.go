package minioshell

// Corrections of the places where the interpreter's control flow differs from Bash's.

import (
	"slices"
	"strconv"

	"mvdan.cc/sh/v3/syntax"
)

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
		} else if !isSimple(command.Y) { // the end of a pipeline is a subshell too
			command.Y = &syntax.Stmt{Cmd: &syntax.Subshell{Stmts: []*syntax.Stmt{command.Y}}}
		}
	}
}

func isSimple(statement *syntax.Stmt) bool {
	_, ok := statement.Cmd.(*syntax.CallExpr)
	return ok
}

// markTested turns `set -e` off in the subshells of a condition.
func markTested(condition ...*syntax.Stmt) {
	for _, statement := range condition {
		switch command := statement.Cmd.(type) {
		case *syntax.BinaryCmd:
			markTested(command.X, command.Y)
		case *syntax.Subshell:
			if len(command.Stmts) != 1 || !isSimple(command.Stmts[0]) {
				off := &syntax.Stmt{Cmd: &syntax.CallExpr{Args: []*syntax.Word{word("set"), word("+e")}}}
				command.Stmts = append([]*syntax.Stmt{off}, command.Stmts...)
			}
		}
	}
}

// leavable lets break and continue skip the rest of a branch. The interpreter does that only in a
// loop's own list, so the branch becomes a loop of one round, and they leave one more loop.
func leavable(list []*syntax.Stmt) []*syntax.Stmt {
	if len(list) == 0 || len(jumps(list[:len(list)-1])) == 0 {
		return list
	}
	addLevel(jumps(list))
	return []*syntax.Stmt{oneRound(list...)}
}

// skipAfterJumps keeps B of `A || continue && B` from running after the jump. B becomes the second
// command in a loop of one round, which a pending jump leaves after the first.
// It follows correctFlow, because jumps miscounts the levels afterwards.
func skipAfterJumps(statements []*syntax.Stmt) {
	leaving := map[*syntax.BinaryCmd][]*syntax.CallExpr{}
	for _, statement := range statements {
		if and, ok := statement.Cmd.(*syntax.BinaryCmd); ok && and.Op == syntax.AndStmt && len(jumps([]*syntax.Stmt{and.X})) > 0 {
			leaving[and] = jumps([]*syntax.Stmt{statement})
		}
	}
	for and, calls := range leaving {
		addLevel(calls)
		nothing := &syntax.Stmt{Cmd: &syntax.CallExpr{Args: []*syntax.Word{word(":")}}}
		and.Y = oneRound(nothing, and.Y)
	}
}

// addLevel makes each break or continue leave one more loop.
func addLevel(calls []*syntax.CallExpr) {
	for _, jump := range calls {
		levels := &syntax.Lit{Value: strconv.Itoa(levelsOf(jump) + 1)}
		jump.Args = append(jump.Args[:1:1], &syntax.Word{Parts: []syntax.WordPart{levels}})
	}
}

func oneRound(list ...*syntax.Stmt) *syntax.Stmt {
	once := &syntax.WordIter{Name: &syntax.Lit{Value: private + "once"}, InPos: syntax.NewPos(0, 1, 1), Items: []*syntax.Word{word("1")}}
	return &syntax.Stmt{Cmd: &syntax.ForClause{Loop: once, Do: list}}
}

// levelsOf returns how many loops a break or continue leaves, and 0 for another command.
func levelsOf(call *syntax.CallExpr) int {
	switch {
	case len(call.Args) == 0 || !slices.Contains([]string{"break", "continue"}, call.Args[0].Lit()):
		return 0
	case len(call.Args) == 1:
		return 1
	}
	levels, _ := strconv.Atoi(call.Args[1].Lit()) // unknown for a variable
	return levels
}

// jumps returns the calls of break and continue that leave a list.
func jumps(list []*syntax.Stmt) (found []*syntax.CallExpr) {
	var search func(list []*syntax.Stmt, loops int)
	search = func(list []*syntax.Stmt, loops int) {
		syntax.Walk(&syntax.Block{Stmts: list}, func(node syntax.Node) bool {
			switch node := node.(type) {
			case *syntax.ForClause:
				search(node.Do, loops+1)
			case *syntax.WhileClause:
				search(node.Do, loops+1)
			case *syntax.CallExpr:
				if levelsOf(node) > loops {
					found = append(found, node)
				}
			case *syntax.Subshell, *syntax.FuncDecl:
			default:
				return true
			}
			return false
		})
	}
	search(list, 0)
	return found
}

// excuseBranches keeps `set -e` from ending the script after a loop or a branch that ends with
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
	options := &syntax.Word{Parts: []syntax.WordPart{&syntax.ParamExp{Short: true, Param: &syntax.Lit{Value: "-"}}}}
	otherwise := &syntax.IfClause{Then: []*syntax.Stmt{privateCall("excuse", options)}}
	last.Cmd = &syntax.IfClause{Cond: []*syntax.Stmt{and.X}, Then: []*syntax.Stmt{and.Y}, Else: otherwise}
}
