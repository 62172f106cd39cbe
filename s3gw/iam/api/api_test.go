package api

import (
	"encoding/xml"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta/metatest"
	"ashlar/internal/alloctest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// house is a server with one account, whose root key is AKIDROOT.
type house struct {
	*Server
	time time.Time
}

// sender is who asks, with the key that it has.
type sender struct {
	who *iam.Identity
	key string
}

func start(t testing.TB, issuers ...string) *house {
	t.Helper()
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "AKIDROOT", SecretKey: "secret"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	h := &house{time: time.Now()}
	clock := func() time.Time { return h.time }
	h.Server = New(directory.New(metatest.NewModel(), accounts, directory.Options{Clock: clock}), issuers, clock)
	return h
}

// holder finds whom a key acts for.
func (h *house) holder(t testing.TB, key, token string) sender {
	t.Helper()
	c, err := h.directory.Lookup(t.Context(), key, token)
	if err != nil {
		t.Fatal(err)
	}
	return sender{c.Holder.(*iam.Identity), key}
}

func (h *house) root(t testing.TB) sender { return h.holder(t, "AKIDROOT", "") }

// ask sends an action; params are names and values in turn.
func (h *house) ask(t testing.TB, from sender, name string, params ...string) (string, error) {
	t.Helper()
	service := "iam"
	if a := actions[name]; a != nil {
		service = a.service()
	}
	return h.askOf(t, from, service, name, params...)
}

func (h *house) askOf(t testing.TB, from sender, service, name string, params ...string) (string, error) {
	t.Helper()
	form := url.Values{"Action": {name}}
	for i := 0; i < len(params); i += 2 {
		form.Add(params[i], params[i+1])
	}
	r := &Request{ID: "1", Form: []byte(form.Encode()), Sender: from.who, AccessKey: from.key, Service: service, Address: "192.0.2.1",
		Value: func(string) []string { return nil }, Admitted: func() {}}
	doc, err := h.Answer(t.Context(), r)
	if err != nil {
		_, doc = r.Refusal(Error(s3.Classify(err)))
	}
	if bad := xml.Unmarshal(doc, new(struct{ XMLName xml.Name })); bad != nil {
		t.Errorf("%s: %v in %s", name, bad, doc)
	}
	return string(doc), err
}

// must is ask of what works.
func (h *house) must(t testing.TB, from sender, name string, params ...string) string {
	t.Helper()
	doc, err := h.ask(t, from, name, params...)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return doc
}

// user makes a user with an inline policy, empty for none.
func (h *house) user(t testing.TB, name, policy string) sender {
	t.Helper()
	h.must(t, h.root(t), "CreateUser", "UserName", name)
	if policy != "" {
		h.must(t, h.root(t), "PutUserPolicy", "UserName", name, "PolicyName", "p", "PolicyDocument", policy)
	}
	return h.holder(t, field(h.must(t, h.root(t), "CreateAccessKey", "UserName", name), "AccessKeyId"), "")
}

// field returns the text of the first element of a name.
func field(doc, name string) string {
	_, rest, _ := strings.Cut(doc, "<"+name+">")
	text, _, _ := strings.Cut(rest, "</"+name+">")
	return text
}

func codeOf(err error) string {
	if err == nil {
		return "OK"
	}
	return Error(s3.Classify(err)).Code.String()
}

// sample gives every parameter that an action needs some value.
func (a *action) sample() (params []string) {
	for _, p := range strings.Fields(a.params) {
		p, must := strings.CutSuffix(p, "!")
		if !must {
			continue
		}
		v := map[string]string{"PolicyArn": "arn:aws:iam::" + iam.RootID + ":policy/x", "RoleArn": "arn:aws:iam::" + iam.RootID + ":role/x",
			"OpenIDConnectProviderArn": "arn:aws:iam::" + iam.RootID + ":oidc-provider/x", "Url": "https://id.example", "WebIdentityToken": "a.b.c"}[p]
		if v == "" {
			v = "xx"
		}
		params = append(params, p, v)
	}
	return params
}

// TestEveryActionIsAuthorised walks the table: a sender without the permission, without credentials, or
// with a signature for another service gets nothing.
func TestEveryActionIsAuthorised(t *testing.T) {
	h := start(t)
	none := h.user(t, "none", "")
	denied := h.user(t, "denied", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":["iam:*","sts:*"],"Resource":"*"}]}`)
	session := h.must(t, h.root(t), "GetSessionToken")
	plain := h.holder(t, field(session, "AccessKeyId"), field(session, "SessionToken"))
	for name, a := range actions {
		other := "sts"
		if a.sts {
			other = "iam"
		}
		for what, c := range map[string]struct {
			from          sender
			service, code string
			skip          bool
		}{
			"nobody":               {sender{who: iam.Unknown}, a.service(), "MissingAuthenticationToken", a.anonymous},
			"signed for s3":        {h.root(t), "s3", "SignatureDoesNotMatch", false},
			"signed for the other": {h.root(t), other, "SignatureDoesNotMatch", false},
			"no right":             {none, a.service(), "AccessDenied", a.free},
			"denied":               {denied, a.service(), "AccessDenied", a.free},
			"a plain session":      {plain, a.service(), "AccessDenied", a.free},
		} {
			if c.skip {
				continue
			}
			if _, err := h.askOf(t, c.from, c.service, name, a.sample()...); codeOf(err) != c.code {
				t.Errorf("%s, %s: %v, want %s", name, what, err, c.code)
			}
		}
	}
	t.Logf("%d actions", len(actions))
}

// TestPoliciesKnowTheActions: a policy must not make any action depend on a condition key
// that never has a value, so package policy has to know them all.
func TestPoliciesKnowTheActions(t *testing.T) {
	for _, a := range actions {
		p, err := policy.Parse(fmt.Appendf(nil, `{"Statement":{"Effect":"Deny","Action":%q,"Resource":"*","Condition":{"StringNotEquals":{"aws:SourceVpce":"x"}}}}`, a.need()), policy.Identity, "")
		if err != nil || p.Check() == nil {
			t.Errorf("package policy does not know that we judge %s: %v", a.need(), err)
		}
	}
}

// FuzzForm reads any form: it names an action and only parameters that the action accepts, or is rejected
// with an error of IAM.
func FuzzForm(f *testing.F) {
	for _, s := range []string{"Action=CreateUser&UserName=a&Version=2010-05-08", "Action=AssumeRole&RoleArn=x&RoleSessionName=y&PolicyArns.member.1.arn=z", "Action=", "a=%zz", "Action=CreateUser&UserName=a;b=c", "&&=", "a&", "Action=CreateUser", "Action=AssumeRole"} {
		f.Add(s, false)
		f.Add(s, true)
	}
	f.Fuzz(func(t *testing.T, form string, roleless bool) {
		for _, long := range alloctest.Stretched(form, FormBytesMax) {
			q := &query{Server: &Server{Roleless: roleless}, Request: &Request{Form: []byte(long)}}
			alloctest.AtMost(t, 256<<10+8*int64(len(long)), func() { _ = q.parse() })
		}
		q := &query{Server: &Server{Roleless: roleless}, Request: &Request{Form: []byte(form)}}
		if err := q.parse(); err != nil {
			if code := s3.Classify(err).Code; code != s3.ValidationError && code != s3.InvalidAction || q.Action() != "" {
				t.Fatal(err, q.Action())
			}
			return
		}
		for name := range q.values {
			if base, _, _ := strings.Cut(name, "."); !strings.Contains(q.action.params, base) {
				t.Fatalf("%s takes %q", q.Action(), name)
			}
		}
	})
}
