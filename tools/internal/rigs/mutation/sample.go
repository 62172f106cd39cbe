package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"time"
)

type outcome string

const (
	foundByPackage    outcome = "found by package tests"
	foundBySimulation outcome = "found by the simulation"
	timedOut          outcome = "found by a timeout"
	survived          outcome = "survived"
	isEquivalent      outcome = "equivalent"
)

// sample is one run of the command.
type sample struct {
	tester
	targets, equivalent string // the lists
	seed                uint64
	size, percentMin    int
	only                string
	results             string
	retry, unreached    bool
	out                 io.Writer
}

// draw orders the mutations by a hash of the seed and the key. Unlike a shuffle, that keeps the
// rest of a sample when some functions change.
func (s *sample) draw(all []mutation) ([]mutation, error) {
	only, err := regexp.Compile(s.only)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	var drawn []mutation
	rank := map[string][]byte{}
	for _, m := range all {
		if only.MatchString(m.key) {
			hash := sha256.Sum256(fmt.Append(nil, s.seed, " ", m.key))
			drawn, rank[m.key] = append(drawn, m), hash[:]
		}
	}
	if len(drawn) == 0 {
		return nil, fmt.Errorf("no mutation has a key that matches %q: a key begins with the path of a shipped file", s.only)
	}
	slices.SortFunc(drawn, func(a, b mutation) int { return bytes.Compare(rank[a.key], rank[b.key]) })
	return drawn, nil
}

func (s *sample) run(ctx context.Context) error {
	all, err := readTargets(ctx, s.root, s.targets)
	if err != nil {
		return err
	}
	reasons, err := readEquivalent(s.equivalent)
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(reasons)) {
		if !slices.ContainsFunc(all, func(m mutation) bool { return m.key == key }) {
			fmt.Fprintf(s.out, "The function of %s has changed: remove its line from equivalent.txt.\n", key)
		}
	}
	drawn, err := s.draw(all)
	if err != nil {
		return err
	}
	if !s.unreached {
		size := min(s.size, len(drawn))
		fmt.Fprintf(s.out, "Seed %d draws %d of %d mutations.\n", s.seed, size, len(drawn))
		drawn = drawn[:size]
	}
	switched := inSourceOrder(drawn)
	err = s.prepare(switched, s.results+".tests")
	defer os.RemoveAll(s.temporary)
	if err != nil {
		return err
	}
	if s.unreached {
		return s.listUnreached(ctx, switched, reasons)
	}
	results, err := s.tryAll(ctx, drawn, reasons)
	if percent := summarize(s.out, results); err == nil && percent < s.percentMin {
		return fmt.Errorf("the tests found %d %%, which is below %d %%: give each survivor a test", percent, s.percentMin)
	}
	return err
}

func inSourceOrder(mutations []mutation) []mutation {
	return slices.SortedFunc(slices.Values(mutations), func(a, b mutation) int {
		return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.number, b.number))
	})
}

// listUnreached prints the mutations that no package test can find.
func (s *sample) listUnreached(ctx context.Context, drawn []mutation, reasons map[string]string) error {
	unreached := 0
	for _, m := range drawn {
		if reasons[m.key] != "" {
			continue
		}
		if reached, err := s.isReached(ctx, m); err != nil {
			return err
		} else if !reached {
			unreached++
			fmt.Fprintf(s.out, "%v\n\t%s\n", m, m.key)
		}
	}
	fmt.Fprintf(s.out, "No package test reaches %d of %d mutations.\n", unreached, len(drawn))
	return nil
}

// tryAll returns the results of the mutations. After an error it returns those it has.
func (s *sample) tryAll(ctx context.Context, drawn []mutation, reasons map[string]string) (results []result, err error) {
	earlier, err := readResults(s.results)
	if err != nil {
		return nil, err
	}
	file, err := os.OpenFile(s.results, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	for _, m := range drawn {
		r, known := earlier[m.key]
		r.Key, r.Change = m.key, m.String() // its line may have moved
		if reason, noted := reasons[m.key]; noted {
			r.Outcome, r.Detail = isEquivalent, reason
		} else if !known || s.retry && r.Outcome == survived {
			began := time.Now()
			if r.Outcome, r.Detail, err = s.try(ctx, m); err != nil {
				return results, fmt.Errorf("%s: %w", m.key, err)
			}
			r.Seconds = int(time.Since(began).Seconds())
			if err := json.NewEncoder(file).Encode(r); err != nil {
				return results, err
			}
		}
		results = append(results, r)
		fmt.Fprintf(s.out, "%d. %s\n\t%s (%d s) %s\n", len(results), r.Change, r.Outcome, r.Seconds, r.Detail)
	}
	return results, nil
}

// summarize returns the share that was found, rounded down.
func summarize(w io.Writer, results []result) (percent int) {
	counts := map[outcome]int{}
	for _, r := range results {
		counts[r.Outcome]++
		if r.Outcome == survived {
			fmt.Fprintf(w, "\nSurvivor %s\n\t%s\n\t%s\n", r.Key, r.Change, r.Detail)
		}
	}
	fmt.Fprintln(w)
	for _, o := range []outcome{foundByPackage, foundBySimulation, timedOut, survived, isEquivalent} {
		fmt.Fprintf(w, "%4d %s\n", counts[o], o)
	}
	if counted := len(results) - counts[isEquivalent]; counted > 0 {
		found := counted - counts[survived]
		percent = 100 * found / counted
		fmt.Fprintf(w, "Found %d of %d that are not equivalent: %d %%.\n", found, counted, percent)
	}
	return percent
}
