package s3gw

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
)

// limited is a town whose clock stands until it is moved. Waiting takes no time, as if all requests came at once.
type limited struct {
	*town
	clock atomic.Int64
	slept atomic.Int64 // the longest wait
}

func startLimited(t *testing.T, change ...func(*Options)) *limited {
	w := &limited{town: tenantTown(t, change...)}
	w.clock.Store(time.Now().UnixNano())
	w.now = func() time.Time { return time.Unix(0, w.clock.Load()) }
	w.server.sleep = func(_ context.Context, d time.Duration) error {
		w.slept.Store(max(w.slept.Load(), int64(d)))
		return nil
	}
	return w
}

// limit sends "KIND NAME&RATES" as the administrator.
func (w *limited) limit(t *testing.T, request string) answer {
	t.Helper()
	return w.as(t, rootOfHome, "POST", "/?"+account.SubresourceLimits+"="+strings.Replace(request, " ", "&name=", 1), "")
}

func (w *limited) wantList(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for text := range strings.Lines(w.as(t, rootOfHome, "GET", "/?"+account.SubresourceLimits, "").want(t, 200, "").body) {
		var line account.Line[account.Limit]
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatal(err)
		}
		if line.Item != nil {
			got = append(got, strings.Trim(fmt.Sprint(*line.Item), "{}"))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the limits are %q, want %q", got, want)
	}
}

// slow lets one request pass at once and one after 9 s, and rejects the third.
const slow = "&requests-per-second=0.1"

// slowedBy returns the kind of the limit that rejects the third read, or "" if all are served.
func (w *limited) slowedBy(t *testing.T, who credential) string {
	t.Helper()
	w.clock.Add(int64(20 * time.Second))
	for range 2 {
		w.as(t, who, "GET", "/bucket/key", "").want(t, 200, "")
	}
	a := w.as(t, who, "GET", "/bucket/key", "")
	if a.status == 200 {
		return ""
	}
	a.want(t, 503, "SlowDown")
	for _, kind := range account.Kinds() {
		if strings.Contains(a.body, "The "+kind) && strings.Contains(a.body, "limit of 0.1 requests per second") {
			return kind
		}
	}
	return a.body
}

func TestLimitsCountWhomTheyName(t *testing.T) {
	w := startLimited(t)
	lab, labID := w.tenant(t, "lab")
	w.fill(t, rootOfHome)
	w.share(t, rootOfHome, "*")
	all := policyOfStatements(allowAll)
	ann := w.user(t, "ann", all)
	role := w.trusting(t, "job", iam.RootID, all)
	assume := func(who credential, arn string) credential {
		return w.api(t, who, "AssumeRole", "RoleArn", arn, "RoleSessionName", "work").wants(t, 200, "").credential()
	}
	senders := map[string]credential{
		"root": rootOfHome, "lab": lab, "admin": w.administratorOf(t, lab), "ann": ann,
		"annKey2":    w.api(t, rootOfHome, "CreateAccessKey", "UserName", "ann").wants(t, 200, "").credential(),
		"annSession": w.api(t, ann, "GetSessionToken").wants(t, 200, "").credential(),
		"annJob":     assume(ann, role), "bobJob": assume(w.user(t, "bob", all), role),
	}
	senders["bobJobNext"] = assume(senders["bobJob"], w.trusting(t, "next", iam.RootID, all))
	for subject, want := range map[string]string{
		"user ann":       "ann annJob annKey2 annSession",
		"user lab/admin": "admin",
		"key " + ann.key: "ann annJob annSession",
		"key " + lab.key: "lab",
		"key " + testKey: "root",
		"role job":       "annJob bobJob bobJobNext",
		"role " + role:   "annJob bobJob bobJobNext",
		"account lab":    "admin lab",
		"account root":   "ann annJob annKey2 annSession bobJob bobJobNext root",
		"bucket bucket":  "admin ann annJob annKey2 annSession bobJob bobJobNext lab root",

		"user arn:aws:iam::" + labID + ":root":       "lab",
		"user arn:aws:iam::" + labID + ":user/admin": "admin",
	} {
		w.limit(t, subject+slow).want(t, 200, "")
		var slowed []string
		for name, who := range senders {
			if kind := w.slowedBy(t, who); kind != "" {
				slowed = append(slowed, name)
				if !strings.HasPrefix(subject, kind+" ") {
					t.Errorf("%s: %s is told of %s", subject, name, kind)
				}
			}
		}
		slices.Sort(slowed)
		if strings.Join(slowed, " ") != want {
			t.Errorf("%s slows %v, want %s", subject, slowed, want)
		}
		w.limit(t, subject+"&requests-per-second=0").want(t, 200, "")
		w.wantList(t)
	}
}

func TestLimitsPaceBytes(t *testing.T) {
	w := startLimited(t)
	lab, _ := w.tenant(t, "lab")
	w.fill(t, lab)
	w.share(t, lab, "*")
	admin := w.administratorOf(t, lab)
	for subject, countsAnonymous := range map[string]bool{"account lab": true, "bucket bucket": true, "user lab/admin": false, "key " + admin.key: false} {
		waited := func(a answer, seconds time.Duration) {
			t.Helper()
			if got := time.Duration(w.slept.Swap(0)).Round(time.Millisecond); a.status != 200 || got != seconds*time.Second {
				t.Errorf("%s: %d after %v, want %d s", subject, a.status, got, seconds)
			}
		}
		w.limit(t, subject+"&bytes-per-second=1000").want(t, 200, "")
		waited(w.as(t, admin, "PUT", "/bucket/key", strings.Repeat("x", 3000)), 2) // a second was saved up
		waited(w.as(t, admin, "GET", "/bucket/key", ""), 5)
		waited(w.anonymous(t, "/bucket/key"), map[bool]time.Duration{true: 8}[countsAnonymous])
		w.limit(t, subject+"&bytes-per-second=0").want(t, 200, "")
		waited(w.as(t, admin, "GET", "/bucket/key", ""), 0)
	}
}

func TestStreamedResponsesArePaced(t *testing.T) {
	w := startLimited(t)
	for i := range 10 {
		w.tenant(t, fmt.Sprint("lab", i))
	}
	w.limit(t, "account root&bytes-per-second=1000").want(t, 200, "")
	lines := w.as(t, rootOfHome, "GET", "/?"+account.Subresource, "").want(t, 200, "").body
	if got, want := time.Duration(w.slept.Load()).Round(time.Millisecond), time.Duration(len(lines)-1000)*time.Millisecond; want <= 0 || got != want {
		t.Errorf("%d bytes waited %v, want %v", len(lines), got, want)
	}
}

func TestAPacedStreamEndsWithItsPermission(t *testing.T) {
	w := startLimited(t)
	for i := range 20 {
		w.tenant(t, fmt.Sprint("lab", i))
	}
	const target = "/?" + account.Subresource
	admin := w.administratorOf(t, rootOfHome)
	whole := len(w.as(t, admin, "GET", target, "").want(t, 200, "").body)
	w.limit(t, "key "+admin.key+"&bytes-per-second=1000").want(t, 200, "")
	w.server.sleep = func(ctx context.Context, _ time.Duration) error {
		w.api(t, rootOfHome, "DeleteAccessKey", "UserName", "admin", "AccessKeyId", admin.key)
		return ashlar.Sleep(ctx, time.Minute)
	}
	if got := len(w.as(t, admin, "GET", target, "").body); whole < 3000 || got > ashlar.KiB {
		t.Errorf("%d of %d bytes were sent", got, whole)
	}
}

func TestTheStepsOfAStreamAreWholeLines(t *testing.T) {
	for n, want := range map[int]int{1: 4, 4: 4, 6: 4, 8: 8} {
		if got := wholeLines([]byte("one\ntwo\n"), n); got != want {
			t.Errorf("a step of %d bytes has %d, want %d", n, got, want)
		}
	}
}

func TestUnreadableLimitsAreReportedAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &storedLimits{log: slog.New(slog.DiscardHandler)}
		for _, step := range []struct {
			err  error
			want string
		}{{io.EOF, ""}, {io.EOF, "EOF"}, {nil, ""}, {io.EOF, ""}} {
			s.note(t.Context(), step.err)
			time.Sleep(40 * time.Second)
			if got := s.problem(); got != step.want {
				t.Errorf("after %v: %q, want %q", step.err, got, step.want)
			}
		}
	})
}

// halfway calls a function once 1000 bytes were read.
type halfway struct {
	io.ReadCloser
	read int
	do   func()
}

func (h *halfway) Read(p []byte) (int, error) {
	if h.read == 1000 {
		h.do()
	}
	n, err := h.ReadCloser.Read(p[:min(len(p), 1000-h.read%1000)])
	h.read += n
	return n, err
}

func TestLimitReachesARunningUpload(t *testing.T) {
	w := startLimited(t)
	w.fill(t, rootOfHome)
	req := w.request(t, forms[0], testCall{method: "PUT", target: "/bucket/key", body: strings.Repeat("x", 5000), at: w.now()})
	req.Body = &halfway{ReadCloser: req.Body, do: func() {
		limits, rate := w.server.tenants.limits, int64(1000)
		if _, err := limits.rates.Set(t.Context(), account.KindBucket, "bucket", nil, &rate); err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithCancel(t.Context()) // as at a gateway that was not told
		done := make(chan struct{})
		go func() { limits.follow(ctx); close(done) }()
		for len(*limits.table.Load()) == 0 && !t.Failed() {
			time.Sleep(time.Millisecond)
		}
		cancel()
		<-done
	}}
	response := w.serve(req)
	if got := time.Duration(w.slept.Load()); response.Code != 200 || got != 3*time.Second {
		t.Errorf("%d after %v: %s", response.Code, got, response.Body)
	}
}

func TestLimitEndsWithItsSubject(t *testing.T) {
	w := startLimited(t)
	w.fill(t, rootOfHome)
	all := policyOfStatements(allowAll)
	ann := w.user(t, "ann", all)
	w.limit(t, "user ann"+slow).want(t, 200, "")
	w.api(t, rootOfHome, "UpdateUser", "UserName", "ann", "NewUserName", "anna").wants(t, 200, "")
	if renamed, namesake := w.slowedBy(t, ann), w.slowedBy(t, w.user(t, "ann", all)); renamed != "user" || namesake != "" {
		t.Errorf("the renamed user is slowed by %q, and its namesake by %q", renamed, namesake)
	}
	w.limit(t, "key "+ann.key+slow).want(t, 200, "")
	w.limit(t, "bucket bucket"+slow).want(t, 200, "")
	w.tenant(t, "lab")
	w.limit(t, "account lab&bytes-per-second=5000"+slow).want(t, 200, "")
	w.wantList(t, "account lab lab 0.1 5000", "bucket bucket root 0.1 0", "key "+ann.key+" root 0.1 0", "user anna root 0.1 0")

	w.api(t, rootOfHome, "DeleteAccessKey", "UserName", "anna", "AccessKeyId", ann.key).wants(t, 200, "")
	w.api(t, rootOfHome, "DeleteUserPolicy", "UserName", "anna", "PolicyName", "p").wants(t, 200, "")
	w.api(t, rootOfHome, "DeleteUser", "UserName", "anna").wants(t, 200, "")
	w.manage(t, account.Delete, "lab").want(t, 200, "")
	for _, target := range []string{"/bucket/key", "/bucket/some/key", "/bucket"} {
		w.clock.Add(int64(20 * time.Second))
		w.as(t, rootOfHome, "DELETE", target, "").want(t, 204, "")
	}
	w.fill(t, rootOfHome)
	w.tenant(t, "lab")
	if kind := w.slowedBy(t, w.user(t, "anna", all)); kind != "" {
		t.Errorf("the limit of a deleted %s applies", kind)
	}
	w.wantList(t)
}

func TestLimitReplacesOnlyWhatItNames(t *testing.T) {
	w := startLimited(t, func(o *Options) {
		o.Rates = &Rates{Users: map[string]Rate{"arn:aws:iam::" + iam.RootID + ":user/ann": {RequestsPerSecond: 0.1}}}
	})
	w.fill(t, rootOfHome)
	ann := w.user(t, "ann", policyOfStatements(allowAll))
	for _, step := range []struct{ rates, slowedBy, listed string }{
		{"bytes-per-second=5000", "user", "0 5000"}, {"requests-per-second=100", "", "100 5000"},
		{"bytes-per-second=6000", "", "100 6000"}, {"requests-per-second=0", "user", "0 6000"},
	} {
		w.limit(t, "user ann&"+step.rates).want(t, 200, "")
		w.wantList(t, "user ann root "+step.listed)
		if kind := w.slowedBy(t, ann); kind != step.slowedBy {
			t.Errorf("after %s: slowed by %q", step.rates, kind)
		}
	}
	w.limit(t, "user ann&bytes-per-second=0").want(t, 200, "")
	w.tenant(t, "lab&requests-per-second=7")
	w.wantList(t, "account lab lab 7 0")
	w.limit(t, "account lab&bytes-per-second=5000").want(t, 200, "")
	w.manage(t, account.Set, "lab&requests-per-second=8").want(t, 200, "")
	w.wantList(t, "account lab lab 8 5000")
	w.limit(t, "account lab&requests-per-second=0").want(t, 200, "")
	w.wantList(t, "account lab lab 0 5000")
}

func TestRootKeyCanLiftItsOwnLimit(t *testing.T) {
	w := startLimited(t)
	w.fill(t, rootOfHome)
	for _, subject := range []string{"account root", "key " + testKey} {
		w.limit(t, subject+"&requests-per-second=0.001").want(t, 200, "")
		w.as(t, rootOfHome, "GET", "/", "").want(t, 200, "")
		w.as(t, rootOfHome, "GET", "/", "").want(t, 503, "SlowDown")
		for _, sub := range []string{"x-ashlar-site-peer", "x-ashlar-site"} {
			w.as(t, rootOfHome, "POST", "/?"+sub, "").want(t, 501, "NotImplemented") // it has no sites
		}
		w.limit(t, subject+"&requests-per-second=0").want(t, 200, "")
		w.as(t, rootOfHome, "GET", "/", "").want(t, 200, "")
	}
}

func TestWaitsForSeveralLimitsAreBoundedTogether(t *testing.T) {
	w := startLimited(t)
	w.fill(t, rootOfHome)
	w.limit(t, "account root"+slow).want(t, 200, "")
	w.limit(t, "bucket bucket"+slow).want(t, 200, "")
	w.as(t, rootOfHome, "GET", "/bucket/key", "").want(t, 200, "")
	w.as(t, rootOfHome, "GET", "/bucket/key", "").want(t, 503, "SlowDown")
}

func TestBadLimitRequests(t *testing.T) {
	w := startLimited(t)
	w.fill(t, rootOfHome)
	w.user(t, "ann", "")
	long := strings.Repeat("a", 5000)
	for code, requests := range map[string][]string{
		"ValidationError": {"group ann", " ann"},
		"NoSuchEntity": {"user bob", "user ", "user lab/ann", "user root/", "role ann", "user arn:aws:iam::", "user arn:aws:iam::" + iam.RootID + ":group/ann",
			"key nothing", "key ", "bucket other", "bucket B", "account lab", "account ", "user " + long, "key " + long, "bucket " + long, "account " + long},
		"InvalidArgument": {"user ann&bytes-per-second=999", "user ann&bytes-per-second=-1", "user ann&bytes-per-second=9223372036854775808", "user ann&max-bytes=1"},
	} {
		for _, request := range requests {
			if a := w.limit(t, request+slow); a.code != code {
				t.Errorf("%.80s: %s, want %s", request, a.body, code)
			}
		}
	}
	w.limit(t, "user ann&requests-per-second=NaN").want(t, 400, "InvalidArgument")
	w.wantList(t)
}
