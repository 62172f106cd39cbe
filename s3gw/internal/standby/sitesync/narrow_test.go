package sitesync

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store/row"
)

// permits returns a policy with a statement for each action. An action after "-" is denied.
func permits(principal string, actions ...string) string {
	var list []string
	for _, action := range actions {
		effect := "Allow"
		if name, denied := strings.CutPrefix(action, "-"); denied {
			effect, action = "Deny", name
		}
		list = append(list, fmt.Sprintf(`{"Effect":%q,%s"Action":"s3:%s","Resource":"arn:aws:s3:::bucket/*"}`, effect, principal, action))
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(list, ",") + `]}`
}

// may reports whether the policies of a user allow an action on an object.
func (s *site) may(user, action string) bool {
	g, u := s.any(), s.principal(directory.User, user)
	decide := func(text string) policy.Decision {
		p, err := policy.Parse([]byte(text), policy.Identity, "")
		s.w.must(err)
		return p.Evaluate(&policy.Request{Action: "s3:" + action, Resource: "arn:aws:s3:::bucket/k"})
	}
	managed := func(name string) policy.Decision {
		p, _, err := g.users.Policy(g.ctx, s.w.root, s.w.policyARN(name))
		s.w.must(err)
		return decide(p.Version(p.Current).Text)
	}
	holders, best := []*directory.Principal{u}, policy.None
	for _, name := range u.Groups {
		holders = append(holders, s.principal(directory.Group, name))
	}
	for _, p := range holders {
		for _, doc := range p.Inline {
			best = max(best, decide(doc.Text))
		}
		for _, name := range p.Attached {
			best = max(best, managed(name))
		}
	}
	return best == policy.Allow && (u.Boundary == "" || managed(u.Boundary) == policy.Allow)
}

func (w *world) policyARN(name string) string { return "arn:aws:iam::" + w.root.ID + ":policy/" + name }

// separate changes both sites after a forced promotion of west, and lets east return. The first merge is interrupted at its end.
func (w *world) separate(change func()) {
	w.pair(0)
	w.cut.Store(true)
	w.sites[1].promote(true)
	time.Sleep(time.Second)
	change()
	var interrupted atomic.Bool
	w.tap.Store(new(func(operation string, _ []byte) error {
		if operation == opMerged && !interrupted.Swap(true) {
			return errLink
		}
		return nil
	}))
	w.cut.Store(false)
	w.sync()
	time.Sleep(directory.CacheFor)
	w.agree()
}

// One site takes PutObject from a user, in every way there is, while the other changes the same row.
func TestAccessThatEitherSiteTookStaysAway(t *testing.T) {
	for strict := range 2 {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			ctx, a, base := t.Context(), w.root, east.any().users
			read, both, denied := permits("", "GetObject"), permits("", "GetObject", "PutObject"), permits("", "DeleteObject", "-PutObject")
			newPolicy := func(d *directory.Directory, name, text string) error {
				_, err := d.CreatePolicy(ctx, a, name, "/", "", text)
				return err
			}
			newGroup := func(d *directory.Directory, name, text string) error {
				_, err := d.Create(ctx, a, directory.Group, &directory.Principal{Name: name, Path: "/"})
				return errors.Join(err, d.PutInline(ctx, a, directory.Group, name, "p", text))
			}
			inline := func(d *directory.Directory, user, text string) error {
				return d.PutInline(ctx, a, directory.User, user, "p", text)
			}
			attach := func(d *directory.Directory, user string) error {
				return d.Attach(ctx, a, directory.User, user, w.policyARN(user))
			}
			version := func(d *directory.Directory, name, text string) error {
				_, err := d.AddVersion(ctx, a, w.policyARN(name), text, true)
				return err
			}
			type step func(d *directory.Directory, name string) error
			hasInline := func(d *directory.Directory, n string) error { return inline(d, n, both) }
			hasPolicy := func(d *directory.Directory, n string) error { return errors.Join(newPolicy(d, n, both), attach(d, n)) }
			hasGroup := func(d *directory.Directory, n string) error {
				return errors.Join(newGroup(d, n, both), d.Join(ctx, a, n, n))
			}
			touchUser := func(d *directory.Directory, n string) error {
				return d.PutInline(ctx, a, directory.User, n, "other", permits("", "GetObjectAcl"))
			}
			bound := func(d *directory.Directory, n, name, text string) error {
				return errors.Join(newPolicy(d, name, text), d.SetBoundary(ctx, a, directory.User, n, w.policyARN(name)))
			}
			cases := map[string]struct{ give, take, touch step }{
				"inline-edited":  {hasInline, func(d *directory.Directory, n string) error { return inline(d, n, read) }, touchUser},
				"inline-denies":  {hasInline, func(d *directory.Directory, n string) error { return inline(d, n, permits("", "*", "-PutObject")) }, touchUser},
				"inline-deleted": {hasInline, func(d *directory.Directory, n string) error { return d.DeleteInline(ctx, a, directory.User, n, "p") }, touchUser},
				"detached": {hasPolicy, func(d *directory.Directory, n string) error {
					return d.Detach(ctx, a, directory.User, n, w.policyARN(n))
				}, touchUser},
				"left-group": {hasGroup, func(d *directory.Directory, n string) error { return d.Leave(ctx, a, n, n) }, touchUser},
				"denial-attached": {hasInline, func(d *directory.Directory, n string) error {
					return errors.Join(newPolicy(d, n, denied), attach(d, n))
				}, touchUser},
				"denial-joined": {hasInline, func(d *directory.Directory, n string) error {
					return errors.Join(newGroup(d, n, denied), d.Join(ctx, a, n, n))
				}, touchUser},
				"bounded": {hasInline, func(d *directory.Directory, n string) error { return bound(d, n, n, read) }, touchUser},
				"bounded-twice": {hasInline, func(d *directory.Directory, n string) error { return bound(d, n, n, read) },
					func(d *directory.Directory, n string) error { return bound(d, n, n+"2", both) }},
				"policy-edited": {hasPolicy, func(d *directory.Directory, n string) error { return version(d, n, read) },
					func(d *directory.Directory, n string) error {
						return version(d, n, permits("", "GetObject", "PutObject", "GetObjectAcl"))
					}},
				"policy-replaced": {hasPolicy, func(d *directory.Directory, n string) error { return version(d, n, read) },
					func(d *directory.Directory, n string) error { return version(d, n, permits("", "*")) }},
				"group-edited": {hasGroup, func(d *directory.Directory, n string) error {
					return d.PutInline(ctx, a, directory.Group, n, "p", read)
				},
					func(d *directory.Directory, n string) error {
						return d.PutInline(ctx, a, directory.Group, n, "other", read)
					}},
			}
			for name, c := range cases {
				_, err := east.createUser(name)
				w.must(errors.Join(err, c.give(base, name)))
				if !east.may(name, "PutObject") {
					t.Fatal(name, "has no access to lose")
				}
			}
			const issuer = "https://issuer.example"
			audiences := func(d *directory.Directory, exists bool, ids ...string) error {
				return d.PutProvider(ctx, a, issuer, exists, func(p *directory.Provider) error {
					p.Audiences = ids
					return nil
				})
			}
			w.must(errors.Join(east.createRole("role"), audiences(base, false, "a", "b")))
			taker, other := w.sites[strict].any().users, w.sites[1-strict].any().users
			w.separate(func() {
				for name, c := range cases {
					w.must(errors.Join(c.take(taker, name), c.touch(other, name)))
				}
				w.must(errors.Join(taker.SetTrust(ctx, a, "role", strings.Replace(trustRoot, "*", "arn:aws:iam::"+a.ID+":user/ann", 1)),
					other.UpdateRole(ctx, a, "role", new("changed"), nil), audiences(taker, true, "a"), audiences(other, true, "a", "b", "c")))
			})
			for _, s := range w.sites {
				for name := range cases {
					if s.may(name, "PutObject") {
						t.Errorf("%s took the access of %s, and %s gives it", w.sites[strict].name, name, s.name)
					}
				}
				for _, name := range []string{"inline-edited", "denial-attached", "denial-joined", "bounded", "policy-edited", "group-edited"} {
					if !s.may(name, "GetObject") {
						t.Errorf("%s has lost what both sites allow", name)
					}
				}
				trust := s.principal(directory.Role, "role").Trust
				if _, err := policy.Parse([]byte(trust), policy.Trust, ""); err != nil || strings.Contains(trust, "Allow") {
					t.Errorf("the trust policy is %s, %v", trust, err)
				}
				if p, err := s.any().users.Provider(ctx, a, issuer); err != nil || !slices.Equal(p.Audiences, []string{"a"}) {
					t.Errorf("the provider is %v, %v", p, err)
				}
			}
			// The counters have followed, and the conflict has the text that is needed to give the access again.
			now := west.any().users
			w.must(now.DeletePolicy(ctx, a, w.policyARN("detached")))
			var withheld []string
			for _, c := range west.conflicts() {
				withheld = append(withheld, c.Withheld...)
			}
			if !slices.ContainsFunc(withheld, func(text string) bool { return strings.HasSuffix(text, `inline policy "p": `+both) }) {
				t.Errorf("withheld: %q", withheld)
			}
		})
	}
}

func TestBucketAccessThatEitherSiteTookStaysAway(t *testing.T) {
	for strict := range 2 {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			ctx, owner := t.Context(), w.root.Canonical
			const everybody = `"Principal":"*",`
			public := s3.ACL{{Grantee: owner, Permission: s3.FullControl}, {Grantee: s3.AllUsers, Permission: s3.Read}}.Text(owner)
			open := map[string][]byte{"policy": []byte(permits(everybody, "GetObject", "PutObject")), "acl": public, "ownership": []byte(s3.ObjectWriter), "public-access-block": nil}
			closed := map[string][]byte{"policy": []byte(permits(everybody, "GetObject")), "acl": nil, "ownership": []byte(s3.OwnerEnforced), "public-access-block": s3.BlockAllPublicAccess()}
			set := func(s *site, settings map[string][]byte, objectACL []byte) {
				for name, value := range settings {
					w.must(s.any().store.PutSetting(ctx, "bucket", name, value))
				}
				_, err := s.any().store.SetACL(ctx, "bucket", "k", "", objectACL)
				w.must(err)
			}
			w.must(east.createBucket("bucket", ""))
			east.put("bucket", "k", "x")
			set(east, open, public)
			w.separate(func() {
				set(w.sites[strict], closed, nil)
				set(w.sites[1-strict], map[string][]byte{"tagging": []byte("changed")}, slices.Concat(public, []byte("READ_ACP "+s3.AllUsers+"\n")))
			})
			for _, s := range w.sites {
				for name, want := range closed {
					got, err := s.any().store.Setting(ctx, "bucket", name)
					if name == "policy" && strings.Contains(string(got), "GetObject") && !strings.Contains(string(got), "PutObject") {
						continue
					}
					if err != nil || string(got) != string(want) {
						t.Errorf("%s was strict, and %s has the %s %q, %v", w.sites[strict].name, s.name, name, got, err)
					}
				}
				if o, err := s.any().store.HeadObject(ctx, "bucket", "k", ""); err != nil || s3.ParseACL(o.ACL, owner).Public() {
					t.Errorf("the object has the grants %q, %v", o.ACL, err)
				}
			}
			for _, c := range west.conflicts() {
				if !strings.Contains(fmt.Sprint(c.Withheld), s3.AllUsers) {
					t.Errorf("the conflict is %+v", c)
				}
			}
		})
	}
}

func TestMergeIsAudited(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		var key accessKey
		w.separate(func() {
			var err error
			key, err = east.createUser("ann")
			w.must(errors.Join(err, east.createBucket("bucket", "")))
		})
		var got []string
		west.halt()
		for _, c := range west.rows.log {
			for _, put := range c.txn.Puts {
				var r audit.Record
				if put.Key[0] == row.KindAudit && json.Unmarshal(put.Value, &r) == nil && r.Result == audit.OK && r.Resource != "east" {
					got = append(got, r.Action+" "+r.Bucket+r.Resource)
				}
			}
		}
		want := []string{`site:MergeIdentity user "ann" of account root`, fmt.Sprintf("site:MergeIdentity access key %q", key.id), "site:MergeBucket bucket"}
		if !slices.Equal(got, want) {
			t.Errorf("the records are %q", got)
		}
	})
}
