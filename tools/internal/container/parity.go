package container

// A store has at least the redundancy that its variables ask for, or does not start.

import (
	"context"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/tools/internal/setup"
)

// piecesMax is the size of MinIO's largest set of drives.
const piecesMax = 16

// parityAsked is the number of disks whose loss all objects must survive, and the variable that says so.
func (e *environment) parityAsked() (uint8, string) {
	if e.minio == nil {
		return 0, ""
	}
	return e.minio.Parity, e.minio.ParityFrom
}

// raiseParity changes the plan of a new store. Disks are those of all containers.
func (e *environment) raiseParity(plan *setup.Plan, disks int) error {
	parity, variable := e.parityAsked()
	switch {
	case disks < 2*int(parity):
		return invalid("%s needs %d disks, and the store would have %d, because paths on one file system or drive are one disk. "+
			"Mount each path from a drive of its own, or remove the variable", variable, 2*parity, disks)
	case plan.Large.M >= parity:
	case e.cluster != nil || e.code != ashlar.Code{}:
		return invalid("%s asks for more parity than the erasure code %v has: change ASHLAR_CODE, or remove the variable", variable, plan.Large)
	default:
		plan.Large = ashlar.Code{K: uint8(min(disks, piecesMax)) - parity, M: parity}
	}
	plan.Small.M = max(plan.Small.M, parity)
	plan.DisksNeeded = setup.Shape{Servers: plan.Servers, Disks: disks / plan.Servers}.DisksNeeded(plan.Large)
	return nil
}

// compareParity takes the erasure codes of a store that exists.
func (e *environment) compareParity(large, small ashlar.Code) error {
	const remedy = "It applies only to a new store, so remove it; `ashlar class set` changes the erasure code"
	code := e.code
	if e.cluster != nil {
		code = e.cluster.code
	}
	if code.M > large.M {
		return invalid("ASHLAR_CODE asks for more parity than this store's erasure code %v has. %s", large, remedy)
	}
	if parity, variable := e.parityAsked(); parity > min(large.M, small.M) {
		return invalid("%s asks for more parity than this store's erasure codes %v and %v have. %s", variable, large, small, remedy)
	}
	return nil
}

// checkParity asks the quorum only if the codes of the first start are not enough, because they may have changed since.
func (c *container) checkParity(ctx context.Context) error {
	if c.env.compareParity(c.Record.Plan.Large, c.Record.Plan.Small) == nil {
		return nil
	}
	return c.WithQuorum(func(q *client.Client) error {
		if err := c.waitFor(ctx, func() error { _, err := ledMap(ctx, q); return err }); err != nil {
			return err
		}
		return c.env.compareParity(q.Map().Settings.Large, q.Map().Settings.Small)
	})
}
