package s3gw

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"ashlar/s3gw/store"
)

// The pages at MinIO are those of its release of January 2025.
func TestPageSizesOfPartsAndUploads(t *testing.T) {
	const n = store.ListMax + 10
	for _, answers := range []string{AnswersAWS, AnswersMinIO} {
		g := startRealWith(t, "bucket", store.Options{}, func(o *Options) { o.Answers = answers })
		var id string
		for range n {
			id = g.do(t, testCall{method: "POST", target: "/bucket/k?uploads"}).field("UploadId")
		}
		parts := "/bucket/k?uploadId=" + id
		for i := range n {
			if a := g.do(t, testCall{method: "PUT", target: fmt.Sprint(parts, "&partNumber=", i+1), body: "x"}); a.status != 200 {
				t.Fatal(a.body)
			}
		}
		for _, c := range []struct {
			target, entry, limit string
			atAWS, atMinIO       int
		}{
			{parts, "<Part>", "MaxParts", 1000, 10_000},
			{parts + "&max-parts=1005", "<Part>", "MaxParts", 1005, 1005},
			{parts + "&max-parts=10000", "<Part>", "MaxParts", 10_000, 10_000},
			{parts + "&max-parts=20000", "<Part>", "MaxParts", 10_000, 10_000},
			{"/bucket?uploads", "<Upload>", "MaxUploads", 1000, 10_000},
			{"/bucket?uploads&max-uploads=1005", "<Upload>", "MaxUploads", 1000, 1005},
			{"/bucket?uploads&max-uploads=20000", "<Upload>", "MaxUploads", 1000, 10_000},
		} {
			want := c.atAWS
			if answers == AnswersMinIO {
				want = c.atMinIO
			}
			a := g.do(t, testCall{method: "GET", target: c.target})
			got := strings.Count(a.body, c.entry)
			if got != min(want, n) || a.field(c.limit) != strconv.Itoa(want) || a.field("IsTruncated") != strconv.FormatBool(want < n) {
				t.Errorf("%s, %s: %d entries, limit %s, truncated %s; want a page of %d", answers, c.target, got, a.field(c.limit), a.field("IsTruncated"), want)
			}
		}
	}
}
