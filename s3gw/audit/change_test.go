package audit

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// unsavedStore counts the audit records of its commits, which take effect but are not saved.
type unsavedStore struct {
	meta.Store
	records int
}

func (s *unsavedStore) Commit(_ context.Context, _ ashlar.ShardID, txn *meta.Txn) error {
	if puts(txn, func(key []byte) bool { return key[0] == row.KindAudit }) {
		s.records++
	}
	return meta.Unsaved("shard 0")
}

func TestAChangeThatIsNotSavedIsRecordedOnce(t *testing.T) {
	store, c := &unsavedStore{}, NewChange(Record{Action: "iam:CreateUser"})
	for range 2 {
		txn := &meta.Txn{Puts: []meta.Put{{Key: []byte{row.KindIdentity, 'u'}}}}
		if err := c.Commit(t.Context(), store, 0, txn); !meta.IsUnsaved(err) {
			t.Errorf("the commit returns %v", err)
		}
	}
	if r, begun := c.End(OK); store.records != 1 || r != nil || !begun {
		t.Errorf("%d records are committed, and End returns %v, %t", store.records, r, begun)
	}
}
