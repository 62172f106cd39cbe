package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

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
	{"as-shipped", "go env CGO_ENABLED GOFLAGS | xargs | grep '^0 .*-trimpath'", `passed`},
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
		listFile: list, "go.mod": "module ashlar\n\ngo 1.27\n", "p/p_test.go": fakeTests,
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
	if want := "7 passed, 3 failed, 5 incomplete, 5 not run"; err == nil || err.Error() != want {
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
	if strings.Contains(second, ": scratch") {
		t.Errorf("a campaign that had passed ran again:\n%s", second)
	}
	seed := regexp.MustCompile(`seed \d+`)
	if seed.FindString(first) != seed.FindString(second) {
		t.Errorf("the seed has changed:\n%s\n%s", first, second)
	}

	check(options{root: o.root, logs: o.logs, full: true}, "cannot continue", "scratch")
	check(options{root: o.root, logs: o.logs, seed: 1}, "cannot continue", "scratch")
	check(o, "writes +passed", "writes", "FILE=fuzz-input")
	o.logs = t.TempDir()
	check(o, "the source changed while writes ran", "writes", "FILE=untracked.go")
	if err := os.Remove(filepath.Join(o.root, "untracked.go")); err != nil {
		t.Fatal(err)
	}
	check(o, "total +1 of 1 ", "scratch", "scratch")
	check(o, "the source changed while writes ran", "writes", "FILE=go.mod")
	check(o, "cannot continue", "scratch")
	check(options{root: o.root, logs: t.TempDir()}, "needs a Git clone without changes")
	check(options{root: o.root, logs: t.TempDir()}, "total +1 of 1 .*"+uncommitted, "scratch")
	commitAll(t, o.root)
	check(o, "cannot continue", "scratch")
}

func TestAnInterruptedCampaignCleansUpAndHasNotPassed(t *testing.T) {
	integrationtest.Needs(t, "bash")
	for name, onInterrupt := range map[string]string{
		"exits with 0": "true",
		"fails a test": `echo '{"Action": "fail", "Test": "TestA"}'; false`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			pipe := filepath.Join(dir, "started")
			if err := syscall.Mkfifo(pipe, 0o600); err != nil {
				t.Fatal(err)
			}
			// As in main. A background job inherits an ignored SIGINT, and would otherwise pass that on.
			ctx, cancel := signal.NotifyContext(t.Context(), os.Interrupt)
			defer cancel()
			ctx, interrupt := context.WithCancel(ctx)
			go func() {
				defer interrupt()
				if _, err := os.ReadFile(pipe); err != nil {
					t.Error(err)
				}
			}()
			script := "end() { rm started; " + onInterrupt + "; exit $?; }; trap end INT; : >started; while :; do sleep 0.1; done"
			got := campaign{Name: "a", Command: script}.run(ctx, options{root: dir, logs: dir}, nil)
			if got.Result != incomplete {
				t.Errorf("the outcome is %+v", got)
			}
			if _, err := os.Stat(pipe); err == nil {
				t.Error("the campaign has not cleaned up")
			}
		})
	}
}

func TestMissingProgramsAreNamedFirst(t *testing.T) {
	integrationtest.Needs(t, "bash")
	var out bytes.Buffer
	p := &progress{Commit: uncommitted, Outcomes: map[string]outcome{}}
	chosen := []campaign{{Name: "a", Command: "true"}, {Name: "b", Command: "true", Needs: []string{"bash", "no-such-program"}}}
	if err := runRemaining(t.Context(), &out, options{logs: t.TempDir()}, p, chosen, nil); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out.String(), "Cannot run b: install no-such-program\n1 of 1: a") || p.Outcomes["b"].Result != notRun {
		t.Errorf("the outcomes are %+v after\n%s", p.Outcomes, &out)
	}
}

func TestQueues(t *testing.T) {
	integrationtest.Needs(t, "bash")
	check := func(full bool, chosen ...campaign) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var out bytes.Buffer
		p := &progress{Commit: uncommitted, Full: full, Outcomes: map[string]outcome{}}
		err := runRemaining(ctx, &out, options{root: t.TempDir(), logs: t.TempDir()}, p, chosen, nil)
		if p.report(&out, chosen) != nil || err != nil {
			t.Errorf("%v after\n%s", err, &out)
		}
	}
	waitsForOthers := func(name, queue string) campaign {
		return campaign{Name: name, Queue: queue, Command: fmt.Sprintf("touch %s; until cat a b c; do sleep 0.1; done; touch %[1]s.end", name)}
	}
	check(false, campaign{Name: "last", Queue: queueAlone, Command: "cat {a,b,c}.end"},
		waitsForOthers("a", queueFirst), waitsForOthers("b", queueSecond), waitsForOthers("c", queueBackground))
	check(true, campaign{Name: "a", Queue: queueAlone, Command: "touch a"}, campaign{Name: "b", Queue: queueSecond, Command: "cat a"})
}

func TestTheTableAddsTheTimes(t *testing.T) {
	var out bytes.Buffer
	each := outcome{Result: passed, Took: time.Minute, CPU: 7 * time.Second}
	p := &progress{Outcomes: map[string]outcome{"a": each, "b": each, "not-chosen": each}}
	err := p.report(&out, []campaign{{Name: "a"}, {Name: "b"}})
	if err != nil || !regexp.MustCompile(`b +passed +1m0s +7s *\ntotal +2 of 2 +2m0s +14s`).Match(out.Bytes()) {
		t.Errorf("%v after\n%s", err, &out)
	}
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

func realList(t *testing.T) []campaign {
	text, err := os.ReadFile(filepath.Base(listFile))
	if err != nil {
		t.Fatal(err)
	}
	list, err := parseList(text)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestList(t *testing.T) {
	for _, c := range realList(t) {
		if strings.Contains(c.Command, "go test") && !goTest.MatchString(c.Command) {
			t.Errorf("%s does not begin with go test, so a skip would count as passed", c.Name)
		}
		for _, name := range c.variables() {
			if name != "MINIO" && name != "MC" {
				t.Errorf("%s needs %s, which the manual's command for the release check does not give", c.Name, name)
			}
		}
	}
	const head = "[[campaign]]\nname = 'a'\n"
	const entry = head + "command = 'c'\n"
	for _, bad := range []string{
		"", head, entry + entry, entry + "sise = '1'", entry + "queue = 'third'", entry + "size = '1'\nfull = '2'",
		head + "command = 'c $SIZE'\nsize = '1'", head + "command = 'c $SEEDS'\nsize = '1'\nfull = '1m'",
	} {
		if _, err := parseList([]byte(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
