package directory

import (
	"context"
	"fmt"
	"testing"

	"ashlar/placement/topology"
	"ashlar/s3gw/account"
)

// ratesOf returns the Rates of a cluster in which all buckets exist but one.
func ratesOf(w *world, d *Directory, deleted *string) Rates {
	return Rates{Directory: d, Bucket: func(_ context.Context, name string) (id, owner string, err error) {
		if name == *deleted {
			return "", "", nil
		}
		return "id of " + name, w.home.Canonical, nil
	}}
}

func limitBucket(ctx context.Context, r Rates, name string, rate float64) error {
	_, err := r.Set(ctx, account.KindBucket, name, &rate, nil)
	return err
}

// atLevel gives a directory a map, and a quorum that records formats in it.
func atLevel(d *Directory, level topology.Level) *topology.Map {
	m := &topology.Map{Level: level}
	d.maps = func() *topology.Map { return m }
	d.recordFormats = func(_ context.Context, f topology.StoredFormats) error {
		m.Stored |= f
		return nil
	}
	return m
}

func TestRateLimitsWaitForTheUpgrade(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	_, err := w.one.CreateTenant(ctx, &Tenant{Name: "lab"})
	must(t, err)
	m, r := atLevel(w.one, topology.Level6), ratesOf(w, w.one, new(""))
	want(t, limitBucket(ctx, r, "logs", 5), "InvalidRequest")
	must(t, limitBucket(ctx, r, "logs", 0))
	_, err = r.Set(ctx, account.KindAccount, "lab", new(5.0), nil) // version 6 knows this one
	must(t, err)
	before := w.meta.gets.Load()
	if all, err := r.Stored(ctx); err != nil || all != nil || w.meta.gets.Load() != before || storesRateLimits(m) {
		t.Errorf("without a limit: %v, %v, and the map has %q", all, err, m.Stored)
	}
	m.Level = topology.Level7
	must(t, limitBucket(ctx, r, "logs", 5))
	if all, err := r.Stored(ctx); err != nil || len(all) != 1 || m.Stored.LevelMin() != topology.Level7 {
		t.Errorf("with a limit: %v, %v, and the map has %q", all, err, m.Stored)
	}
}

func TestFullRowDropsOnlyLimitsOfWhatWasDeleted(t *testing.T) {
	w, ctx, deleted := newWorld(t), t.Context(), ""
	r, all := ratesOf(w, w.one, &deleted), &RateLimits{Format: format}
	for i := range rateLimitsMax - 1 {
		l, _, err := r.find(ctx, account.KindBucket, fmt.Sprint("b", i))
		must(t, err)
		l.RequestsPerSecond, all.Limits = 1, append(all.Limits, l)
	}
	must(t, w.one.change(ctx, func(ch *change) error { return ch.put(rateLimitsRow(), all) }))
	w.user(t, "ann")
	_, err := r.Set(ctx, account.KindUser, "ann", new(1.0), nil)
	must(t, err)
	must(t, w.one.Rename(ctx, w.home, User, "ann", "anna", ""))
	want(t, limitBucket(ctx, r, "more", 1), "LimitExceeded")
	must(t, limitBucket(ctx, r, "b1", 2))
	deleted = "b2"
	must(t, limitBucket(ctx, r, "more", 1))
	if list, err := r.List(ctx); err != nil || len(list) != rateLimitsMax {
		t.Errorf("%d limits: %v", len(list), err)
	}
}
