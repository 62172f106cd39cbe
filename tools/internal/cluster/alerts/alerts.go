// Package alerts is `ashlar alert`: it runs the test, and prints the status of alerts.
//
// The placement members store the settings and send the messages. So a test from here takes the
// path of a real alert, with the member's network and sandbox. The package never sees a stored
// secret. Commands and setup call it.
package alerts

import (
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/client"
	"ashlar/tools/internal/cli/ui"
)

// Off is what to say of a cluster without a destination.
const Off = "Nobody is told when a disk fails: `ashlar alert set` turns on alerts by mail or webhook."

// PrintSettings leaves out the problems and mutes. After a change of settings, they would look like its result.
func PrintSettings(w io.Writer, st alert.Status) error {
	st.Problems, st.Mutes = nil, nil
	return Print(w, st)
}

// Print writes the status for people.
func Print(w io.Writer, st alert.Status) error {
	t := ui.NewTable(w)
	if len(st.Destinations) == 0 {
		t.Line("%s", Off)
	}
	for _, d := range st.Destinations {
		switch {
		case d.Error != "":
			t.Line("Destination\t%s FAILS: %s", d.Name, d.Error)
		case d.LastMessage.IsZero():
			t.Line("Destination\t%s", d.Name)
		default:
			t.Line("Destination\t%s, last alert at %s", d.Name, clock(d.LastMessage))
		}
	}
	for _, f := range st.Failures {
		t.Line("Failure\t%s: %s", f.Subject, f.Error)
		if f.Next != "" {
			t.Line("Next\t%s", f.Next)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(st.Settings)) {
		if key != alert.MailTo {
			t.Line("Setting\t%s = %s", key, st.Settings[key])
		}
	}
	for _, p := range st.Problems {
		t.Line("Problem\t%s", p)
	}
	for _, m := range st.Mutes {
		if m.Until.IsZero() {
			t.Line("Muted\t%s, until it is resolved or gets worse", m.Problem)
		} else {
			t.Line("Muted\t%s, until %s or until it gets worse", m.Problem, clock(m.Until))
		}
	}
	return t.Flush()
}

func clock(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// Delivery is the result of a test for one destination. That is empty if the member did not respond.
type Delivery struct {
	Member      string `json:"member"`
	Destination string `json:"destination"`
	Error       string `json:"error,omitempty"`
}

// Tested is the result of Test.
type Tested struct {
	Deliveries []Delivery `json:"deliveries"`
}

// Test has the leader send a message, or each member.
func Test(ctx context.Context, c *client.Client, allMembers bool) (result Tested, err error) {
	members := []client.Member{{}} // without a name, the leader sends
	if allMembers {
		if members, err = c.Members(ctx); err != nil {
			return result, err
		}
	}
	for _, m := range members {
		st, err := c.TestAlert(ctx, m.Name)
		if allMembers && ashlar.Is(err, ashlar.Unavailable) {
			result.Deliveries = append(result.Deliveries, Delivery{Member: m.Name, Error: err.Error()})
		} else if err != nil {
			return result, err
		}
		for _, d := range st.Destinations {
			result.Deliveries = append(result.Deliveries, Delivery{st.Member, d.Name, d.Error})
		}
	}
	return result, nil
}

// Failed reports whether any delivery has failed.
func (r Tested) Failed() bool {
	return slices.ContainsFunc(r.Deliveries, func(d Delivery) bool { return d.Error != "" })
}

// Render prints one line for each delivery.
func (r Tested) Render(w io.Writer) error {
	t := ui.NewTable(w)
	t.Line("FROM\tDESTINATION\tRESULT")
	for _, d := range r.Deliveries {
		result := "accepted"
		if d.Error != "" {
			result = "FAILED: " + d.Error
		}
		t.Line("%s\t%s\t%s", d.Member, d.Destination, result)
	}
	return t.Flush()
}
