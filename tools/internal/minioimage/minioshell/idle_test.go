package minioshell

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// runsIdle runs a command for up to a minute. It reports whether the process marked itself, and still ran then.
func runsIdle(t *testing.T, c Call) (wasIdle, stayed bool) {
	synctest.Test(t, func(t *testing.T) {
		var idle, seen atomic.Bool
		p := Programs{
			MarkIdle: func() func() {
				idle.Store(true)
				seen.Store(true)
				return func() { idle.Store(false) }
			},
			Serve: func(context.Context, Call) error { return errors.New("the server has failed") },
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(time.Minute, cancel).Stop()
		c.Environ, c.Dir, c.Out, c.Err = append([]string{"PATH=/none"}, c.Environ...), "/", io.Discard, io.Discard
		_ = p.Run(ctx, c) // the cancellation is the usual end
		if idle.Load() {
			t.Errorf("%q is idle after its end", c.Args)
		}
		wasIdle, stayed = seen.Load(), ctx.Err() != nil
	})
	return wasIdle, stayed
}

func TestIdleOnlyWhenNothingElseCanRun(t *testing.T) {
	forms := map[string]bool{
		`IDLE`: true, `exec IDLE`: true, `f() { IDLE; }; f; mc ls`: true, `(IDLE)`: true,
		`exec 2>&1; IDLE >/dev/null`: true, `echo a | cat; IDLE`: true, `sleep 9 & IDLE`: true, `sleep 999 & kill $!; IDLE`: true,

		`f() { IDLE; }; f; minio server`: false, `sh -c 'env A=1 nohup IDLE'`: false, `sh -c 'sleep 999 &'; IDLE`: false,
		`trap 'exit 0' TERM; IDLE`: false, `eval 'IDLE'`: false, `f() { IDLE; }; ! f | sleep 999`: false,
		`sleep 999; IDLE`: false, `while true; do sleep 7; done; IDLE`: false, `timeout 999 IDLE`: false, `timeout 999 sh -c 'IDLE'`: false,
		`IDLE & sleep 999`: false, `sleep 999 & IDLE`: false, `(sleep 999 &); IDLE`: false, `{ sleep 999 & } & IDLE`: false,
		`sleep 999 & sh -c 'IDLE'`: false, `sh -c 'IDLE' & sleep 999`: false,
		`IDLE | sleep 999`: false, `sleep 999 | IDLE`: false, `sleep 999 | IDLE </dev/null >/dev/null |& sleep 999`: false,
		`f() { sh -c 'IDLE'; }; ! f | sleep 999`: false, `if sleep 999 | { IDLE; }; then :; fi`: false,
		`shopt -s lastpipe; sleep 999 | IDLE`: false, `x=$(IDLE) | sleep 999`: false,
		`echo $(IDLE) | sleep 999`: false, `sleep 999 | cat <<<$(IDLE)`: false, `sleep 999 | export x=$(IDLE)`: false,
		`exec 2>&-; sleep 999 | IDLE`: false,
	}
	scripts := map[string]bool{"tail -f": false, "tail /dev/null": false, "tail -n x -f /dev/null": false}
	for form, want := range forms {
		for _, endless := range []string{"sleep infinity", "tail -f /dev/null"} {
			scripts[strings.ReplaceAll(form, "IDLE", endless)] = want
		}
	}
	for script, want := range scripts {
		idle, stayed := runsIdle(t, Call{Args: []string{"bash", "-c", script}})
		if idle != want || !stayed && strings.Contains(script, "999") {
			t.Errorf("%s: idle: %t, stayed: %t", script, idle, stayed)
		}
	}
}
