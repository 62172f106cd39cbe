//go:build integration

package manual

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/internal/rigs/pages"
)

var (
	update = flag.Bool("update", false, "write what the commands print into the pages")
	only   = flag.String("pages", "", "run only these pages, such as tasks/quotas.md,tasks/search.md, on a healthy cluster")
)

// In memory, the status does not report how full the disk of this machine is.
func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestPages")
	clustertest.MainOnSmallServers(m, "TestPages")
}

const (
	repository = "../../../.."
	bound      = 2 * time.Minute // of one command, and of one wait
	pagesPlan  = "plan-3f9a12bc" // in the pages, the id of the latest plan
)

var planID = regexp.MustCompile(`plan-[0-9a-f]+`)

// reader types the commands of the pages into a shell beside a dev cluster.
type reader struct {
	t     *testing.T
	dir   string
	env   []string
	plan  string
	shown map[string]int // by page, the console blocks that were run
}

// try runs a command line and returns its standard output.
func (r *reader) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), bound)
	defer cancel()
	// Old versions of aws-cli ignore the variable, and would contact Amazon.
	const prelude = `aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }; `
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+strings.ReplaceAll(line, pagesPlan, r.plan))
	var stderr strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = r.dir, append(os.Environ(), r.env...), &stderr, time.Second
	begun := time.Now()
	out, err := cmd.Output()
	r.t.Logf("%6s  %.100s", time.Since(begun).Round(10*time.Millisecond), line)
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", line, err, out, &stderr)
	}
	if id := planID.Find(out); id != nil {
		r.plan = string(id)
	}
	return planID.ReplaceAllString(strings.ReplaceAll(string(out), r.dir+"/", ""), pagesPlan), nil
}

// run runs a command that no page shows.
func (r *reader) run(line string) {
	r.t.Helper()
	if _, err := r.try(line); err != nil {
		r.t.Fatal(err)
	}
}

// await repeats a command until its output matches want, and does not match unwanted unless that is empty.
func (r *reader) await(line, want, unwanted string) {
	r.t.Helper()
	devtest.Eventually(r.t, bound, func() error {
		out, err := r.try(line)
		if err == nil && (!regexp.MustCompile(want).MatchString(out) || unwanted != "" && regexp.MustCompile(unwanted).MatchString(out)) {
			err = fmt.Errorf("%s printed\n%swant %q without %q", line, out, want, unwanted)
		}
		if err != nil {
			time.Sleep(400 * time.Millisecond) // each attempt starts a process
		}
		return err
	})
}

func (r *reader) block(page, heading, language string, number int) pages.Block {
	r.t.Helper()
	blocks, err := pages.Below(filepath.Join(repository, "docs", page), heading, language)
	if err != nil || number >= len(blocks) {
		r.t.Fatalf("%s, %q: no %s block %d: %v", page, heading, language, number, err)
	}
	return blocks[number]
}

// follow runs the first sh block below a heading, with pairs of old and new strings replaced.
func (r *reader) follow(page, heading string, replace ...string) {
	r.t.Helper()
	r.run("set -e\n" + strings.NewReplacer(replace...).Replace(strings.Join(r.block(page, heading, "sh", 0).Lines, "\n")))
}

// show runs a console block below a heading, and compares its output with the page. It returns
// what the last command printed.
func (r *reader) show(page, heading string, number int) string {
	r.t.Helper()
	return r.showBlock(r.block(page, heading, "console", number))
}

// showPage runs all console blocks of a page in their order, except those that another rig runs.
func (r *reader) showPage(page string) {
	r.t.Helper()
	blocks, err := pages.Read(filepath.Join(repository, "docs", page))
	if err != nil {
		r.t.Fatal(err)
	}
	for _, b := range blocks {
		if b.Language == "console" {
			r.showBlock(b)
		}
	}
}

// showBlock returns what the last command printed.
func (r *reader) showBlock(b pages.Block) (out string) {
	r.t.Helper()
	r.shown[b.Page]++
	for _, c := range b.Commands() {
		var err error
		if out, err = r.try(c.Line); err != nil {
			r.t.Fatal(err)
		}
		err = c.Check(out, *update)
		// On a busy machine, a status can have passing lines such as a lagging replica.
		for begun := time.Now(); err != nil && strings.HasPrefix(c.Line, "ashlar status") && time.Since(begun) < 20*time.Second; {
			time.Sleep(time.Second)
			out, err = r.try(c.Line)
			err = errors.Join(err, c.Check(out, false))
		}
		if err != nil {
			r.t.Error(err)
		}
	}
	return out
}

// checkAllShown fails if a page has a console block for a dev cluster that was not run.
func (r *reader) checkAllShown() {
	paths, _ := filepath.Glob(filepath.Join(repository, "docs", "*", "*.md")) // the pattern is valid
	for _, path := range paths {
		blocks, err := pages.Read(path)
		if err != nil {
			r.t.Fatal(err)
		}
		n := 0
		for _, b := range blocks {
			if b.Language == "console" {
				n++
			}
		}
		if n != r.shown[path] {
			r.t.Errorf("%s has %d console blocks, and TestPages runs %d", path, n, r.shown[path])
		}
	}
}
