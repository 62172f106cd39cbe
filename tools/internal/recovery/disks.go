package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/diskmgr"
	"ashlar/placement/topology"
	"ashlar/tools/inspect"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/recovery/journalread"
)

// Disk is a data disk with the journal's pieces on it.
type Disk struct {
	ID      ashlar.DiskID
	Cluster ashlar.ClusterID // zero if its label is lost
	// Name is that in its label, Where its path or host.
	Name, Where string
	// Problem says why all or part of it cannot be read. ID is zero if nothing can.
	Problem string
	Pieces  []Piece
	// Headless are the pieces whose headers are damaged. Their data may be readable.
	Headless []wire.PieceID
	// Remnants are torn or damaged, and only parts of them can be read. A daemon does not list them.
	Remnants []Piece
	// LastWrite is the time of its newest piece of an object; zero if that is not known.
	LastWrite time.Time

	// lastSequence is that of the last record on a local device.
	lastSequence uint64
	// discovered: its server was found in a network or a cluster map, and not named.
	discovered bool
	// undescribed are missing from Pieces. Only a disk that is read through its daemon has any.
	undescribed []undescribed
	read        func(ctx context.Context, piece int) ([]byte, error)
	// readPart fills dst with a range of any of its pieces. Corrupt means that other ranges may be readable.
	readPart func(ctx context.Context, id wire.PieceID, off int, dst []byte) error
}

// Piece describes a piece of the journal.
type Piece struct {
	wire.PieceID
	Code        ashlar.Code
	StripeBytes uint32
	Owner       ashlar.Owner
}

// Local reads the devices that paths or globs name, or "auto" finds. It reads all at once, and writes
// nothing. The devices stay open until ctx ends.
func Local(ctx context.Context, patterns []string, progress func(done, all int)) ([]Disk, error) {
	paths, named, err := drives.Places(patterns)
	if err != nil { // the newest part of the journal may be there
		return nil, err
	}
	found := make([]Disk, len(paths))
	var mu sync.Mutex
	done := 0
	var g errgroup.Group
	for i, path := range paths {
		g.Go(func() error {
			found[i] = scan(ctx, path)
			mu.Lock()
			defer mu.Unlock()
			done++
			progress(done, len(paths))
			return nil
		})
	}
	_ = g.Wait() // a failure is the Problem of its disk
	found = oncePerDisk(ctx, found)
	return slices.DeleteFunc(found, func(d Disk) bool { return d.ID == ashlar.DiskID{} && !named[d.Where] }), context.Cause(ctx)
}

// oncePerDisk keeps one device of each disk. Another is a second path or a clone.
func oncePerDisk(ctx context.Context, found []Disk) (kept []Disk) {
	devices := map[ashlar.DiskID][]Disk{}
	for _, d := range found {
		devices[d.ID] = append(devices[d.ID], d)
	}
	for _, d := range found {
		if len(devices[d.ID]) > 1 && d.ID != (ashlar.DiskID{}) {
			devices[d.ID] = []Disk{newest(ctx, devices[d.ID])}
		}
		if d.ID == (ashlar.DiskID{}) || devices[d.ID][0].Where == d.Where {
			kept = append(kept, d)
		}
	}
	return kept
}

// newest returns the device of a disk with the newest label. Writes do not change a label, so among equal ones the
// last record decides.
func newest(ctx context.Context, devices []Disk) Disk {
	var paths []string
	var cluster ashlar.ClusterID
	for _, d := range devices {
		paths, cluster = append(paths, d.Where), cmp.Or(cluster, d.Cluster)
	}
	located, _ := diskmgr.Survey(ctx, paths, cluster, nil)
	labels := located[devices[0].ID]
	for _, s := range labels {
		if diskmgr.RevisionOf(s.Label) != diskmgr.RevisionOf(labels[0].Label) {
			devices = slices.DeleteFunc(devices, func(d Disk) bool { return d.Where == s.Path })
		}
	}
	return slices.MaxFunc(devices, func(a, b Disk) int {
		return cmp.Or(cmp.Compare(a.lastSequence, b.lastSequence), cmp.Compare(len(a.Pieces), len(b.Pieces)))
	})
}

// scan lists the journal's pieces on one device.
func scan(ctx context.Context, path string) Disk {
	s, err := inspect.Select(ctx, path, func(id [16]byte) bool { return ashlar.StripeID(id).IsJournal() })
	if err != nil {
		return Disk{Where: path, Problem: err.Error()}
	}
	context.AfterFunc(ctx, s.Close)
	d := Disk{ID: s.Disk, Cluster: s.Cluster, Name: s.Name, Where: path, LastWrite: s.LastOther, lastSequence: s.LastSequence}
	if s.Unread > 0 {
		d.Problem = fmt.Sprintf("%d segments or record headers cannot be read", s.Unread)
	}
	for _, r := range s.Records {
		d.Pieces = append(d.Pieces, pieceOfRecord(r))
	}
	for _, r := range s.Remnants {
		d.Remnants = append(d.Remnants, pieceOfRecord(r))
	}
	d.read = func(_ context.Context, i int) ([]byte, error) { return s.Read(&s.Records[i]) }
	for _, r := range s.Headless {
		d.Headless = append(d.Headless, wire.PieceID{Stripe: r.Stripe, Index: r.Piece})
	}
	records := sync.OnceValue(func() map[wire.PieceID][]inspect.Record { // they are rarely needed
		byID := map[wire.PieceID][]inspect.Record{}
		for _, r := range slices.Concat(s.Records, s.Headless, s.Remnants) {
			id := wire.PieceID{Stripe: r.Stripe, Index: r.Piece}
			byID[id] = append(byID[id], r)
		}
		return byID
	})
	d.readPart = func(_ context.Context, id wire.PieceID, off int, dst []byte) (err error) {
		for _, r := range records()[id] {
			if err = s.ReadAt(&r, dst, int64(off)); err == nil {
				return nil
			}
		}
		return ashlar.E("recovery: read", path, ashlar.Corrupt, err)
	}
	return d
}

func pieceOfRecord(r inspect.Record) Piece {
	return Piece{
		PieceID: wire.PieceID{Stripe: r.Stripe, Index: r.Piece}, Code: ashlar.Code{K: r.K, M: r.M}, StripeBytes: r.StripeBytes,
		Owner: ashlar.Owner{Bucket: r.Bucket, Key: r.Key, Part: r.Part, Offset: r.ObjectOffset},
	}
}

// partsOf returns what reads ranges of a piece, or nil if the disk offers only complete pieces.
func (d *Disk) partsOf(id wire.PieceID) journalread.ReadPart {
	if d.readPart == nil {
		return nil
	}
	return func(ctx context.Context, off int, dst []byte) error { return d.readPart(ctx, id, off, dst) }
}

// unreachable remembers that a host has failed during a read. The journal's reader cannot tell that from a
// lost piece, so the findings are valid only if check returns nil afterwards.
type unreachable struct {
	mu  sync.Mutex
	err error
}

func (u *unreachable) note(err error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.err = cmp.Or(u.err, err)
	return err
}

func (u *unreachable) check() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err != nil {
		return fmt.Errorf("a host stopped responding while the journal was read; run the command again: %w", u.err)
	}
	return nil
}

func idsOf(disks []Disk) map[ashlar.DiskID]bool {
	ids := map[ashlar.DiskID]bool{}
	for _, d := range disks {
		ids[d.ID] = true
	}
	return ids
}

// withoutReplaced removes the names that a newer map gives to a disk that was found, and to none that is missing.
func withoutReplaced(names []string, newer *topology.Map, found map[ashlar.DiskID]bool) []string {
	still, _ := missing(newer, found)
	return slices.DeleteFunc(names, func(name string) bool {
		replaces := func(d topology.Disk) bool { return d.Name == name && found[d.ID] }
		return slices.ContainsFunc(newer.Disks, replaces) && !slices.Contains(still, name)
	})
}

// missing returns the disks of a map that hold data and are not among those found, and the number
// of placement groups that lack more of them than a large or former erasure code has parity.
func missing(m *topology.Map, found map[ashlar.DiskID]bool) (names []string, groups int) {
	absent := map[topology.DiskNum]bool{}
	for id, g := range m.Groups {
		lacks, disks := lacking(m, g, found)
		for _, num := range disks {
			absent[num] = true
		}
		t := m.Table(m.TableOf(ashlar.GroupID(id)))
		if slices.ContainsFunc(t.Codes(), func(c ashlar.Code) bool {
			n, _ := slices.BinarySearch(lacks, c.Pieces())
			return n > int(c.M) && (c != t.Small || c == t.Large)
		}) {
			groups++
		}
	}
	for num, d := range m.Disks {
		if absent[topology.DiskNum(num)] {
			names = append(names, d.Name)
		}
	}
	return names, groups
}

// lacking returns the positions of a placement group whose pieces are not all on the disks found, in ascending
// order, and the other disks that hold them.
func lacking(m *topology.Map, g topology.Group, found map[ashlar.DiskID]bool) (positions []int, absent []topology.DiskNum) {
	for i, num := range g.Disks {
		holders, incomplete := []topology.DiskNum{num}, false
		for _, f := range g.Fills {
			if int(f.Position) == i { // the older pieces are still on the previous disk
				holders = append(holders, f.From)
				incomplete = f.Gap
			}
		}
		for _, num := range holders {
			if !found[m.Disks[num].ID] {
				absent, incomplete = append(absent, num), true
			}
		}
		if incomplete {
			positions = append(positions, i)
		}
	}
	return positions, absent
}
