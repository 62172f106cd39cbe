package ui

import (
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2025, 11, 2, 0, 30, 0, 0, berlin) // in UTC it is still the 1st
	const invalid, ambiguous = "invalid", "ambiguous"
	for text, want := range map[string]string{
		"90m": "2025-11-01T22:00:00Z", " 2h  ago ": "2025-11-01T21:30:00Z", "1d": "2025-10-31T23:30:00Z",
		"0:10": "2025-11-01T23:10:00Z", "today 00:10": "2025-11-01T23:10:00Z", "14:00 UTC": "2025-11-01T14:00:00Z",
		"Yesterday 14:00": "2025-11-01T13:00:00Z", "yesterday": "2025-10-31T23:00:00Z",
		"2025-07-01": "2025-06-30T22:00:00Z", "2025-07-01 14:00": "2025-07-01T12:00:00Z", "2025-07-01T14:00Z": "2025-07-01T14:00:00Z",
		"2025-07-01t14:00:05.25z": "2025-07-01T14:00:05.25Z", "2025-07-01 14:00:05 +0530": "2025-07-01T08:30:05Z",
		"2025-07-01T14:00:05-08:00": "2025-07-01T22:00:05Z", "2025-07-01 14:00+02": "2025-07-01T12:00:00Z",
		"Tue, 01 Jul 2025 14:00:05 GMT": "2025-07-01T14:00:05Z",
		"2025-10-26 02:30":              ambiguous, "2025-03-30 02:30": ambiguous,
		"2025-10-26 02:30+01:00": "2025-10-26T01:30:00Z", "2025-10-26 03:00": "2025-10-26T02:00:00Z",
		"": invalid, "14": invalid, "-2h": invalid, "25:00": invalid, "2025-02-30": invalid, "01/02/2025": invalid,
		"2025-07-01 14:00 CEST": invalid, "2025-07-01-14": invalid, "2:00 pm": invalid,
	} {
		at, unclear, err := ParseTime(text, now)
		got := at.UTC().Format(time.RFC3339Nano)
		if err != nil {
			got = invalid
		} else if unclear {
			got = ambiguous
		}
		if got != want {
			t.Errorf("%q is %s, want %s", text, got, want)
		}
	}
}

func TestLocalTimeNeedsAKnownZone(t *testing.T) {
	now := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	for text, local := range map[string]bool{"yesterday 14:00": true, "2030-01-01": true, "2h": false, "14:00 UTC": false, "2030-01-01T14:00+01:00": false} {
		if err := CheckZone(text, "Europe/Berln", now); (err != nil) != local {
			t.Errorf("%s: %v", text, err)
		}
		if CheckZone(text, "", now) != nil || CheckZone(text, ":UTC", now) != nil || CheckZone(text, "CET", now.In(time.FixedZone("CET", 3600))) != nil {
			t.Errorf("%s is rejected in a known zone", text)
		}
	}
}
