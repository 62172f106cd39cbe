package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

const fakeTests = `package p

import (
	"testing"
)

func TestPasses(t *testing.T) {}
func TestFails(t *testing.T)  { t.Error("a violation") }
func TestSkips(t *testing.T)  { t.Skip("needs root") }
func TestParent(t *testing.T) { t.Run("child", TestSkips) }
`

// fakes have a name, a command, and the pattern of their result and detail.
var fakes = [][3]string{
	{"passes", "go test ./p -run 'Passes|Nothing'", `passed .* 1 test`},
	{"fails", "go test ./p", `FAILED .* TestFails`},
	{"skips", "go test ./p -run Skips", `not run .* TestSkips: .*needs root`},
	{"skips-some", "go test ./p -run 'Passes|Skips'", `incomplete .* TestSkips`},
	{"skips-subtests", "go test ./p -run Parent", `incomplete .* TestParent/child`},
	{"renamed", "go test ./p -run Nothing", `not run .* no test ran in ashlar/p`},
	{"half", "go test ./{p,untested} -run Passes", `incomplete .* no test ran in ashlar/untested`},
	{"tree", "go test ./{p,untested}/... -run Passes", `passed .* 1 test`},
	// The flag is false, because the detector needs cgo and another build.
	{"detector", "A=1 go test -race=false ./tools/... -run 'Passes|Skips'", `passed .* 1 test; -short skipped 1`},
	{"detector-skips", "A=1 go test -race=false ./p -run 'Passes|Skips'", `incomplete .* TestSkips`},
	{"no-detector", "go test ./tools/... -run 'Passes|Skips'", `incomplete .* TestSkips`},
	{"short", "go test -short ./p -run 'Passes|Skips'", `passed .* 1 test; -short skipped 1`},
	{"broken", "go test ./broken", `FAILED .* does not compile`},
	{"program", `test "$GIVEN" = "a b"`, `passed`},
	{"scratch", `mkdir "$SCRATCH/once"`, `passed`},
	{"program-fails", "exit 3", `FAILED .* exit code 3`},
	{"missing", "./no-such-program", `not run .* a program is missing`},
	{"writes", "echo >>$FILE", `not run .* give FILE=VALUE`},
	{"unset", "test $HOME", `not run .* give HOME=VALUE`},
}

func fakeTree(t *testing.T) string {
	integrationtest.Needs(t, "bash and git")
	list := ""
	for _, f := range fakes {
		list += fmt.Sprintf("[[campaign]]\nname = %q\ncommand = %q\n", f[0], f[1])
	}
	root := t.TempDir()
	for name, text := range map[string]string{
		listFile: list, "go.mod": "module ashlar\n\ngo 1.26\n", "p/p_test.go": fakeTests,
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
	commitAll(t, root)
	return root
}

func commitAll(t *testing.T, root string) {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	commit := exec.Command("sh", "-c", "git init -q && git add . && git -c user.name=test -c user.email= commit -qm test")
	commit.Dir = root
	if out, err := commit.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestOnlyWhatRanHasPassed(t *testing.T) {
	integrationtest.Slow(t, "runs go test")
	var out bytes.Buffer
	logs := t.TempDir()
	err := run(t.Context(), &out, options{root: fakeTree(t), logs: logs}, []string{"GIVEN=a b"})
	if want := "6 passed, 3 failed, 5 incomplete, 5 not run"; err == nil || err.Error() != want {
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
		if err := run(t.Context(), new(bytes.Buffer), options{root: root, logs: t.TempDir()}, fields); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", args, err, want)
		}
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := run(interrupted, new(bytes.Buffer), options{root: root, logs: t.TempDir()}, nil); !strings.HasSuffix(fmt.Sprint(err), fmt.Sprint(len(fakes), " not run")) {
		t.Errorf("after an interrupt: %v", err)
	}
}

func TestACheckContinuesOnItsCommit(t *testing.T) {
	o := options{root: fakeTree(t), logs: t.TempDir()}
	check := func(o options, want string, args ...string) string {
		t.Helper()
		var out bytes.Buffer
		err := run(t.Context(), &out, o, args)
		fmt.Fprint(&out, err)
		if !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Fatalf("%v does not print %q:\n%s", args, want, &out)
		}
		return out.String()
	}
	first := check(o, "1 passed, 1 failed", "scratch", "program", "GIVEN=wrong")
	second := check(o, `scratch +passed.*\nprogram +passed .*after 1 failure.*\ntotal +2 of 2 .*\n<nil>`, "scratch", "program", "GIVEN=a b")
	if strings.Contains(second, "1 of 2: scratch") {
		t.Errorf("a campaign that had passed ran again:\n%s", second)
	}
	seed := regexp.MustCompile(`seed \d+`)
	if seed.FindString(first) != seed.FindString(second) {
		t.Errorf("the seed has changed:\n%s\n%s", first, second)
	}

	check(options{root: o.root, logs: o.logs, full: true}, "cannot continue", "scratch")
	check(options{root: o.root, logs: o.logs, seed: 1}, "cannot continue", "scratch")
	check(o, "the source changed while writes ran", "writes", "FILE=go.mod")
	check(o, "cannot continue", "scratch")
	check(options{root: o.root, logs: t.TempDir()}, "needs a Git clone without changes")
	check(options{root: o.root, logs: t.TempDir()}, "total +1 of 1 .*"+uncommitted, "scratch")
	commitAll(t, o.root)
	check(o, "cannot continue", "scratch")
}

func TestSizesSeedsAndTags(t *testing.T) {
	for _, c := range []struct {
		command string
		full    bool
		want    string
	}{
		{"go test ./p -seeds $SEEDS", false, "RAPID_SEED=7 go test -tags integration ./p -seeds 7-9"},
		{"A=1 go test -tags minio ./p -seeds $SEEDS", true, "RAPID_SEED=7 A=1 go test -tags integration,minio ./p -seeds 7-36"},
		{"go run ./p -n $SIZE -seed $SEED $SCRATCH", true, "go run ./p -n 30 -seed 7 $SCRATCH"},
	} {
		got := campaign{Command: c.command, Size: "3", Full: "30"}.resolved(c.full, 7)
		if got.Command != c.want {
			t.Errorf("%s becomes %s, want %s", c.command, got.Command, c.want)
		}
	}
}

func TestList(t *testing.T) {
	text, err := os.ReadFile(filepath.Base(listFile))
	if err != nil {
		t.Fatal(err)
	}
	list, err := parseList(text)
	if err != nil {
		t.Error(err)
	}
	for _, c := range list {
		for _, name := range c.variables() {
			if name != "MINIO" && name != "MC" {
				t.Errorf("%s needs %s, which the manual's command for the release check does not give", c.Name, name)
			}
		}
	}
	const head = "[[campaign]]\nname = 'a'\n"
	const entry = head + "command = 'c'\n"
	for _, bad := range []string{
		"", head, entry + entry, entry + "sise = '1'", entry + "size = '1'\nfull = '2'",
		head + "command = 'c $SIZE'\nsize = '1'", head + "command = 'c $SEEDS'\nsize = '1'\nfull = '1m'",
	} {
		if _, err := parseList([]byte(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
