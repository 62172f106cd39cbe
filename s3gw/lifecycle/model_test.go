package lifecycle

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// The model asks of each rule whether it wants an action now, by S3's documentation. It computes no dates.

var modelStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func oneOf[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }

func anyRule(rnd *rand.Rand) Rule {
	return Rule{
		Enabled: rnd.IntN(5) > 0, Prefix: oneOf(rnd, "", "", "a", "ab"),
		Tags:    oneOf(rnd, nil, nil, nil, map[string]string{"x": ""}, map[string]string{"x": "1", "y": "1"}),
		Greater: oneOf(rnd, nil, nil, nil, new(uint64(1))), Less: oneOf(rnd, nil, nil, nil, new(uint64(2))),
		Days: rnd.IntN(3), Date: oneOf(rnd, time.Time{}, time.Time{}, modelStart.AddDate(0, 0, 2)), LoneMarkers: rnd.IntN(4) == 0,
		NoncurrentDays: rnd.IntN(3), NoncurrentKeep: rnd.IntN(3), AbortDays: rnd.IntN(3),
	}
}

func anyVersion(rnd *rand.Rand) *Version {
	v := &Version{Key: oneOf(rnd, "a", "abc", "ba"), Modified: modelStart.Add(time.Duration(rnd.IntN(3)) * 12 * time.Hour), Marker: rnd.IntN(3) == 0}
	if !v.Marker {
		v.Bytes = rnd.Uint64N(4)
		v.Tags = oneOf(rnd, nil, map[string]string{"x": ""}, map[string]string{"x": "1"}, map[string]string{"x": "1", "y": "1"})
	}
	return v
}

func modelHasKey(r Rule, key string) bool {
	return r.Enabled && len(key) >= len(r.Prefix) && key[:len(r.Prefix)] == r.Prefix
}

func modelSelects(r Rule, v *Version) bool {
	for name, value := range r.Tags {
		if has, tagged := v.Tags[name]; !tagged || has != value {
			return false
		}
	}
	tooSmall := r.Greater != nil && (v.Marker || v.Bytes <= *r.Greater)
	tooLarge := r.Less != nil && (v.Marker || v.Bytes >= *r.Less)
	return modelHasKey(r, v.Key) && !tooSmall && !tooLarge
}

// modelPassed reports whether the days were over at the last midnight.
func modelPassed(days int, since, now time.Time) bool {
	return days > 0 && now.Truncate(24*time.Hour).Sub(since) >= time.Duration(days)*24*time.Hour
}

func TestNothingIsDueEarlierOrLaterThanInTheModel(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	for range 3000 {
		c, v := &Config{Rules: []Rule{anyRule(rnd), anyRule(rnd)}}, anyVersion(rnd)
		replaced, newer := v.Modified.Add(time.Duration(rnd.IntN(4))*12*time.Hour), rnd.IntN(3)
		expect := func(what string, got bool, wants func(Rule) bool) {
			if got != slices.ContainsFunc(c.Rules, wants) {
				t.Fatalf("%s is %t for %+v, replaced at %v and behind %d others, under %+v", what, got, v, replaced, newer, c.Rules)
			}
		}
		expect("Touches", c.Touches(v.Key), func(r Rule) bool { return modelHasKey(r, v.Key) })
		expect("Counts", c.Counts(v.Key), func(r Rule) bool { return modelHasKey(r, v.Key) && r.NoncurrentKeep > 0 })
		for halfDays := range 12 {
			now := modelStart.Add(time.Duration(halfDays)*12*time.Hour - time.Duration(rnd.IntN(2)))
			expired := func(r Rule) bool {
				return modelPassed(r.Days, v.Modified, now) || !r.Date.IsZero() && !now.Before(r.Date)
			}
			expect("Expiry", c.Expiry(v, Clock{}).Reached(now), func(r Rule) bool { return !v.Marker && modelSelects(r, v) && expired(r) })
			expect("Lone", c.Lone(v, Clock{}).Reached(now), func(r Rule) bool {
				return v.Marker && modelSelects(r, v) && (expired(r) || r.LoneMarkers && !now.Before(v.Modified))
			})
			expect("Noncurrent", c.Noncurrent(v, replaced, newer, Clock{}).Reached(now), func(r Rule) bool {
				onlyCounts := r.NoncurrentDays == 0 && r.NoncurrentKeep > 0 && !now.Before(replaced)
				return modelSelects(r, v) && newer >= r.NoncurrentKeep && (onlyCounts || modelPassed(r.NoncurrentDays, replaced, now))
			})
			expect("Abort", c.Abort(v.Key, v.Modified, Clock{}).Reached(now), func(r Rule) bool {
				return modelHasKey(r, v.Key) && modelPassed(r.AbortDays, v.Modified, now)
			})
		}
	}
}
