package importer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/signed"
)

// LastRun names the latest run that can be undone, and is no undo itself.
const LastRun = "last"

var errWrittenSince = errors.New("the key was written since, and an undo does not replace that: delete the newer object to bring this one back")

// undo brings back what runs have kept. It leaves their entries as they are, so it can be repeated.
type undo struct {
	*Import
	// bucket is the undo bucket that is being read.
	bucket string
	// predicted has the versions that a dry run has named. A run and its repetition can both keep one.
	predicted keySet
	mu        sync.Mutex
	targets   map[[2]string]*undoTarget
}

// undoTarget is a bucket that an undo writes to.
type undoTarget struct {
	*bucket
	open, prepare sync.Once
	err           error
	unprepared    error
}

// undoRecords returns the runs that the key can undo, by id.
func (im *Import) undoRecords(ctx context.Context) (map[string]undoRecord, error) {
	list, err := im.to.listBuckets(ctx, replicator.UndoPrefix)
	runs := map[string]undoRecord{}
	for name := range list.created {
		id := strings.TrimPrefix(name, replicator.UndoPrefix)
		if r, err := im.readUndoRecord(ctx, id); err == nil {
			runs[id] = r
		} else if ends(ctx, err) || s3client.Transient(err) {
			return nil, err
		}
	}
	return runs, err
}

func (im *Import) readUndoRecord(ctx context.Context, id string) (r undoRecord, err error) {
	_, doc, err := im.to.do(ctx, settingCall(http.MethodGet, replicator.UndoPrefix+id, replicator.SubresourceImport, nil))
	if err == nil && (json.Unmarshal(doc, &r) != nil || r.Undo != undoFormat) {
		err = errors.New("a newer release made that run: use that release")
	}
	return r, err
}

// findRuns returns the runs that the operator means, the latest first.
func (im *Import) findRuns(ctx context.Context, names string) ([]string, error) {
	if names == LastRun {
		return im.findLastRuns(ctx)
	}
	runs := map[string]undoRecord{}
	for id := range strings.SplitSeq(names, ",") {
		r, err := im.findRun(ctx, id)
		if err != nil {
			return nil, err
		}
		runs[id] = r
	}
	ids := inOrder(runs)
	slices.Reverse(ids)
	return ids, nil
}

func (im *Import) findRun(ctx context.Context, id string) (r undoRecord, err error) {
	if _, invalid := s3.ParseBucket(replicator.UndoPrefix + id); invalid == nil {
		r, err = im.readUndoRecord(ctx, id)
		if signed.HasCode(err, "AccessDenied") {
			return r, fmt.Errorf("only the root key and the user who made the run can undo it: %w", err)
		} else if err == nil && time.Now().After(r.Until) {
			im.notice(Notice{Type: Failed, Item: "undo", Reason: "its time was over at " + r.Until.Format(time.RFC3339) + ", so only what has not expired yet is brought back"})
		}
		if s3client.StatusOf(err) != http.StatusNotFound {
			return r, err
		}
	}
	ids, _, err := im.undoableRuns(ctx)
	if err != nil {
		return r, err
	}
	return r, fmt.Errorf("there is no run %q to undo: name one of %s", id, strings.Join(ids, ", "))
}

// findLastRuns returns the latest run and the interrupted ones that it repeats.
func (im *Import) findLastRuns(ctx context.Context) (last []string, err error) {
	ids, runs, err := im.undoableRuns(ctx)
	if err != nil {
		return nil, err
	}
	latest := ids[len(ids)-1]
	var earlier []string
	for _, id := range slices.Backward(ids) {
		if id != latest && !slices.Contains(runs[latest].Repeats, id) {
			earlier = append(earlier, id)
		} else if err := im.checkMadeBySelf(ctx, id); err != nil {
			return nil, err
		} else {
			last = append(last, id)
		}
	}
	reason := "the latest run is " + latest
	if len(last) > 1 {
		reason += ". The interrupted runs that it repeats are undone too: " + strings.Join(last[1:], ", ")
	}
	if earlier != nil {
		reason += ". What earlier runs removed comes back with their own --undo: " + strings.Join(earlier, ", ")
	}
	im.notice(Notice{Type: Note, Item: "undo", Reason: reason})
	return last, nil
}

// undoableRuns returns the runs whose time is not over, the latest last, and fails if there is none.
// It leaves out undos, so that repeating one does not reverse it, and runs that could keep nothing.
func (im *Import) undoableRuns(ctx context.Context) (ids []string, runs map[string]undoRecord, err error) {
	if runs, err = im.undoRecords(ctx); err != nil {
		return nil, nil, fmt.Errorf("cannot list the runs: %w", err)
	}
	maps.DeleteFunc(runs, func(id string, r undoRecord) bool {
		return time.Now().After(r.Until) || r.Of != "" || im.keptNothing(ctx, id)
	})
	if len(runs) == 0 {
		return nil, nil, errors.New("there is no run to undo: none has removed or replaced anything, or its time is over")
	}
	return inOrder(runs), runs, nil
}

// keptNothing reports whether an undo bucket is known to have no entry. Data is written before its entry.
func (im *Import) keptNothing(ctx context.Context, id string) bool {
	var page struct {
		Folders []string `xml:"CommonPrefixes>Prefix"`
	}
	call := s3client.Call{Method: http.MethodGet, Bucket: replicator.UndoPrefix + id, Query: optional("delimiter", "/")}
	_, err := im.to.decode(ctx, call, "ListBucketResult", &page)
	return err == nil && !slices.ContainsFunc(page.Folders, func(folder string) bool { return folder != folderData })
}

// inOrder returns the ids of runs, the latest last.
func inOrder(runs map[string]undoRecord) []string {
	return slices.SortedFunc(maps.Keys(runs), func(a, b string) int { return runs[a].Began.Compare(runs[b].Began) })
}

// checkMadeBySelf fails for another user's run. That user can write any entry, and the undo would apply it
// with this key's permissions. The bucket's policy names its creator first, and only the root key can change it.
func (im *Import) checkMadeBySelf(ctx context.Context, id string) error {
	_, doc, err := im.to.do(ctx, settingCall(http.MethodGet, replicator.UndoPrefix+id, "policy", nil))
	if err != nil {
		return fmt.Errorf("it is not known who made the run %s: %w", id, err)
	}
	var policy struct {
		Statement []struct {
			Condition struct{ StringNotEquals map[string][]string }
		}
	}
	if json.Unmarshal(doc, &policy) == nil && len(policy.Statement) > 0 {
		users := policy.Statement[0].Condition.StringNotEquals["aws:userid"]
		if len(users) > 0 && users[0] == im.Target.UserID {
			return nil
		}
	}
	return fmt.Errorf("another user made the latest run, and an undo applies whatever that user has kept: if you trust it, give --undo %s", id)
}

// Undo brings back what runs have removed or replaced. names is LastRun, or ids separated by commas.
// It needs no source, and returns an error only if it cannot continue.
func (im *Import) Undo(ctx context.Context, names string) (err error) {
	defer im.to.HTTP.CloseIdleConnections()
	if im.Target, err = im.askTarget(ctx, nil); err != nil {
		return err
	}
	ids, err := im.findRuns(ctx, names)
	if err != nil {
		return err
	}
	im.plan, im.keeper.of = im.newPlan(), strings.Join(ids, ",")
	u := &undo{Import: im, targets: map[[2]string]*undoTarget{}}
	for _, id := range ids {
		if !im.opt.DryRun { // each run prepares its buckets again, because the last one may have restored rules or a policy
			clear(u.targets)
		}
		u.bucket = replicator.UndoPrefix + id
		if err := u.restoreRun(ctx); err != nil {
			return err
		}
	}
	im.markFinished(ctx, ids)
	return nil
}

// restoreRun applies the entries of one undo bucket. Buckets precede their versions, and versions their
// tags. Settings come after those, so that each can be checked against the restored versions.
func (u *undo) restoreRun(ctx context.Context) error {
	for _, step := range []struct {
		folder   string
		parallel int
		restore  func(context.Context, kept) error
	}{
		{folderBuckets, 1, u.restoreBucket},
		{folderVersions, u.opt.Parallel, u.restoreVersion},
		{folderStates, u.opt.Parallel, u.restoreState},
	} {
		if err := u.each(ctx, step.folder, step.parallel, step.restore); err != nil {
			return err
		}
	}
	if err := u.restoreSettings(ctx); err != nil {
		return err
	}
	return u.restoreIdentities(ctx)
}

// each calls fn with the entries of a folder, and reports its errors. The versions of one key share a
// subfolder, and come in order, the newest first.
func (u *undo) each(ctx context.Context, folder string, parallel int, fn func(context.Context, kept) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	var names []string
	start := func() {
		batch := names
		group.Go(func() error {
			for _, name := range batch {
				if err := u.apply(ctx, name, fn); err != nil {
					return err
				}
			}
			return nil
		})
		names = nil
	}
	l := &listing{endpoint: u.to, bucket: u.bucket, prefix: folder, method: objectsByEntry}
	for ; !l.ended; l.ahead = nil {
		if err := l.fetch(ctx); err != nil {
			return errors.Join(group.Wait(), err)
		}
		for _, v := range l.ahead {
			if names != nil && (folder != folderVersions || path.Dir(v.Key) != path.Dir(names[0])) {
				start()
			}
			names = append(names, v.Key)
		}
	}
	start()
	return group.Wait()
}

// apply reads one entry, and calls fn with it.
func (u *undo) apply(ctx context.Context, name string, fn func(context.Context, kept) error) error {
	var entry kept
	_, doc, err := u.to.do(ctx, s3client.Call{Method: http.MethodGet, Bucket: u.bucket, Key: name})
	if err == nil {
		err = json.Unmarshal(doc, &entry)
	}
	if err != nil {
		entry = kept{Bucket: u.bucket, Item: name}
	} else {
		err = fn(ctx, entry)
	}
	return u.settle(ctx, entry, err)
}

// settle reports the error of an entry, and returns it if it ends the undo.
func (u *undo) settle(ctx context.Context, entry kept, err error) error {
	if ctx.Err() != nil || fatal(err) {
		return errors.Join(err, ctx.Err())
	} else if err != nil {
		u.tell(Failed, entry, err.Error())
	}
	return nil
}

func (u *undo) tell(kind string, entry kept, reason string) {
	n := Notice{Type: kind, Bucket: entry.Bucket, Item: entry.Item, Reason: reason}
	if v := entry.Version; v != nil {
		n.Key, n.Version = v.Key, v.ID
	}
	u.notice(n)
}

// target returns the bucket of an entry, if it is still the one that the run has changed.
func (u *undo) target(ctx context.Context, entry kept) (*undoTarget, error) {
	u.mu.Lock()
	t := u.targets[[2]string{entry.Bucket, entry.Source}]
	if t == nil {
		t = &undoTarget{bucket: u.newBucket(entry.Bucket, entry.Bucket)}
		u.targets[[2]string{entry.Bucket, entry.Source}] = t
	}
	u.mu.Unlock()
	t.open.Do(func() { t.err = t.openForUndo(ctx, entry) })
	return t, t.err
}

// openForUndo reads the bucket's record. It creates a bucket that the run has removed.
func (b *bucket) openForUndo(ctx context.Context, entry kept) error {
	b.access.bucket = b.name
	stored, err := b.readRecords(ctx, b.name)
	if signed.HasCode(err, "NoSuchBucket") && entry.Record != nil {
		made := record{ID: entry.Source, origin: entry.Record.origin, Created: true, Restoring: true}
		stored = records{Format: recordFormat, Sources: []record{made}}
		b.absent = b.opt.DryRun
		err = nil
		if !b.opt.DryRun {
			if err = b.createBucket(ctx, b.name, mustJSON(stored)); err == nil {
				stored, err = b.readRecords(ctx, b.name)
			}
		}
	}
	if signed.HasCode(err, "NoSuchBucket") {
		return errors.New("its bucket was deleted since: if a later run did that, undo that run first")
	} else if err != nil {
		return err
	} else if stored.find(entry.Source) < 0 { // it is another bucket, which other users may be able to read
		return errors.New("another bucket has got the name since, and an undo does not write to it: delete it first")
	}
	b.useRecords(stored, entry.Source)
	return nil
}

// restoreBucket gives a bucket that the undo has made its settings, before any version.
func (u *undo) restoreBucket(ctx context.Context, entry kept) error {
	t, err := u.target(ctx, entry)
	if err != nil || !t.record.Restoring {
		return err
	}
	for _, name := range bucketSettings {
		if doc := entry.Settings[name]; doc != nil && t.err == nil {
			t.err = t.put(ctx, name, doc)
		}
	}
	if t.err == nil {
		t.record = *entry.Record
		delete(t.record.Settings, publicBlock)
		t.record.Unblocked = false
		t.record.Missing = "" // the next run asks again
		t.err = t.writeRecord(ctx)
	}
	if t.err == nil {
		t.err = t.ownDefaultBlock(ctx)
	}
	if t.err == nil {
		u.tell(Restore, entry, "the run had removed this bucket")
	}
	return t.err
}

// restoreVersion puts a version back under its id. The gateway checks again that it replaces only the version named.
func (u *undo) restoreVersion(ctx context.Context, entry kept) error {
	t, err := u.target(ctx, entry)
	if err != nil {
		return err
	}
	v := entry.Version
	id, _ := store.ParseVersionID(v.StoredID) // the gateway has printed it
	name := entry.Bucket + " " + v.StoredID + v.Key
	if u.predicted.has(name) {
		u.Present.Add(1)
		return nil
	}
	copies, err := t.listCopies().only(ctx, v.Key)
	if err != nil {
		return err
	}
	if v.HiddenBy != "" {
		return u.unhide(ctx, t, entry, copies)
	}
	var successor *version
	for i := range copies {
		c := &copies[i]
		isNull := c.ID == store.NullVersion && v.ID == store.NullVersion
		switch {
		case isNull && c.Author == store.AuthorImport && v.isSuccessor(c):
			successor = c
		case c.StoredID == v.StoredID, isNull && c.imported() && sameOriginal(c.StoredID, v.StoredID) && !v.isSuccessor(c):
			u.Present.Add(1)
			return nil
		case isNull, c.Author == authorOther, i == 0 && c.foreign() && above(id, c.storedID()):
			return errWrittenSince
		}
	}
	t.prepare.Do(func() { t.unprepared = t.prepareForVersions(ctx) })
	if t.unprepared != nil {
		return t.unprepared
	} else if err := t.checkRestore(v); err != nil {
		return err
	}
	if u.opt.DryRun {
		u.predicted.add(name)
	} else if err := u.putBack(ctx, t.bucket, v, id, successor); signed.HasCode(err, "PreconditionFailed") {
		return errWrittenSince
	} else if err != nil {
		return err
	}
	if v.Successor != "" {
		u.tell(Restore, entry, "the run had replaced it")
	} else {
		u.tell(Restore, entry, "the run had removed it")
	}
	return nil
}

// prepareForVersions runs once before an undo changes versions of a bucket. It records a doubt, so that the
// next final run does not remove them again without the operator's acceptance.
func (b *bucket) prepareForVersions(ctx context.Context) error {
	encryption, err := b.setting(ctx, b.to, "encryption")
	if err != nil {
		return err
	}
	policy, err := b.setting(ctx, b.to, "policy")
	if err != nil {
		return err
	} else if err := b.checkOthersPolicy(policy); err != nil {
		return err
	}
	b.masksETags = strings.Contains(string(encryption), string(store.SSEKMS))
	b.record.Doubt = "an undo has brought back what an earlier run removed"
	if err := b.writeRecord(ctx); err != nil {
		return err
	}
	return b.prepareRestore(ctx)
}

// putBack writes a kept version. The version that it replaces is kept in turn, because the source may be gone.
func (u *undo) putBack(ctx context.Context, b *bucket, v *keptVersion, id store.VersionID, successor *version) error {
	to := &target{key: v.Key, null: v.ID == store.NullVersion, modified: v.Modified, mark: v.Mark, state: http.Header{}}
	maps.Copy(to.state, v.State)
	replaces := &store.VersionID{} // the zero id lets it replace nothing
	if successor != nil {
		if err := b.keepVersion(ctx, successor, &id); err != nil {
			return err
		}
		replaces = new(successor.storedID())
	}
	data := &version{Key: v.Data, ID: store.NullVersion}
	if v.Marker {
		data.deleteMarker = true
	} else if h, _, err := u.to.do(ctx, s3client.Call{Method: http.MethodHead, Bucket: u.bucket, Key: v.Data}); err != nil {
		return fmt.Errorf("its kept copy cannot be read: %w", err)
	} else {
		data.Size, data.ETag = contentLength(h), s3.CleanETag(h.Get("Etag"))
	}
	copier := u.internalCopy(u.bucket, b.name)
	copier.masksETags = b.masksETags
	return copier.copyVersion(ctx, &pair{version: data, id: id, replaces: replaces, target: to})
}

// restoreState brings back tags and a lock, unless they have changed again.
func (u *undo) restoreState(ctx context.Context, entry kept) error {
	t, err := u.target(ctx, entry)
	if err != nil {
		return err
	}
	v := entry.Version
	copies, err := t.listCopies().only(ctx, v.Key)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(copies, func(c version) bool { return c.StoredID == v.StoredID })
	if at < 0 {
		return errors.New("its tags and lock were not restored, because the version is gone")
	}
	p := &pair{version: &copies[at], id: copies[at].storedID()}
	has, _, err := t.copyState(ctx, p)
	switch {
	case err != nil || sameState(has, v.State):
		return err
	case copies[at].Author != store.AuthorImport || has.Get(headerTags) != v.NewState.Get(headerTags):
		return errors.New("its tags or lock have changed since, and were kept")
	}
	t.prepare.Do(func() { t.unprepared = t.prepareForVersions(ctx) }) // tags select lifecycle rules and permissions
	if err = t.unprepared; err == nil && !u.opt.DryRun {
		err = t.updateState(ctx, p, v.State)
	}
	if err == nil {
		u.tell(Restore, entry, "the run had changed its tags or lock; a retention is never shortened")
	}
	return err
}

// restoreSettings undoes the changes of settings, the last one first.
func (u *undo) restoreSettings(ctx context.Context) error {
	entries, err := u.collect(ctx, folderSettings)
	if err != nil {
		return err
	}
	for _, entry := range slices.Backward(entries) {
		t, err := u.target(ctx, entry)
		if err == nil && !t.absent {
			err = t.restoreSetting(ctx, strings.TrimPrefix(u.bucket, replicator.UndoPrefix), entry.Item, entry.Before, entry.After)
		}
		if err == nil {
			u.tell(Restore, entry, "the run had removed or replaced this setting")
		} else if errors.Is(err, errStaysEnabled) {
			u.tell(Changed, entry, err.Error())
		} else if err := u.settle(ctx, entry, err); err != nil {
			return err
		}
	}
	return nil
}

func (u *undo) restoreIdentities(ctx context.Context) error {
	entries, err := u.collect(ctx, folderIdentities)
	if err != nil || len(entries) == 0 || u.opt.Identities == nil {
		return err
	}
	var list []importplan.Kept
	for _, entry := range entries {
		list = append(list, importplan.Kept{Item: entry.Item, Document: entry.Before})
	}
	return u.opt.Identities.Restore(ctx, u.plan, list)
}

// collect reads a folder whose size does not depend on the number of objects.
func (u *undo) collect(ctx context.Context, folder string) (entries []kept, err error) {
	err = u.each(ctx, folder, 1, func(_ context.Context, entry kept) error {
		entries = append(entries, entry)
		return nil
	})
	return entries, err
}
