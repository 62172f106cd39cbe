//go:build minio

package importer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/lifecycle"
	"ashlar/tools/dev/devtest"
)

// TestLifecycleEffects lets a real MinIO apply each of ruleCases to five old versions. A rule must
// be held back exactly if Ashlar's evaluation would keep fewer of them.
func TestLifecycleEffects(t *testing.T) {
	s := &otherStore{t: t, dir: t.TempDir(), site: newSite(t, freeAddress(t), storeKey, storeSecret)}
	s.start("env MINIO_SCANNER_SPEED=fastest %s server --address %s data", *minioProgram, s.address())
	devtest.Eventually(t, 2*time.Minute, func() error { _, _, err := s.try("PUT", "ready", ""); return err })
	const versions = 5
	then := time.Now().AddDate(0, 0, -50)
	fill := func(bucket, key string) {
		for i := range versions {
			s.put(bucket+"/"+key, "12345", "X-Amz-Tagging", "t=1", "X-Minio-Source-Mtime", then.Add(time.Duration(i)*time.Hour).UTC().Format(time.RFC3339))
		}
	}
	count := func(bucket, key string) int {
		return strings.Count(s.do("GET", bucket+"|versions&prefix="+key, ""), "<Version>")
	}
	for _, c := range ruleCases {
		s.do("PUT", c.name, "")
		s.versioning(c.name, "Enabled")
		fill(c.name, "db/dump")
		s.do("PUT", c.name+"|lifecycle", rulesXML(append(c.rules, ruleXML("scanned", "<Prefix>db/scanned-</Prefix>", afterFiveDays))...))
	}
	for round := range 2 { // the second scan has begun after the first one's deletions
		key := fmt.Sprint("db/scanned-", round) // beside the object, because a scan may skip a folder
		for _, c := range ruleCases {
			fill(c.name, key)
		}
		for _, c := range ruleCases {
			devtest.Eventually(t, 5*time.Minute, func() error {
				if n := count(c.name, key); n > 1 {
					return fmt.Errorf("%s/%s has %d versions", c.name, key, n)
				}
				return nil
			})
		}
	}
	for _, c := range ruleCases {
		config, err := parseRules([]byte(rulesXML(c.rules...)))
		must(t, err)
		here, v := 1, &lifecycle.Version{Key: "db/dump", Bytes: 5, Tags: map[string]string{"t": "1"}, Modified: then}
		for newer := range versions - 1 {
			if !config.Noncurrent(v, then, newer, lifecycle.Clock{}).Reached(time.Now()) {
				here++
			}
		}
		devtest.Eventually(t, 2*time.Minute, func() error { // a scan may skip a folder that it has seen before
			if there := count(c.name, "db/dump"); here < there != c.held {
				return fmt.Errorf("%s: MinIO keeps %d versions and Ashlar %d, held back: %v", c.name, there, here, c.held)
			}
			return nil
		})
	}
}
