package simulation

// Hard paths are those that ordinary requests and faults rarely reach. Each is counted where its
// effect shows: in a response, a commit, a stored row, a map or a log line.

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"
)

// The names of hard paths in Counts.Requests. See also lateStep.
const (
	pathScanPage         = "scan that continues after a tiny page"
	pathNearbyRead       = "linearizable read in the gateway's zone"
	pathBackupPage       = "backup that continues after a tiny page"
	pathBackupContinued  = "backup that continues after a kill"
	pathCheckContinued   = "data check that a new leader continues"
	pathLaterPortion     = "rebuild that continues with a later portion"
	pathCompaction       = "log that has compacted"
	pathCompactionDamage = "compaction of a damaged record"
	pathDamageRebuilt    = "damaged piece that the cluster rebuilds"
	pathSetAside         = "segment that a start sets aside"
	pathAutomaticSplit   = "automatic split"
	pathMerge            = "merge of an empty partition"
	pathMergeCancelled   = "merge that a write cancels"
	pathCacheServes      = "removed bucket or key that is still cached"
	pathCacheValidates   = "cache that reads which rows have changed"
	pathBucketQuota      = "write beyond a bucket's quota"
	pathAccountQuota     = "write beyond an account's quota"
	pathAdmitted         = "write within a bucket's quota"
	pathExpiry           = "expiry of a current version"
	pathNoncurrent       = "expiry of a noncurrent version"
	pathNoncurrentKept   = "expiry that keeps newer noncurrent versions"
	pathLoneMarker       = "expiry of a delete marker"
	pathExtended         = "retention that is extended"
	pathBypassed         = "governance retention that is bypassed"
	pathGovernance       = "request that a governance retention rejects"
	pathCompliance       = "request that a compliance retention rejects"
	pathLegalHold        = "DELETE that a legal hold rejects"
	pathCompressedRead   = "GET of a compressed object"
	pathCompressing      = "rewrite that compresses"
	pathDecompressing    = "rewrite that decompresses"
	pathIncompressible   = "plan that ends despite incompressible data"

	pathBatchPowerCut      = "power cut within a batch of a rebuild"
	pathBatchSecondFailure = "second failure within a batch of a rebuild"
)

// These are excuses of the checker and steps of the operator that about one seed in a thousand needs.
// Fixed seeds reach the first two, and the tests in rare_test.go the others.
const (
	pathOutrun           = "excuse: a replica that a recovery lacked"
	pathUnreadDisk       = "excuse: a disk that a recovery lacked"
	pathSilentCheckpoint = "excuse: a checkpoint on silent disks"
	pathSpaceForAudit    = "space that is added to name the audit bucket"
	pathBadBlocksLast    = "disk that is replaced for its bad blocks"
)

var hardPaths = []string{
	pathScanPage, pathNearbyRead, pathBackupPage, pathBackupContinued, pathCheckContinued, pathCompaction, pathCompactionDamage, pathDamageRebuilt, pathSetAside,
	pathAutomaticSplit, pathMerge, pathMergeCancelled, pathCacheServes, pathCacheValidates, pathBucketQuota, pathAccountQuota, pathAdmitted,
	pathExpiry, pathNoncurrent, pathNoncurrentKept, pathLoneMarker, pathExtended, pathBypassed, pathGovernance, pathCompliance, pathLegalHold,
	lateStep(splitJob), lateStep(meterJob), lateStep(auditJob), lateStep(lifecycleJob), lateStep(rewriteJob),
	"direct write", "write in a race that is rejected", "splits that slowed their writers", "switch of a rewrite",
	"restore of a backup", "recovery of shards", "loss of all metadata",
	pathCompressedRead, pathCompressing, pathDecompressing, pathIncompressible,
	pathBatchPowerCut, pathBatchSecondFailure, pathLaterPortion,
	pathOutrun, pathUnreadDisk, pathQueueFull, pathFreeCompared, pathFreeInMove, pathPlanCompared,
}

// rareStream is the random stream that nothing else draws from.
const rareStream = 0x72617265

// addRarePaths chooses the limits, and adds the events that lead to hard paths. Among all other kinds
// those would be too rare for the fixed seeds.
func addRarePaths(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, rareStream))
	shape := &s.Shape
	shape.Limits = newLimits(r)
	shape.Metered = r.IntN(7) == 0
	for _, rare := range []struct {
		kind   Kind
		wanted bool
	}{
		{"quota", shape.Metered},
		{"automatic-splits", r.IntN(9) == 0},
		{"split-partition", r.IntN(12) == 0},
		{"expiry", shape.Versioned && r.IntN(2) == 0},
		{"locks", shape.Locked},
		{"revocation", shape.Tenants},
		{"backup", r.IntN(8) == 0},
		{"backup-killed", r.IntN(6) == 0},
		{"device-rots", shape.RealLogs && r.IntN(2) == 0},
	} {
		if !rare.wanted {
			continue
		}
		e := Event{Kind: rare.kind, After: randomSpan(r) % reportLag, For: randomSpan(r), Count: 1, Pick: r.Uint64()}
		if e.Kind == "backup" { // it is restored only if no fault has begun by then
			e.For %= 2 * step
		}
		s.insert(oneOf(r, 0, 0, r.IntN(len(s.Events)+1)), e) // mostly early, while the cluster can still do what it asks for
	}
	if shape.Hosts >= 3 && !shape.RealLogs && r.IntN(4) == 0 {
		s.insert(0, Event{Kind: "check-interrupted", After: 5 * time.Second, Count: 1, Pick: r.Uint64()})
	}
	shape.PortionWork = r.IntN(2) // in newLimits, this draw would change the events of the fixed seeds
}

// reached counts a hard path. The caller does not hold mu.
func (w *world) reached(path string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count(path, nil)
}

// excused counts an excuse if it applies, and reports whether it does. The caller holds mu.
func (w *world) excused(path string, applies bool) bool {
	if applies {
		w.count(path, nil)
	}
	return applies
}

func (t *Totals) addPaths(c Counts) {
	if t.reached == nil {
		t.reached = map[string]int{}
	}
	for _, path := range hardPaths {
		t.reached[path] += min(c.Requests[path], 1)
	}
}

// Unreached returns the hard paths that no run has reached.
func (t *Totals) Unreached() (paths []string) {
	for _, path := range hardPaths {
		if t.reached[path] == 0 {
			paths = append(paths, path)
		}
	}
	return paths
}

// PrintPaths writes how often each hard path was reached.
func (t *Totals) PrintPaths(out io.Writer) {
	fmt.Fprintf(out, "%-48s %6s %6s\n", "hard path", "seeds", "times")
	for _, path := range hardPaths {
		fmt.Fprintf(out, "%-48s %6d %6d\n", path, t.reached[path], t.counts.Requests[path])
	}
}

// PrintCoverage writes the line that .ci/run shows of a run that has passed.
func (t *Totals) PrintCoverage(out io.Writer) {
	rarest := slices.MinFunc(hardPaths, func(a, b string) int { return t.reached[a] - t.reached[b] })
	fmt.Fprintf(out, "hard paths: %d of %d reached, the rarest (%s) by %d of %d seeds; seeds not checked to the end: %d\n",
		len(hardPaths)-len(t.Unreached()), len(hardPaths), rarest, t.reached[rarest], t.Seeds, t.Stopped())
}
