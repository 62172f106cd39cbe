package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const fakeTests = `package p

import "testing"

func TestPasses(t *testing.T) {}
func TestFails(t *testing.T)  { t.Error("a violation") }
func TestSkips(t *testing.T)  { t.Skip("needs root") }
func TestParent(t *testing.T) { t.Run("child", TestSkips) }
`

// fakes have a name, a command, and the pattern of their result and detail.
var fakes = [][3]string{
	{"passes", "go test ./p -run 'Passes\\|Nothing'", `passed .* 1 test`},
	{"fails", "go test ./p", `FAILED .* TestFails`},
	{"skips", "go test ./p -run Skips", `not run .* TestSkips: .*needs root`},
	{"skips-some", "go test ./p -run 'Passes\\|Skips'", `incomplete .* TestSkips`},
	{"skips-subtests", "go test ./p -run Parent", `incomplete .* TestParent/child`},
	{"renamed", "go test ./p -run Nothing", `not run .* no test ran in ashlar/p`},
	{"half", "go test ./{p,untested} -run Passes", `incomplete .* no test ran in ashlar/untested`},
	{"tree", "go test ./{p,untested}/... -run Passes", `passed .* 1 test`},
	// The flag is false, because the detector needs cgo and another build.
	{"detector", "A=1 go test -race=false ./tools/... -run 'Passes\\|Skips'", `passed .* 1 test; the simulation skipped 1`},
	{"detector-skips", "A=1 go test -race=false ./p -run 'Passes\\|Skips'", `incomplete .* TestSkips`},
	{"no-detector", "go test ./tools/... -run 'Passes\\|Skips'", `incomplete .* TestSkips`},
	{"broken", "go test ./broken", `FAILED .* does not compile`},
	{"program", `test "$GIVEN" = "a b"`, `passed`},
	{"scratch", `mkdir "$SCRATCH/once"`, `passed`},
	{"program-fails", "exit 3", `FAILED .* exit code 3`},
	{"missing", "./no-such-program", `not run .* a program is missing`},
	{"unset", "test $HOME", `not run .* give HOME=VALUE`},
}

func fakeTree(t *testing.T) string {
	page := "# Testing\n\n" + tableHead
	for _, f := range fakes {
		page += fmt.Sprintf("| `%s` | with `a flag` | `%s` |\n", f[0], f[1])
	}
	root := t.TempDir()
	for name, text := range map[string]string{
		listFile: page + "\nMore text.\n", "go.mod": "module ashlar\n\ngo 1.26\n", "p/p_test.go": fakeTests,
		"untested/u.go": "package untested\n", "broken/b_test.go": "package broken\n\nvar _ = undefined\n",
		"tools/internal/rigs/simulation/p_test.go": fakeTests,
	} {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestOnlyWhatRanHasPassed(t *testing.T) {
	if testing.Short() {
		t.Skip("runs go test")
	}
	var out bytes.Buffer
	logs := t.TempDir()
	err := run(t.Context(), &out, fakeTree(t), logs, []string{"GIVEN=a b"})
	if want := "5 passed, 3 failed, 5 incomplete, 4 not run"; err == nil || err.Error() != want {
		t.Errorf("the error is %v, want %s", err, want)
	}
	for _, f := range fakes {
		if !regexp.MustCompile("\n" + f[0] + " +" + f[2]).Match(out.Bytes()) {
			t.Errorf("%s is not %q in\n%s", f[0], f[2], &out)
		}
	}
	if log, err := os.ReadFile(filepath.Join(logs, "fails.log")); !bytes.Contains(log, []byte("a violation\n--- FAIL: TestFails")) {
		t.Errorf("the log has %q: %v", log, err)
	}
}

func TestArguments(t *testing.T) {
	root := fakeTree(t)
	for args, want := range map[string]string{
		"program GIVEN=a b":         "<nil>",
		"program":                   "0 passed, 0 failed, 0 incomplete, 1 not run",
		"missing program GIVEN=a b": "1 passed, 0 failed, 0 incomplete, 1 not run",
		"scratch scratch":           "<nil>",
		"programme":                 `no campaign is called "programme"`,
		"program GIVN=a":            "no campaign has the variable GIVN",
	} {
		fields := regexp.MustCompile(`\w+=.*|\S+`).FindAllString(args, -1)
		if err := run(t.Context(), new(bytes.Buffer), root, t.TempDir(), fields); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", args, err, want)
		}
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := run(interrupted, new(bytes.Buffer), root, t.TempDir(), nil); !strings.HasSuffix(fmt.Sprint(err), fmt.Sprint(len(fakes), " not run")) {
		t.Errorf("after an interrupt: %v", err)
	}
}

func TestListOfTheManual(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("../../../..", listFile))
	if err != nil {
		t.Fatal(err)
	}
	list, err := parseList(string(page))
	if err != nil {
		t.Error(err)
	}
	for _, c := range list {
		for _, name := range c.variables() {
			if !bytes.Contains(page, []byte(" "+name+"=/path/to/")) {
				t.Errorf("%s needs %s, which the command for all campaigns does not give", c.name, name)
			}
		}
	}
	const row = "| `a` | b | `c` |\n"
	for _, bad := range []string{"", tableHead + row + row, tableHead + row + "| no name | `c` |\n"} {
		if _, err := parseList(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
