package keyring

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

var errFenced = ashlar.E("test", "", ashlar.Unavailable, errors.New("the call is of an earlier generation"))

// recoveredRows rejects commits as a host does that knows of a recovery.
type recoveredRows struct {
	meta.Store
	generation uint64
}

func (r recoveredRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if fence := meta.OptionsOf(ctx).Generation; fence != nil && *fence < r.generation {
		return errFenced
	}
	return r.Store.Commit(ctx, shard, txn)
}

// After a recovery, another roster may have the version that a gateway has read before.
func TestAGatewayThatHasMissedARecoveryDoesNotWriteTheRoster(t *testing.T) {
	for name, write := range map[string]func(*joined) error{
		"a round": func(j *joined) error {
			j.change(func(r *Roster) { r.Gateways = nil })
			return j.round(t.Context(), j.Maps())
		},
		"a hold": func(j *joined) error { return j.Hold(t.Context(), store.SSEKMS, "named", time.Now()) },
		"a claim": func(j *joined) error {
			j.adopt(j.change(func(r *Roster) {
				r.Accepted = slices.DeleteFunc(r.Accepted, func(a Accepted) bool { return a.Key == j.named })
			}))
			_, _, err := j.Seal(t.Context(), store.SSEKMS, "named", sse.NewKey(), nil)
			return err
		},
	} {
		for generation, want := range map[uint64]error{1: nil, 2: errFenced} {
			j := newJoined(t)
			j.Maps().Generation = 1
			noError(t, j.round(t.Context(), j.Maps()))
			j.cluster.Meta = recoveredRows{j.rows, generation}
			j.Meta = j.cluster.Meta
			if err := write(j); !errors.Is(err, want) {
				t.Errorf("%s of generation 1, on a host of generation %d: %v", name, generation, err)
			}
		}
	}
}
