package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	"ashlar/tools/internal/cli/ui"
)

const (
	progressFile = "progress.json"
	// uncommitted stands for the commit of a tree that has changes, or no Git history.
	uncommitted = "uncommitted source"
	// A new seed is above those that the tests have fixed.
	seedMin, seedMax = 100_000, 1_000_000_000
)

// progress is what a check has done. It is kept among the logs, so that the check can be continued.
type progress struct {
	Commit   string
	Seed     int
	Full     bool
	Outcomes map[string]outcome
	// Elapsed is the time of all runs of the check. The times of its campaigns overlap.
	Elapsed time.Duration
}

// outcome is the last run of a campaign.
type outcome struct {
	Result, Detail string
	Took, CPU      time.Duration
	// Failures include earlier runs, so that a repetition does not hide a rare failure.
	Failures int
}

// commitOf ignores untracked files unless they are Go source, because a fuzz test that fails leaves one.
func commitOf(root string) string {
	out, err := exec.Command("git", "-C", root, "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*").Output()
	commit := strings.TrimSpace(string(out))
	if err != nil || strings.HasSuffix(commit, "-dirty") {
		return uncommitted
	}
	untracked, err := exec.Command("git", "-C", root, "ls-files", "--others", "--exclude-standard", "*.go").Output()
	if err != nil || len(untracked) > 0 {
		return uncommitted
	}
	return commit
}

// loadProgress continues the check in the directory of the logs, or begins one.
func loadProgress(o options, commit string) (*progress, error) {
	p := &progress{Commit: commit, Full: o.full, Outcomes: map[string]outcome{}}
	file := filepath.Join(o.logs, progressFile)
	saved, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		p.Seed = cmp.Or(o.seed, seedMin+rand.IntN(seedMax-seedMin))
		return p, p.save(o.logs)
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(saved, p); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	sameSource := p.Commit == commit && commit != uncommitted
	sameSeed := o.seed == 0 || o.seed == p.Seed
	if !sameSource || !sameSeed || p.Full != o.full {
		return nil, fmt.Errorf("cannot continue the check of %v: give -logs a new directory", p)
	}
	return p, nil
}

func (p *progress) save(logs string) error {
	text, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return ashlar.WriteFile(filepath.Join(logs, progressFile), text, 0o644)
}

func (p *progress) record(name string, o outcome) {
	o.Failures = p.Outcomes[name].Failures
	if o.Result == failed {
		o.Failures++
	}
	p.Outcomes[name] = o
}

func (p *progress) String() string {
	if p.Full {
		return fmt.Sprintf("%s with seed %d, at full size", p.Commit, p.Seed)
	}
	return fmt.Sprintf("%s with seed %d", p.Commit, p.Seed)
}

// report prints the table, and returns an error unless all of the campaigns have passed.
func (p *progress) report(out io.Writer, chosen []campaign) error {
	table, counts := ui.NewTable(out), map[string]int{}
	var took, cpu time.Duration
	table.Line("\nCAMPAIGN\tRESULT\tTIME\tCPU\tDETAIL")
	for _, c := range chosen {
		o := cmp.Or(p.Outcomes[c.Name], outcome{Result: notRun, Detail: "interrupted"})
		if o.Result != failed && o.Failures > 0 {
			o.Detail = strings.TrimSpace(fmt.Sprintf("%s (after %s)", o.Detail, ui.Count(o.Failures, "failure")))
		}
		table.Line("%s\t%s\t%v\t%v\t%s", c.Name, o.Result, o.Took, o.CPU, o.Detail)
		counts[o.Result]++
		took += o.Took
		cpu += o.CPU
	}
	table.Line("total\t%d of %d\t%v\t%v\t%v elapsed; %v", counts[passed], len(chosen), took, cpu, p.Elapsed.Round(time.Second), p)
	if err := table.Flush(); err != nil || counts[passed] == len(chosen) {
		return err
	}
	return fmt.Errorf("%d passed, %d failed, %d incomplete, %d not run", counts[passed], counts[failed], counts[incomplete], counts[notRun])
}
