package simulation

// With production limits, a simulated cluster never fills a page, a cache or a portion of groups, and no lease ends.

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// Limits replace those of the product, unless they are zero.
type Limits struct {
	// ScanRows and BackupRows are the most rows that a host sends in one page.
	ScanRows, BackupRows int
	// CacheBytes and CacheExpiry are those of store.Options, for buckets and identities.
	CacheBytes  int
	CacheExpiry time.Duration
	// Lease is the longest lease of a gateway's job.
	Lease time.Duration
	// Rivals lets other processes overtake the steps of those jobs.
	Rivals bool
	// PortionWork is that of placement.Config. With 1, the leader searches one group at each tick.
	PortionWork int
}

func newLimits(r *rand.Rand) Limits {
	return Limits{
		ScanRows: oneOf(r, 0, 0, 0, 0, 0, 0, 1, 2, 5), BackupRows: oneOf(r, 0, 2, 7, 20),
		CacheBytes: oneOf(r, 0, 0, 0, 2*ashlar.KiB), CacheExpiry: oneOf(r, 0, time.Minute, time.Minute),
		Lease: oneOf(r, 0, 2*time.Second, 3*time.Second), Rivals: r.IntN(4) > 0,
	}
}

// pagedKinds are the rows of which there can be any number. A page ends early only when it has
// megabytes, so the product may expect the few rows of other kinds in one.
var pagedKinds = []byte{
	row.KindBucket, row.KindObject, row.KindUpload, row.KindPart, row.KindAgenda, row.KindIdentity, row.KindEvent,
	row.KindChange, row.KindRedo, row.KindUsage, trash.Kind,
}

// scan asks a host for a page of at most ScanRows.
func (w *world) scan(req meta.ScanRequest, send func(meta.ScanRequest) (meta.ScanPage, error)) (meta.ScanPage, error) {
	most := w.shape.ScanRows
	shortened := most > 0 && most < cmp.Or(req.Limit, meta.ScanRowsMax) && len(req.Start) > 0 && slices.Contains(pagedKinds, req.Start[0])
	if shortened {
		req.Limit = most
	}
	page, err := send(req)
	if shortened && page.Next != nil {
		w.reached(pathScanPage)
	}
	if len(page.Rows) > 0 && bytes.HasPrefix(req.Start, row.LeaseKey("changes ")) {
		w.reached(pathCacheValidates)
	}
	return page, err
}

// backupPage returns at most BackupRows of a page.
func (w *world) backupPage(page meta.ScanPage) meta.ScanPage {
	most := w.shape.BackupRows
	if most == 0 || len(page.Rows) <= most {
		return page
	}
	w.reached(pathBackupPage)
	return meta.ScanPage{Rows: page.Rows[:most], Next: bytes.Clone(page.Rows[most].Key)}
}

// countPortions counts a map, newer than the epoch seen, in which the rebuild of a disk has continued with
// a later group. A single search would have reassigned all its groups at one epoch.
func (w *world) countPortions(m *topology.Map, seen ashlar.Epoch) {
	if w.shape.PortionWork == 0 {
		return
	}
	began := map[topology.DiskNum]ashlar.Epoch{}
	for _, g := range m.Groups {
		for _, f := range g.Fills {
			if !f.Lost || f.Gap { // a Fill with a gap was reassigned again
				continue
			}
			began[f.From] = cmp.Or(began[f.From], f.Since)
			if f.Since > max(began[f.From], seen) {
				w.reached(pathLaterPortion)
				return
			}
		}
	}
}
