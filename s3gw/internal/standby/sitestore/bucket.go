package sitestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// BucketState is all that a site has of a bucket, except its objects.
type BucketState struct {
	Name string
	// Record is a row.Bucket without what belongs to one site. It is nil if there is no such bucket.
	Record  []byte              `json:",omitempty"`
	Readers []changefeed.Reader `json:",omitempty"`
}

// portableBucket returns what two sites must agree on.
func portableBucket(rec *row.Bucket) *row.Bucket {
	portable := &row.Bucket{Id: rec.Id, Owner: rec.Owner, CreatedNs: rec.CreatedNs, Region: rec.Region, Versioning: rec.Versioning,
		Settings: rec.Settings, DefaultLock: rec.DefaultLock, Lifecycle: rec.Lifecycle, DefaultEncryption: rec.DefaultEncryption,
		Quota: rec.Quota, Notification: rec.Notification}
	portable.Format = row.FormatOf(portable)
	return portable
}

func (state *BucketState) record() (*row.Bucket, error) {
	rec := &row.Bucket{}
	if err := row.Decode(nil, state.Record, rec); err != nil {
		return nil, err
	}
	if len(rec.Id) != len(ashlar.BucketID{}) {
		return nil, storeerr.Invalid("a bucket id of %d bytes", len(rec.Id))
	}
	if (&catalog.Bucket{Row: rec}).Local() { // changes to such a bucket pass no gate
		return nil, storeerr.Invalid("a bucket that belongs to one site")
	}
	return rec, nil
}

// active returns a bucket, or nil, after it has completed a deletion that is under way.
func (m *Mirror) active(ctx context.Context, name string) (*catalog.Bucket, error) {
	for {
		b, err := m.s.Catalog.Read(ctx, name)
		if err != nil || b == nil || b.Row.State == row.Bucket_ACTIVE {
			return b, err
		}
		if err := m.s.Catalog.Settle(ctx, name); err != nil {
			return nil, err
		}
	}
}

// ExportBucket returns the state of a bucket.
func (m *Mirror) ExportBucket(ctx context.Context, name string) (*BucketState, error) {
	state := &BucketState{Name: name}
	b, err := m.active(ctx, name)
	if err != nil || b == nil {
		return state, err
	}
	if b.Local() {
		return state, m.noteLocal(ctx, name)
	}
	err = m.s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		rules, err := m.s.Catalog.ReadRules(ctx, b.Partition(0))
		state.Readers = nil
		for _, r := range rules.Feed.GetReaders() {
			state.Readers = append(state.Readers, changefeed.Reader{Name: r.Name, Keep: time.Duration(r.KeepNs), KeepChanges: r.KeepChanges * uint64(len(b.Layout.Partitions))})
		}
		return err
	})
	if err == nil {
		state.Record, err = proto.Marshal(portableBucket(b.Row))
	}
	return state, err
}

// Pair makes all later writes to a bucket pass the gates, whatever gateway they go through.
func (m *Mirror) Pair(ctx context.Context, name string) error {
	b, err := m.active(ctx, name)
	if err != nil || b == nil || b.Local() {
		return err
	}
	err = m.s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		for _, pt := range b.Partitions() {
			// ChangeRules changes nothing if it meets a deletion of the bucket that is then cancelled, so it is
			// repeated.
			for rules, err := m.s.Catalog.ReadRules(ctx, pt); !rules.Paired; rules, err = m.s.Catalog.ReadRules(ctx, pt) {
				if err == nil {
					err = m.s.Catalog.ChangeRules(ctx, b, pt, func(mark *row.LifecycleMark, _ *meta.Txn) error {
						mark.Paired = true
						return nil
					})
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err == storeerr.ErrNoSuchBucket || err == storeerr.ErrConflict { // a new bucket is paired from its creation
		return nil
	}
	return err
}

func (m *Mirror) noteLocal(ctx context.Context, name string) error {
	key := writegate.Key(writegate.SortLocal, []byte(name)...)
	if r, err := m.s.DB.Get(ctx, metadb.DirectoryShard, key); r != nil || err != nil {
		return err
	}
	return m.s.DB.Commit(ctx, metadb.DirectoryShard, &meta.Txn{Puts: []meta.Put{{Key: key, Value: []byte{1}}}})
}

// LocalBuckets returns up to 1,000 buckets that belong to this site alone.
func (m *Mirror) LocalBuckets(ctx context.Context) (audit, kept []string, err error) {
	page, err := m.s.DB.Scan(ctx, metadb.DirectoryShard, metadb.Under(writegate.Key(writegate.SortLocal), catalog.DirectoryScan))
	for _, r := range page.Rows {
		switch b, err := m.s.Catalog.Read(ctx, string(r.Key[2:])); {
		case err != nil:
			return nil, nil, err
		case b == nil || !b.Local():
			_ = m.s.DB.Commit(ctx, metadb.DirectoryShard, &meta.Txn{Deletes: [][]byte{r.Key}}) // otherwise the next call does
		case b.Setting(catalog.SettingKept) != nil:
			kept = append(kept, b.Name)
		default:
			audit = append(audit, b.Name)
		}
	}
	return audit, kept, err
}

// ListBuckets returns the buckets after a position, which is the key of a row. It reads up to limit rows, and
// returns the position of the last one as last. At the end of the list, last is nil.
func (m *Mirror) ListBuckets(ctx context.Context, after []byte, limit int) (items []writegate.Item, last []byte, err error) {
	req := metadb.Under([]byte{row.KindBucket}, limit)
	req.Start = append(slices.Clip(after), 0)
	page, err := m.s.DB.Scan(ctx, metadb.DirectoryShard, req)
	for _, r := range page.Rows {
		b, err := catalog.Decode(string(r.Key[1:]), &r)
		if err == nil && b.Local() {
			err = m.noteLocal(ctx, b.Name)
		}
		if err != nil {
			return nil, nil, err
		}
		if b.Exists() && !b.Local() {
			items = append(items, writegate.Item{Subject: writegate.Subject{Row: r.Key}, Position: r.Key, Digest: digestOf(portableBucket(b.Row), b.ID), Modified: rowconv.FromNS(b.Row.CreatedNs)})
		}
		if page.Next != nil {
			last = r.Key
		}
	}
	return items, last, err
}

// PutBucket makes a standby's bucket equal to the primary's. If the primary has none of this name,
// or another one, the standby's copy is renamed and kept, unless it is empty.
func (m *Mirror) PutBucket(ctx context.Context, session uint64, state *BucketState) error {
	m = m.with(m.s.DB.Fence())
	pass := writegate.Pass{Writer: writegate.Primary, Session: session}
	var want *row.Bucket
	if state.Record != nil {
		var err error
		if want, err = state.record(); err != nil {
			return err
		}
	}
	for n := range metadb.AttemptsMax {
		b, err := m.active(ctx, state.Name)
		switch {
		case err != nil:
			return err
		case want == nil && (b == nil || b.Local()):
			return nil
		case b == nil:
			err = m.create(ctx, pass, state.Name, want)
		case b.Local():
			return ashlar.E("bucket", b.Name, ashlar.Exists, errors.New("the standby has an audit bucket or a kept copy of this name: give the primary's bucket another"))
		case !bytes.Equal(b.Row.Id, want.GetId()):
			err = m.retire(ctx, pass, b)
		default:
			// A standby that is full must still learn of a stricter policy.
			if err := m.with(metadb.Options{Removal: true}).configure(ctx, pass, b, want, state.Readers); err != nil {
				return err
			}
			return m.s.CheckDefaultKey(ctx, b, want.DefaultEncryption)
		}
		if _, _, changed := metadb.ConditionAt(err); changed {
			err = metadb.Backoff.Sleep(ctx, n)
		}
		if err != nil {
			return err
		}
	}
	return storeerr.ErrContended
}

// create makes a bucket with the other site's id and settings. configure does the rest.
func (m *Mirror) create(ctx context.Context, pass writegate.Pass, name string, want *row.Bucket) error {
	s, id := m.s, ashlar.BucketID(want.Id)
	formed, err := s.DB.Formed()
	if err == nil {
		_, err = s.Catalog.Gates.Admit(ctx, metadb.DirectoryShard, &writegate.Write{Pass: pass})
	}
	if err != nil {
		return err
	}
	// Two records must never share an id, and so their partitions.
	sameName := meta.Cond{Key: catalog.RenamedKey(id), Kind: meta.CondAbsent}
	keptAs, err := s.DB.Get(ctx, metadb.DirectoryShard, sameName.Key)
	if err != nil {
		return err
	}
	if keptAs != nil {
		sameName.Kind, sameName.Version = meta.CondVersion, keptAs.Version
		if kept, err := m.active(ctx, string(keptAs.Value)); err != nil {
			return err
		} else if kept != nil && kept.ID == id {
			return m.rename(ctx, pass, kept, name, want.Settings)
		}
	}
	before, err := s.Catalog.Index.Hint(ctx, catalog.TermOfID(id))
	if before != nil {
		if other, err := m.active(ctx, string(before[1:])); err != nil {
			return err
		} else if other != nil && other.ID == id && other.Name != name {
			return storeerr.Invalid("the id of the bucket %s", other.Name)
		}
		// The bucket has been here before, and a host may still look for its rows in the former slots.
		err = ashlar.Sleep(ctx, catalog.CacheFor)
	}
	if err != nil {
		return err
	}
	b := &catalog.Bucket{ID: id, Name: name, Owner: want.Owner, Row: portableBucket(want)}
	b.Row.Versioning, b.Row.DefaultLock, b.Row.Lifecycle, b.Row.Quota = row.Bucket_NEVER, nil, nil, nil
	b.Row.Slots, b.Row.Generation = row.SpreadSlots(id, min(catalog.DefaultPartitions(formed), row.SlotsMax), s.Catalog.StartedShards(ctx)), catalog.GenerationFirst
	if b.Layout, err = row.PartitioningOf(b.Row); err != nil {
		return err
	}
	for _, pt := range b.Partitions() {
		marker, err := catalog.MarkerPut(pt.Header(row.KindOpen), catalog.GenerationFirst)
		txn := &meta.Txn{Conds: []meta.Cond{{Key: marker.Key, Kind: meta.CondAbsent}}, Puts: []meta.Put{marker}}
		if err = errors.Join(err, catalog.PutRules(txn, pt, &row.LifecycleMark{Bucket: name, Owner: b.Owner, Paired: true})); err == nil {
			err = s.DB.Commit(ctx, pt.Shard, txn)
		}
		if _, _, earlier := metadb.ConditionAt(err); err != nil && !earlier {
			return err
		}
	}
	key := row.BucketKey(name)
	value, err := row.Encode(b.Row)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondAbsent}, sameName}, Puts: []meta.Put{{Key: key, Value: value}}}
	if keptAs != nil { // a host may still know the id under that name, and would take the bucket for gone
		txn.Puts = append(txn.Puts, meta.Put{Key: catalog.RenamedKey(id), Value: []byte(name)})
	}
	s.Catalog.Index.Update(txn, key, nil, catalog.TermsOf(b.Row))
	return s.Catalog.Commit(ctx, pass, b, txn)
}

// configure gives a bucket the settings of want. Versioning and object lock cannot be taken back.
func (m *Mirror) configure(ctx context.Context, pass writegate.Pass, b *catalog.Bucket, want *row.Bucket, readers []changefeed.Reader) error {
	s := m.s
	if proto.Equal(portableBucket(b.Row), want) && readers == nil && want.Quota == nil {
		return nil
	}
	if _, err := s.Catalog.Gates.Admit(ctx, metadb.DirectoryShard, &writegate.Write{Pass: pass}); err != nil {
		return err
	}
	err := s.Catalog.ChangeAs(ctx, pass, b.Name, func(now *catalog.Bucket, rec *row.Bucket, _ *meta.Txn) error {
		if now.ID != b.ID {
			return storeerr.ErrConflict
		}
		if rec.Versioning != want.Versioning && rec.Versioning != row.Bucket_LOCKED && want.Versioning != row.Bucket_NEVER {
			if err := s.Catalog.MarkVersioning(ctx, now, want.Versioning); err != nil {
				return err
			}
			rec.Versioning = want.Versioning
		}
		newRules := !proto.Equal(rec.Lifecycle, want.Lifecycle)
		rec.Settings, rec.DefaultLock, rec.Lifecycle = want.Settings, want.DefaultLock, want.Lifecycle
		rec.DefaultEncryption, rec.Quota, rec.Notification = want.DefaultEncryption, want.Quota, want.Notification
		if newRules {
			if err := s.Catalog.MarkLifecycles(ctx, now, rec); err != nil {
				return err
			}
		}
		return m.setReaders(ctx, now, readers)
	})
	if err != nil || want.Quota == nil && b.Row.Quota == nil {
		return err
	}
	return s.Quotas.Redistribute(ctx, b)
}

// RedistributeQuotas divides each bucket's quota among its partitions again. A standby ignores the limits for what
// it receives, so the old limits would offer space that is already in use.
func (m *Mirror) RedistributeQuotas(ctx context.Context) error {
	for r, err := range m.s.DB.On(metadb.DirectoryShard).Rows(ctx, metadb.Under([]byte{row.KindBucket}, catalog.DirectoryScan)) {
		if err != nil {
			return err
		}
		b, err := catalog.Decode(string(r.Key[1:]), &r)
		if err == nil && b.Exists() && b.Row.Quota != nil {
			err = m.s.Quotas.Redistribute(ctx, b)
		}
		if err != nil && !errors.Is(err, storeerr.ErrNoSuchBucket) {
			return err
		}
	}
	return nil
}

// setReaders subscribes these readers to the bucket's feed, and no others.
func (m *Mirror) setReaders(ctx context.Context, b *catalog.Bucket, readers []changefeed.Reader) error {
	ids, slots := map[string]uint64{}, uint64(len(b.Layout.Partitions))
	for _, r := range readers {
		ids[r.Name] = changefeed.NewSeriesID()
	}
	err := b.EachPartition(func(pt metadb.Partition) error {
		if rules, err := m.s.Catalog.ReadRules(ctx, pt); err != nil || rules.Feed == nil && readers == nil {
			return err
		}
		return m.s.Catalog.ChangeRules(ctx, b, pt, func(mark *row.LifecycleMark, txn *meta.Txn) (err error) {
			for _, r := range readers {
				err = errors.Join(err, m.s.Feeds.Subscribe(pt, &row.Reader{Name: r.Name, Id: ids[r.Name], KeepNs: int64(r.Keep), KeepChanges: (r.KeepChanges + slots - 1) / slots}, mark, txn))
			}
			for _, r := range slices.Clone(mark.Feed.GetReaders()) {
				if ids[r.Name] == 0 {
					err = errors.Join(err, changefeed.Unsubscribe(pt, r.Name, mark, txn))
				}
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	m.s.Feeds.WakeReaders(ctx, b)
	return nil
}

// retire frees the name of a bucket that the primary does not have.
func (m *Mirror) retire(ctx context.Context, pass writegate.Pass, b *catalog.Bucket) error {
	u, err := m.s.Catalog.Usage(ctx, b)
	if err != nil {
		return err
	}
	if u.Objects+u.Others == 0 { // the deletion is taken back if that has changed
		return m.s.Catalog.BeginDeletion(ctx, pass, b, false)
	}
	// Only its owner's root key can read the copy, and nothing acts on it.
	settings := map[string][]byte{catalog.SettingKept: []byte(b.Name)}
	for _, name := range []string{"ownership", "public-access-block"} {
		if value := b.Setting(name); value != nil {
			settings[name] = value
		}
	}
	if value := b.Setting(row.SettingCompression); value != nil { // it also marks what older releases cannot read
		settings[row.SettingCompression] = value
	}
	err = m.s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		if err := m.s.Catalog.MarkLifecycles(ctx, b, &row.Bucket{}); err != nil {
			return err
		}
		return m.setReaders(ctx, b, nil)
	})
	if err != nil {
		return err
	}
	return m.rename(ctx, pass, b, keptName(b), catalog.InitialSettings(b.Owner, settings))
}

// DropEmptyBucket deletes a standby's bucket, unless it has a version.
func (m *Mirror) DropEmptyBucket(ctx context.Context, session uint64, name string) error {
	m = m.with(m.s.DB.Fence())
	b, err := m.active(ctx, name)
	if err != nil || b == nil || b.Local() {
		return err
	}
	err = m.s.Catalog.BeginDeletion(ctx, writegate.Pass{Writer: writegate.Primary, Session: session}, b, false)
	if _, _, changed := metadb.ConditionAt(err); err != nil && !changed { // another gateway is deleting it
		return err
	}
	return m.s.Catalog.Settle(ctx, name)
}

// keptName returns a valid name for the copy of a deleted bucket.
func keptName(b *catalog.Bucket) string {
	const nameMax = 63
	suffix := catalog.KeptSuffix(b.ID)
	return strings.TrimRight(b.Name[:min(len(b.Name), nameMax-len(suffix))], ".-") + suffix
}

// rename moves a bucket's record, and gives it other settings. Whoever knows the bucket by its id and its former
// name must look for the row at catalog.RenamedKey before it frees any data.
func (m *Mirror) rename(ctx context.Context, pass writegate.Pass, b *catalog.Bucket, name string, settings []*row.Setting) error {
	s := m.s
	if moving, err := s.Splits.RunningIn(ctx, b.ID); err != nil || len(moving) > 0 {
		return errors.Join(err, errors.New("a partition of the standby's copy is being split or moved"))
	}
	rec, from, to := proto.CloneOf(b.Row), row.BucketKey(b.Name), row.BucketKey(name)
	rec.Settings, rec.Lifecycle, rec.Notification = settings, nil, nil
	if err := catalog.KeepCompressed(rec, b.Row); err != nil {
		return err
	}
	rec.Format = row.FormatOf(rec)
	value, err := row.Encode(rec)
	if err != nil {
		return err
	}
	txn := &meta.Txn{
		Conds:   []meta.Cond{{Key: from, Kind: meta.CondVersion, Version: b.Version}, {Key: to, Kind: meta.CondAbsent}},
		Deletes: [][]byte{from},
		Puts:    []meta.Put{{Key: to, Value: value}, {Key: catalog.RenamedKey(b.ID), Value: []byte(name)}, {Key: writegate.Key(writegate.SortLocal, []byte(name)...), Value: []byte{1}}},
	}
	s.Catalog.Index.Update(txn, from, catalog.TermsOf(b.Row), nil)
	s.Catalog.Index.Update(txn, to, nil, catalog.TermsOf(rec))
	defer s.Catalog.Forget(b.Name)
	return s.Catalog.Gates.Commit(ctx, metadb.DirectoryShard, &writegate.Write{Pass: pass}, txn, func(txn *meta.Txn) error { return s.DB.Commit(ctx, metadb.DirectoryShard, txn) })
}

// AwaitRenames returns when no gateway has cached a renamed bucket under its former name. The
// partitions of that bucket are still open, so a write to the name would end up in the kept copy.
func (m *Mirror) AwaitRenames(ctx context.Context) error {
	page, err := m.s.DB.Scan(ctx, metadb.DirectoryShard, metadb.Under(writegate.Key(writegate.SortRenamed), 1))
	if err != nil || len(page.Rows) == 0 {
		return err
	}
	return ashlar.Sleep(ctx, catalog.CacheFor)
}

// MergeBucket takes what a former primary has of a bucket. It deletes nothing, and undoes no deletion.
func (m *Mirror) MergeBucket(ctx context.Context, how writegate.Merge, state *BucketState) error {
	m = m.with(m.s.DB.Fence())
	pass := writegate.Pass{Writer: writegate.Returning}
	logged, err := m.s.DB.Get(ctx, metadb.DirectoryShard, writegate.Subject{Row: row.BucketKey(state.Name)}.LogKey())
	if err != nil {
		return err
	}
	b, err := m.active(ctx, state.Name)
	if err != nil {
		return err
	}
	conflict := func(detail string, withheld ...string) error {
		txn := &meta.Txn{}
		c := &replication.Conflict{ID: replication.ConflictID(how.Term, state.Name), Kind: replication.ConflictBucket, Found: m.s.DB.Now(), Bucket: state.Name, Detail: detail, Withheld: withheld}
		if err := m.s.reportAgain(ctx, txn, metadb.DirectoryShard, c); err != nil {
			return err
		}
		return m.s.DB.With(metadb.Options{Removal: true}).Commit(ctx, metadb.DirectoryShard, txn)
	}
	if state.Record == nil {
		if b == nil || b.Local() {
			return nil
		}
		return conflict("the former primary deleted the bucket; it was kept")
	}
	want, err := state.record()
	switch {
	case err != nil:
		return err
	case b == nil && logged == nil && rowconv.FromNS(want.CreatedNs).After(how.Known):
		if err := m.create(ctx, pass, state.Name, want); err != nil {
			return err
		}
		if b, err = m.s.Catalog.LookupFresh(ctx, state.Name); err != nil {
			return err
		}
		return m.configure(ctx, pass, b, want, state.Readers)
	case b == nil || b.Local() || b.ID != ashlar.BucketID(want.Id):
		return conflict("the primary has deleted the bucket, or has another of this name; the standby keeps what the former primary had as " +
			keptName(&catalog.Bucket{ID: ashlar.BucketID(want.Id), Name: state.Name}))
	case proto.Equal(portableBucket(b.Row), want), want.Versioning == row.Bucket_NEVER && differences(b.Row, want) == "versioning":
		return nil
	case how.Trusted && logged == nil && (!how.Keeps || proto.Equal(b.Row.Lifecycle, want.Lifecycle)):
		return m.configure(ctx, pass, b, want, state.Readers)
	}
	// The conflict comes first, because it is the only place that keeps what is withheld.
	withheld, err := m.narrowed(b.Name, proto.CloneOf(b.Row), want)
	if err != nil {
		return err
	}
	detail := "the former primary had other settings (" + differences(b.Row, want) + "); the primary's apply, but only the access that both give"
	if err := conflict(detail, withheld...); err != nil {
		return err
	}
	if err := m.narrowBucket(ctx, b, want); err != nil {
		return err
	}
	if want.MayHoldCompressed() && !b.MayHoldCompressed() { // its objects arrive as they are stored
		err := m.s.Catalog.Change(ctx, b.Name, func(_ *catalog.Bucket, rec *row.Bucket) error { return catalog.KeepCompressed(rec, want) })
		if err != nil {
			return err
		}
	}
	return m.keepVersions(ctx, b.Name, want.Versioning)
}

// keepVersions lets a primary's bucket hold the versions of a bucket with this versioning.
func (m *Mirror) keepVersions(ctx context.Context, name string, other row.Bucket_Versioning) error {
	err := m.s.Catalog.ChangeAs(ctx, writegate.Pass{}, name, func(b *catalog.Bucket, rec *row.Bucket, _ *meta.Txn) error {
		switch {
		case other == row.Bucket_LOCKED && rec.Versioning != other:
			rec.Versioning = other
		case other != row.Bucket_NEVER && rec.Versioning == row.Bucket_NEVER:
			rec.Versioning = row.Bucket_SUSPENDED
		default:
			return storeerr.ErrIdle
		}
		return m.s.Catalog.MarkVersioning(ctx, b, rec.Versioning)
	})
	if err == storeerr.ErrIdle {
		return nil
	}
	return err
}

// differences names the settings in which two records differ.
func differences(a, b *row.Bucket) string {
	var names []string
	for name, same := range map[string]bool{
		"versioning": a.Versioning == b.Versioning, "object lock": proto.Equal(a.DefaultLock, b.DefaultLock), "lifecycle": proto.Equal(a.Lifecycle, b.Lifecycle),
		"encryption": proto.Equal(a.DefaultEncryption, b.DefaultEncryption), "quota": proto.Equal(a.Quota, b.Quota), "notification": proto.Equal(a.Notification, b.Notification),
	} {
		if !same {
			names = append(names, name)
		}
	}
	for _, setting := range slices.Concat(a.Settings, b.Settings) {
		same := func(other *row.Setting) bool { return proto.Equal(setting, other) }
		if !slices.ContainsFunc(a.Settings, same) || !slices.ContainsFunc(b.Settings, same) {
			names = append(names, setting.Name)
		}
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}
