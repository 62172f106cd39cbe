package peers

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
)

func TestRestartedServersAndRemarks(t *testing.T) {
	t.Parallel()
	first, restarted, other := newTestServer(t), newTestServer(t), newTestServer(t)
	o := quick(first.describe("one"), other.describe("two"))
	o.Rows, o.Rounds, o.Differences = o.Rows[:1], 3, []string{"Reads differ."}
	o.Servers[1].PIDs = []int{os.Getpid()}
	rounds, turns, full := 0, 0, errors.New("the disk is full")
	o.BeforeRound = func(context.Context) ([]Server, error) {
		rounds++
		if rounds == 1 {
			return o.Servers, nil
		}
		return []Server{restarted.describe("one"), o.Servers[1]}, nil
	}
	o.BeforeTurn = func(context.Context) error {
		turns++
		if turns == 5 {
			return full
		}
		return nil
	}
	c, err := Run(context.Background(), o)
	if !errors.Is(err, full) || !c.Interrupted {
		t.Fatalf("%v, want an interrupted comparison", err)
	}
	if turn := o.Count + 1; first.puts != turn || restarted.puts != turn || other.puts != 2*turn { // with the bucket
		t.Errorf("%d, %d and %d PUTs, want those of one, one and two turns", first.puts, restarted.puts, other.puts)
	}
	if turns := c.Rows[0].Turns; turns[0][0].WaitingCores == nil || turns[1][0].WaitingCores != nil {
		t.Error("the waiting servers' CPU time must be known exactly where their processes are")
	}
	for _, want := range []string{"Reads differ.", "by the waiting servers"} {
		if n := strings.Count(printed(t, c), want); n != 2 {
			t.Errorf("%q is there %d times, want it in the table and on the page", want, n)
		}
	}
}
