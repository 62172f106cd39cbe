//go:build integration

package simulation

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

// At 4+2, a last stripe of 561 bytes has its content in the pieces 0 to 2. Piece 3 is padding.
func TestAShortStripeIsRepairedWithItsPadding(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 2, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 4, M: 2}}
	for _, lost := range [][]uint8{{3, 4, 5}, {0, 3, 5}, {1, 2, 3}} {
		t.Run(fmt.Sprint("without ", lost), func(t *testing.T) {
			runJournal(t, shape, func(j *journalRun) {
				o := j.putShortStripe(561)
				time.Sleep(time.Minute)
				short := o.stripes[len(o.stripes)-1]
				if short.Bytes != 561 || short.Code != shape.Large {
					t.Errorf("the last stripe is %+v", short.Stripe)
				}
				j.change(func() {
					for _, d := range j.disks {
						for _, piece := range lost {
							key := segment.Key{Stripe: short.ID, Piece: piece}
							if d.pieces[key] != nil {
								d.lost[key] = time.Now()
								d.drop(key)
							}
						}
					}
				})
				j.takeOffline(j.disks[0], 1) // a data check follows
				time.Sleep(20 * time.Second)
				j.takeOffline(j.disks[0], -1)
				j.disturb()
				j.pass(2 * searchLag)
				if err := j.get(o); err != nil || !j.intact() || j.status.Verdict != health.Healthy {
					t.Errorf("GET: %v; all pieces exist: %t; the status is %s", err, j.intact(), j.status.Verdict)
				}
			})
		})
	}
}

// putShortStripe writes an object of one whole stripe and some bytes.
func (j *journalRun) putShortStripe(n int) *object {
	content := randomContent(j.rand, j.shape.stripeSize()+n)
	err := j.write(write{method: "PUT", content: content, send: func(ctx context.Context, key string) (store.Object, error) {
		return j.gateways[0].PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(content))
	}})
	if err != nil {
		j.t.Error(err)
	}
	return j.model.objects[len(j.model.objects)-1]
}
