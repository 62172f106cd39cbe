package recovery

// Unreadable objects, and the earlier content that is kept of them.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/ui"
)

// auditMax bounds the commit of an audit record.
const auditMax = 15 * time.Second

// recoverObjects lists the unreadable versions in a report, and returns their keys to kept content as far as
// the operator has consented. Suspects are further objects, as the status names them.
func (r *Run) recoverObjects(ctx context.Context, rep *Report, suspects []string) error {
	c := r.cluster()
	objects := store.New(c.Meta, client.NewStripes(r.Place.Map, r.Hosts.Stripes, ""), r.Place.Map, store.Options{})
	defer objects.Close()
	reverter := store.NewReverter(objects, examiner{r})
	r.say("Examining the unreadable objects, and looking for their earlier content.")
	if err := r.inspect(ctx, store.NewReferences(c.Meta), reverter, &rep.Check, suspects); err != nil {
		return err
	}
	if err := r.searchEarlierRows(ctx, c.Meta, reverter); err != nil {
		return err
	}
	rep.Objects = reverter.Plan(ctx)
	var accepted []*store.Unreadable
	for _, u := range rep.Objects {
		if u.Kept != nil && (u.Kept.Same || r.AcceptDataLoss) {
			accepted = append(accepted, u)
		}
	}
	if n := count(rep.Objects, isKept); n > 0 {
		r.plan = append(r.plan, fmt.Sprintf("Replace %s with kept content.", ui.Count(n, "lost object version")))
	}
	if n := count(rep.Objects, isEarlier); n > 0 {
		rep.Losses = append(slices.Clip(rep.Losses), fmt.Sprintf("earlier content takes the place of %s, even if newer disks return later", ui.Count(n, "lost object version")))
	}
	if r.DryRun || len(accepted) == 0 {
		return context.Cause(ctx)
	}
	if err := r.revert(ctx, c.Meta, reverter, accepted); err != nil {
		return err
	}
	rep.Changed = rep.Changed || slices.ContainsFunc(accepted, isReverted)
	return r.checkData(ctx, c, rep)
}

// revert changes the keys, between an audit record of its start and one of its outcome.
func (r *Run) revert(ctx context.Context, rows meta.Store, reverter *store.Reverter, accepted []*store.Unreadable) error {
	record := r.revertRecord(len(accepted))
	if err := commitRecord(ctx, rows, record, audit.Started); err != nil {
		return fmt.Errorf("no object was changed, because the audit log cannot be written: %w", err)
	}
	for _, u := range accepted {
		if ctx.Err() != nil {
			break
		}
		// A repeated run cannot tell which keys an interrupted one has changed.
		r.say("Reverting bucket %s, key %q.", u.Bucket, u.Key)
		reverter.Revert(ctx, u)
	}
	result, reverted := audit.OK, count(accepted, isReverted)
	if reverted < len(accepted) {
		result = "Failed"
	}
	record.Set("Reverted", fmt.Sprint(reverted))
	if err := commitRecord(context.WithoutCancel(ctx), rows, record, result); err != nil {
		r.Problem(fmt.Sprintf("The audit log lacks the outcome of reverting the objects: %v", err))
	}
	return context.Cause(ctx)
}

func isReverted(u *store.Unreadable) bool { return u.Reverted }
func isKept(u *store.Unreadable) bool     { return u.Kept != nil }
func isEarlier(u *store.Unreadable) bool  { return u.Kept != nil && !u.Kept.Same }

func count(objects []*store.Unreadable, is func(*store.Unreadable) bool) (n int) {
	for _, u := range objects {
		if is(u) {
			n++
		}
	}
	return n
}

// namedAsLost returns the object of each unreadable stripe that a data check names.
func namedAsLost(check *wire.Count) (objects []string) {
	for _, o := range check.Objects {
		if code, err := ashlar.ParseCode(o.Code); err == nil && o.Pieces < int(code.K) && o.Object != "" {
			objects = append(objects, o.Object)
		}
	}
	return objects
}

// inspect gives the reverter every key that may have an unreadable version. A data check names only some
// stripes. If it has found more, all rows are read again.
func (r *Run) inspect(ctx context.Context, rows *store.References, reverter *store.Reverter, check *wire.Count, suspects []string) error {
	inspected := 0
	inspect := func(bucket ashlar.BucketID, key string) error {
		inspected++
		r.out().Set(0, 0, "%d object keys examined", inspected)
		if err := reverter.Inspect(ctx, bucket, key); !errors.Is(err, store.ErrNotAdopted) {
			return err
		}
		return nil
	}
	named := namedAsLost(check)
	for _, object := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(named, suspects)))) {
		name, key, _ := strings.Cut(object, "/")
		bucket, err := rows.ByName(ctx, name)
		if ashlar.Is(err, ashlar.NotFound) {
			continue
		}
		if err == nil {
			err = inspect(bucket, key)
		}
		if err != nil {
			return err
		}
	}
	if uint64(len(named)) >= check.Lost+check.Unknown {
		return nil
	}
	if len(hostsDown(r.Place.Map())) > 0 { // the list could have every object, and no key can be changed
		r.Problem(fmt.Sprintf("%d stripes cannot be read. While a host is offline, only some of their objects are listed.", check.Lost+check.Unknown))
		return nil
	}
	return r.eachLacking(ctx, rows, inspect)
}

// eachLacking calls fn at least once for each key with a stripe of which its own disks list too few pieces.
func (r *Run) eachLacking(ctx context.Context, rows *store.References, fn func(ashlar.BucketID, string) error) error {
	var stripes []ashlar.Stripe
	var owners []ashlar.Owner
	var last ashlar.Owner
	flush := func() error {
		l := r.lookUp(ctx, stripes)
		for i, s := range stripes {
			if l.suffices(s) || owners[i] == last {
				continue
			}
			last = owners[i]
			if err := fn(last.Bucket, last.Key); err != nil {
				return err
			}
		}
		stripes, owners = stripes[:0], owners[:0]
		return nil
	}
	err := rows.Extents(ctx, r.allShards(), func(bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
		for _, x := range extents {
			for s := range x.Stripes(bucket, key, 0, x.Bytes) {
				stripes, owners = append(stripes, s), append(owners, ashlar.Owner{Bucket: bucket, Key: key})
				if len(stripes) < stripesPerLookup {
					continue
				}
				if err := flush(); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

func (r *Run) allShards() (ids []ashlar.ShardID) {
	for id := range ashlar.ShardID(len(r.Place.Map().Shards)) {
		ids = append(ids, id)
	}
	return ids
}

// searchEarlierRows shows the reverter the sources of earlier rows, the oldest first. The trash has a row only for
// minutes, but restored disks also bring back content that was freed long ago.
func (r *Run) searchEarlierRows(ctx context.Context, rows meta.Store, reverter *store.Reverter) error {
	for _, path := range r.Backups {
		if err := reverter.Search(func(see func(meta.Row)) error { return r.readBackup(ctx, path, see) }); err != nil {
			r.say("Warning: the backup %s was not searched: %v", path, err)
		}
	}
	err := reverter.Search(func(see func(meta.Row)) error {
		disks, err := r.running(ctx, r.Place.Map())
		if err != nil {
			return err
		}
		set := r.newSet()
		add(set, disks)
		err = set.EachWritten(ctx, see)
		if missing := set.MissingKey(); missing != nil { // it may be of a history that was abandoned with its key
			r.say("Warning: a part of the journal was not searched: %v", missing)
		}
		return err
	})
	if err != nil {
		return err
	}
	return reverter.Search(func(see func(meta.Row)) error {
		for _, id := range r.allShards() {
			for row, err := range meta.Shard(rows, id).Rows(ctx, meta.ScanRequest{Start: []byte{trash.Kind}, End: []byte{trash.Kind + 1}}) {
				if err != nil {
					return err
				}
				see(row)
			}
		}
		return nil
	})
}

// readBackup verifies a backup before it shows any row.
func (r *Run) readBackup(ctx context.Context, path string, see func(meta.Row)) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	unlock := backup.WithKey(r.Place.Map().NamesKey())
	if _, err := backup.Read(file, backup.Visitor{Unlock: unlock}); err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = backup.Read(file, backup.Visitor{Unlock: unlock, Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
		for _, row := range rows {
			see(row)
		}
		return context.Cause(ctx)
	}})
	return err
}

func (r *Run) revertRecord(versions int) audit.Record {
	record := audit.Record{Action: "cluster:RevertObjects", Request: ashlar.NewID().String(),
		Actor: "unauthenticated", Details: map[string]string{"Versions": fmt.Sprint(versions)}}
	if r.Identity != nil {
		record.Actor = r.Identity.Self().String()
	}
	record.Source, _ = os.Hostname() // empty if there is none
	return record
}

func commitRecord(ctx context.Context, rows meta.Store, record audit.Record, result string) error {
	record.Time, record.Result = time.Now(), result
	ctx, cancel := context.WithTimeout(ctx, auditMax)
	defer cancel()
	return rows.Commit(ctx, 0, record.Txn())
}

func renderObjects(out io.Writer, objects []*store.Unreadable) {
	if len(objects) == 0 {
		return
	}
	w := ui.NewTable(out)
	w.Line("\nBUCKET\tKEY\tVERSION\tWRITTEN\tSTATE")
	for _, u := range objects {
		state := "unreadable"
		if u.Kept != nil {
			content := fmt.Sprintf("its content of %s (%s)", stamp(u.Kept.Modified), ashlar.FormatSize(u.Kept.Bytes))
			if u.Kept.Same {
				content = "the same content from before a rewrite"
			}
			state = "can return to " + content
			if u.Reverted {
				state = "has returned to " + content
			}
		}
		if u.Reason != "" {
			state += "; " + u.Reason
		}
		w.Line("%s\t%s\t%s\t%s\t%s", u.Bucket, u.Key, u.Version, stamp(u.Modified), state)
	}
	w.Flush()
}
