package wire

import (
	"testing"
	"time"

	"ashlar/placement/health"
)

func TestTheProgressOfChecksIsSent(t *testing.T) {
	sent := health.Check{Steps: 7, ConsistencyError: "silent", JournalError: "unread", Running: true, Failed: time.Unix(2e9, 0)}
	got := ToCheck(FromCheck(&sent))
	if got.Steps != sent.Steps || got.JournalError != sent.JournalError || got.ConsistencyError != sent.ConsistencyError || !got.Running || !got.Failed.Equal(sent.Failed) {
		t.Errorf("sent %+v, got %+v", sent, got)
	}
}
