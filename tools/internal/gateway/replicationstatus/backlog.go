package replicationstatus

import (
	"fmt"
	"time"

	"ashlar"
	"ashlar/s3gw/replication"
	"ashlar/tools/internal/cli/ui"
)

// The lines of a backlog, for `replication status` and `site status`. Each is empty if there is nothing to say.

// Waiting says how much is left to send.
func Waiting(b *replication.Backlog) string {
	if b == nil {
		return ""
	}
	text := ui.Count(int(b.Changes), "change") + " with " + ashlar.FormatSize(b.Bytes)
	if b.Estimated {
		text += " (an estimate)"
	}
	return text
}

// Rate says how fast content is sent, and for how much longer.
func Rate(b *replication.Backlog) string {
	const yearSeconds = 365 * 24 * 60 * 60
	if b == nil || b.BytesPerSecond == 0 {
		return ""
	}
	text := fmt.Sprintf("%s/s (%.1f Mbit/s)", ashlar.FormatSize(b.BytesPerSecond), float64(b.BytesPerSecond)*8/1e6)
	switch {
	case b.SecondsLeft > yearSeconds:
		text += ", more than a year left"
	case b.SecondsLeft > 0:
		text += ", about " + ui.Duration(time.Duration(b.SecondsLeft)*time.Second) + " left"
	}
	return text
}

// Stalled names a transfer that does not advance. The caller escapes the text.
func Stalled(b *replication.Backlog) string {
	if b == nil || b.Stalled == "" {
		return ""
	}
	return fmt.Sprintf("%s has not advanced for %s: check the link, and the health of both sides", b.Stalled, ui.Duration(time.Duration(b.StalledSeconds)*time.Second))
}
