package journaling

// While the disks are too full for the journal, the leader of shard 0 writes what revokes access into the space of
// tombstones (see package journal). Deleting needs that space, so each record replaces the one before it.

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

// revocationsKey is that of the row which lists the records, so that a later session can delete them.
var revocationsKey = []byte{journal.RowKind, 'r'}

// bulkyBytes is exceeded by a bucket's access settings that still have a policy of some length.
const bulkyBytes = ashlar.KiB

// earlierRecordsMax bounds the records that a new one cannot replace. Beyond it, changes of access are not saved.
const earlierRecordsMax = 3

// accessRow is a row that decides access, and that the journal may lack.
type accessRow struct {
	encoded []byte // by journal.AppendRow
	index   uint64 // at or after its last change
	// listed says that a record of the session has had the bucket's row. Later ones replace it, so they need the row too.
	listed bool
}

type revocationRecord struct {
	Kind    journal.Revoked `json:"kind"`
	Session uint64          `json:"session"`
	Part    uint32          `json:"part"`
	// To is the log index of the rows, or the epoch of the map.
	To uint64 `json:"to"`
	// Omits is digestOf the rows that the record leaves out.
	Omits string `json:"omits,omitempty"`
	// Sum is a hash of the content.
	Sum string `json:"sum,omitempty"`
}

// revocations is what a session knows of the revocation records.
type revocations struct {
	records []revocationRecord
	next    uint32 // the number of the next one: an attempt that has failed may have left other bytes under its own
	// rows are those of the log up to the index read. On full disks, the log is soon cut after the journal's end.
	rows map[string]accessRow
	// The rows are saved up to the log index saved, and were last tried at tried.
	read, saved, tried uint64
	// certificates are those that the last map or record of the session revokes.
	certificates                  []topology.Revocation
	accessRetry, certificateRetry bypassRetry
}

func (s *session) loadRevocations(ctx context.Context) {
	if s.l.Shard() != 0 {
		return
	}
	s.revocations.rows = map[string]accessRow{}
	s.l.SetAccessSpace(0, s.layout.changeBytes)
	if row, err := s.l.Get(ctx, 0, revocationsKey); err == nil {
		_ = json.Unmarshal(row.Value, &s.revocations.records) // the orphan search frees those that are not listed
	}
}

// saveAccess writes the rows that decide access, if the journal lacks any. Their transactions wait for the result.
func (s *session) saveAccess(ctx context.Context) {
	if s.l.Shard() != 0 {
		return
	}
	v, changed := &s.revocations, s.l.AccessChanged()
	err := s.readAccess()
	header := journal.RecordAt(s.names.keyOf(s.w.cfg.Maps()))
	if changed <= s.head.Index {
		s.l.SetAccessSpace(header, s.layout.changeBytes)
		s.l.SetAccessSaved(changed, nil)
		return
	}
	if changed <= v.saved || changed == v.tried && !v.accessRetry.begin(s.w.cfg.Maps().Epoch) {
		return
	}
	v.tried = changed
	record, omitted := v.accessRecord(header, s.layout.changeBytes)
	s.l.SetAccessSpace(header+len(record), s.layout.changeBytes)
	if err == nil && len(record) > 0 {
		err = s.writeRevocations(ctx, journal.RevokedAccess, v.read, record, omitted)
	}
	if err != nil {
		s.log.Error("journal: the disks are full, and a recovery could undo changes of users and access keys", "error", err)
		s.l.SetAccessFailed(changed)
		return
	}
	v.saved, v.accessRetry = v.read, bypassRetry{}
	s.l.SetAccessSaved(v.saved, omitted)
}

// readAccess brings revocations.rows up to date. It reads only the log since the last call.
func (s *session) readAccess() error {
	v := &s.revocations
	maps.DeleteFunc(v.rows, func(_ string, r accessRow) bool { return r.index <= s.head.Index })
	view, err := s.l.View()
	if err != nil {
		return err
	}
	defer view.Close()
	from := max(v.read, s.head.Index)
	if s.l.AccessChanged() <= from {
		v.read = view.Index
		return nil
	}
	rows, _, err := view.Since(from)
	for some := []byte(nil); err == nil; {
		if some, err = rows(some[:0], changeMax); len(some) == 0 {
			break
		}
		for r := bufio.NewReader(bytes.NewReader(some)); err == nil; {
			var key, value []byte
			if key, value, err = journal.ReadRow(r); journal.DecidesAccess(key) {
				v.rows[string(key)] = accessRow{journal.AppendRow(nil, key, value), view.Index, v.rows[string(key)].listed}
			}
		}
		if err == io.EOF {
			err = nil
		}
	}
	if err == nil {
		v.read = view.Index
	}
	return err
}

// accessRecord returns the rows as a record, which may have limit bytes with its header. Any tenant can change
// many buckets, so their settings are added only up to three quarters of it, and bulky ones up to half.
func (v *revocations) accessRecord(header, limit int) (record []byte, omitted map[string]bool) {
	var optional []string
	for _, key := range slices.Sorted(maps.Keys(v.rows)) {
		if r := v.rows[key]; r.listed || key[0] != journal.BucketAccessKind {
			record = append(record, r.encoded...)
		} else {
			optional = append(optional, key)
		}
	}
	slices.SortStableFunc(optional, func(a, b string) int { return cmp.Compare(len(v.rows[a].encoded), len(v.rows[b].encoded)) })
	omitted = map[string]bool{}
	for _, key := range optional {
		r, share := v.rows[key], limit/4*3
		if len(r.encoded) > bulkyBytes {
			share = limit / 2
		}
		if header+len(record)+len(r.encoded) > share {
			omitted[key] = true
			continue
		}
		r.listed = true
		v.rows[key], record = r, append(record, r.encoded...)
	}
	return record, omitted
}

// digestOf identifies a set of keys. It is empty if the set is.
func digestOf(keys map[string]bool) string {
	if len(keys) == 0 {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", slices.Sorted(maps.Keys(keys)))))
}

// saveCertificates writes the revoked certificates, if the journal may lack any.
func (s *session) saveCertificates(ctx context.Context) {
	v, m := &s.revocations, s.w.cfg.Maps()
	same := func(a, b topology.Revocation) bool {
		return a.Role == b.Role && a.Name == b.Name && a.Until.Equal(b.Until)
	}
	if s.l.Shard() != 0 || len(m.Revoked) == 0 || slices.EqualFunc(m.Revoked, v.certificates, same) || s.head.savedMap().newerThan(m) ||
		!v.certificateRetry.begin(m.Epoch) {
		return
	}
	record, err := json.Marshal(m.Revoked)
	if err == nil {
		err = s.writeRevocations(ctx, journal.RevokedCertificates, uint64(m.Epoch), record, nil)
	}
	if err != nil {
		s.log.Error("journal: the disks are full, and a recovery could undo the revocation of a certificate", "error", err)
		return
	}
	v.certificates, v.certificateRetry = m.Revoked, bypassRetry{}
}

// writeRevocations makes one attempt to write a record, and then deletes those that it replaces.
func (s *session) writeRevocations(ctx context.Context, kind journal.Revoked, to uint64, record []byte, omitted map[string]bool) error {
	v, names := &s.revocations, s.names.keyOf(s.w.cfg.Maps())
	data := append(make([]byte, journal.RecordAt(names)), record...)
	if len(data) > s.layout.changeBytes {
		return fmt.Errorf("the changes exceed %s", ashlar.FormatSize(int64(s.layout.changeBytes)))
	}
	r := revocationRecord{kind, s.id, v.next, to, digestOf(omitted), fmt.Sprintf("%x", sha256.Sum256(record))}
	earlier := 0
	for _, old := range v.records {
		if old.Kind == kind && !s.replaces(r, old) {
			earlier++
		}
	}
	if earlier > earlierRecordsMax {
		return fmt.Errorf("the reserve already has %d records from earlier leaders", earlier)
	}
	v.next++
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: kind.Key(s.id), Part: r.Part}
	journal.Header{First: true, Last: true, Cluster: s.header.Cluster, To: to, Time: time.Now()}.SealWith(names, owner, data)
	stripe := s.emptyStripe(owner.Key, owner.Part)
	stripe.Bytes = uint32(len(data))
	s.listRevocations(ctx, append(v.records, r))
	attempt, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	err := s.w.cfg.Stripes.WriteJournal(attempt, stripe, owner, data, s.w.changes)
	s.deleteRevocations(ctx, func(old revocationRecord) bool {
		if err != nil {
			return old == r
		}
		return old != r && s.replaces(r, old)
	})
	return err
}

// replaces reports whether the session's record r has all that an older one has. A session that does not continue the
// journal does not know what an earlier one has saved. One that does may omit a row that the earlier one has
// acknowledged, unless both omit the same.
func (s *session) replaces(r, old revocationRecord) bool {
	covered := r.Sum == old.Sum || s.head.usable() && (r.Omits == "" || r.Omits == old.Omits)
	return old.Kind == r.Kind && (old.Session == s.id || r.Kind == journal.RevokedCertificates || covered)
}

// deleteJournaledRevocations deletes the records whose content the journal has.
func (s *session) deleteJournaledRevocations(ctx context.Context) {
	s.deleteRevocations(ctx, func(r revocationRecord) bool {
		if r.Kind == journal.RevokedCertificates {
			return s.writtenMap != nil && uint64(s.writtenMap.Epoch) >= r.To
		}
		return s.head.usable() && s.next > 0 && (r.Session != s.id || s.head.Index >= r.To)
	})
}

func (s *session) deleteRevocations(ctx context.Context, replaced func(revocationRecord) bool) {
	var kept []revocationRecord
	for _, r := range s.revocations.records {
		if !replaced(r) {
			kept = append(kept, r)
			continue
		}
		stripe := s.emptyStripe(r.Kind.Key(r.Session), r.Part)
		s.jobs.Go(func() { s.w.deleteEverywhere(ctx, stripe) })
	}
	if len(kept) < len(s.revocations.records) {
		s.listRevocations(ctx, kept)
	}
}

func (s *session) listRevocations(ctx context.Context, records []revocationRecord) {
	s.revocations.records = records
	ctx, cancel := context.WithTimeout(ctx, writeEvery)
	defer cancel()
	value, _ := json.Marshal(records) // strings and numbers
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{s.fence}, Puts: []meta.Put{{Key: revocationsKey, Value: value}}}
	if err := s.commitRows(ctx, txn); err != nil {
		s.log.Debug("journal: a revocation record may be left to the orphan search", "error", err)
	}
}
