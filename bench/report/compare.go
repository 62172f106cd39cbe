package report

import (
	"errors"
	"fmt"
	"io"
)

// ErrSetupsDiffer is returned by Compare for reports whose setups are not the
// same, unless the caller insists.
var ErrSetupsDiffer = errors.New("the setups differ")

// Compare prints before against after, metric by metric: the medians of the
// rounds, the change, the noise that the repeats show, and a verdict. A change
// counts only beyond the noise; without repeats there is no verdict. Reports of
// different setups are refused with ErrSetupsDiffer unless anyway is set.
func Compare(w io.Writer, before, after *Report, anyway bool) error {
	if before.Setup != after.Setup && !anyway {
		return fmt.Errorf("%w: %s", ErrSetupsDiffer, difference(before.Setup, after.Setup))
	}
	if len(before.Rounds) == 0 || len(after.Rounds) == 0 {
		return errors.New("a report without a measured round cannot be compared")
	}
	fmt.Fprintf(w, "%-14s %10s %10s %9s %18s   %s\n", "", "before", "after", "change", "run-to-run noise", "verdict")
	for _, m := range metrics {
		left, right := FigureOf(before.each(m.Of)), FigureOf(after.each(m.Of))
		if left.Median == 0 || right.Median == 0 || m.Name == cpuGigabyte.Name && before.Rounds[0].Bytes == 0 {
			continue
		}
		if m.Name == operations.Name {
			m.Name = CountedIn(before.Setup.Operation)
		}
		change := Figure{Median: right.Median / left.Median, Noise: max(left.Noise, right.Noise)}
		verdict := m.Verdict(change)
		if verdict == Unknown {
			verdict += ": run both with --repeat 3 or more"
		}
		fmt.Fprintf(w, "%-14s %10.4g %10.4g %+8.1f%% %18s   %s\n", m.Name, left.Median, right.Median, (change.Median-1)*100, change.NoiseText(), verdict)
	}
	if e := before.Errors() + after.Errors(); e > 0 {
		fmt.Fprintf(w, "errors: %d before, %d after\n", before.Errors(), after.Errors())
	}
	fmt.Fprintf(w, "setup: %s\n", setupText(before, after))
	return nil
}

func setupText(before, after *Report) string {
	if before.Setup != after.Setup {
		return "DIFFERENT, " + difference(before.Setup, after.Setup)
	}
	if before.Server != after.Server {
		return fmt.Sprintf("identical except %s → %s", before.Server, after.Server)
	}
	return "identical"
}
