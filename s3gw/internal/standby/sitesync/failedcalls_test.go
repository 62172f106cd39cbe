package sitesync

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/store"
)

func TestAddReportsAFailedCallAndCanBeRepeated(t *testing.T) {
	for _, failing := range []string{opHello, opJoin} {
		inWorld(t, func(t *testing.T, w *world, east, _ *site) {
			w.tap.Store(new(func(operation string, _ []byte) error {
				if operation == failing {
					return errLink
				}
				return nil
			}))
			if err := east.any().Add(t.Context(), "west", 0); err == nil || !strings.Contains(err.Error(), errLink.Error()) {
				t.Errorf("%s has failed, and the result is %v", failing, err)
			}
			w.tap.Store(nil)
			w.pair(0)
		})
	}
}

func TestChangeThatIsSentAgainIsNoDifference(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, _ *site) {
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		until := time.Now().Add(2 * time.Second)
		w.tap.Store(new(func(operation string, _ []byte) error {
			if operation == opPut && time.Now().Before(until) {
				return errLink
			}
			return nil
		}))
		east.put("bucket", "key", "content")
		w.agree()
	})
}

func TestLateRequestOfAMergeChangesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		w.cut.Store(true)
		west.promote(true)
		w.must(east.any().store.SetVersioning(ctx, "bucket", store.VersioningSuspended))
		w.must(west.any().store.SetVersioning(ctx, "bucket", store.VersioningEnabled))
		var late atomic.Pointer[[]byte]
		w.tap.Store(new(func(operation string, body []byte) error {
			if operation == opMerge {
				late.Store(&body)
			}
			return nil
		}))
		w.cut.Store(false)
		w.sync()
		_, err := west.any().Handle(ctx, opMerge, bytes.NewReader(*late.Load()))
		w.must(err)
		w.agree()
		if o := west.put("bucket", "k", "content"); o.Version == store.NullVersion {
			t.Error("versioning was suspended")
		}
	})
}
