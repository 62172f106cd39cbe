package courier

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/notify"
)

// double is a client that does as the test says.
type double struct {
	respond func(ctx context.Context) error
	closed  bool
}

func (d *double) send(ctx context.Context, _ *notify.Event, _ []byte) error { return d.respond(ctx) }
func (d *double) lost() bool                                                { return false }
func (d *double) close()                                                    { d.closed = true }

// doubles returns a target whose n-th client responds as the n-th function.
func doubles(responders ...func(context.Context) error) (t *target, clients []*double) {
	for _, respond := range responders {
		clients = append(clients, &double{respond: respond})
	}
	t, next := &target{}, 0
	t.ctx, t.end = context.WithCancel(context.Background())
	t.mu.connect = func(context.Context) (client, error) { next++; return clients[next-1], nil }
	return t, clients
}

// TestClientsAreReplaced: one that only fails is replaced after a while, one that does not
// end with its context at once.
func TestClientsAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := errors.New("stuck for ever")
		release := make(chan struct{})
		target, clients := doubles(
			func(context.Context) error { return stuck },
			func(context.Context) error { <-release; return nil },
			func(context.Context) error { return nil },
		)
		send := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return target.Send(ctx, &notify.Event{}, nil)
		}
		for begun := time.Now(); time.Since(begun) < stuckAfter; time.Sleep(time.Second) {
			if err := send(); !errors.Is(err, stuck) {
				t.Fatal(err)
			}
		}
		begun := time.Now()
		if err := send(); !errors.Is(err, context.DeadlineExceeded) || time.Since(begun) != time.Second+lateMax {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
		if err := send(); err != nil {
			t.Error(err)
		}
		close(release)
		target.Close()
		for i, c := range clients {
			if !c.closed {
				t.Errorf("client %d is open", i)
			}
		}
	})
}

func TestCloseDoesNotWaitForAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, _ := doubles()
		target.mu.connect = func(ctx context.Context) (client, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := target.Send(ctx, &notify.Event{}, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a connection: %v", err)
		}
		begun := time.Now()
		target.Close()
		if took := time.Since(begun); took != 0 {
			t.Errorf("closed after %v", took)
		}
	})
}
