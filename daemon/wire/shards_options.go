package wire

import (
	"ashlar/daemon/meta"
	"ashlar/daemon/wire/shardspb"
)

// optionsToPB returns nil for a call without options. Versions 1 and 2 ignore the message. Every guard
// holds there, because no partition moves below feature level 3.
func optionsToPB(o meta.Options) *shardspb.Demands {
	if o.IsZero() {
		return nil
	}
	return &shardspb.Demands{Guard: o.Guard.Key, GuardExists: o.Guard.Exists, Journaled: o.Journaled, Removal: o.Removal, Generation: o.Generation}
}

func optionsFromPB(d *shardspb.Demands) meta.Options {
	if d == nil {
		return meta.Options{}
	}
	o := meta.Options{Removal: d.Removal, Journaled: d.Journaled, Generation: d.Generation}
	if len(d.Guard) > 0 {
		o.Guard = meta.Guard{Key: d.Guard, Exists: d.GuardExists}
	}
	return o
}
