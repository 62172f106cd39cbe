package minioshell

// Corrections of break, continue and the loops that they leave.

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"mvdan.cc/sh/v3/syntax"
)

// loopsAround is the variable with a letter for each loop around a command, the innermost last.
const (
	loopsAround           = private + "loops"
	scriptLoop, addedLoop = "s", "a"
)

// addedCounter is the variable of an added loop.
const addedCounter = private + "once"

// leavable lets break and continue skip the rest of a branch. The interpreter does that only in a
// loop's own list, so the branch becomes a loop of one round, and they leave one more loop.
func leavable(list []*syntax.Stmt) []*syntax.Stmt {
	if len(list) == 0 || !mayJump(list[:len(list)-1], 0) {
		return list
	}
	return []*syntax.Stmt{oneRound(list...)}
}

// skipAfterJump keeps B of `A || continue && B` from running after the jump. B becomes the second
// command in a loop of one round, which a pending jump leaves after the first.
func skipAfterJump(and *syntax.BinaryCmd) {
	if and.Op == syntax.AndStmt && mayJump([]*syntax.Stmt{and.X}, 0) {
		and.Y = oneRound(nothing(), and.Y)
	}
}

func nothing() *syntax.Stmt {
	return &syntax.Stmt{Cmd: &syntax.CallExpr{Args: []*syntax.Word{word(":")}}}
}

func oneRound(list ...*syntax.Stmt) *syntax.Stmt {
	once := &syntax.WordIter{Name: &syntax.Lit{Value: addedCounter}, InPos: syntax.NewPos(0, 1, 1), Items: []*syntax.Word{word("1")}}
	return &syntax.Stmt{Cmd: &syntax.ForClause{Loop: once, Do: list}}
}

// loopOf returns the letter and the body of a loop, and "" for another node.
func loopOf(node syntax.Node) (letter string, body []*syntax.Stmt) {
	switch node := node.(type) {
	case *syntax.WhileClause:
		return scriptLoop, node.Do
	case *syntax.ForClause:
		if words, ok := node.Loop.(*syntax.WordIter); ok && words.Name.Value == addedCounter {
			return addedLoop, node.Do
		}
		return scriptLoop, node.Do
	}
	return "", nil
}

// levelsOf returns how many of the script's loops a command may leave.
func levelsOf(args []*syntax.Word) int {
	if len(args) == 0 {
		return 0
	}
	switch args[0].Lit() {
	case "builtin", "command":
		return levelsOf(args[1:])
	case "eval", "source", ".":
		return math.MaxInt
	case "break", "continue":
		if len(args) == 1 {
			return 1
		}
		return math.MaxInt
	}
	return 0
}

// mayJump reports whether a command may leave a list, and that many loops around it.
func mayJump(list []*syntax.Stmt, loops int) (found bool) {
	syntax.Walk(&syntax.Block{Stmts: list}, func(node syntax.Node) bool {
		if letter, body := loopOf(node); letter == scriptLoop {
			found = found || mayJump(body, loops+1)
			return false
		}
		switch node := node.(type) {
		case *syntax.CallExpr:
			found = found || levelsOf(node.Args) > loops
		case *syntax.Subshell, *syntax.FuncDecl:
		default:
			return true
		}
		return false
	})
	return found
}

// noteLoops sets loopsAround for each command that may jump. It appends to the variable, so that
// the text of eval or source also knows the loops around that command.
func noteLoops(top syntax.Node, around string) {
	syntax.Walk(top, func(node syntax.Node) bool {
		if letter, _ := loopOf(node); letter != "" && node != top {
			noteLoops(node, around+letter)
			return false
		}
		switch node := node.(type) {
		case *syntax.BinaryCmd:
			if letter, _ := loopOf(node.Y.Cmd); letter == addedLoop { // see skipAfterJump
				noteLoops(node.X, around+addedLoop)
				noteLoops(node.Y, around)
				return false
			}
		case *syntax.CallExpr:
			if around != "" && levelsOf(node.Args) > 0 {
				outer := &syntax.ParamExp{Param: &syntax.Lit{Value: loopsAround}, Exp: &syntax.Expansion{Op: syntax.DefaultUnset}}
				value := &syntax.Word{Parts: []syntax.WordPart{outer, &syntax.Lit{Value: around}}}
				node.Assigns = append(node.Assigns, &syntax.Assign{Name: &syntax.Lit{ValuePos: node.Pos(), Value: loopsAround}, Value: value})
			}
		}
		return true
	})
}

// withAddedLoops returns a call of break or continue that also leaves the added loops on its way.
func withAddedLoops(args []string, around string) []string {
	wanted := 1
	if len(args) > 1 {
		wanted, _ = strconv.Atoi(args[1]) // the interpreter reports a bad number
	}
	if around == "" || wanted < 1 {
		return args
	}
	levels := 0
	for i, letter := range slices.Backward([]byte(around)) {
		if string(letter) == scriptLoop && wanted > 0 {
			levels, wanted = len(around)-i, wanted-1
		}
	}
	return []string{args[0], strconv.Itoa(levels)}
}

// rewriteCountingLoop replaces `for ((INIT; TEST; STEP))`, which the interpreter ends after a round
// whose last command fails, and does not end at `exit 0`. The variable code is -1 before the first round:
//
//	{ ((INIT)) || :; code=-1; while ((code < 0)) || ((STEP)); ((TEST)); do code=0; BODY; code=$?; done; status $code && :; }
func rewriteCountingLoop(statement *syntax.Stmt) {
	loop, ok := statement.Cmd.(*syntax.ForClause)
	if !ok {
		return
	}
	header, ok := loop.Loop.(*syntax.CStyleLoop)
	if !ok {
		return
	}
	code := fmt.Sprintf("%scode%d", private, loop.Pos().Offset())
	setCode := func(value *syntax.Word) *syntax.Stmt {
		return &syntax.Stmt{Cmd: &syntax.CallExpr{Assigns: []*syntax.Assign{{Name: &syntax.Lit{Value: code}, Value: value}}}}
	}
	isFirst := arithmetic(&syntax.BinaryArithm{Op: syntax.Lss, X: bare(code), Y: bare("0")})
	while := &syntax.WhileClause{
		Cond: []*syntax.Stmt{joined(isFirst, syntax.OrStmt, arithmetic(header.Post)), arithmetic(header.Cond)},
		Do:   slices.Concat([]*syntax.Stmt{setCode(bare("0"))}, loop.Do, []*syntax.Stmt{setCode(valueOf("?"))}),
	}
	statement.Cmd = &syntax.Block{Lbrace: loop.Pos(), Stmts: []*syntax.Stmt{
		joined(arithmetic(header.Init), syntax.OrStmt, nothing()), setCode(bare("-1")), {Cmd: while},
		joined(privateCall("status", valueOf(code)), syntax.AndStmt, nothing()),
	}}
}

// rewriteLoopVariable lets the body assign the variable of `for NAME`. The interpreter assigns all
// remaining items after return or exit:
//
//	for item in ITEMS; do before=$? NAME=$item; status $before && :; BODY; done
func rewriteLoopVariable(statement *syntax.Stmt) {
	loop, ok := statement.Cmd.(*syntax.ForClause)
	if !ok || loop.Select {
		return
	}
	words, ok := loop.Loop.(*syntax.WordIter)
	if !ok {
		return
	}
	const item, before = private + "item", private + "before"
	assign := &syntax.CallExpr{Assigns: []*syntax.Assign{
		{Name: &syntax.Lit{Value: before}, Value: valueOf("?")},
		{Name: &syntax.Lit{Value: words.Name.Value}, Value: valueOf(item)},
	}}
	words.Name.Value = item
	loop.Do = append([]*syntax.Stmt{{Cmd: assign}, joined(privateCall("status", valueOf(before)), syntax.AndStmt, nothing())}, loop.Do...)
}

// arithmetic returns ((x)), or a command that succeeds if x is nil.
func arithmetic(x syntax.ArithmExpr) *syntax.Stmt {
	if x == nil {
		return nothing()
	}
	return &syntax.Stmt{Cmd: &syntax.ArithmCmd{X: x}}
}

func joined(x *syntax.Stmt, op syntax.BinCmdOperator, y *syntax.Stmt) *syntax.Stmt {
	return &syntax.Stmt{Cmd: &syntax.BinaryCmd{Op: op, X: x, Y: y}}
}

func valueOf(name string) *syntax.Word {
	return wordOf(&syntax.ParamExp{Short: true, Param: &syntax.Lit{Value: name}})
}
