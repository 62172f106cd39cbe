package inventory

import (
	"encoding/json"
	"maps"
	"time"

	"github.com/cespare/xxhash/v2"

	"ashlar"
	"ashlar/s3gw/s3"
)

// A report that failed is tried again after retryFirst, then after twice as long each time.
const retryFirst, retryLast = 30 * time.Second, 128 * time.Minute

// schedule says, by id, when reports are due. One without an appointment is due at once.
type schedule map[string]appointment

type appointment struct {
	// Config is the fingerprint of the configuration that it was made for.
	Config   uint64    `json:"config,string"`
	Due      time.Time `json:"due"`
	Failures int       `json:"failures,omitempty"`
}

func fingerprint(v *s3.Inventory) uint64 {
	doc, _ := json.Marshal(v) // strings always encode
	return xxhash.Sum64(doc)
}

// scheduleOf reads the appointments of the configurations that are unchanged.
func scheduleOf(state []byte, list Configurations) (schedule, error) {
	s := schedule{}
	if len(state) == 0 {
		return s, nil
	}
	err := json.Unmarshal(state, &s)
	maps.DeleteFunc(s, func(id string, a appointment) bool { return a.Config != fingerprint(list.Find(id)) })
	return s, err
}

// next returns the configuration that has been due longest, nil if none is due.
func (s schedule) next(list Configurations, now time.Time) (first *s3.Inventory) {
	for _, v := range list {
		if due := s[v.ID].Due; v.Enabled && !due.After(now) && (first == nil || due.Before(s[first.ID].Due)) {
			first = v
		}
	}
	return first
}

// delivered sets the next report to the next midnight UTC, or that of a Sunday.
func (s schedule) delivered(v *s3.Inventory, started time.Time, day time.Duration) {
	period := day
	if v.Frequency == s3.InventoryWeekly {
		period *= 7
	}
	// Truncate counts from a Monday.
	s[v.ID] = appointment{Config: fingerprint(v), Due: started.Add(day).Truncate(period).Add(period - day)}
}

func (s schedule) failed(v *s3.Inventory, now time.Time, day time.Duration) {
	n := s[v.ID].Failures
	pause := ashlar.Backoff{Min: retryFirst, Max: min(retryLast, day)}.Pause(n)
	s[v.ID] = appointment{Config: fingerprint(v), Due: now.Add(pause), Failures: n + 1}
}
