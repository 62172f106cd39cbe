package health

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// eventsMax are kept, each with a text of up to eventTextMax bytes.
	eventsMax    = 300
	eventTextMax = 300
)

// OrderCode is the code of an event that an operator caused.
const OrderCode = "ORDER"

// History is what the quorum keeps of the past. Fields are only ever added.
type History struct {
	// Events are the latest ones, in the order in which they were noticed. Their times may be out of
	// order if a clock was set.
	Events []Event `json:"events"`
	// Raised are the health codes that were reported as events and are not over, without their texts.
	Raised []Event `json:"raised,omitempty"`
	// Samples say how full the cluster was, ordered by time. Older ones are further apart.
	Samples []Sample `json:"samples"`
	Backups Backups  `json:"backups,omitzero"`
}

// Event is something that happened to the cluster. Fields are only ever added.
type Event struct {
	At time.Time `json:"at"`
	// Code is a health code, one of those that only the log has, or OrderCode.
	Code     string   `json:"code"`
	Severity Severity `json:"severity"`
	// Over: the health code is not raised any more.
	Over    bool   `json:"over,omitempty"`
	Subject string `json:"subject,omitempty"`
	Text    string `json:"text,omitempty"`
}

// Note appends an event and forgets the oldest if there are too many.
func (h *History) Note(e Event) {
	e.At = e.At.UTC().Truncate(time.Second)
	if len(e.Text) > eventTextMax {
		end := eventTextMax
		for !utf8.RuneStart(e.Text[end]) {
			end--
		}
		e.Text = e.Text[:end] + "…"
	}
	h.Events = append(h.Events, e)
	h.Events = slices.Delete(h.Events, 0, max(0, len(h.Events)-eventsMax))
}

// Latest returns the events, the newest first.
func (h History) Latest() []Event {
	all := append([]Event{}, h.Events...)
	slices.Reverse(all)
	return all
}

// Word says what kind of event it is: a severity, "over" or "order".
func (e Event) Word() string {
	switch {
	case e.Over:
		return "over"
	case e.Code == OrderCode:
		return "order"
	}
	return string(e.Severity)
}

// RenderEvents prints one line for each event.
func RenderEvents(out io.Writer, events []Event) error {
	if len(events) == 0 {
		_, err := io.WriteString(out, "No events have been recorded.\n")
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TIME (UTC)\tKIND\tCODE\tSUBJECT\tWHAT")
	for _, e := range events {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", e.At.UTC().Format(time.DateTime), e.Word(), e.Code, cmp.Or(oneLine(e.Subject), "-"), oneLine(e.Text))
	}
	return w.Flush()
}

// oneLine keeps a text from changing the lines around it, or the terminal.
func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '\uFFFD'
		}
		return r
	}, s)
}
