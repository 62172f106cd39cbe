//go:build integration

package snapshots

import (
	"errors"
	"fmt"
	"time"

	"ashlar/placement/health"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

// changeCluster makes the changes of the case with the commands of the manual.
func (r *run) changeCluster() {
	if r.changes&rotateKey != 0 {
		r.rotateKey()
	}
	if r.changes&addShards != 0 {
		r.succeed("shard", "add", "--total", fmt.Sprint(shards+1), "--wait")
		r.succeed("partition", "move", clustertest.BucketName, fmt.Sprint(r.random.IntN(shards)), "--to-shard", fmt.Sprint(shards), "--wait")
	}
	if r.changes&replaceDisks != 0 {
		r.replaceDisks()
	}
}

// rotateKey makes a new encryption key the current one, and in some cases re-wraps the objects, which waits half a minute.
func (r *run) rotateKey() {
	const name = "second"
	r.succeed("keyring", "add", name)
	for _, s := range r.servers[1:] {
		r.writeFile(s.keyring(), r.readFile(r.servers[0].keyring()))
	}
	r.await("the new key", 2*time.Second, func() error {
		var report operate.KeyringReport
		r.query(&report, "keyring", "status")
		for _, key := range report.Keys {
			if key.Name == name && len(key.CurrentOn) == len(r.servers) {
				return nil
			}
		}
		return errors.New("it is not current on all gateways")
	})
	if r.random.IntN(4) == 0 {
		r.succeed("keyring", "rewrap")
	}
}

// replaceDisks adds disks to each server, and drains as many: one, or in some cases all.
// The drained disks stay in their servers.
func (r *run) replaceDisks() {
	count := 1
	if r.random.IntN(len(r.servers)+1) == 0 {
		count = len(r.servers[0].disks)
	}
	var old []*disk
	total := 0
	for _, s := range r.servers {
		for _, i := range r.random.Perm(len(s.disks))[:count] {
			old = append(old, s.disks[i])
		}
		r.addDisks(s, count)
		total += len(s.disks)
	}
	daemons := servicesOf(r.servers, daemonService)
	stopServices(daemons...)
	startServices(daemons...)
	r.awaitStatus("the new disks", func(st health.Status) bool { return st.Disks.Up == total })
	for _, d := range old {
		r.succeed("disk", "drain", d.name)
		d.drained = true
	}
	r.awaitStatus("the drains", func(st health.Status) bool {
		return st.Moves == nil && !clustertest.Raised(st, health.DiskDraining, "")
	})
}
