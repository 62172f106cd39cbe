package keys

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
)

// Print writes the result for people. Growth is against the first checkpoint.
func (r *Result) Print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "keys\tPUT/s\tPUT/s per core\tCPU/PUT\tclient CPU/PUT\tbytes/key and replica\tresident\tslowest PUT\tpartitions\tlongest pause\t")
	for _, c := range r.Checkpoints {
		if c.Puts == 0 {
			continue
		}
		puts, partitions, pause := float64(c.Puts), "-", "-"
		if c.Partitions > 0 {
			partitions = fmt.Sprint(c.Partitions)
		}
		if c.LongestPause > 0 {
			pause = ms(c.LongestPause)
		}
		fmt.Fprintf(w, "%d\t%.0f\t%.0f\t%.0f µs\t%.0f µs\t%.0f\t%d MiB\t%s\t%s\t%s\t\n", c.Keys, puts/c.PutSeconds, puts/max(c.PutServerCPU, 1e-9),
			c.PutServerCPU/puts*1e6, c.PutClientCPU/puts*1e6,
			float64(c.MetaBytes)/float64(max(c.Replicas, 1))/float64(c.Keys), c.ResidentBytes>>20, ms(c.PutSlowest), partitions, pause)
	}
	fmt.Fprintln(w)
	fmt.Fprintln(w, "keys\tp50\tp99\tCPU\tentries\tscans\tgrowth of p50, p99, CPU\tlisting\t")
	first := map[string]Kind{}
	for _, c := range r.Checkpoints {
		for _, k := range c.Kinds {
			growth := ""
			if f, ok := first[k.Name]; ok {
				growth = fmt.Sprintf("%.2f %.2f %.2f", ratio(k.P50, f.P50), ratio(k.P99, f.P99), ratio(k.ServerCPU, f.ServerCPU))
			} else {
				first[k.Name] = k
			}
			fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%.0f\t%s\t%s\t%s\t\n", c.Keys, ms(k.P50), ms(k.P99), ms(k.ServerCPU), k.Entries, k.scans(), growth, k.Name)
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	var b strings.Builder
	for i, c := range r.Checkpoints {
		if f := r.Checkpoints[0]; i > 0 && c.Puts > 0 && f.Puts > 0 && f.PutServerCPU > 0 {
			fmt.Fprintf(&b, "%d keys: a PUT takes %.2f times the CPU that it takes at %d\n",
				c.Keys, c.PutServerCPU/float64(c.Puts)/(f.PutServerCPU/float64(f.Puts)), f.Keys)
		}
		if c.Loaded > 0 {
			fmt.Fprintln(&b, c.loadLine())
		}
		for _, t := range c.Tasks {
			fmt.Fprintln(&b, t.line(c.Keys))
		}
	}
	if r.Counted > 0 && r.StartSeconds > 0 {
		fmt.Fprintf(&b, "after kill -9 of every process: serving again in %.1f s, %d of %d keys listed in %.1f s (%.0f keys/s)\n",
			r.StartSeconds, r.Counted, r.Filled, r.CountSeconds, float64(r.Counted)/max(r.CountSeconds, 1e-9))
	}
	_, err := io.WriteString(out, b.String())
	return err
}

func rateLine(keys, stored int, by string, seconds, cpuSeconds float64) string {
	return fmt.Sprintf("%d keys: %d stored by %s in %.1f s, %.0f µs of CPU each", keys, stored, by, seconds, cpuSeconds/float64(max(stored, 1))*1e6)
}

func (c *Checkpoint) loadLine() string {
	return rateLine(c.Keys, c.Loaded, "bulk requests", c.LoadSeconds, c.LoadServerCPU)
}

func (t Task) line(keys int) string {
	if t.Failed {
		return fmt.Sprintf("%d keys: %s FAILED: %s", keys, t.Name, t.Outcome)
	}
	return fmt.Sprintf("%d keys: %s in %.1f s, CPU %.1f s, memory from %d to at most %d MiB; %s",
		keys, t.Name, t.Elapsed.Seconds(), t.CPU.Seconds(), t.BeforeBytes>>20, t.PeakBytes>>20, t.Outcome)
}

func (k Kind) scans() string {
	if k.Scans == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f", k.Scans)
}

func ratio(a, b time.Duration) float64 { return float64(a) / max(float64(b), 1) }

func ms(d time.Duration) string { return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond)) }
