package simulation

// Any change to the product can lead a seed away from a hard path. So a sample does not rely on its fixed
// seeds alone: it adds those whose schedules promise what it lacks.

import "slices"

// pathCauses has the kind of event that mostly leads to a hard path. Many schedules reach the other paths.
var pathCauses = map[string]Kind{
	pathBackupContinued:   "backup-killed",
	pathCheckContinued:    "check-interrupted",
	pathCompactionDamage:  "device-rots",
	pathDamageRebuilt:     "device-rots",
	pathSetAside:          "blocks-unreadable",
	pathAutomaticSplit:    "automatic-splits",
	pathMerge:             "merge-partition",
	pathMergeCancelled:    "merge-partition",
	pathCacheServes:       "revocation",
	pathBucketQuota:       "quota",
	pathAccountQuota:      "quota",
	pathAdmitted:          "quota",
	lateStep(meterJob):    "quota",
	pathQueueFull:         "target-dies",
	pathExpiry:            "expiry",
	pathNoncurrentKept:    "expiry",
	pathLoneMarker:        "expiry",
	pathExtended:          "locks",
	pathBypassed:          "locks",
	pathCompressing:       "compression-plan",
	pathDecompressing:     "compression-plan",
	pathIncompressible:    "compression-plan",
	"restore of a backup": "backup",

	pathBatchPowerCut:      "batch-interrupted",
	pathBatchSecondFailure: "batch-interrupted",
}

// agedKinds occur only WithAgedDisks.
var agedKinds = []Kind{"disk-read-only", "pieces-damaged"}

// Unplayed returns the kinds of events that Generate chooses, and that have happened in no run.
func (t *Totals) Unplayed() (missing []Kind) {
	for _, k := range kinds {
		if t.counts.Events[k.kind] == 0 && !slices.Contains(agedKinds, k.kind) {
			missing = append(missing, k.kind)
		}
	}
	return missing
}

// Needs reports whether a scenario may add a hard path or a kind of event that the runs lack.
func (t *Totals) Needs(s Scenario) bool {
	wanted := t.Unplayed()
	for _, path := range t.Unreached() {
		cause, known := pathCauses[path]
		if !known {
			return true
		}
		wanted = append(wanted, cause)
	}
	return slices.ContainsFunc(s.Events, func(e Event) bool { return slices.Contains(wanted, e.Kind) })
}
