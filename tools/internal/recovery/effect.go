package recovery

// What the restore of a backup would cost: a backup has rows, but the pieces that they name may be freed.

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/wire"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/recovery/journalread"
)

const (
	// effectLines versions of each kind are named, except in a dry run, which names all.
	effectLines = 20
	// savedVersionsMax bounds the memory of a comparison to 256 MiB. Beyond it, a version's time says whether the
	// backup has it, which misses those that an import or replication has brought since.
	savedVersionsMax = 32 << 20
)

// Effect counts the object versions that a restore would cost.
type Effect struct {
	// Unreadable versions are in the backup, and the disks lack their pieces. Unverified ones need disks that do not respond.
	Unreadable int `json:"unreadable"`
	Unverified int `json:"unverified"`
	// Hidden versions are newer than the backup. Uncounted says that not all present rows could be read.
	Hidden    int  `json:"hidden"`
	Uncounted bool `json:"uncounted"`
}

type savedVersion struct {
	bucket  ashlar.BucketID
	key, id string
}

// comparison sets a backup against the disks and the present rows.
type comparison struct {
	*Run
	Effect
	info    backup.Info
	names   map[ashlar.BucketID]string
	seed    maphash.Seed
	saved   []uint64                // hashes of the backup's versions
	waiting map[string]savedVersion // by the key of their manifest, which follows
	// stripes have yet to be looked up, and owners are their versions.
	stripes              []ashlar.Stripe
	owners               []savedVersion
	lastLost, lastUnsure savedVersion
}

// PreviewRestore says what a restore would cost a cluster that is running, and changes nothing.
func (r *Run) PreviewRestore(ctx context.Context, open func() (io.ReadCloser, error)) (Effect, error) {
	defer r.out().Clear()
	c, err := r.checkBackup(ctx, open)
	if err != nil {
		return Effect{}, err
	}
	if m := r.Place.Map(); m.HidesNames() && c.info.Map.NamesKey() == nil && r.CheckJournalKey != nil {
		if err := r.CheckJournalKey(ctx, m); err != nil {
			return Effect{}, err
		}
	}
	st, err := r.Place.Status(ctx)
	c.Uncounted = err != nil || st.Worst.NoMajority > 0
	rows := r.cluster().Meta
	for _, id := range r.allShards() {
		for _, kind := range []byte{row.KindBucket, row.KindObject} {
			if c.Uncounted {
				break
			}
			for found, err := range meta.Shard(rows, id).Rows(ctx, meta.ScanRequest{Start: []byte{kind}, End: []byte{kind + 1}}) {
				c.Uncounted = c.Uncounted || err != nil || c.seePresent(found) != nil
			}
		}
	}
	return c.conclude(), context.Cause(ctx)
}

// approveRestore is for a restore that has begun, so the present rows are only in the journal.
func (r *Run) approveRestore(ctx context.Context, open func() (io.ReadCloser, error), set *journalread.Set) error {
	if r.ApproveRestore == nil {
		return nil
	}
	c, err := r.checkBackup(ctx, open)
	if err != nil {
		return err
	}
	for _, id := range set.Shards() {
		if r.Previewed {
			break
		}
		sh, err := set.Shard(ctx, id)
		if err == nil {
			err = sh.Rows(ctx, journalread.Options{SkipGaps: true}, c.seePresent)
		}
		c.Uncounted = c.Uncounted || err != nil || len(sh.Gaps) > 0
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return r.ApproveRestore(c.conclude())
}

// checkBackup asks the disks for the pieces of all versions in a backup.
func (r *Run) checkBackup(ctx context.Context, open func() (io.ReadCloser, error)) (*comparison, error) {
	in, err := open()
	if err != nil {
		return nil, err
	}
	defer in.Close()
	c := &comparison{Run: r, names: map[ashlar.BucketID]string{}, seed: maphash.MakeSeed(), waiting: map[string]savedVersion{}}
	c.info, err = backup.Read(in, backup.Visitor{Unlock: r.UnlockBackup, Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
		for _, found := range rows {
			if err := c.seeSaved(ctx, found); err != nil {
				return err
			}
		}
		return context.Cause(ctx)
	}})
	if err != nil {
		return nil, err
	}
	if c.info.Map.Cluster != r.Place.Map().Cluster {
		return nil, reject("this is a backup of another cluster")
	}
	c.lookUpStripes(ctx)
	slices.Sort(c.saved)
	return c, context.Cause(ctx)
}

// decode notes the name of a bucket, and returns the row of an object version. That is nil for any other row.
func (c *comparison) decode(found meta.Row) (v savedVersion, m *row.Object, err error) {
	switch found.Key[0] {
	case row.KindBucket:
		var b row.Bucket
		if row.Decode(found.Key, found.Value, &b) == nil && len(b.Id) == len(v.bucket) {
			c.names[ashlar.BucketID(b.Id)] = string(found.Key[1:])
		}
	case row.KindObject:
		m = new(row.Object)
		if err := row.Decode(found.Key, found.Value, m); err != nil || m.DeleteMarker {
			return v, nil, err
		}
		slot, _, _ := row.CutHeader(found.Key)
		key, _, _ := row.UserKey(found.Key)
		v = savedVersion{slot.Bucket, key, fmt.Sprintf("%x", m.Version)}
	}
	return v, m, nil
}

func (c *comparison) seeSaved(ctx context.Context, found meta.Row) error {
	if v, isManifest := c.waiting[string(found.Key)]; isManifest {
		delete(c.waiting, string(found.Key))
		var m row.Manifest
		if err := row.Decode(found.Key, found.Value, &m); err != nil {
			return err
		}
		return c.checkExtents(ctx, v, m.Extents)
	}
	v, m, err := c.decode(found)
	if m == nil {
		return err
	}
	if len(c.saved) < savedVersionsMax {
		c.saved = append(c.saved, maphash.Comparable(c.seed, v))
	}
	if m.NullVersion {
		v.id = store.NullVersion
	}
	if len(m.Manifest) > 0 {
		slot, _, _ := row.CutHeader(found.Key)
		c.waiting[string(slot.Manifest(m.Manifest))] = v
		return nil
	}
	return c.checkExtents(ctx, v, m.Extents)
}

func (c *comparison) checkExtents(ctx context.Context, v savedVersion, columns *row.Extents) error {
	extents, err := columns.List()
	for _, x := range extents {
		for s := range x.Stripes(v.bucket, v.key, 0, x.Bytes) {
			c.stripes, c.owners = append(c.stripes, s), append(c.owners, v)
			if len(c.stripes) == stripesPerLookup {
				c.lookUpStripes(ctx)
			}
		}
	}
	return err
}

// lookUpStripes names the owners of the waiting stripes that cannot be read.
func (c *comparison) lookUpStripes(ctx context.Context) {
	l := c.lookUp(ctx, c.stripes)
	evaluate := func(s ashlar.Stripe) (readable, lost bool) {
		return evaluateStripe(s, func(id wire.PieceID) (bool, bool) { return len(l.holders[id]) > 0, l.doubted[id] })
	}
	c.lookEverywhere(ctx, l, slices.DeleteFunc(slices.Clone(c.stripes), func(s ashlar.Stripe) bool {
		readable, _ := evaluate(s)
		return readable
	})...)
	for i, s := range c.stripes {
		switch readable, lost := evaluate(s); {
		case readable, c.owners[i] == c.lastLost:
		case lost:
			c.lastLost = c.owners[i]
			c.name(&c.Unreadable, "unreadable", c.lastLost)
		case c.owners[i] != c.lastUnsure:
			c.lastUnsure = c.owners[i]
			c.name(&c.Unverified, "unverified", c.lastUnsure)
		}
	}
	c.stripes, c.owners = c.stripes[:0], c.owners[:0]
	c.out().Set(0, 0, "%d object versions of the backup checked", len(c.saved))
}

func (c *comparison) seePresent(found meta.Row) error {
	v, m, err := c.decode(found)
	if m == nil {
		return err
	}
	_, saved := slices.BinarySearch(c.saved, maphash.Comparable(c.seed, v))
	if saved || len(c.saved) == savedVersionsMax && m.ModifiedNs <= c.info.Created.UnixNano() {
		return nil
	}
	if m.NullVersion {
		v.id = store.NullVersion
	}
	c.name(&c.Hidden, "hidden", v)
	return nil
}

func (c *comparison) name(count *int, kind string, v savedVersion) {
	*count++
	if *count <= effectLines || c.DryRun {
		c.say("%-10s  bucket %s, key %q, version %s", kind, cmp.Or(c.names[v.bucket], v.bucket.String()), v.key, v.id)
	}
}

// conclude prints the totals.
func (c *comparison) conclude() Effect {
	total := func(n int, text string) {
		if n > 0 {
			c.say("%s %s.", ui.Count(n, "object version"), text)
		}
	}
	total(c.Unreadable, "of the backup would be listed, but unreadable: the data is missing from the disks")
	total(c.Unverified, "of the backup cannot be checked, because disks do not respond")
	total(c.Hidden, "from after the backup would be hidden")
	if c.Uncounted {
		c.say("Some of the present metadata cannot be read, so further objects may be hidden.")
	}
	return c.Effect
}
