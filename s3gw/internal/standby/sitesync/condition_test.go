package sitesync

import (
	"testing"
	"time"

	"ashlar/placement/health"
)

func TestSeveralFullClassesAreOneWarning(t *testing.T) {
	status := health.Status{
		Room:  &health.Room{ReclaimableBytes: 1},
		Codes: []health.Code{{Code: health.Full, Subject: "STANDARD"}, {Code: health.Full, Subject: "ARCHIVE"}},
	}
	if c := nextCondition(condition{}, status, time.Now()); len(c.Warnings) != 1 || c.Rejects != "" {
		t.Errorf("got %+v, want one warning", c)
	}
}
