//go:build integration

package simulation

import (
	"context"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

// The gateway has no quorum, so it sees no sign of the restore. The cluster takes that for a restart.
func TestAWriteAcrossAFastRestoreOfEverythingIsNotCommitted(t *testing.T) {
	for name, restores := range map[string]bool{"restore": true, "restart": false} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, oneDisk, func(h *histories) {
				goBack := h.imageOf(h.hosts, true, true)
				h.depose()
				h.wait(time.Second)
				var once sync.Once
				ctx, cancel := context.WithTimeout(h.ctx, time.Minute)
				defer cancel()
				ctx = context.WithValue(ctx, aimKey{}, func(*meta.Txn) {
					once.Do(func() {
						if restores {
							goBack()
						} else {
							h.power(h.hosts[0], 1)
							h.elect()
						}
						h.power(h.hosts[0], -1)
					})
				})
				o, err := h.s3.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: "before0", Owner: account}, newBody(randomContent(h.fork(), 100)))
				if err == nil {
					h.want["before0"] = o.ETag
				}
				if restores && !ashlar.Is(err, ashlar.Unavailable) || !restores && err != nil {
					t.Errorf("the PUT returned %v", err)
				}
				h.wait(time.Minute)
				h.write("after", 1)
				h.requireAll()
			})
		})
	}
}
