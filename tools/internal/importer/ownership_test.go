package importer

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/s3"
)

func ruleXML(id, filter, action string) string {
	return "<Rule><ID>" + id + "</ID><Status>Enabled</Status><Filter>" + filter + "</Filter>" + action + "</Rule>"
}

func rulesXML(rules ...string) string {
	return "<LifecycleConfiguration>" + strings.Join(rules, "") + "</LifecycleConfiguration>"
}

func expireAfter(days int) string {
	return fmt.Sprintf("<Expiration><Days>%d</Days></Expiration>", days)
}

// settingWith returns a document of each kind of setting that has a marker, such as m1, in its value.
var settingWith = map[string]func(marker string) string{
	"tagging": func(m string) string {
		return "<Tagging><TagSet><Tag><Key>k</Key><Value>" + m + "</Value></Tag></TagSet></Tagging>"
	},
	"cors": func(m string) string { return strings.Replace(someCORS, "a.example", m+".example", 1) },
	"website": func(m string) string {
		return "<WebsiteConfiguration><IndexDocument><Suffix>" + m + "</Suffix></IndexDocument></WebsiteConfiguration>"
	},
	"lifecycle": func(m string) string { return rulesXML(ruleXML("r", "<Prefix>"+m+"/</Prefix>", expireAfter(9))) },
	"policy":    func(m string) string { return bucketPolicy(forAll("Deny", "s3:DeleteObject", m+"/")) },
}

// setAll gives each setting a marker, or deletes them for "".
func (s site) setAll(marker string) {
	for name, doc := range settingWith {
		if marker == "" {
			s.do("DELETE", "data|"+name, "")
		} else {
			s.do("PUT", "data|"+name, doc(marker))
		}
	}
}

func (s site) wantAll(marker, when string) {
	s.t.Helper()
	for name := range settingWith {
		if has := s.read("data|" + name); marker == "" && has != "404" || !strings.Contains(has, marker) {
			s.t.Errorf("%s: %s is %s, want %q", when, name, has, marker)
		}
	}
}

// TestSettingsAgainstAModel lets the source and the administrator set and delete equal and different values, with a run after each step.
func TestSettingsAgainstAModel(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	from, to := gateway(t, "minio"), gateway(t, "minio")
	from.do("PUT", "data", "")
	to.do("PUT", "data", "")
	minio := asMinIO(from) // whose denials do not stop a bucket
	source, has, brought := "", "", ""
	// s is the source and a the administrator. A digit sets that value, and 0 deletes it.
	for i, step := range strings.Fields("a1 s1 s2 s0 a0 s1 s2 s0 s1 a2 s2 s1 a0 a0 s1 s2 s0 s2 a1 s0 s1 a2 a0 s0 a2 s2 s0") {
		marker := strings.TrimPrefix("m"+step[1:], "m0")
		if step[0] == 's' {
			source = marker
			from.setAll(source)
		} else if has != marker {
			has = marker
			to.setAll(has)
		}
		if has == brought {
			has, brought = source, source
		} else if has != "" || source == "" {
			brought = ""
		}
		_, notices, err := run(t.Context(), minio, to, Options{Final: true})
		must(t, err)
		to.wantAll(has, fmt.Sprint("step ", i))
		for name := range settingWith {
			named := slices.ContainsFunc(notices, func(n string) bool { return strings.Contains(n, " data/"+name+":") })
			if has != source && !named {
				t.Errorf("step %d: %s differs, and the notices are %q", i, name, notices)
			}
		}
	}
}

// asMinIO makes a gateway look like a MinIO that allows only some origins.
func asMinIO(s site) site {
	return through(s, func(r *http.Response) error {
		r.Header.Set("Server", "MinIO")
		if asks(r, publicBlock) {
			respond(r, http.StatusNotImplemented, "<Error><Code>NotImplemented</Code></Error>")
		}
		return nil
	})
}

func TestAnInterruptedChangeIsFinished(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for stopAt := 1; stopAt <= 3; stopAt++ { // the record, the setting, the record
		from, to := gateway(t, "aws"), gateway(t, "aws")
		from.do("PUT", "data", "")
		wantRun(t, from, to, Options{})
		for _, marker := range []string{"m1", "m2", ""} {
			if marker == "" {
				from.do("DELETE", "data|cors", "")
			} else {
				from.do("PUT", "data|cors", settingWith["cors"](marker))
			}
			_, _, err := run(t.Context(), from, failingFrom(to, stopAt), Options{})
			must(t, err)
			_, notices, err := run(t.Context(), from, to, Options{})
			must(t, err)
			if to.read("data|cors") != from.read("data|cors") || strings.Contains(fmt.Sprint(notices), Failed) {
				t.Errorf("write %d of %q: %s after %q", stopAt, marker, to.read("data|cors"), notices)
			}
		}
	}
}

// failingFrom rejects the nth write and all later ones.
func failingFrom(s site, n int) site {
	var mu sync.Mutex
	return intercepted(s, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		mu.Lock()
		defer mu.Unlock()
		if r.Method == "PUT" || r.Method == "DELETE" {
			n--
			if n <= 0 {
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func TestASettingThatIsSetDuringTheRunStays(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.setAll("m1")
	var once sync.Once
	_, notices, err := run(t.Context(), through(from, func(r *http.Response) error {
		if r.Request.URL.Path == "/data/a" {
			once.Do(func() { to.setAll("m2") })
		}
		return nil
	}), to, Options{Final: true})
	must(t, err)
	if len(notices) != len(settingWith) {
		t.Errorf("notices %q", notices)
	}
	to.wantAll("m2", "afterwards")
}

func TestVersioningAndRetentionOfTheAdministratorStay(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.do("PUT", "data|lifecycle", expireAll)
	to.do("PUT", "data", "")
	to.versioning("data", "Suspended")
	from.do("PUT", "locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	from.do("PUT", "locked|object-lock", nineDays)
	to.do("PUT", "locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	wantPredicted(t, from, to, Options{Final: true}, `failed data/lifecycle rule "r": it was held back, because versioning is suspended`,
		"failed data/versioning", "failed locked/object-lock: "+errOwnRetention.Error())
	if !strings.Contains(to.read("data|versioning"), "Suspended") || strings.Contains(to.read("locked|object-lock"), "Days") || to.read("data/a") != "a" {
		t.Error(to.read("data|versioning"), to.read("locked|object-lock"))
	}
}

const nineDays = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>9</Days></DefaultRetention></Rule></ObjectLockConfiguration>"

func TestThePublicAccessBlockOfTheAdministratorStays(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	block := string(s3.BlockAllPublicAccess())
	for _, answers := range []string{"aws", "minio"} {
		for _, when := range []string{"before the import", "while the source is private", "while it is public", "during the run"} {
			from, to := gateway(t, "aws"), gateway(t, answers)
			versionedBucket(from, "a")
			set, source := sync.OnceFunc(func() { to.do("PUT", "data|publicAccessBlock", block) }), from
			switch when {
			case "before the import":
				to.do("PUT", "data", "")
			case "while the source is private":
				wantRun(t, from, to, Options{})
			case "while it is public":
				from.publish(forAll("Allow", "s3:GetObject", ""))
				wantRun(t, from, to, Options{})
			}
			from.publish(forAll("Allow", "s3:GetObject", ""))
			if when != "during the run" {
				set()
			} else {
				source = through(from, func(r *http.Response) error {
					if r.Request.URL.Path == "/data/a" {
						set()
					}
					return nil
				})
			}
			wantRun(t, source, to, Options{}, "failed data/policy: "+errPublicBlocked.Error())
			if to.read("data|publicAccessBlock") != block || to.isPublic("data/a") {
				t.Errorf("%s, %s: the block is %s", answers, when, to.read("data|publicAccessBlock"))
			}
			to.do("DELETE", "data|publicAccessBlock", "")
			wantRun(t, source, to, Options{})
			if !to.isPublic("data/a") {
				t.Errorf("%s, %s: it is private without the block", answers, when)
			}
		}
	}
}

func TestTheDefaultBlockSurvivesEachFailedWrite(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for n := 2; n <= 10; n++ {
		from, to := gateway(t, "aws"), gateway(t, "aws")
		from.do("PUT", "data", "")
		from.publish(forAll("Allow", "s3:GetObject", ""))
		_, _, err := run(t.Context(), from, failingFrom(to, n), Options{})
		must(t, err)
		from.do("DELETE", "data|policy", "")
		_, _, err = run(t.Context(), from, to, Options{})
		must(t, err)
		if to.read("data|publicAccessBlock") != string(s3.BlockAllPublicAccess()) {
			t.Errorf("after write %d failed, the block is %s", n, to.read("data|publicAccessBlock"))
		}
	}
}

func TestOpenedPrefixes(t *testing.T) {
	for statement, want := range map[string][]string{
		forAll("Allow", "s3:GetObject", "a/?/"):                                                 {"a/"},
		forAll("Allow", "s3:GetObject", "home/${aws:userid}/"):                                  {"home/"},
		forAll("Deny", "s3:GetObject", ""):                                                      nil,
		`{"Effect":"Allow","Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::data"]}`:        {""},
		`{"Effect":"Allow","Action":["s3:GetBucketLocation"],"Resource":["arn:aws:s3:::data"]}`: nil,
		`{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::d*/x"}`:             {""},
		`{"Effect":"Allow","Action":"s3:GetObject","NotResource":"arn:aws:s3:::data/x"}`:        {""},
	} {
		if got := openedPrefixes([]byte(bucketPolicy(statement)), "data"); !slices.Equal(got, want) {
			t.Errorf("%s opens %q, want %q", statement, got, want)
		}
	}
}

func TestAPolicyFollowsItsBucketsNewName(t *testing.T) {
	for resource, want := range map[string]string{"data": "new", "data/data/*": "new/data/*", "da*": "new*", "*/x": "*/x", "d?ta/*": "", "other/*": ""} {
		doc, err := renamed([]byte(bucketPolicy(`{"Effect":"Deny","NotResource":"`+arnPrefix+resource+`"}`)), "data", "new")
		if (err != nil) != (want == "") || err == nil && !strings.Contains(string(doc), `"`+arnPrefix+want+`"`) {
			t.Errorf("%s: %s, %v", resource, doc, err)
		}
	}
}
