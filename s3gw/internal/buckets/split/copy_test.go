package split

import (
	"testing"

	"ashlar"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

func TestCopierInvariants(t *testing.T) {
	from, to := metadb.PartitionAt(ashlar.BucketID{1}, 0, &row.Partition{Guard: 1}), metadb.PartitionAt(ashlar.BucketID{1}, 0, &row.Partition{Slot: 1, Guard: 3})
	for name, c := range map[string]struct {
		before, after row.Copy_Stage
		key           []byte
		fenced, holds bool
	}{
		"a row":                   {row.Copy_ROWS, row.Copy_ROWS, to.Object("k"), false, true},
		"the last step":           {row.Copy_FOLLOWING, row.Copy_CLOSED, to.Guard(3), true, true},
		"a row of the source":     {row.Copy_ROWS, row.Copy_ROWS, from.Object("k"), false, false},
		"an entry of the source":  {row.Copy_ROWS, row.Copy_ROWS, from.Agenda(1, row.AgendaKey, "k"), false, false},
		"a step back":             {row.Copy_FOLLOWING, row.Copy_REPLAYING, to.Object("k"), false, false},
		"serves before the fence": {row.Copy_FOLLOWING, row.Copy_CLOSED, to.Guard(3), false, false},
		"closed without a guard":  {row.Copy_FOLLOWING, row.Copy_CLOSED, to.Object("k"), true, false},
	} {
		step := &copier{from: from, to: to, progress: &row.Copy{Stage: c.after}}
		if err := step.check(&batch{rows: map[string][]byte{string(c.key): {}}}, c.before, 0, c.fenced); (err == nil) != c.holds {
			t.Errorf("%s: %v", name, err)
		}
	}
}
