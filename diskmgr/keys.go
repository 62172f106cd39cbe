package diskmgr

import (
	"context"
	"sync"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
)

// Keys reads the sealed keys beside the label; see label.ReadKeys.
func (d *Disk) Keys() (newest label.Keys, complete bool, err error) {
	return label.ReadKeys(countedReads{d.monitor, &d.labelReads}, d.Label())
}

// SetKeys overwrites the sealed keys beside the label.
func (d *Disk) SetKeys(k label.Keys) error {
	d.relabel.Lock()
	defer d.relabel.Unlock()
	return label.WriteKeys(d.monitor, d.Label(), k)
}

// ClusterKeys are the newest sealed keys among the disks of one cluster.
type ClusterKeys struct {
	label.Keys
	Disks int
}

// FindKeys reads the sealed keys of the disks among the paths, without taking hold. It leaves out those that
// fail, or that do not respond in time.
func FindKeys(ctx context.Context, paths []string) map[ashlar.ClusterID]ClusterKeys {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	type found struct {
		cluster ashlar.ClusterID
		keys    label.Keys
	}
	results := make(chan found, len(paths))
	var lookers sync.WaitGroup
	for _, path := range paths {
		lookers.Go(func() { // ends when the device responds
			dev, err := blockdev.OpenReadOnly(path)
			if err != nil {
				return
			}
			defer dev.Close()
			if l, _, err := label.Read(dev); err == nil {
				keys, _, _ := label.ReadKeys(dev, l) // the other disks have them too
				results <- found{l.Cluster, keys}
			}
		})
	}
	go func() { lookers.Wait(); cancel() }()
	<-ctx.Done()
	all := map[ashlar.ClusterID]ClusterKeys{}
	for range len(results) {
		f := <-results
		c := all[f.cluster]
		c.Disks++
		if f.keys.Version > c.Version {
			c.Keys = f.keys
		}
		all[f.cluster] = c
	}
	return all
}
