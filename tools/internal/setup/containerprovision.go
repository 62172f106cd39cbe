package setup

import (
	"context"
	"time"

	"ashlar"
	"ashlar/tools/internal/connect"
	"ashlar/tools/internal/provision"
)

// provisionWait is how long provisioning may delay the start: a store that cannot write must
// still serve reads.
const provisionWait = time.Minute

// provision applies ASHLAR_PROVISION_FILE. It reports false if ctx has ended first.
func (c *container) provision(ctx context.Context) (finished bool) {
	if c.env.provision == nil {
		return true
	}
	ask, end := provision.Operator(connect.Target{})
	defer end()
	for n := 0; ctx.Err() == nil; n++ {
		result, err := c.env.provision.Apply(ctx, provision.Cluster{Gateway: c.rootClient(), Ask: ask})
		if len(result.Changes) > 0 {
			c.say("ASHLAR_PROVISION_FILE: %s", result.Summary())
		}
		switch {
		case err == nil:
			return true
		case ctx.Err() != nil:
		case !provision.Transient(err):
			c.say("Warning: ASHLAR_PROVISION_FILE was not applied completely: %v", err)
			return true
		default:
			c.say("ASHLAR_PROVISION_FILE was not applied yet: %v", err)
			_ = ashlar.Backoff{Min: time.Second, Max: time.Minute}.Sleep(ctx, n) // the loop checks ctx
		}
	}
	return false
}
