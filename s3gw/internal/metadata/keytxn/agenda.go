package keytxn

import (
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// Soonest is the earliest of several moments, in nanoseconds; 0 is never.
type Soonest int64

func (s *Soonest) Add(ns int64) {
	if ns != 0 && (*s == 0 || ns < int64(*s)) {
		*s = Soonest(max(ns, 1))
	}
}

func (s *Soonest) At(t time.Time) {
	if !t.IsZero() {
		s.Add(max(rowconv.SaturatedNS(t), 1))
	}
}

func (s *Soonest) Due(d lifecycle.Due) { s.At(d.At) }

// move adds when a version must be looked at for its transitions.
func (s *Soonest) move(m lifecycle.Move, now time.Time) {
	s.At(m.Next)
	if m.To != "" {
		s.At(now)
	}
}

// StoreCurrent writes the current row of the key, and with it the key's place
// in the agenda.
func (ch *Change) StoreCurrent(m *row.Object) error {
	m.DueNs = int64(ch.nextDue(m))
	if was := ch.Current.Row.GetDueNs(); was != m.DueNs {
		ch.unplan()
		if m.DueNs != 0 {
			if err := ch.Write(ch.Partition.Agenda(m.DueNs, row.AgendaKey, ch.Key), &row.Agenda{Format: row.Format}); err != nil {
				return err
			}
		}
	}
	return ch.Write(ch.Partition.Object(ch.Key), m)
}

// unplan takes the key off the agenda.
func (ch *Change) unplan() {
	if was := ch.Current.Row.GetDueNs(); was != 0 {
		ch.Deletes = append(ch.Deletes, ch.Partition.Agenda(was, row.AgendaKey, ch.Key))
	}
}

// nextDue says when a key must be looked at whose current version will be m. It
// need not read the older versions: what they need was planned before, and one
// that is covered now is known.
func (ch *Change) nextDue(m *row.Object) (at Soonest) {
	switch {
	case ch.Rules.Config == nil:
		return 0
	case ch.Visited:
		return ch.Next
	}
	v := rowconv.LifecycleVersion(ch.Key, m)
	at.Due(ch.Rules.Expiry(v, ch.s.Days))
	at.Due(ch.Rules.Lone(v, ch.s.Days))
	at.move(ch.Rules.Transition(v, ch.At, ch.s.Days), ch.At)
	cur := ch.Current.Row
	if cur == nil || ch.Versioning == row.Bucket_NEVER {
		return at
	}
	if len(ch.Rules.Rules) > 0 {
		at.Add(cur.DueNs)
	}
	if string(cur.Version) != string(m.Version) {
		const all = 1 << 30
		at.Due(ch.Rules.Noncurrent(rowconv.LifecycleVersion(ch.Key, cur), v.Modified, all, ch.s.Days))
		at.move(ch.Rules.NoncurrentTransition(rowconv.LifecycleVersion(ch.Key, cur), v.Modified, all, ch.At, ch.s.Days), ch.At)
		if ch.Rules.Counts(ch.Key) {
			at.Add(ch.At.UnixNano())
		}
	}
	return at
}

// ChangeOther writes a version that is not current with other attributes. They
// may make it due.
func (ch *Change) ChangeOther(at []byte, m *row.Object) error {
	if ch.Rules.Touches(ch.Key) {
		cur := proto.CloneOf(ch.Current.Row)
		ch.Visited, ch.Next = true, Soonest(ch.At.UnixNano())
		if err := ch.StoreCurrent(cur); err != nil {
			return err
		}
	}
	return ch.Write(at, m)
}

// PlanUpload adds an upload's row to a transaction, and its place in the agenda.
func (s *Service) PlanUpload(txn *meta.Txn, pt metadb.Partition, key string, id row.VersionID, m *row.Upload, life catalog.Rules) error {
	var at Soonest
	at.Due(life.Abort(key, rowconv.FromNS(m.StartedNs), s.Days))
	m.DueNs = int64(at)
	value, err := row.Encode(m)
	if err != nil {
		return err
	}
	txn.Puts = []meta.Put{{Key: pt.Upload(key, id), Value: value}}
	if m.DueNs != 0 {
		value, err = row.Encode(&row.Agenda{Format: row.Format})
		txn.Puts = append(txn.Puts, meta.Put{Key: pt.Agenda(m.DueNs, row.AgendaUpload, row.UploadSubject(key, id)), Value: value})
	}
	return err
}
