package delivery

import (
	"regexp"
	"testing"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func TestLogKeys(t *testing.T) {
	s := &Service{
		Region:    "us-east-1",
		Now:       func() time.Time { return time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC) },
		AccountID: func(canonical string) string { return "id-of-" + canonical },
	}
	for dates, want := range map[string]string{
		"":             "^p/2026-03-04-05-06-07-[0-9A-F]{16}$",
		"DeliveryTime": "^p/id-of-owner/us-east-1/bucket/2026/03/04/2026-03-04-05-06-07-[0-9A-F]{16}$",
		"EventTime":    "^p/id-of-owner/us-east-1/bucket/2026/03/03/2026-03-03-00-00-00-[0-9A-F]{16}$",
	} {
		source := &Bucket{
			Access:  store.NewAccess(store.Bucket{Name: "bucket", Owner: "owner"}, 1, nil),
			Logging: &s3.Logging{Bucket: "logs", Prefix: "p/", Dates: dates},
		}
		if key := s.logKey(source, "2026-03-03"); !regexp.MustCompile(want).MatchString(key) {
			t.Errorf("%s: %s, want %s", dates, key, want)
		}
	}
}
