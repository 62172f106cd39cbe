package s3gw

import (
	"fmt"
	"io"
	"time"

	"ashlar"
)

// A rate makes its client wait. Only a request that would wait too long is rejected.

// stepsPerSecond is how finely a body is paced. Each body that flows delays the next request by one step.
const stepsPerSecond = 64

// await waits for the request's turn in each limit. All its waits together end within patience.
func (c *call) await(limits ...limit) error {
	for _, l := range limits {
		longest := patience - c.waited
		wait := l.meters.Admit(l.name, l.rate, c.s.now(), longest)
		switch {
		case wait > longest:
			return slowDown(wait-longest, fmt.Sprintf("The %s's limit of %s is exceeded, and too many requests wait for it. Send fewer at once.", l.kind, l.rate))
		case wait == 0:
			continue
		case c.bulk != nil: // it would keep the bulk writes of others from running, so the client's next request waits
			continue
		}
		if c.memory == nil {
			if err := c.reserve(0); err != nil {
				return err
			}
		}
		c.waited += wait
		if err := c.s.sleep(c.ctx, wait); err != nil {
			return err
		}
	}
	return nil
}

// bytesPerSecond returns the lowest limit of the request's bytes, or 0 if there is none.
func (c *call) bytesPerSecond() (lowest int64) {
	for _, l := range c.flowLimits(make([]limit, 0, limitsUsual)) {
		if rate := int64(l.rate.BytesPerSecond); rate > 0 && (lowest == 0 || rate < lowest) {
			lowest = rate
		}
	}
	return lowest
}

// stepBytes returns how many of n bytes may flow at once.
func (c *call) stepBytes(n int) int {
	if rate := c.bytesPerSecond(); rate > 0 {
		return min(n, int(min(max(rate/stepsPerSecond, ashlar.KiB), writeStepBytes)))
	}
	return n
}

// charge counts bytes of a body, and returns how long they must wait.
func (c *call) charge(bytes int) (wait time.Duration) {
	for _, l := range c.flowLimits(make([]limit, 0, limitsUsual)) {
		wait = max(wait, l.meters.Charge(l.name, l.rate, bytes, c.s.now()))
	}
	return wait
}

// pace charges bytes and waits for them. Those of a bulk write do not wait for a rate.
func (c *call) pace(bytes int) error {
	if wait := c.charge(bytes); wait > 0 && c.bulk == nil {
		c.costs.waited.Add(int64(wait))
		if err := c.s.sleep(c.r.Context(), wait); err != nil {
			return err
		}
	}
	return c.spendOnBytes(bytes)
}

// receive returns the request's body as it arrives. Waiting for a rate does not count as the client's slowness.
func (c *call) receive() io.Reader {
	return pacedBody{c, newPacer(c.w, c.r.Body, &c.s.limits, &c.received, c.extendWrite)}
}

type pacedBody struct {
	c   *call
	src io.Reader
}

func (b pacedBody) Read(p []byte) (int, error) {
	n, err := b.src.Read(p[:b.c.stepBytes(len(p))])
	if gone := b.c.pace(n); gone != nil {
		return n, gone
	}
	return n, err
}

// paced is embedded in the bodies that may come from receive. It implements store.Paced, and its zero value has no limit.
type paced struct{ by *call }

func (p paced) LimitBytesPerSecond() int64 {
	if p.by == nil {
		return 0
	}
	return p.by.bytesPerSecond()
}
