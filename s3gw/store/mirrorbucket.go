package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// BucketState is all that a site has of a bucket, except its objects.
type BucketState struct {
	Name string
	// Record is a row.Bucket without what belongs to one site. It is nil if there is no such bucket.
	Record  []byte   `json:",omitempty"`
	Readers []Reader `json:",omitempty"`
}

// portableBucket returns what two sites must agree on.
func portableBucket(rec *row.Bucket) *row.Bucket {
	return &row.Bucket{Format: row.Format, Id: rec.Id, Owner: rec.Owner, CreatedNs: rec.CreatedNs, Region: rec.Region, Versioning: rec.Versioning,
		Settings: rec.Settings, DefaultLock: rec.DefaultLock, Lifecycle: rec.Lifecycle, DefaultEncryption: rec.DefaultEncryption,
		Quota: rec.Quota, Notification: rec.Notification}
}

func (state *BucketState) record() (*row.Bucket, error) {
	rec := &row.Bucket{}
	if err := row.Decode(nil, state.Record, rec); err != nil {
		return nil, err
	}
	if len(rec.Id) != len(ashlar.BucketID{}) {
		return nil, invalid("a bucket id of %d bytes", len(rec.Id))
	}
	return rec, nil
}

// active returns a bucket, or nil, after it has completed a deletion that is under way.
func (m *Mirror) active(ctx context.Context, name string) (*bucket, error) {
	for {
		b, err := m.s.directory(ctx, name)
		if err != nil || b == nil || b.rec.State == row.Bucket_ACTIVE {
			return b, err
		}
		if err := m.s.settle(ctx, name); err != nil {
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
	if b.local() {
		return state, m.noteLocal(ctx, name)
	}
	err = m.s.located(ctx, b, func(b *bucket) error {
		rules, err := m.s.readRules(ctx, b.slot(0))
		state.Readers = nil
		for _, r := range rules.feed.GetReaders() {
			state.Readers = append(state.Readers, Reader{r.Name, time.Duration(r.KeepNs), r.KeepChanges * uint64(len(b.layout.Partitions))})
		}
		return err
	})
	if err == nil {
		state.Record, err = proto.Marshal(portableBucket(b.rec))
	}
	return state, err
}

// Pair makes all later writes to a bucket pass the gates, whatever gateway they go through.
func (m *Mirror) Pair(ctx context.Context, name string) error {
	b, err := m.active(ctx, name)
	if err != nil || b == nil || b.local() {
		return err
	}
	err = m.s.located(ctx, b, func(b *bucket) error {
		for _, sl := range b.slots() {
			// A deletion that is taken back makes changeRules return without a change.
			for rules, err := m.s.readRules(ctx, sl); !rules.paired; rules, err = m.s.readRules(ctx, sl) {
				if err == nil {
					err = m.s.changeRules(ctx, b, sl, func(mark *row.LifecycleMark, _ *meta.Txn) error {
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
	if err == ErrNoSuchBucket || err == ErrConflict { // a new bucket is paired from its creation
		return nil
	}
	return err
}

func (m *Mirror) noteLocal(ctx context.Context, name string) error {
	key := gate.Key(gate.SortLocal, []byte(name)...)
	if r, err := m.s.get(ctx, directoryShard, key); r != nil || err != nil {
		return err
	}
	return m.s.commit(ctx, directoryShard, &meta.Txn{Puts: []meta.Put{{Key: key, Value: []byte{1}}}})
}

// LocalBuckets returns up to ListMax buckets that belong to this site alone.
func (m *Mirror) LocalBuckets(ctx context.Context) (audit, kept []string, err error) {
	page, err := m.s.scan(ctx, directoryShard, under(gate.Key(gate.SortLocal), ListMax))
	for _, r := range page.Rows {
		switch b, err := m.s.directory(ctx, string(r.Key[2:])); {
		case err != nil:
			return nil, nil, err
		case b == nil || !b.local():
			_ = m.s.commit(ctx, directoryShard, &meta.Txn{Deletes: [][]byte{r.Key}}) // otherwise the next call does
		case new(b.access()).Setting(SettingKept) != nil:
			kept = append(kept, b.Name)
		default:
			audit = append(audit, b.Name)
		}
	}
	return audit, kept, err
}

// ListBuckets returns the buckets behind a position, which is the key of a row. It stops after
// limit rows, at last. At the end, last is nil.
func (m *Mirror) ListBuckets(ctx context.Context, after []byte, limit int) (items []gate.Item, last []byte, err error) {
	req := under([]byte{row.KindBucket}, limit)
	req.Start = append(slices.Clip(after), 0)
	page, err := m.s.scan(ctx, directoryShard, req)
	for _, r := range page.Rows {
		b, err := decodeBucket(string(r.Key[1:]), &r)
		if err == nil && b.local() {
			err = m.noteLocal(ctx, b.Name)
		}
		if err != nil {
			return nil, nil, err
		}
		if b.exists() && !b.local() {
			items = append(items, gate.Item{Subject: gate.Subject{Row: r.Key}, Position: r.Key, Digest: digestOf(portableBucket(b.rec), b.ID), Modified: b.Created})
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
	pass := gate.Pass{Writer: gate.Primary, Session: session}
	var want *row.Bucket
	if state.Record != nil {
		var err error
		if want, err = state.record(); err != nil {
			return err
		}
	}
	for n := range attemptsMax {
		b, err := m.active(ctx, state.Name)
		switch {
		case err != nil:
			return err
		case want == nil && (b == nil || b.local()):
			return nil
		case b == nil:
			err = m.create(ctx, pass, state.Name, want)
		case b.local():
			return ashlar.E("bucket", b.Name, ashlar.Exists, errors.New("the standby has an audit bucket or a kept copy of this name: give the primary's bucket another"))
		case !bytes.Equal(b.rec.Id, want.GetId()):
			err = m.retire(ctx, pass, b)
		default:
			// A standby that is full must still learn of a stricter policy.
			if err := m.configure(meta.WithRemoval(ctx), pass, b, want, state.Readers); err != nil {
				return err
			}
			return m.checkDefaultKey(ctx, b, want.DefaultEncryption)
		}
		if _, _, changed := conditionAt(err); changed {
			err = backoff.Sleep(ctx, n)
		}
		if err != nil {
			return err
		}
	}
	return errContended
}

// checkDefaultKey reports now what would fail every write to the bucket after a promotion.
func (m *Mirror) checkDefaultKey(ctx context.Context, b *bucket, byDefault *row.Encryption) error {
	want := encryption(byDefault)
	if want == nil || want.Mode == "" {
		return nil
	}
	_, _, err := m.s.newEncryption(ctx, &bucket{Bucket: Bucket{ID: b.ID}}, "", want)
	if errors.Is(err, ErrNoSuchEncryptionKey) {
		return fmt.Errorf("the bucket encrypts with %s by default: add that key to the standby's keyring", strings.TrimSpace(string(want.Mode)+" "+want.KeyID))
	}
	return err
}

// create makes a bucket with the other site's id and settings. configure does the rest.
func (m *Mirror) create(ctx context.Context, pass gate.Pass, name string, want *row.Bucket) error {
	s, id := m.s, ashlar.BucketID(want.Id)
	formed, err := s.formed()
	if err == nil {
		_, err = s.gates.Admit(ctx, directoryShard, &gate.Write{Pass: pass})
	}
	if err != nil {
		return err
	}
	// Two records must never share an id, and so their partitions.
	if keptAs, err := renamed(ctx, s.get, id); err != nil {
		return err
	} else if keptAs != "" {
		if kept, err := m.active(ctx, keptAs); err != nil {
			return err
		} else if kept != nil && kept.ID == id {
			return m.rename(ctx, pass, kept, name, want.Settings)
		}
	}
	b := &bucket{Bucket: Bucket{ID: id, Name: name, Owner: want.Owner}, rec: portableBucket(want)}
	b.rec.Versioning, b.rec.DefaultLock, b.rec.Lifecycle, b.rec.Quota = row.Bucket_NEVER, nil, nil, nil
	b.rec.Slots, b.rec.Generation = row.SpreadSlots(id, min(defaultSlots(formed), row.SlotsMax), s.startedShards(ctx)), generationFirst
	if b.layout, err = row.PartitioningOf(b.rec); err != nil {
		return err
	}
	for _, sl := range b.slots() {
		marker, err := markerPut(sl.Header(row.KindOpen), generationFirst)
		txn := &meta.Txn{Conds: []meta.Cond{{Key: marker.Key, Kind: meta.CondAbsent}}, Puts: []meta.Put{marker}}
		if err = errors.Join(err, putRules(txn, sl, &row.LifecycleMark{Bucket: name, Owner: b.Owner, Paired: true})); err == nil {
			err = s.commit(ctx, sl.shard, txn)
		}
		if _, _, earlier := conditionAt(err); err != nil && !earlier {
			return err
		}
	}
	key := row.BucketKey(name)
	value, err := row.Encode(b.rec)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: key, Value: value}}, Deletes: [][]byte{renamedKey(id)}}
	s.index.Update(txn, key, nil, termsOf(b.rec))
	return s.commitBucket(ctx, pass, b, txn)
}

// configure gives a bucket the settings of want. Versioning and object lock cannot be taken back.
func (m *Mirror) configure(ctx context.Context, pass gate.Pass, b *bucket, want *row.Bucket, readers []Reader) error {
	s := m.s
	if proto.Equal(portableBucket(b.rec), want) && readers == nil && want.Quota == nil {
		return nil
	}
	if _, err := s.gates.Admit(ctx, directoryShard, &gate.Write{Pass: pass}); err != nil {
		return err
	}
	err := s.changeBucketAs(ctx, pass, b.Name, func(now *bucket, rec *row.Bucket, _ *meta.Txn) error {
		if now.ID != b.ID {
			return ErrConflict
		}
		if rec.Versioning != want.Versioning && rec.Versioning != row.Bucket_LOCKED && want.Versioning != row.Bucket_NEVER {
			if err := s.markSlots(ctx, now, want.Versioning); err != nil {
				return err
			}
			rec.Versioning = want.Versioning
		}
		newRules := !proto.Equal(rec.Lifecycle, want.Lifecycle)
		rec.Settings, rec.DefaultLock, rec.Lifecycle = want.Settings, want.DefaultLock, want.Lifecycle
		rec.DefaultEncryption, rec.Quota, rec.Notification = want.DefaultEncryption, want.Quota, want.Notification
		for _, sl := range now.slots() {
			if newRules {
				if err := s.markRules(ctx, now, sl, rec); err != nil {
					return err
				}
			}
		}
		return m.setReaders(ctx, now, readers)
	})
	if err != nil || want.Quota == nil && b.rec.Quota == nil {
		return err
	}
	return s.located(ctx, b, func(b *bucket) error {
		_, err := s.deal(ctx, b, b.slot(0), growth{})
		return err
	})
}

// DealQuotas divides each bucket's quota among its partitions again. No limit holds for what a
// standby receives, so its partitions have shares of room that is taken.
func (m *Mirror) DealQuotas(ctx context.Context) error {
	for r, err := range m.s.on(directoryShard).Rows(ctx, under([]byte{row.KindBucket}, ListMax)) {
		if err != nil {
			return err
		}
		b, err := decodeBucket(string(r.Key[1:]), &r)
		if err == nil && b.exists() && b.rec.Quota != nil {
			err = m.s.located(ctx, b, func(b *bucket) error {
				_, err := m.s.deal(ctx, b, b.slot(0), growth{})
				return err
			})
		}
		if err != nil && !errors.Is(err, ErrNoSuchBucket) {
			return err
		}
	}
	return nil
}

// setReaders subscribes these readers to the bucket's feed, and no others.
func (m *Mirror) setReaders(ctx context.Context, b *bucket, readers []Reader) error {
	ids, slots := map[string]uint64{}, uint64(len(b.layout.Partitions))
	for _, r := range readers {
		ids[r.Name] = newSeriesID()
	}
	for _, sl := range b.slots() {
		if rules, err := m.s.readRules(ctx, sl); err != nil {
			return err
		} else if rules.feed == nil && readers == nil {
			continue
		}
		err := m.s.changeRules(ctx, b, sl, func(mark *row.LifecycleMark, txn *meta.Txn) (err error) {
			for _, r := range readers {
				err = errors.Join(err, m.s.subscribe(sl, &row.Reader{Name: r.Name, Id: ids[r.Name], KeepNs: int64(r.Keep), KeepChanges: (r.KeepChanges + slots - 1) / slots}, mark, txn))
			}
			for _, r := range slices.Clone(mark.Feed.GetReaders()) {
				if ids[r.Name] == 0 {
					err = errors.Join(err, unsubscribe(sl, r.Name, mark, txn))
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	(&Feed{m.s, b}).Wake(ctx)
	return nil
}

// retire frees the name of a bucket that the primary does not have.
func (m *Mirror) retire(ctx context.Context, pass gate.Pass, b *bucket) error {
	u, err := m.s.usage(ctx, b)
	if err != nil {
		return err
	}
	if u.Objects+u.Others == 0 { // the deletion is taken back if that has changed
		return m.s.beginDeletion(ctx, pass, b, false)
	}
	// Only its owner's root key can read the copy, and nothing acts on it.
	settings := map[string][]byte{SettingKept: []byte(b.Name)}
	for _, name := range []string{"ownership", "public-access-block"} {
		if value := new(b.access()).Setting(name); value != nil {
			settings[name] = value
		}
	}
	err = m.s.located(ctx, b, func(b *bucket) error {
		for _, sl := range b.slots() {
			if err := m.s.markRules(ctx, b, sl, &row.Bucket{}); err != nil {
				return err
			}
		}
		return m.setReaders(ctx, b, nil)
	})
	if err != nil {
		return err
	}
	return m.rename(ctx, pass, b, keptName(b), initialSettings(b.Owner, settings))
}

// keptName returns a valid name for the copy of a deleted bucket.
func keptName(b *bucket) string {
	const nameMax = 63
	suffix := fmt.Sprintf("-deleted-%x", b.ID[len(b.ID)-4:])
	return strings.TrimRight(b.Name[:min(len(b.Name), nameMax-len(suffix))], ".-") + suffix
}

// rename moves a bucket's record, and gives it other settings. Whoever knows the bucket by its id
// and its former name must ask renamed before it frees any data.
func (m *Mirror) rename(ctx context.Context, pass gate.Pass, b *bucket, name string, settings []*row.Setting) error {
	s := m.s
	if moving, err := s.relocationsOf(ctx, b.ID); err != nil || len(moving) > 0 {
		return errors.Join(err, errors.New("a partition of the standby's copy is being split or moved"))
	}
	rec, from, to := proto.CloneOf(b.rec), row.BucketKey(b.Name), row.BucketKey(name)
	rec.Settings, rec.Lifecycle, rec.Notification = settings, nil, nil
	value, err := row.Encode(rec)
	if err != nil {
		return err
	}
	txn := &meta.Txn{
		Conds:   []meta.Cond{{Key: from, Kind: meta.CondVersion, Version: b.version}, {Key: to, Kind: meta.CondAbsent}},
		Deletes: [][]byte{from},
		Puts:    []meta.Put{{Key: to, Value: value}, {Key: renamedKey(b.ID), Value: []byte(name)}, {Key: gate.Key(gate.SortLocal, []byte(name)...), Value: []byte{1}}},
	}
	s.index.Update(txn, from, termsOf(b.rec), nil)
	s.index.Update(txn, to, nil, termsOf(rec))
	defer s.buckets.drop(b.Name)
	return s.gates.Commit(ctx, directoryShard, &gate.Write{Pass: pass}, txn, func(txn *meta.Txn) error { return s.commit(ctx, directoryShard, txn) })
}

// AwaitRenames returns when no gateway has cached a renamed bucket under its former name. The
// partitions of that bucket are still open, so a write to the name would end up in the kept copy.
func (m *Mirror) AwaitRenames(ctx context.Context) error {
	page, err := m.s.scan(ctx, directoryShard, under(gate.Key(gate.SortRenamed), 1))
	if err != nil || len(page.Rows) == 0 {
		return err
	}
	return ashlar.Sleep(ctx, cacheFor)
}

func renamedKey(id ashlar.BucketID) []byte { return gate.Key(gate.SortRenamed, id[:]...) }

// renamed returns the name that a bucket was given last, or "" if it has its first one.
func renamed(ctx context.Context, get func(context.Context, ashlar.ShardID, []byte) (*meta.Row, error), id ashlar.BucketID) (string, error) {
	r, err := get(ctx, directoryShard, renamedKey(id))
	if r == nil {
		return "", err
	}
	return string(r.Value), nil
}

// MergeBucket takes what a former primary has of a bucket. It deletes nothing, and undoes no deletion.
func (m *Mirror) MergeBucket(ctx context.Context, how gate.Merge, state *BucketState) error {
	pass := gate.Pass{Writer: gate.Returning}
	logged, err := m.s.get(ctx, directoryShard, gate.Subject{Row: row.BucketKey(state.Name)}.LogKey())
	if err != nil {
		return err
	}
	b, err := m.active(ctx, state.Name)
	if err != nil {
		return err
	}
	conflict := func(detail string, withheld ...string) error {
		txn := &meta.Txn{}
		c := &replication.Conflict{ID: replication.ConflictID(how.Term, state.Name), Kind: replication.ConflictBucket, Found: m.s.now(), Bucket: state.Name, Detail: detail, Withheld: withheld}
		if err := m.s.reportAgain(ctx, txn, directoryShard, c); err != nil {
			return err
		}
		return m.s.commit(meta.WithRemoval(ctx), directoryShard, txn)
	}
	if state.Record == nil {
		if b == nil || b.local() {
			return nil
		}
		return conflict("the former primary deleted the bucket; it was kept")
	}
	want, err := state.record()
	switch {
	case err != nil:
		return err
	case b == nil && logged == nil && fromNS(want.CreatedNs).After(how.Known):
		if err := m.create(ctx, pass, state.Name, want); err != nil {
			return err
		}
		if b, err = m.s.lookupFresh(ctx, state.Name); err != nil {
			return err
		}
		return m.configure(ctx, pass, b, want, state.Readers)
	case b == nil || b.local() || b.ID != ashlar.BucketID(want.Id):
		return conflict("the primary has deleted the bucket, or has another of this name; the standby keeps what the former primary had as " +
			keptName(&bucket{Bucket: Bucket{ID: ashlar.BucketID(want.Id), Name: state.Name}}))
	case proto.Equal(portableBucket(b.rec), want), want.Versioning == row.Bucket_NEVER && differences(b.rec, want) == "versioning":
		return nil
	case how.Trusted && logged == nil:
		return m.configure(ctx, pass, b, want, state.Readers)
	}
	// The conflict comes first, because it is the only place that keeps what is withheld.
	withheld, err := m.narrowed(b.Name, proto.CloneOf(b.rec), want)
	if err != nil {
		return err
	}
	detail := "the former primary had other settings (" + differences(b.rec, want) + "); the primary's apply, but only the access that both give"
	if err := conflict(detail, withheld...); err != nil {
		return err
	}
	if err := m.narrowBucket(ctx, b, want); err != nil {
		return err
	}
	return m.keepVersions(ctx, b.Name, want.Versioning)
}

// keepVersions lets a primary's bucket hold the versions of a bucket with this versioning.
func (m *Mirror) keepVersions(ctx context.Context, name string, other row.Bucket_Versioning) error {
	err := m.s.changeBucketAs(ctx, gate.Pass{}, name, func(b *bucket, rec *row.Bucket, _ *meta.Txn) error {
		switch {
		case other == row.Bucket_LOCKED && rec.Versioning != other:
			rec.Versioning = other
		case other != row.Bucket_NEVER && rec.Versioning == row.Bucket_NEVER:
			rec.Versioning = row.Bucket_SUSPENDED
		default:
			return errIdle
		}
		return m.s.markSlots(ctx, b, rec.Versioning)
	})
	if err == errIdle {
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
