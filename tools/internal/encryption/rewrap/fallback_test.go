package rewrap

import (
	"testing"

	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
)

// Gateways without a keyring keep the key that seals secrets there, and may not import the journal.
func TestTheJournalLeavesOutLeases(t *testing.T) {
	if journal.Covers(row.LeaseKey("fallback ID")) {
		t.Error("the key would be on the data disks")
	}
}
