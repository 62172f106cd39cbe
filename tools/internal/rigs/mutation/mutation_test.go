package main

import (
	"bytes"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
)

const example = `package p

func (s *store) free(n int) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.check()
	if err != nil {
		s.log.Warn("no")
		return false, err
	}
	switch {
	case n < s.used:
		s.used -= n
	}
	return s.used == 0 && s.lastErr == nil, nil
}
`

func mutate(t *testing.T, source string) (keys, changes []string) {
	t.Helper()
	all, err := mutationsOf("p.go", []byte(source))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := parser.ParseFile(token.NewFileSet(), "p.go", withSwitches(all), 0); err != nil {
		t.Errorf("%v in\n%s", err, withSwitches(all))
	}
	for _, m := range all {
		keys, changes = append(keys, m.key), append(changes, m.String())
	}
	return keys, changes
}

func TestKindsOfMutations(t *testing.T) {
	want := []string{
		"p.go:7: err != nil -> (false && err != nil)",
		"p.go:12: n < s.used -> !(n < s.used)",
		"p.go:13: s.used -= n -> if false { s.used -= n }",
		"p.go:12: n < s.used -> n <= s.used",
		"p.go:15: s.used == 0 && s.lastErr == nil -> !(s.used == 0 && s.lastErr == nil)",
		"p.go:15: s.lastErr == nil -> (true || s.lastErr == nil)",
	}
	if _, got := mutate(t, example); !slices.Equal(got, want) {
		t.Errorf("the mutations are\n%s", strings.Join(got, "\n"))
	}
}

func TestKeysFollowTheFunction(t *testing.T) {
	keys, _ := mutate(t, example)
	moved := strings.NewReplacer("package p\n", "package p\n\nvar a int\n", "\tswitch", "\n\t// A comment.\n\tswitch").Replace(example)
	if got, _ := mutate(t, moved); !slices.Equal(got, keys) {
		t.Errorf("lines have moved, and the keys %v became %v", keys, got)
	}
	changed, _ := mutate(t, strings.Replace(example, "s.check()", "s.verify()", 1))
	if slices.ContainsFunc(changed, func(key string) bool { return slices.Contains(keys, key) }) {
		t.Errorf("the function has changed, and has the keys %v after %v", changed, keys)
	}
}

func TestListsAndSeeds(t *testing.T) {
	integrationtest.Slow(t, "parses the entire program")
	if _, err := readEquivalent(equivalent); err != nil {
		t.Error(err)
	}
	if _, err := readEquivalent("p.go:f:00:drop:1\n"); err == nil {
		t.Error("a mutation is equivalent without a reason")
	}
	const root = "../../../.."
	for _, line := range []string{"exclude no-such-file it is gone", "exclude segment", "tests segment ./no-such-package", "segment *"} {
		if _, err := parseTargets(root, line); err == nil {
			t.Errorf("%q is accepted", line)
		}
	}
	all, err := readTargets(t.Context(), root, targets)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"errors.go": true, "s3gw/internal/standby/sitesync": true, "tools/internal/importer": true,
		"bench": false, "tools/internal/rigs": false, "placement/wire/placement.pb.go": false,
	} {
		if got := slices.ContainsFunc(all, func(m mutation) bool { return within(m.file, name) }); got != want {
			t.Errorf("%s has mutations: %v", name, got)
		}
	}
	keys := map[string]bool{}
	for _, m := range all {
		if keys[m.key] {
			t.Errorf("two mutations have the key %s", m.key)
		}
		keys[m.key] = true
	}
	first := func(seed uint64, from []mutation) (keys []string) {
		drawn, err := (&sample{seed: seed}).draw(from)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range drawn[:10] {
			keys = append(keys, m.key)
		}
		return keys
	}
	all = all[:1000]
	one := first(1, all)
	slices.Reverse(all)
	if !slices.Equal(first(1, all), one) || slices.Equal(first(2, all), one) {
		t.Error("the sample does not depend on the seed alone")
	}
}

// Each function of the module but the last has one mutation.
var module = map[string]string{
	"go.mod": "module m\n\ngo 1.27\n",
	"p/p.go": `package p

var Tested, Simulated, Untested, unread int

func SetTested()    { Tested++ }
func SetSimulated() { Simulated++ }
func SetUntested()  { Untested++ }
func SetUnread()    { unread++ }
func Fail() int     { panic("without this, a return is missing") }
`,
	"p/p_test.go":     testOf("p", "", "SetTested(); Tested != 1"),
	"sim/sim_test.go": testOf("sim", `import "m/p"`, "p.SetSimulated(); p.Simulated != 1"),
}

func testOf(pkg, imports, fails string) string {
	return "package " + pkg + "\nimport \"testing\"\n" + imports + "\nfunc TestIt(t *testing.T) { if " + fails + " { t.Fail() } }\n"
}

func write(t *testing.T, root, name, text string) {
	t.Helper()
	file := filepath.Join(root, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func newSample(t *testing.T) *sample {
	integrationtest.Slow(t, "runs go test")
	t.Parallel()
	s := &sample{targets: "program ./p", size: 10, results: filepath.Join(t.TempDir(), "results")}
	s.tester = tester{root: t.TempDir(), simulation: [][]string{{"./sim"}}, timeout: time.Hour, grace: time.Hour}
	for name, text := range module {
		write(t, s.root, name, text)
	}
	return s
}

func (s *sample) expect(t *testing.T, want ...string) {
	t.Helper()
	var out bytes.Buffer
	s.out = &out
	if err := s.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, text := range want {
		if !strings.Contains(out.String(), text) {
			t.Fatalf("%q is missing in\n%s", text, &out)
		}
	}
}

func TestSampleIsRunAndContinued(t *testing.T) {
	s := newSample(t)
	keys, _ := mutate(t, module["p/p.go"])
	s.equivalent = "p/" + keys[3] + " nothing reads it\np/p.go:Gone:00:drop:1 it was equivalent\n"
	summary := []string{"1 found by package tests", "1 found by the simulation", "1 survived", "1 equivalent", "Found 2 of 3 that are not equivalent: 66 %",
		"Survivor p/" + keys[2], "p/p.go:Gone:00:drop:1 has changed"}
	s.expect(t, summary...)
	if source, err := os.ReadFile(filepath.Join(s.root, "p/p.go")); err != nil || string(source) != module["p/p.go"] {
		t.Errorf("the work tree has changed: %v\n%s", err, source)
	}

	write(t, s.root, "p/p_test.go", testOf("p", "", "SetUntested(); Untested != 1"))
	s.percentMin = 66
	s.expect(t, summary...) // nothing runs again
	s.percentMin = 67
	if err := s.run(t.Context()); err == nil || !strings.Contains(err.Error(), "66 %, which is below 67 %") {
		t.Errorf("with too small a share, the error is %v", err)
	}
	s.retry = true
	s.expect(t, "2 found by package tests", "1 found by the simulation", "100 %")
	s.size, s.equivalent = 2, ""
	s.only = "Fail|SetTested|SetSimulated|SetUntested"
	s.expect(t, "Found 2 of 2")
}

// Tests that fail, do not compile or exceed the timeout in any case must give no result.
func TestBrokenTestsFindNothing(t *testing.T) {
	for _, test := range []struct {
		fails   string
		timeout time.Duration
		want    string
	}{
		{"true", time.Hour, "fails also without a mutation"},
		{"undefined", time.Hour, "do not compile"},
		{"time.Sleep(time.Hour); false", time.Second, "raise -timeout"},
	} {
		t.Run(test.fails, func(t *testing.T) {
			s := newSample(t)
			s.only, s.timeout, s.out = "SetTested", test.timeout, new(bytes.Buffer)
			write(t, s.root, "p/p_test.go", testOf("p", "import \"time\"\nvar _ time.Time", test.fails))
			if err := s.run(t.Context()); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("the error is %v, want %q", err, test.want)
			}
			if results, err := readResults(s.results); err != nil || len(results) > 0 {
				t.Errorf("the results are %v: %v", results, err)
			}
		})
	}
}

func TestEndlessTestIsATimeout(t *testing.T) {
	s := newSample(t)
	write(t, s.root, "p/p_test.go", testOf("p", `import "time"`, "SetTested(); func() bool { time.Sleep(time.Duration(1-Tested) * time.Hour); return false }()"))
	s.only, s.grace = "SetTested", 0
	s.expect(t, "1 found by a timeout", "100 %")
}

func TestProgramThatATestBuildsHasTheMutation(t *testing.T) {
	s := newSample(t)
	write(t, s.root, "cmd/main.go", "package main\nimport \"m/p\"\nfunc main() { p.SetTested(); _ = 1 / p.Tested }\n")
	write(t, s.root, "p/p_test.go", testOf("p", `import "os/exec"`, `exec.Command("go", "run", "m/cmd").Run() != nil`))
	s.only, s.packagesOnly = "SetTested", true
	s.expect(t, "1 found by package tests")
}

func TestSurvivorOfLimitedTestsSaysSo(t *testing.T) {
	s := newSample(t)
	write(t, s.root, "p/p_test.go", testOf("p", "func TestOther(*testing.T) { SetTested() }", "SetTested(); false"))
	s.only, s.packagesOnly, s.cpuMax = "SetTested", true, time.Nanosecond
	s.expect(t, "ran 1 of 2 tests that reach it")
	s.retry, s.cpuMax = true, 0
	s.expect(t, "ran 2 of 2 tests that reach it")
}

func TestUnreachedAreListed(t *testing.T) {
	s := newSample(t)
	s.unreached = true
	s.expect(t, "p/p.go:6: Simulated++", "p/p.go:7: Untested++", "No package test reaches 3 of 4 mutations")
}

// A switch changes what its mutation says and nothing else, also within other mutations. It is
// reached only by values for which it makes a difference.
func TestSwitchesActAsTheirMutations(t *testing.T) {
	const source = `package p

func Grade(a, b int, err error) (grade int) {
	if a < b || a >= 2*b {
		grade++
	}
	if err != nil {
		func() { grade += 2 }()
	}
	if err == nil && (a <= 1) == (a > b) {
		grade += 4
	}
	return grade
}
`
	s := newSample(t)
	all, err := mutationsOf("p/p.go", []byte(source))
	if err != nil {
		t.Fatal(err)
	}
	// The test has each mutation as plain code, and passes if the switched code is equal to it.
	plain, cases := "", ""
	for i, m := range all {
		all[i].number = i
		mutated := source[:m.start] + m.with + source[m.end:]
		plain += strings.Replace(mutated, "package p\n\nfunc Grade", fmt.Sprint("func grade", i), 1)
		cases += fmt.Sprintf("%q: grade%d, ", all[i].switchName(), i)
	}
	plain += strings.Replace(source, "package p\n\nfunc Grade", "func original", 1)
	write(t, s.root, "p/p.go", source)
	write(t, s.root, "p/p_test.go", `package p
import ("os"; "testing")
var plain = map[string]func(int, int, error) int{"": original, `+cases+`}
func TestIt(t *testing.T) {
	for i := range 32 {
		a, b, err := i%4, i/4%4, []error{nil, os.ErrExist}[i/16]
		if Grade(a, b, err) != plain[os.Getenv("`+activeEnv+`")](a, b, err) { t.Fatal(a, b, err) }
	}
}
func TestOneCase(t *testing.T) { Grade(0, 5, nil) }
`+plain)
	if err := s.prepare(all, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(s.temporary)
	tests, err := s.suite(t.Context(), "./p")
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(tests, func(a, b *test) int { return strings.Compare(a.Name, b.Name) })
	for _, m := range all {
		if o, _, err := s.stage(t.Context(), m, foundByPackage, tests[0]); o != survived || err != nil {
			t.Errorf("the switch of %v acts otherwise: %v", m, err)
		}
		want := strings.Contains(m.key, ":negate:") || strings.HasSuffix(m.with, "{ grade++ }")
		if !slices.Contains(tests[0].Reaches, m.switchName()) || slices.Contains(tests[1].Reaches, m.switchName()) != want {
			t.Errorf("%v, switch %d: the tests reach %v and %v", m, m.number, tests[0].Reaches, tests[1].Reaches)
		}
	}
}

func TestOneFailureByChanceDoesNotEndTheRun(t *testing.T) {
	s := newSample(t)
	s.only = "SetTested"
	once := fmt.Sprintf("SetTested(); Tested != 1 || os.Mkdir(%q, 0o700) == nil", filepath.Join(t.TempDir(), "failed"))
	write(t, s.root, "p/p_test.go", testOf("p", `import "os"`, once))
	s.expect(t, "Found 1 of 1")
}

func TestOneFailureByChanceFindsNothing(t *testing.T) {
	s := newSample(t)
	s.only, s.packagesOnly = "SetTested", true
	once := fmt.Sprintf("SetTested(); Tested != 1 && os.Mkdir(%q, 0o700) == nil", filepath.Join(t.TempDir(), "failed"))
	write(t, s.root, "p/p_test.go", testOf("p", `import "os"`, once))
	s.expect(t, "1 survived", "Found 0 of 1")
}
