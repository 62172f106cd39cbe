package s3gw

import (
	"context"
	"io"
	"runtime"

	"ashlar/s3gw/internal/limits/fairshare"
)

// While several clients use a gateway whose CPU is busy, their requests take turns. A request has its turn
// from before its authorization, and pauses it while it waits for its client, a rate or memory.

// newTurns returns nil for a gateway that does not know its CPU load.
func newTurns(load func() (busy, own float64)) *fairshare.Turns {
	if load == nil {
		return nil
	}
	// While all cores compute, Go polls the network only every 10 ms.
	return fairshare.NewTurns(runtime.GOMAXPROCS(0)-1, load)
}

// takeTurn does nothing if the request has had a turn.
func (c *call) takeTurn(take func(context.Context, fairshare.Client) (*fairshare.Turn, error)) (err error) {
	if !c.hadTurn && c.bulk == nil {
		c.hadTurn = true
		c.turn.Release()
		c.turn, err = take(c.ctx, c.owner())
	}
	return err
}

// takeUnverifiedTurn is for reading a body that has the signature. The caller releases the turn when it knows
// the sender.
func (c *call) takeUnverifiedTurn() (err error) {
	c.turn, err = c.s.turns.TakeAlways(c.ctx, c.owner())
	return err
}

// begin reserves memory for a request whose sender is known, and waits for its turn.
func (c *call) begin(bytes int64) error {
	if err := c.reserve(bytes); err != nil {
		return err
	}
	return c.takeTurn(c.s.turns.Take)
}

// paused runs a step that may wait for something other than the CPU.
func (c *call) paused(step func() error) error {
	c.turn.Pause()
	if err := step(); err != nil {
		return err
	}
	return c.turn.Await(c.ctx)
}

// eachInTurn is each for the parts of a request that cost as much as requests. Each takes its own turn.
func (c *call) eachInTurn(n, atOnce int, do func(i int)) {
	c.turn.Release()
	ctx := context.WithoutCancel(c.ctx) // a client must not jump the queue by leaving
	each(n, atOnce, func(i int) {
		turn, _ := c.s.turns.Take(ctx, c.owner())
		defer turn.Release()
		do(i)
	})
}

// bodyInTurn pauses the request's turn while its body arrives.
type bodyInTurn struct {
	c   *call
	src io.Reader
	// streams says that the store holds buffers for the body while it arrives.
	streams bool
}

func (b bodyInTurn) Read(p []byte) (int, error) {
	turn := b.c.turn
	turn.Pause()
	n, err := b.src.Read(p)
	if b.streams {
		turn.Resume()
	} else if gone := turn.Await(b.c.r.Context()); gone != nil && (err == nil || err == io.EOF) {
		return n, gone
	}
	return n, err
}

// receiveInTurn returns the request's body. Data is false for a document.
func (c *call) receiveInTurn(data bool) io.Reader {
	return bodyInTurn{c, c.receive(), data && c.lengthWithin(uploadBytes) == uploadBytes}
}
