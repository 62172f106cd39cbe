//go:build integration

package differential

import (
	"crypto/md5"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"ashlar/tools/internal/importer"
)

type counts struct{ versions, requests, allowed, denied, reported int }

func (c counts) String() string {
	return fmt.Sprintf("%d versions compared; %d requests to both stores: %d allowed, %d denied, %d reported differences", c.versions, c.requests, c.allowed, c.denied, c.reported)
}

// compareContent compares buckets, versions and settings as the root sees them.
func (w *world) compareContent() {
	if want, has := w.from.buckets(), w.to.buckets(); !slices.Equal(want, has) {
		w.faultf("the buckets are %q, want %q", has, want)
		return
	}
	for _, name := range keysOf(w.buckets) {
		want, has := w.from.describe(name), w.to.describe(name)
		w.versions += len(want)
		if !slices.Equal(want, has) {
			w.faultf("%s: only the source has %q, only Ashlar %q", name, without(want, has), without(has, want))
		}
		for _, setting := range []string{"versioning", "object-lock", "tagging", "lifecycle"} {
			r := request{method: "GET", target: name + "|" + setting}
			want, has := outcome(w.from.send(w.from.root, r), allValues), outcome(w.to.send(w.to.root, r), allValues)
			if want == has {
				continue
			}
			w.reported++
			if !slices.ContainsFunc(w.notices, func(n importer.Notice) bool {
				return n.Type == importer.Changed && n.Bucket == name && n.Item == setting
			}) {
				w.faultf("%s: %s is %s, want %s", name, setting, has, want)
			}
			delete(w.buckets, name) // requests would repeat this difference
		}
	}
}

// describe returns a line for each version, numbered within its key.
func (s *site) describe(bucket string) (lines []string) {
	seen := map[string]int{}
	for _, v := range s.versions(bucket, "") {
		seen[v.Key]++
		line := fmt.Sprint(v.Key, " #", seen[v.Key], " ", v.XMLName.Local, " null=", v.VersionId == "null", " ", v.LastModified[:19], " ", v.ETag)
		target := bucket + "/" + v.Key + "|versionId=" + v.VersionId
		if !v.marker() {
			resp := s.do("GET", target, "")
			until, _ := time.Parse(time.RFC3339, resp.header.Get("X-Amz-Object-Lock-Retain-Until-Date"))
			line += fmt.Sprint(" ", content(resp), " ", until.Unix(), " ", allValues(s.do("GET", target+"&tagging", "")))
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

func content(r response) string {
	h := r.header
	return fmt.Sprintf("%x %s %s %s hold=%v", md5.Sum([]byte(r.body)), h.Get("Content-Type"), h.Get("X-Amz-Meta-Serial"),
		h.Get("X-Amz-Object-Lock-Mode"), h.Get("X-Amz-Object-Lock-Legal-Hold") == "ON")
}

func allValues(r response) string { return fmt.Sprint(slices.Sorted(slices.Values(values(r.body)))) }

func elements(names ...string) func(response) string {
	return func(r response) string { return fmt.Sprint(slices.Sorted(slices.Values(values(r.body, names...)))) }
}

const rejected = "rejected"

// outcome is what a client learns from a response. A lock's rejection is 400 at MinIO and 403 on AWS.
func outcome(r response, summary func(response) string) string {
	switch {
	case r.status == 400, r.status == 403, strings.Contains(r.body, "<DeleteResult") && strings.Contains(r.body, "<Error>"):
		return rejected
	case r.status/100 != 2:
		return fmt.Sprint(r.status)
	case summary == nil:
		return "ok"
	}
	return "ok " + summary(r)
}

// probe is a request to both stores.
type probe struct {
	// names are the operation and the actions that it may need.
	names   string
	buckets []string
	// build may differ by store, because ids do.
	build   func(*site) request
	summary func(response) string
}

func fixed(method, target, body string, headers ...string) func(*site) request {
	return func(*site) request { return request{method, target, body, headers} }
}

func (w *world) bucketProbe(name string) probe {
	listing := pick(w, []string{"", "&prefix=", "&prefix=&delimiter=/", "&prefix=pub/", "&prefix=home/&delimiter=/", "&prefix=home/ann/&max-keys=900", "&prefix=home/svc:backup/"})
	// MinIO also lists a folder that has only deleted objects.
	entries := func(r response) string {
		live := ""
		if strings.Contains(r.body, "<CommonPrefixes>") {
			live = "\n" + strings.Join(values(w.from.do("GET", name, "").body, "Key"), "\n")
		}
		return fmt.Sprint(values(r.body, "Key"), slices.DeleteFunc(values(r.body, "Prefix"), func(p string) bool {
			return !strings.Contains(live, "\n"+p) || strings.Contains(listing+"&", "="+p+"&")
		}))
	}
	get := func(names, setting string, summary func(response) string) probe {
		return probe{names: names, build: fixed("GET", name+"|"+setting, ""), summary: summary}
	}
	return pick(w, []probe{
		get("ListObjects s3:ListBucket", listing, entries),
		get("ListObjectsV2 s3:ListBucket", "list-type=2"+listing, entries),
		get("ListObjectVersions s3:ListBucket s3:ListBucketVersions", "versions"+listing, elements("Key")),
		get("ListMultipartUploads s3:ListBucketMultipartUploads", "uploads", nil),
		get("GetBucketLocation s3:GetBucketLocation", "location", nil), get("GetBucketVersioning s3:GetBucketVersioning", "versioning", allValues),
		get("GetBucketTagging s3:GetBucketTagging", "tagging", allValues), get("GetBucketAcl s3:GetBucketPolicy", "acl", nil),
		get("GetBucketLifecycleConfiguration s3:GetLifecycleConfiguration", "lifecycle", allValues),
		get("GetObjectLockConfiguration s3:GetBucketObjectLockConfiguration", "object-lock", allValues),
		get("GetBucketNotificationConfiguration s3:GetBucketNotification", "notification", nil),
		{names: "HeadBucket s3:ListBucket", build: fixed("HEAD", name, "")},
		{names: "ListBuckets s3:ListAllMyBuckets s3:ListBucket s3:GetBucketLocation", build: fixed("GET", "", ""), summary: elements("Name")},
		{names: "DeleteBucket s3:DeleteBucket", build: fixed("DELETE", name, "")},
		{names: "CreateBucket s3:CreateBucket", build: fixed("PUT", fmt.Sprint(w.prefix, "new", w.next()), "")},
		{names: "PutBucketTagging s3:PutBucketTagging", build: fixed("PUT", name+"|tagging", tagging("by=client"))},
		{names: "PutBucketLifecycleConfiguration s3:PutLifecycleConfiguration", build: fixed("PUT", name+"|lifecycle", lifecycle(2000))},
		{names: "PutBucketPolicy s3:PutBucketPolicy s3:DeleteBucketPolicy", build: func(s *site) request {
			if own := s.try("GET", name+"|policy", ""); own.status == 200 {
				return request{method: "PUT", target: name + "|policy", body: own.body}
			}
			return request{method: "PUT", target: name + "|policy", body: forEverybody(rule("Deny", "s3:GetObject", name+"/nothing"))}
		}},
	})
}

// writeProbe creates a new key, because the stores' rules for the locks and tags of a write differ.
func (w *world) writeProbe(name string) probe {
	target := fmt.Sprint(name, "/", pick(w, keys), w.next(), pick(w, []string{"", ".txt"}))
	headers := pick(w, [][]string{nil, nil, {"X-Amz-Tagging", pick(w, tagSets[1:])}, {"X-Amz-Acl", "private"}})
	if w.buckets[name].locking && w.oneIn(2) {
		headers = pick(w, [][]string{{"X-Amz-Object-Lock-Legal-Hold", "ON"}, {"X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", farAway}})
	}
	ofUpload := func(method, query string) func(*site) request {
		return func(s *site) request {
			upload, doc := s.upload(target, []string{"part"})
			return request{method: method, target: upload + query, body: map[string]string{"POST": doc, "PUT": "data"}[method]}
		}
	}
	put := probe{names: "PutObject s3:PutObject", build: fixed("PUT", target, "data", headers...)}
	return pick(w, []probe{put, put, put,
		{names: "CreateMultipartUpload s3:PutObject", build: fixed("POST", target+"|uploads", "", headers...)},
		{names: "UploadPart s3:PutObject", build: ofUpload("PUT", "&partNumber=2")},
		{names: "CompleteMultipartUpload s3:PutObject", build: ofUpload("POST", "")},
		{names: "ListParts s3:ListMultipartUploadParts", build: ofUpload("GET", ""), summary: elements("ETag")},
		{names: "AbortMultipartUpload s3:AbortMultipartUpload", build: ofUpload("DELETE", "")},
	})
}

func (w *world) objectProbe(name string) probe {
	key := pick(w, keys)
	history, at := w.from.versions(name, key), -1
	if has := w.to.versions(name, key); len(has) != len(history) {
		w.t.Fatalf("after the same requests, %s/%s has the versions %v, want %v; versioning is %q, and the deletes were %q",
			name, key, has, history, w.buckets[name].versioning, w.deletes)
	}
	if len(history) > 0 && w.buckets[name].versioning != "" && w.oneIn(2) {
		at = w.IntN(len(history))
	}
	id := func(s *site) string {
		if at < 0 {
			return ""
		}
		return s.versions(name, key)[at].VersionId
	}
	query := func(s *site) string { return strings.TrimSuffix("versionId="+id(s), "versionId=") }
	on := func(method, sub, body string, headers ...string) func(*site) request {
		return func(s *site) request {
			return request{method, name + "/" + key + "|" + sub + "&" + query(s), body, headers}
		}
	}
	read := probe{names: "GetObject s3:GetObject", build: on(pick(w, []string{"GET", "GET", "HEAD"}), "", ""), summary: content}
	bypass := pick(w, [][]string{nil, {"X-Amz-Bypass-Governance-Retention", "true"}})
	bypassing := ""
	if bypass != nil {
		bypassing = " s3:BypassGovernanceRetention"
	}
	remove := probe{names: "DeleteObject s3:DeleteObject" + bypassing, build: on("DELETE", "", "", bypass...)}
	choose := func(list ...probe) probe {
		if p := pick(w, list); at < 0 || history[at].VersionId != "null" || !strings.HasPrefix(p.names, "DeleteObject") {
			return p
		}
		return w.writeProbe(name) // MinIO can leave a delete marker in place of a null version that it deletes
	}
	switch dead := len(history) == 0 || history[max(at, 0)].marker(); {
	case dead && at < 0: // MinIO makes no second delete marker, and says that tags and locks are missing before it authorizes
		return read
	case dead:
		return choose(remove)
	}
	other := pick(w, keysOf(w.buckets))
	copied := fmt.Sprint(other, "/", pick(w, keys), w.next())
	source := func(s *site) []string {
		return []string{"X-Amz-Copy-Source", strings.TrimSuffix("/"+name+"/"+strings.ReplaceAll(url.QueryEscape(key), "+", "%20")+"?"+query(s), "?")}
	}
	directive := pick(w, [][]string{nil, {"X-Amz-Metadata-Directive", "REPLACE"}, {"X-Amz-Tagging-Directive", "REPLACE", "X-Amz-Tagging", "class=open"}})
	list := []probe{read, read, read, read, remove,
		{names: "DeleteObjects s3:DeleteObject" + bypassing, build: func(s *site) request {
			entry := strings.NewReplacer("&", "&amp;", "<", "&lt;").Replace(key) + "</Key>" + strings.TrimPrefix("<VersionId>"+id(s)+"</VersionId>", "<VersionId></VersionId>")
			return request{"POST", name + "|delete", "<Delete><Object><Key>" + entry + "</Object></Delete>", bypass}
		}},
		{names: "CopyObject s3:GetObject s3:PutObject", buckets: []string{other}, build: func(s *site) request { return request{"PUT", copied, "", append(source(s), directive...)} }},
		{names: "GetObjectTagging s3:GetObjectTagging", build: on("GET", "tagging", ""), summary: allValues},
		{names: "PutObjectTagging s3:PutObjectTagging", build: on("PUT", "tagging", tagging(pick(w, tagSets[1:])))},
		{names: "DeleteObjectTagging s3:DeleteObjectTagging", build: on("DELETE", "tagging", "")},
		{names: "GetObjectAttributes s3:GetObject s3:GetObjectAttributes", build: on("GET", "attributes", "", "X-Amz-Object-Attributes", "ObjectSize")},
	}
	if history[max(at, 0)].Size > 0 {
		list = append(list, probe{names: "UploadPartCopy s3:GetObject s3:PutObject", buckets: []string{other}, build: func(s *site) request {
			upload, _ := s.upload(copied, nil)
			return request{"PUT", upload + "&partNumber=1", "", source(s)}
		}})
	}
	if w.buckets[name].locking {
		until := pick(w, []string{"2080-01-01T00:00:00Z", "2200-01-01T00:00:00Z"})
		list = append(list, probe{names: "PutObjectRetention s3:PutObjectRetention" + bypassing, build: on("PUT", "retention", retention("GOVERNANCE", until), bypass...)},
			probe{names: "PutObjectLegalHold s3:PutObjectLegalHold", build: on("PUT", "legal-hold", legalHold(pick(w, []string{"ON", "OFF"})))})
		head := w.from.send(w.from.root, on("HEAD", "", "")(w.from)).header
		if head.Get("X-Amz-Object-Lock-Mode") != "" {
			list = append(list, probe{names: "GetObjectRetention s3:GetObjectRetention", build: on("GET", "retention", ""), summary: elements("Mode")})
		}
		if head.Get("X-Amz-Object-Lock-Legal-Hold") == "ON" {
			list = append(list, probe{names: "GetObjectLegalHold s3:GetObjectLegalHold", build: on("GET", "legal-hold", ""), summary: allValues})
		}
	}
	return choose(list...)
}

// compareRequests sends n requests as every access key that the source has had, as the root, and without a key.
func (w *world) compareRequests(n int) {
	names := keysOf(w.buckets)
	for _, name := range names {
		r := request{"OPTIONS", name + "/a.txt", "", []string{"Origin", "https://app.example", "Access-Control-Request-Method", pick(w, []string{"GET", "PUT"})}}
		allows := func(s *site) bool { return s.send("", r).header.Get("Access-Control-Allow-Origin") != "" }
		w.requests++
		if allows(w.from) != allows(w.to) {
			w.faultf("%s: the stores respond differently to a preflight", name)
		}
	}
	senders := append(slices.Compact(slices.Sorted(slices.Values(w.everKnown))), sourceRoot, "", "")
	for i := 0; i < n*len(senders) && len(w.faults) == 0 && len(names) > 0; i++ {
		key, name := senders[i%len(senders)], pick(w, names)
		if w.identities.users[key] == nil && w.identities.accounts[key] == nil && key != "" && i >= 5*len(senders) {
			continue // the root and removed keys have no policies to explore
		}
		p := pick(w, []func(string) probe{w.bucketProbe, w.bucketProbe, w.writeProbe, w.objectProbe, w.objectProbe, w.objectProbe})(name)
		p.buckets = append(p.buckets, name)
		w.compare(key, p, pick(w, []string{"", "", "https://www.example/page"}))
	}
}

func (w *world) compare(key string, p probe, referer string) {
	var sent request
	ask := func(s *site, key string) (string, string) {
		sent = p.build(s)
		if referer != "" {
			sent.headers = append(slices.Clip(sent.headers), "Referer", referer)
		}
		resp := s.send(strings.Replace(key, sourceRoot, s.root, 1), sent)
		return outcome(resp, p.summary), fmt.Sprint(resp.status, values(resp.body, "Message"))
	}
	want, why := ask(w.from, key)
	has, whyNot := ask(w.to, key)
	if want != rejected && strings.HasPrefix(p.names, "DeleteObject") {
		w.deletes = append(w.deletes, sent)
	}
	w.requests++
	switch {
	case has == want && has == rejected:
		w.denied++
	case has == want && has[0] != '5':
		w.allowed++
	case has == rejected && w.wasReported(key, p):
		w.reported++
		if sent.method == "GET" || sent.method == "HEAD" {
			return
		}
		if again, why := ask(w.to, sourceRoot); again != want { // and the stores are equal again
			w.faultf("%q as the root: %s %s, want %s", sent, again, why, want)
		}
	default:
		w.faultf("%q as %q: the source says %s %s, Ashlar %s %s\n%s", sent, key, want, why, has, whyNot, w.permissions(key, p))
	}
}

// wasReported looks for a line about the sender whose list of requests has the probe's operation or action.
func (w *world) wasReported(key string, p probe) bool {
	items := []string{"user " + key}
	if a := w.identities.accounts[key]; a != nil {
		items = []string{"service account " + key, "user " + a.parent}
	}
	return slices.ContainsFunc(w.notices, func(n importer.Notice) bool {
		about := slices.Contains(items, n.Item) || key == "" && n.Item == "policy" && slices.Contains(p.buckets, n.Bucket)
		requests, _, _ := strings.Cut(n.Reason, ": ")
		return n.Type == importer.Changed && about && slices.ContainsFunc(strings.Split(requests, ", "), func(pattern string) bool {
			return slices.ContainsFunc(strings.Fields(p.names), func(name string) bool { ok, _ := path.Match(pattern, name); return ok })
		})
	})
}

// permissions describes what applies to a sender, for the message of a failure.
func (w *world) permissions(key string, p probe) (text string) {
	for _, name := range p.buckets {
		if resp := w.from.try("GET", name+"|policy", ""); resp.status == 200 {
			text += "bucket " + name + ": " + resp.body + "\n"
		}
	}
	m := &w.identities
	if a := m.accounts[key]; a != nil {
		text, key = text+fmt.Sprintln("service account of", a.parent, jsonOf(a.policy)), a.parent
	}
	for name, h := range map[string]map[string]*holder{"user": m.users, "group": m.groups} {
		for id, h := range h {
			for _, policy := range h.policies {
				if name == "user" && id == key || slices.Contains(h.members, key) {
					text += fmt.Sprintln(name, id, "disabled:", h.disabled, jsonOf(m.policies[policy]))
				}
			}
		}
	}
	return text
}

// run is the whole test for one seed.
func (w *world) run(requests int) {
	w.migrate()
	w.compareStores(requests)
}

// compareStores also reports the faults of the migration.
func (w *world) compareStores(requests int) {
	if len(w.faults) == 0 {
		w.compareContent()
	}
	if len(w.faults) == 0 {
		w.compareRequests(requests)
	}
	for _, fault := range w.faults {
		w.t.Error(fault)
	}
}
