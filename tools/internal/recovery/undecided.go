package recovery

// The restore of a backup abandons the journals of the shards that the backup lacks. If an older release has lost the
// time of that restore, such a journal looks like that of a forgotten shard. Leaving it out may lose metadata, and
// using it may bring back what the operator has discarded. So both count as losses, which need consent.
//
// A shard that the map lacks is left out, because that can be undone: its journal stays on the disks, and stops the
// next shard with its number.

import (
	"cmp"
	"fmt"

	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// mayBeAbandoned reports whether the map cannot tell if a journal precedes the last restore of a backup.
func mayBeAbandoned(m *topology.Map, j *journalread.Shard) bool {
	latest, exact := m.RestoredAt()
	imported := uint32(j.ID) < m.Restore.Shards // the shard has begun another journal since
	return !exact && !imported && (latest.IsZero() || j.Until.Before(latest))
}

// leftOutLosses describes the undecided journals of the shards that the map will lack after the recovery.
func (f *Findings) leftOutLosses() (losses []string) {
	listed := max(len(f.Map.Shards), len(cmp.Or(f.newerMap, f.Map).Shards))
	for _, j := range f.undecided {
		if int(j.ID) < listed {
			continue
		}
		losses = append(losses, fmt.Sprintf("shard %d is not in the cluster map, and is left out because its journal, which ends at %s, "+
			"may be from before the restore of a backup. To decide afterwards, run `ashlar shard add --total %d`, which stops that shard. "+
			"Then run `ashlar recover` to bring its metadata back. Only if you restored a backup after that time, "+
			"run `ashlar shard accept-rollback %[1]d` instead, which discards it", j.ID, stamp(j.Until), j.ID+1))
	}
	return losses
}

// withUndecided adds a loss if the shard would be recovered from a journal that a restore may have abandoned.
func (e examined) withUndecided(m *topology.Map) examined {
	if j := e.shard.journal; j != nil && mayBeAbandoned(m, j) {
		e.losses = append(e.losses, fmt.Sprintf("shard %d: its journal, which ends at %s, may be from before the restore of a backup. "+
			"If it is, objects that the restore has discarded come back. If the shard has stopped just after it was added, "+
			"`ashlar shard accept-rollback %[1]d` discards that journal instead", j.ID, stamp(j.Until)))
	}
	return e
}
