package s3gw

import (
	"fmt"
	"io"
	"math"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/limits/ratelimit"
)

// A rate makes its client wait. Only a request that would wait too long is rejected.

// stepsPerSecond is how finely a body is paced. Each body that flows delays the next request by one step.
const stepsPerSecond = 64

// await waits for the request's turn in a rate. Whose names the limit for a rejection.
func (c *call) await(l *ratelimit.Limiter, name string, rate ratelimit.Rate, whose string) error {
	wait := l.Admit(name, rate, c.s.now(), patience)
	switch {
	case wait == 0:
		return nil
	case wait > patience:
		return slowDown(wait-patience, fmt.Sprintf("The %s limit of %s is exceeded, and too many requests wait for it. Send fewer at once.", whose, rate))
	case c.bulk != nil: // it would keep the bulk writes of others from running, so the client's next request waits
		return nil
	}
	if c.memory == nil {
		if err := c.reserve(0); err != nil {
			return err
		}
	}
	return c.s.sleep(c.ctx, wait)
}

// limitFlow makes the request's bodies keep to a rate of bytes.
func (c *call) limitFlow(rate ratelimit.Rate) {
	if rate.BytesPerSecond == 0 || c.prepaid {
		return
	}
	step := int(min(max(rate.BytesPerSecond/stepsPerSecond, ashlar.KiB), writeStepBytes))
	c.flowStep = min(c.stepBytes(math.MaxInt), step)
}

// stepBytes returns how many of n bytes may flow at once.
func (c *call) stepBytes(n int) int {
	if c.flowStep == 0 {
		return n
	}
	return min(n, c.flowStep)
}

// charge counts bytes of a body, and returns how long they must wait.
func (c *call) charge(bytes int) time.Duration {
	if c.flowStep == 0 {
		return 0
	}
	now := c.s.now()
	return max(c.s.userRates.Charge(c.user, bytes, now), c.s.bucketRates.Charge(string(c.bucket), bytes, now))
}

// pace charges bytes and waits for them, unless they came in a bulk write.
func (c *call) pace(bytes int) error {
	if wait := c.charge(bytes); wait > 0 && c.bulk == nil {
		return c.s.sleep(c.r.Context(), wait)
	}
	return nil
}

// receive returns the request's body as it arrives. Waiting for a rate does not count as the client's slowness.
func (c *call) receive() io.Reader {
	src := newPacer(c.w, c.r.Body, &c.s.limits, &c.received, c.extendWrite)
	if c.s.userRates == nil && c.s.bucketRates == nil {
		return src
	}
	return pacedBody{c, src}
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
