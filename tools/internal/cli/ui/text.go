// Package ui reads and prints what people see on the command line: durations, tables,
// JSON and progress.
//
// Text from users, disks and other stores is escaped, so that it can neither shift a column nor
// control the terminal. The package knows no cluster and no command. The commands and the
// packages of tools that print for them call it.
package ui

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
)

// JSON writes v as one line.
func JSON(w io.Writer, v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = w.Write(append(EscapeJSON(text), '\n'))
	}
	return err
}

// Count returns a number with its noun: 1 disk, 2 disks.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Some lists up to ten names, and counts the others.
func Some(names []string) string {
	const most = 10
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Duration rounds an estimate: 57 h, 12 min, 8 s.
func Duration(d time.Duration) string {
	switch {
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	case d >= 2*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	}
	return fmt.Sprintf("%.0f s", max(d.Seconds(), 1))
}

// Table aligns the columns of adjacent lines.
type Table struct{ w *tabwriter.Writer }

// NewTable returns a table that is written to w by Flush.
func NewTable(w io.Writer) *Table { return &Table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

// Line adds a line. Tabs in format separate the columns. The arguments are escaped.
func (t *Table) Line(format string, args ...any) { fmt.Fprintln(t.w, Sprintf(format, args...)) }

// Flush writes the lines.
func (t *Table) Flush() error { return t.w.Flush() }
