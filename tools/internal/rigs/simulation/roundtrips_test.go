//go:build integration

package simulation

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
)

// Three hosts and three gateways are in three zones, and nothing but the distance between those takes time.
// Each gateway sends each request in turn, so two thirds of the commits go to a leader in another zone.
// The figures are means. Each gateway's first request may have to read the bucket's record.
func TestRoundTripsBetweenZones(t *testing.T) {
	const roundTrip, keys = 100 * time.Millisecond, 12
	shape := Shape{
		Hosts: 3, Zones: 3, Disks: 4, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, Groups: 4, Shards: 3,
		StripeBytes: 64 * ashlar.KiB, SmallMax: 16 * ashlar.KiB, Objects: 6, Fill: 1, ZoneDelay: roundTrip / 2, Clients: Clients{Gateways: 3},
	}
	result := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		time.Sleep(10 * time.Second) // until the preferred replicas lead
		putOf := func(content []byte) func(*gateway, string) error {
			return func(g *gateway, key string) error {
				_, err := g.PutObject(w.ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(content))
				return err
			}
		}
		put, putCoded := putOf(randomContent(w.fork(), 4*ashlar.KiB)), putOf(randomContent(w.fork(), 48*ashlar.KiB))
		head := func(g *gateway, key string) error {
			_, err := g.HeadObject(w.ctx, bucket, key, "")
			return err
		}
		get := func(g *gateway, key string) error {
			o, err := g.HeadObject(w.ctx, bucket, key, "")
			if err != nil {
				return err
			}
			body, err := g.OpenObject(w.ctx, &o, 0, o.Bytes)
			if err != nil {
				return err
			}
			defer body.Close()
			_, err = io.Copy(io.Discard, body)
			return err
		}
		list := func(g *gateway, _ string) error {
			_, err := g.ListObjects(w.ctx, store.ListRequest{Bucket: bucket, Max: store.ListMax})
			return err
		}
		remove := func(g *gateway, key string) error {
			_, err := g.DeleteObject(w.ctx, bucket, key, "", account, store.Conditions{})
			return err
		}
		for _, row := range []struct {
			name    string
			request func(g *gateway, key string) error
			limit   float64
		}{
			{"PUT", put, 2.9},
			{"HEAD", head, 1.2},
			{"GET", get, 1.2},
			{"LIST", list, 1.2},
			{"first overwrites", put, 3.6}, // until a gateway expects them, each costs a rejected commit
			{"overwrite", put, 2.9},
			{"erasure-coded PUT", putCoded, 2.9},
			{"erasure-coded GET", get, 2.2},
			{"DELETE", remove, 1.9},
		} {
			began := time.Now()
			for _, g := range w.gateways {
				for i := range keys {
					if err := row.request(g, fmt.Sprint(g.node.zone, i)); err != nil {
						t.Errorf("%s: %v", row.name, err)
					}
				}
			}
			trips := float64(time.Since(began)) / float64(roundTrip) / float64(keys*len(w.gateways))
			t.Logf("%-20s %.2f round trips", row.name, trips)
			if trips > row.limit {
				t.Errorf("%s takes more than %.1f", row.name, row.limit)
			}
		}
		for _, g := range w.gateways { // a read does not wait for the round trip of an earlier one
			_ = head(g, "absent") // renews the bucket's record
			var reads sync.WaitGroup
			for range 8 {
				time.Sleep(roundTrip / 8)
				reads.Go(func() {
					began := time.Now()
					if err := list(g, ""); err != nil || time.Since(began) > roundTrip*6/5 {
						t.Errorf("a LIST beside others takes %v: %v", time.Since(began), err)
					}
				})
			}
			reads.Wait()
		}
	})
	if result.Failure != nil {
		t.Error(strings.Join(result.History, "\n"))
	}
}
