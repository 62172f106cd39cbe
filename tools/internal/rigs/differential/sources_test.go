//go:build integration

package differential

import (
	"fmt"
	"slices"
	"strings"
)

// source is the model of a store that is imported, and what its operator has done so far.
type source struct {
	*site
	name    string
	buckets map[string]*sourceBucket
	// tags are those of the objects, by ETag.
	tags map[string]string
	// reach has the bucket that each user may use, or *.
	reach map[string]string
	// installed are the identities that MinIO has. It needs only the operator's keys.
	installed *identities
	// exported is the file of its identities, or "" if they have changed since.
	exported string
	// naming are the options that rename its buckets, and rename is their effect.
	naming []string
	rename func(bucket string) string
	// via and key are the URL and the access key that the operator uses now.
	via *proxy
	key string
	// passed has the URLs and keys of the runs that no guard stopped.
	passed map[string]bool
	// wasAnonymous says that one of those runs may not have learned the deployment id.
	wasAnonymous bool
	// aged says that the time of the last step has passed.
	aged bool
	// split says that nothing showed it to be the same source at a new URL, so its earlier imports count as another's.
	split bool
	// brought has the serial numbers of the buckets that the destination is sure to have a record of.
	brought map[string]int
}

type sourceBucket struct {
	// serial changes when the bucket is created again.
	serial     int
	versioning string
	locking    bool
	// settings has for tagging, object-lock and lifecycle the words that the document must contain.
	settings map[string][]string
	// rules is the lifecycle configuration.
	rules string
	// Anonymous clients may read the keys with this prefix, if public is set, and list and write if wide is.
	public, wide bool
	prefix       string
	// listed are its versions, or nil if they have changed since.
	listed []version
}

// Both sources, and the destination's clients, use these keys.
var sharedKeys = []string{"db/dump", "pub/index", "tmp/x", "state"}

func (c *consolidation) newSource(name string, s *site) *source {
	from := &source{site: s.withSalt("-" + name), name: name, buckets: map[string]*sourceBucket{}, tags: map[string]string{}, key: sourceRoot,
		rename: func(bucket string) string { return bucket }, passed: map[string]bool{}, brought: map[string]int{}}
	from.reach = map[string]string{"mover": "*", "narrow-" + name: c.prefix + "data"}
	for _, bucket := range c.bucketsOf(from) {
		c.createAt(from, bucket)
	}
	if s.minio {
		from.identitiesFile()
	} else {
		for user, bucket := range from.reach {
			s.administer("CreateUser", "UserName", user)
			s.administer("PutUserPolicy", "UserName", user, "PolicyName", "p", "PolicyDocument",
				jsonOf(policyOf(rule("Allow", "s3:*", bucket+" "+bucket+"/*"), rule("Allow", "s3:ListAllMyBuckets", "*"))))
			from.giveKey(user, user)
		}
	}
	for range 3 {
		c.changeUser(from)
	}
	return from
}

// bucketsOf returns two names that collide, and one that does not.
func (c *consolidation) bucketsOf(s *source) []string {
	return []string{c.prefix + "data", c.prefix + "web", c.prefix + "logs-" + s.name}
}

func (c *consolidation) createAt(s *source, name string) {
	hasHistory := strings.Contains(name, "logs")
	b := &sourceBucket{serial: c.next(), settings: map[string][]string{}, locking: strings.HasSuffix(name, "web") && c.oneIn(4)}
	s.buckets[name] = b
	s.do("PUT", name, "", "X-Amz-Bucket-Object-Lock-Enabled", fmt.Sprint(b.locking))
	if !s.minio {
		s.do("DELETE", name+"|publicAccessBlock", "")
	}
	if b.locking || hasHistory || c.oneIn(2) {
		b.versioning = "Enabled"
		s.do("PUT", name+"|versioning", versioning(b.versioning))
	}
	for range 3 {
		c.putAt(s, name, pick(c.world, append([]string{"pub/" + s.name, s.name, s.name}, sharedKeys...)))
	}
	if hasHistory {
		for range 6 {
			c.putAt(s, name, pick(c.world, []string{"db/dump", "db/dump", "state"}))
		}
		c.setRules(s, name)
	}
	for range 2 {
		c.changeSettingAt(s, name)
	}
}

func (c *consolidation) putAt(s *source, bucket, key string) {
	body, tags := fmt.Sprint(c.next(), strings.Repeat(" ", 200*c.IntN(2))), pick(c.world, []string{"", "class=open"})
	headers := []string{"X-Amz-Meta-Serial", fmt.Sprint(c.serial)}
	if tags != "" {
		headers = append(headers, "X-Amz-Tagging", tags)
	}
	s.tags[s.do("PUT", bucket+"/"+key, body, headers...).header.Get("Etag")] = tags
	s.buckets[bucket].listed = nil
}

func (s *source) list(bucket string) []version {
	b := s.buckets[bucket]
	if b == nil {
		return nil
	}
	if b.listed == nil {
		b.listed = append([]version{}, s.versions(bucket, "")...)
	}
	return b.listed
}

func (s *source) history(bucket, key string) []version {
	return slices.DeleteFunc(slices.Clone(s.list(bucket)), func(v version) bool { return v.Key != key })
}

func (s *source) deleteVersion(bucket string, v version) {
	var headers []string
	if s.buckets[bucket].locking {
		headers = []string{"X-Amz-Bypass-Governance-Retention", "true"}
	}
	s.do("DELETE", bucket+"/"+v.Key+"|versionId="+v.VersionId, "", headers...)
	s.buckets[bucket].listed = nil
}

func (s *source) emptyBucket(name string) {
	for range 3 { // MinIO can leave a delete marker in place of a null version
		for _, v := range s.list(name) {
			s.deleteVersion(name, v)
		}
	}
}

func (s *source) deleteBucket(name string) {
	if s.minio && !s.buckets[name].locking {
		s.do("DELETE", name, "", "X-Minio-Force-Delete", "true")
	} else {
		s.emptyBucket(name)
		s.do("DELETE", name, "")
	}
	delete(s.buckets, name)
}

func (c *consolidation) changeSettingAt(s *source, name string) {
	switch b := s.buckets[name]; c.IntN(6) {
	case 0:
		if b.locking && b.settings["object-lock"] == nil {
			b.settings["object-lock"] = []string{"GOVERNANCE", "900"}
			s.do("PUT", name+"|object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
				"<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>900</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
		} else if !b.locking {
			b.versioning = pick(c.world, []string{"Enabled", "Suspended"})
			s.do("PUT", name+"|versioning", versioning(b.versioning))
		}
	case 1, 2:
		if b.settings["tagging"] != nil && c.oneIn(2) {
			delete(b.settings, "tagging")
			s.do("DELETE", name+"|tagging", "")
			return
		}
		b.settings["tagging"] = []string{fmt.Sprint(s.name, c.next())}
		s.do("PUT", name+"|tagging", tagging("team="+b.settings["tagging"][0]))
	case 3:
		if b.rules != "" && c.oneIn(3) {
			b.rules = ""
			delete(b.settings, "lifecycle")
			s.do("DELETE", name+"|lifecycle", "")
		} else if !b.locking {
			c.setRules(s, name)
		}
	default:
		b.public = !b.public || c.oneIn(2)
		if !b.public {
			s.do("DELETE", name+"|policy", "")
			return
		}
		b.prefix, b.wide = pick(c.world, []string{"", "pub/"}), c.oneIn(3)
		statements := []object{rule("Allow", "s3:GetObject", name+"/"+b.prefix+"*")}
		if b.wide {
			statements = append(statements, rule("Allow", "s3:ListBucket", name), rule("Allow", "s3:PutObject", name+"/pub/*"))
		}
		s.do("PUT", name+"|policy", forEverybody(statements...))
	}
}

// changeAt does what a client or the administrator of a source might.
func (c *consolidation) changeAt(s *source) {
	name := pick(c.world, keysOf(s.buckets))
	switch list, n := s.list(name), c.IntN(10); {
	case n < 1:
		c.changeSettingAt(s, name)
	case n < 3:
		c.changeSettingAt(s, name)
		c.changeUser(s)
	case n < 5 || len(list) == 0:
		c.putAt(s, name, pick(c.world, append([]string{s.name}, sharedKeys...)))
	case n < 6:
		c.putAt(s, name, pick(c.world, list).Key)
	case n < 8:
		s.do("DELETE", name+"/"+pick(c.world, list).Key, "")
		s.buckets[name].listed = nil
	default:
		s.deleteVersion(name, pick(c.world, list))
	}
}

// changeUser adds, changes or removes one of the users whose names collide.
func (c *consolidation) changeUser(s *source) {
	user := pick(c.world, []string{"ann", "bob", "cid-" + s.name})
	s.exported = ""
	if s.reach[user] != "" && c.oneIn(2) {
		delete(s.reach, user)
	} else {
		s.reach[user] = pick(c.world, append(c.bucketsOf(s), "*"))
	}
}

// identitiesFile returns an export. Bob has his policy through a group, and ann has a service account.
func (s *source) identitiesFile() string {
	if s.exported != "" {
		return s.exported
	}
	m := identities{policies: map[string]object{}, users: map[string]*holder{}, groups: map[string]*holder{}, accounts: map[string]*account{}}
	for user, bucket := range s.reach {
		m.policies["of-"+user], m.users[user] = policyOf(rule("Allow", "s3:*", bucket+" "+bucket+"/*")), &holder{policies: []string{"of-" + user}}
	}
	if bob := m.users["bob"]; bob != nil {
		m.groups["staff"], bob.policies = &holder{policies: bob.policies, members: []string{"bob"}}, nil
	}
	if m.users["ann"] != nil {
		m.accounts["app"] = &account{parent: "ann"}
	}
	files := m.files()
	for _, kind := range []string{"users", "svcaccts"} {
		for key, entry := range files[kind] {
			entry.(object)["secretKey"] = s.secretOf(key)
		}
	}
	content := s.zipOf(files)
	if s.minio && s.installed == nil {
		s.admin("PUT", "import-iam", content)
		s.installed, m.installed = &m, true
	}
	s.exported = s.save(content)
	return s.exported
}

// users returns the user of each access key.
func (s *source) users() map[string]string {
	users := map[string]string{}
	for user := range s.reach {
		users[user] = user
		if user == "ann" {
			users["app"] = user
		}
	}
	return users
}

// nameAt returns the source's name for a bucket of the destination, or "".
func (c *consolidation) nameAt(s *source, bucket string) string {
	for _, name := range c.bucketsOf(s) {
		if s.rename(name) == bucket {
			return name
		}
	}
	return ""
}
