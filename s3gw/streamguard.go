package s3gw

import (
	"context"
	"net/http"
	"time"

	"ashlar/s3gw/s3"
)

// guardEvery is how often a stream that sends nothing is authorized again. Keys and
// policies are cached, so a check usually reads no metadata.
const guardEvery = 100 * time.Millisecond

// guard ends a streamed response, or a long deletion, when its sender loses the permission to it.
type guard struct {
	c     *call
	outer context.Context // of the call, before and after
	ctx   context.Context
	end   context.CancelCauseFunc
	ended chan struct{}
}

// guard starts to watch the request. The context of the call ends with the permission.
func (c *call) guard() *guard {
	g := &guard{c: c, outer: c.ctx, ended: make(chan struct{})}
	g.ctx, g.end = context.WithCancelCause(c.ctx)
	c.ctx = g.ctx
	go func() {
		defer close(g.ended)
		for tick := time.Tick(guardEvery); ; {
			select {
			case <-tick:
				_, _ = g.check() // a rejection ends the context; other errors matter only before a write
			case <-g.ctx.Done():
				return
			}
		}
	}()
	return g
}

// check authorizes the request as if it had just arrived. It returns a call that knows the
// present policies, for decisions about single lines. A rejection is final. That call has no audit record:
// the record of a forced DeleteBucket belongs to its last step.
func (g *guard) check() (*call, error) {
	if err := context.Cause(g.ctx); err != nil {
		return nil, err
	}
	c := g.c
	now := &call{s: c.s, r: c.r, ctx: g.ctx, client: c.client, query: c.query, bucket: c.bucket, key: c.key, route: c.route,
		id: c.id, origin: c.origin, started: c.started, running: time.Since(c.started)}
	var err error
	if now.auth, err = c.s.verifier.Refresh(g.ctx, c.auth); err == nil {
		err = now.identifySender()
	}
	if err == nil {
		err = now.admitAtSite()
	}
	if err == nil {
		err = now.authorize()
	}
	if e := s3.Classify(err); e != nil && e.Code.Status() < http.StatusInternalServerError && g.ctx.Err() == nil {
		g.end(e)
	}
	return now, err
}

// stop ends the watch, and returns the rejection if there was one.
func (g *guard) stop() *s3.Error {
	g.end(nil)
	<-g.ended
	g.c.ctx = g.outer
	rejection, _ := context.Cause(g.ctx).(*s3.Error)
	return rejection
}
