package signon_test

// Users that were stored under other rules: by version 4, or before the directory showed ids.

import (
	"testing"
	"time"

	"ashlar/s3gw/internal/auth/signon"
)

// A sign-in postpones the periodic check, which must not be the only way to a merge.
func TestFrequentSignInsDoNotAvoidTheMerge(t *testing.T) {
	for _, returned := range []bool{false, true} {
		withBothProviders(t, func(s *site, person string) {
			keys := s.duplicate(person, "second")
			name, other := "second", person
			if returned {
				name, other = other, name
			}
			limits["inline policy"](s, other)
			for range 2 {
				s.with(func() { s.time = s.time.Add(time.Second) })
				must(s.signInAs(person, name))
				if err := s.pass(2 * time.Minute); err != nil {
					s.t.Fatal(err)
				}
			}
			s.wantUsers(name + " Active")
			s.can("Get", append(keys, must(s.signInAs(person, name)).Credentials)...)
		})
	}
}

func TestUserAdoptsTheIDThatBecomesReadable(t *testing.T) {
	s := newDirectorySite(t, func(s *site, _ *signon.LDAPConfig) { delete(s.bob, "entryUUID") })
	key := s.keyOf("bob")
	limits["inline policy"](s, "bob")

	s.with(func() { s.bob["entryUUID"], s.tree.bobDN = []string{"3"}, "uid=bob,ou=other,dc=test" })
	s.want(s.sts("bob", password), "belongs to another identity")
	s.with(func() { s.bob["entryUUID"], s.tree.bobDN = []string{"2"}, "" })
	s.can("Get", key, s.credentials(s.sts("bob", password)))

	s.with(func() { s.bob["entryUUID"] = []string{"3"} })
	s.want(s.sts("bob", password), "belongs to another identity")
	s.with(func() {
		s.bob["entryUUID"], s.bob["uid"], s.tree.bobDN = []string{"2"}, []string{"rob"}, "uid=rob,dc=test"
	})
	s.check()
	s.wantUsers("rob Active")
	s.can("Get", key)
}
