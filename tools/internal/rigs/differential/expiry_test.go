//go:build integration

package differential

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// aging is the time that passes after the last run. No rule with days is due before.
const aging = 30 * 24 * time.Hour

// setRules gives a bucket of a source rules, which may overlap.
func (c *consolidation) setRules(s *source, name string) {
	b := s.buckets[name]
	b.rules, b.settings["lifecycle"] = "<LifecycleConfiguration>", nil
	for range 1 + c.IntN(3) {
		id := fmt.Sprint("rule", c.next())
		days := fmt.Sprint(pick(c.world, []int{10, 10, 50}))
		keep := fmt.Sprint("<NewerNoncurrentVersions>", 1+c.IntN(3), "</NewerNoncurrentVersions>")
		noncurrent := func(text string) string {
			return "<NoncurrentVersionExpiration>" + text + "</NoncurrentVersionExpiration>"
		}
		filter := pick(c.world, []string{"<Prefix></Prefix>", "<Prefix>db/</Prefix>", "<Prefix>db/</Prefix>", "<Prefix>state</Prefix>", "<Prefix>pub/</Prefix>",
			"<Tag><Key>class</Key><Value>open</Value></Tag>", "<ObjectSizeGreaterThan>100</ObjectSizeGreaterThan>"})
		action := pick(c.world, []string{"<Expiration><Days>" + days + "</Days></Expiration>", noncurrent("<NoncurrentDays>" + days + "</NoncurrentDays>"),
			noncurrent(keep), noncurrent("<NoncurrentDays>" + days + "</NoncurrentDays>" + keep)})
		b.rules += "<Rule><ID>" + id + "</ID><Status>Enabled</Status><Filter>" + filter + "</Filter>" + action + "</Rule>"
		b.settings["lifecycle"] = append(b.settings["lifecycle"], id)
	}
	b.rules += "</LifecycleConfiguration>"
	s.do("PUT", name+"|lifecycle", b.rules)
}

// What is left of an object.
const (
	gone = iota
	noncurrent
	current
)

var fateNames = []string{"gone", "noncurrent", "current"}

// fates returns what the objects of a listing are, by ETag.
func fates(list []version) map[string]int {
	fate := map[string]int{}
	for n, v := range list {
		fate[v.ETag] = noncurrent
		if n == 0 || list[n-1].Key != v.Key {
			fate[v.ETag] = current
		}
	}
	delete(fate, "") // of delete markers
	return fate
}

// future returns a store and a bucket that show what the rules make of a source's bucket after the aging.
//
// MinIO's clock cannot be set. So another MinIO, whose scanner runs each second, gets the same versions
// with older times. The sources run no scanner, and therefore keep what a rule only counts.
func (c *consolidation) future(s *source, name string) (*site, string) {
	if !s.minio {
		if !s.aged {
			s.age(aging)
			s.aged = true
		}
		return s.site, name
	}
	twin, b, status := name+"-of-"+s.name, s.buckets[name], ""
	c.scanning.do("PUT", twin, "")
	c.t.Cleanup(func() { c.scanning.try("DELETE", twin, "", "X-Minio-Force-Delete", "true") })
	setVersioning := func(want string) {
		if status != want && b.versioning != "" {
			status = want
			c.scanning.do("PUT", twin+"|versioning", versioning(want))
		}
	}
	at := time.Now().Add(-aging)
	send := func(method, key, body string, headers ...string) response {
		at = at.Add(time.Second)
		return c.scanning.do(method, twin+"/"+key, body, append(headers, "X-Minio-Source-Mtime", at.UTC().Format(time.RFC3339))...)
	}
	for _, v := range slices.Backward(s.list(name)) {
		state := "Enabled"
		if v.VersionId == "null" {
			state = "Suspended"
		}
		if v.marker() { // MinIO makes one only above an object
			setVersioning("Enabled")
			id := send("PUT", v.Key, "").header.Get("X-Amz-Version-Id")
			setVersioning(state)
			send("DELETE", v.Key, "")
			c.scanning.do("DELETE", twin+"/"+v.Key+"|versionId="+id, "")
			continue
		}
		var headers []string
		if tags := s.tags[v.ETag]; tags != "" {
			headers = []string{"X-Amz-Tagging", tags}
		}
		setVersioning(state)
		send("PUT", v.Key, s.do("GET", name+"/"+v.Key+"|versionId="+v.VersionId, "").body, headers...)
	}
	setVersioning(b.versioning)
	c.scanning.do("PUT", twin+"|lifecycle", b.rules)
	return c.scanning, twin
}

// expire lets time pass on both sides. Last has the last run of each source, which was final.
func (c *consolidation) expire(last map[*source]*run) {
	before := c.now
	c.to.age(aging)
	after := c.to.state()
	for _, bucket := range before.buckets() {
		rules := item{aSetting, bucket, "", "lifecycle"}
		var was, is []version
		for p := range before.history {
			if p.bucket == bucket {
				was, is = append(was, before.history[p]...), append(is, after.history[p]...)
			}
		}
		wasFate, isFate := fates(was), fates(is)
		for _, v := range was {
			i := v.item(bucket)
			if isFate[v.ETag] < wasFate[v.ETag] {
				c.count("an object expires at the destination")
				// Rules also apply to what a client writes later.
				if c.writers[i] != c.owners[rules] && (c.writers[i] != local || c.written[i] < c.written[rules]) {
					c.faultf("the rules of %s expired %v, which %s wrote: %s", c.owners[rules], i, c.writers[i], before.items[rules])
				}
			}
		}
		for _, s := range c.sources {
			if c.owners[rules] == s.name && len(c.faults) == 0 {
				c.compareExpiry(last[s], bucket, wasFate, isFate)
			}
		}
	}
}

// coveredByClient reports whether a client has written a key since the bucket got its rules. The
// key's imported versions are then older by that write, as they would be at the source.
func (c *consolidation) coveredByClient(bucket, key string) bool {
	rules := item{aSetting, bucket, "", "lifecycle"}
	return slices.ContainsFunc(c.now.history[place{bucket, key}], func(v version) bool {
		i := v.item(bucket)
		return c.writers[i] == local && c.written[i] >= c.written[rules]
	})
}

// compareExpiry waits until the source has expired what the destination has. Unless the run has
// reported a difference, the source must expire nothing else.
func (c *consolidation) compareExpiry(r *run, bucket string, was, is map[string]int) {
	s, name := r.source, c.nameAt(r.source, bucket)
	if s.buckets[name] == nil || s.buckets[name].rules == "" {
		if !r.reports(bucket, "", "lifecycle") {
			c.faultf("%s has rules that %s has withdrawn", bucket, s.name)
		}
		return
	}
	c.count("lifecycle rules run on both sides")
	atSource, list := fates(s.list(name)), s.list(name)
	differs := slices.ContainsFunc(r.lines, func(l line) bool {
		return l.Bucket == bucket && l.Type != "remove" && l.Type != "note" && (l.Item == "" || l.Item == "versioning" || strings.HasPrefix(l.Item, "lifecycle"))
	})
	store, twin := c.future(s, name)
	for began := time.Now(); ; time.Sleep(300*time.Millisecond + time.Since(began)/10) {
		var wrong []string
		want := fates(store.versions(twin, ""))
		for n, v := range list {
			sooner, later := is[v.ETag] < min(was[v.ETag], want[v.ETag]), is[v.ETag] > want[v.ETag] && want[v.ETag] < atSource[v.ETag]
			if sooner && !c.coveredByClient(bucket, v.Key) || later && !differs {
				wrong = append(wrong, fmt.Sprintf("entry %d is %s at the source and %s at the destination", n, fateNames[want[v.ETag]], fateNames[is[v.ETag]]))
			}
		}
		if wrong == nil {
			return
		}
		if !s.minio || time.Since(began) > 90*time.Second { // MinIO scans a small folder in every 16th round
			var entries []string
			for _, v := range list {
				entries = append(entries, fmt.Sprint(v.Key, " ", v.XMLName.Local, " null=", v.VersionId == "null", " ", v.Size, " ", s.tags[v.ETag]))
			}
			c.faultf("%s after %v: %q\nof %q, versioning %q\nthe source has %s\nthe destination has %s", bucket, aging, wrong, entries,
				s.buckets[name].versioning, s.buckets[name].rules, c.now.setting(bucket, "lifecycle"))
			return
		}
	}
}
