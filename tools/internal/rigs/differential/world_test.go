//go:build integration

package differential

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"ashlar/tools/internal/importer"
	"ashlar/tools/internal/importer/minioiam"
)

// world is one seed's source and destination.
type world struct {
	*rand.Rand
	t        *testing.T
	seed     uint64
	from, to *site
	// imported is the source under the URL that the import reads.
	imported *site
	// prefix begins the names of the buckets.
	prefix     string
	buckets    map[string]*bucket
	identities identities
	// everKnown are all access keys that the source has had.
	everKnown []string
	// notices are those of the final import.
	notices []importer.Notice
	// accepted are the stops that the operator has accepted.
	accepted []line
	// beforeFinal, if set, runs before the final import.
	beforeFinal func()
	serial      int
	// deletes are those that were sent to both stores.
	deletes []request
	// faults are the differences that must not be.
	faults []string
	counts
}

type bucket struct {
	versioning string
	locking    bool
}

func newWorld(seed uint64, from, to *site) *world {
	return &world{Rand: rand.New(rand.NewPCG(seed, 1)), t: to.t, seed: seed, from: from, to: to, prefix: fmt.Sprint("s", seed, "-"), buckets: map[string]*bucket{},
		identities: identities{map[string]object{}, map[string]*holder{}, map[string]*holder{}, map[string]*account{}, false}}
}

func (w *world) oneIn(n int) bool { return w.IntN(n) == 0 }

func (w *world) next() int { w.serial++; return w.serial }

func (w *world) faultf(format string, args ...any) {
	w.faults = append(w.faults, fmt.Sprintf(format, args...))
}

func pick[T any](w *world, list []T) T { return list[w.IntN(len(list))] }

// some returns 1 to n different elements, if there are any.
func some(w *world, list []string, n int) (out []string) {
	for i := 1 + w.IntN(n); i > 0 && len(list) > 0; i-- {
		out = append(out, pick(w, list))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (w *world) bucketNames() []string {
	return []string{w.prefix + "data", w.prefix + "web", w.prefix + "app-logs", w.prefix + "vault"}
}

// No key is the folder of another, which MinIO would hide.
var (
	keys = []string{"a.txt", "é", "ab", "pub/index.html", "pub/a b+c.txt", "pub/100%25", "home/ann/x", "home/Ann/x", "home/svc:backup/x", "home/team/ci/x",
		"home/${aws:username}/x", "audit-logs", "old-logs/x", "q?x=1&y#z", "<b>&'\"", "日本語/é", "dir/x", "dir-x", "t%3A1"}
	tagSets = []string{"", "class=open", "class=closed", "Class=open&team=a%20b", "class=open&team=x"}
)

const farAway = "2090-01-01T00:00:00Z"

func tagging(tags string) string {
	doc := "<Tagging><TagSet>"
	for tag := range strings.SplitSeq(strings.ReplaceAll(tags, "%20", " "), "&") {
		name, value, _ := strings.Cut(tag, "=")
		doc += "<Tag><Key>" + name + "</Key><Value>" + value + "</Value></Tag>"
	}
	return doc + "</TagSet></Tagging>"
}

func versioning(status string) string {
	return "<VersioningConfiguration><Status>" + status + "</Status></VersioningConfiguration>"
}

func lifecycle(days int) string {
	return fmt.Sprint("<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>", days, "</Days></Expiration></Rule></LifecycleConfiguration>")
}

func legalHold(status string) string { return "<LegalHold><Status>" + status + "</Status></LegalHold>" }

func retention(mode, until string) string {
	return "<Retention><Mode>" + mode + "</Mode><RetainUntilDate>" + until + "</RetainUntilDate></Retention>"
}

func (w *world) createBucket(name string) {
	b := &bucket{locking: strings.HasSuffix(name, "vault")}
	w.buckets[name] = b
	w.from.do("PUT", name, "", "X-Amz-Bucket-Object-Lock-Enabled", fmt.Sprint(b.locking))
	if b.locking {
		b.versioning = "Enabled"
	}
	if !w.from.minio {
		w.from.do("DELETE", name+"|publicAccessBlock", "")
	}
	w.from.do("PUT", name+"/dir/", "")
	for range 10 {
		w.put(name)
		if w.oneIn(3) {
			w.changeSetting(name)
		}
	}
}

func (w *world) put(name string) {
	target, body := name+"/"+pick(w, keys), strings.Repeat(fmt.Sprint(w.next(), " "), w.IntN(3)*w.IntN(2000))
	headers := []string{"Content-Type", pick(w, []string{"text/plain", "application/x-odd"}), "X-Amz-Meta-Serial", fmt.Sprint(w.serial)}
	if tags := pick(w, tagSets); tags != "" {
		headers = append(headers, "X-Amz-Tagging", tags)
	}
	if w.buckets[name].locking && w.oneIn(2) {
		headers = append(headers, "X-Amz-Object-Lock-Mode", pick(w, []string{"GOVERNANCE", "GOVERNANCE", "COMPLIANCE"}), "X-Amz-Object-Lock-Retain-Until-Date", farAway)
	}
	if w.buckets[name].locking && w.oneIn(4) {
		headers = append(headers, "X-Amz-Object-Lock-Legal-Hold", "ON")
	}
	if !w.oneIn(12) {
		w.from.do("PUT", target, body, headers...)
		return
	}
	parts := []string{body + "the last part"}
	if w.oneIn(16) {
		parts = append([]string{strings.Repeat("12345678", 5<<17)}, parts...)
	}
	upload, doc := w.from.upload(target, parts, headers...)
	w.from.do("POST", upload, doc)
}

// upload returns the target of a multipart upload with its parts, and the document that completes it.
func (s *site) upload(target string, parts []string, headers ...string) (upload, doc string) {
	upload = target + "|uploadId=" + values(s.do("POST", target+"|uploads", "", headers...).body, "UploadId")[0]
	for i, part := range parts {
		etag := s.do("PUT", fmt.Sprint(upload, "&partNumber=", i+1), part).header.Get("Etag")
		doc += fmt.Sprint("<Part><PartNumber>", i+1, "</PartNumber><ETag>", etag, "</ETag></Part>")
	}
	return upload, "<CompleteMultipartUpload>" + doc + "</CompleteMultipartUpload>"
}

// changeSetting sets or removes a setting.
func (w *world) changeSetting(name string) {
	b, setting, doc := w.buckets[name], "", ""
	switch w.IntN(8) {
	case 0, 1:
		if !b.locking {
			b.versioning = pick(w, []string{"Enabled", "Enabled", "Suspended"})
			w.from.do("PUT", name+"|versioning", versioning(b.versioning))
			return
		}
		rule := pick(w, []string{"", "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>9</Days></DefaultRetention></Rule>"})
		w.from.do("PUT", name+"|object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+rule+"</ObjectLockConfiguration>")
		return
	case 2:
		setting, doc = "tagging", tagging(pick(w, tagSets[1:]))
	case 3:
		setting, doc = "lifecycle", lifecycle(1000+w.IntN(9))
	case 4:
		if w.from.minio { // it allows every origin
			return
		}
		setting, doc = "cors", "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>"+pick(w, []string{"GET", "PUT"})+"</AllowedMethod></CORSRule></CORSConfiguration>"
	default:
		setting = "policy"
	}
	switch {
	case w.oneIn(3):
		w.from.do("DELETE", name+"|"+setting, "")
	case setting == "policy":
		w.putPolicy(name)
	default:
		w.from.do("PUT", name+"|"+setting, doc)
	}
}

// putPolicy tries policies until the source accepts one. At Ashlar, a denial would also hold for the import's key.
func (w *world) putPolicy(name string) {
	for range 100 {
		statements := w.statements([]string{name})
		for _, s := range statements {
			if w.from.minio {
				s["Principal"] = object{"AWS": pick(w, [][]string{{"*"}, {"*"}, {"*"}, {"*", "guest"}, {"ann"}})}
			} else if s["Effect"] == "Deny" {
				s["Condition"] = object{"StringNotEquals": object{"aws:PrincipalType": "Account"}}
			}
		}
		if w.from.try("PUT", name+"|policy", forEverybody(statements...)).status/100 == 2 {
			return
		}
	}
	w.t.Fatal("the source accepts no policy")
}

// change does what a client or an administrator of the source might.
func (w *world) change() {
	name := pick(w, w.bucketNames())
	b := w.buckets[name]
	switch {
	case b == nil:
		if w.oneIn(4) {
			w.createBucket(name)
		}
		return
	case !b.locking && len(w.buckets) > 2 && w.oneIn(40):
		for _, v := range w.from.versions(name, "") {
			w.from.do("DELETE", name+"/"+v.Key+"|versionId="+v.VersionId, "")
		}
		w.from.do("DELETE", name, "", "X-Minio-Force-Delete", "true")
		delete(w.buckets, name)
		return
	}
	history := w.from.versions(name, pick(w, keys))
	if len(history) == 0 || w.oneIn(6) {
		pick(w, []func(string){w.put, w.put, w.changeSetting})(name)
		return
	}
	v := pick(w, []version{history[0], pick(w, history)})
	object := name + "/" + v.Key
	switch target := object + "|versionId=" + v.VersionId; w.IntN(5) {
	case 0, 1:
		w.from.do("DELETE", object, "")
	case 2, 3: // an undelete, a rollback, or the end of an old version; a lock may forbid it
		if v.marker() || w.from.try("GET", target+"&legal-hold", "").status != 200 {
			w.from.try("DELETE", target, "")
		}
	default:
		if !v.marker() && b.locking && w.oneIn(2) {
			w.from.do("PUT", target+"&legal-hold", legalHold(pick(w, []string{"ON", "OFF"})))
		} else if !v.marker() {
			w.from.do("PUT", target+"&tagging", tagging(pick(w, tagSets[1:])))
		}
	}
}

// migrate fills the source, and imports it two or three times with changes between.
func (w *world) migrate() {
	w.imported = w.from
	if w.from.minio {
		p := w.newProxy()
		p.point(w.from.url, nil)
		w.imported = p.before(w.from)
	}
	for _, name := range w.bucketNames()[w.IntN(2):] {
		w.createBucket(name)
	}
	w.identities.policies["one"], w.identities.users["bob"] = w.newPolicy(), &holder{policies: []string{"one"}}
	for runs, run := 2+w.IntN(3)/2, 1; run <= runs; run++ {
		if run > 1 {
			w.from.forget(&w.identities)
		}
		for range 24 {
			w.change()
		}
		identityChanges := 6
		if run == 1 {
			identityChanges = 20
		}
		for range identityChanges {
			w.changeIdentities(run > 1)
		}
		export := w.from.export(&w.identities)
		args := []string{"--iam", export}
		if run == runs {
			args = append(args, "--final", "--accept-removals", "1000")
			if w.beforeFinal != nil {
				w.beforeFinal()
			}
		}
		w.importAsPredicted(run == 1 || run == runs, args)
		if run == runs && !w.from.minio { // one import into an empty cluster is what the several must end in
			_, err := w.from.apply(export, minioiam.Options{})
			must(w.t, err)
		}
	}
}

// importAsPredicted imports after a dry run. Only a run that is neither the first nor final may fail.
func (w *world) importAsPredicted(mustSucceed bool, args []string) {
	lines := func(notices []importer.Notice) (list []string) {
		for _, n := range notices {
			if n.Type == importer.Failed || n.Type == importer.Changed || n.Type == importer.Remove {
				list = append(list, lineOf(n))
			}
		}
		slices.Sort(list)
		return list
	}
	predict := func() output {
		return command{from: w.imported, to: w.to, args: append(slices.Clip(args), "--dry-run")}.run()
	}
	dry := predict()
	for round := 0; len(dry.stops()) > 0 && round < 3; round++ { // the source is always the right one
		for _, stop := range dry.stops() {
			args, w.accepted = append(args, "--accept-source-change", stop.Accept), append(w.accepted, stop)
		}
		dry = predict()
	}
	// A source that has become public since the first run meets the default block, which only the administrator may delete.
	blocked := slices.DeleteFunc(dry.ofType(importer.Failed), func(l line) bool {
		return l.Item != "policy" || !strings.Contains(l.Reason, "delete the block") || !slices.Contains(args, "--final")
	})
	for _, l := range blocked {
		w.to.do("DELETE", l.Bucket+"|publicAccessBlock", "")
	}
	if len(blocked) > 0 {
		dry = predict()
	}
	dry.mustHaveEnded(w.t)
	notices, ok := runImport(w.imported, w.to, args...)
	predicted, printed := lines(dry.notices()), lines(notices)
	if !slices.Equal(predicted, printed) || dry.ok != ok {
		w.faultf("%s: only the dry run printed %q, only the run %q", args[2:], without(predicted, printed), without(printed, predicted))
	}
	if mustSucceed && !ok {
		w.faultf("%s failed: %q", args[2:], slices.DeleteFunc(printed, func(line string) bool { return !strings.HasPrefix(line, importer.Failed) }))
	}
	w.notices = notices
}

func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}
