// Package inventory writes the reports of S3 Inventory: lists of a bucket's objects as CSV
// or Parquet, with AWS's layout and manifests.
//
// A report is a snapshot of one position of the bucket's change feed. Its data files have
// random names and its manifests are written last, so a report that breaks off is named by
// nothing, and two gateways that work at once do not write into each other's data.
//
// The bucket's setting "inventory" is a JSON array of s3.Inventory, sorted by id. The state
// of the subscription in slot 0 is a JSON object that says, by id, when a report is due.
//
// The package knows neither HTTP nor policies. The gateway runs a Reporter as a worker of the feed, and
// authorizes and stores what that delivers.
package inventory

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Reader is the inventory's use of a feed. Its bounds matter only while a report is written.
var Reader = store.Reader{Name: "inventory", Keep: 48 * time.Hour, KeepChanges: 100_000_000}

const (
	// configurationsMax is one page of S3's listing.
	configurationsMax = 100
	// settingBytesMax is the store's limit for one setting.
	settingBytesMax = 64 << 10
)

// Configurations are those of one bucket, sorted by id.
type Configurations []*s3.Inventory

// Of returns the configurations of a bucket.
func Of(a store.Access) (list Configurations, err error) {
	if setting := a.Setting(Reader.Name); setting != nil {
		if err := json.Unmarshal(setting, &list); err != nil {
			return nil, fmt.Errorf("inventory: the configurations of bucket %s: %w", a.Name, err)
		}
	}
	return list, nil
}

// Find returns nil if no configuration has the id.
func (l Configurations) Find(id string) *s3.Inventory {
	if i := slices.IndexFunc(l, func(v *s3.Inventory) bool { return v.ID == id }); i >= 0 {
		return l[i]
	}
	return nil
}

// Replace returns the bucket's setting with v under the id; a nil v removes what is there.
// The setting is nil if nothing is left. Errors are those of S3.
func (l Configurations) Replace(id string, v *s3.Inventory) ([]byte, error) {
	next := slices.DeleteFunc(slices.Clone(l), func(old *s3.Inventory) bool { return old.ID == id })
	switch {
	case v != nil:
		next = append(next, v)
	case len(next) == len(l):
		return nil, s3.E(s3.NoSuchConfiguration, "")
	case len(next) == 0:
		return nil, nil
	}
	slices.SortFunc(next, func(a, b *s3.Inventory) int { return strings.Compare(a.ID, b.ID) })
	setting, err := json.Marshal(next)
	if len(next) > configurationsMax || len(setting) > settingBytesMax {
		return nil, s3.E(s3.TooManyConfigurations, fmt.Sprintf(
			"A bucket may have %d inventory configurations of %d KiB together: delete one first.", configurationsMax, settingBytesMax>>10))
	}
	return setting, err
}
