package wire

import "ashlar/placement/topology"

// FromDiskKeys encodes the keys of the data disks. The zero value is nil.
func FromDiskKeys(k topology.DiskKeys) *DiskKeys {
	if k == (topology.DiskKeys{}) {
		return nil
	}
	return &DiskKeys{Version: k.Version, Sealed: []byte(k.Sealed), Stored: k.Stored, Names: []byte(k.Names)}
}

// ToDiskKeys is the inverse of FromDiskKeys.
func ToDiskKeys(w *DiskKeys) topology.DiskKeys {
	return topology.DiskKeys{Version: w.GetVersion(), Sealed: string(w.GetSealed()), Stored: w.GetStored(), Names: string(w.GetNames())}
}
