package signon_test

import (
	"slices"
	"testing"

	"ashlar/daemon/meta"
)

func TestFirstSignInAndRenameReadOnlyTheirUsers(t *testing.T) {
	var costs [][]int
	for _, idle := range []int{20, 1200} {
		s := newSite(t)
		s.addIdleUsers(idle)
		g, k := s.beside(s.providers, s.config())
		g.turns(1) // builds the index
		var rows []int
		for _, as := range [][2]string{{"ann", "ann"}, {"bob", "bob"}, {"ann", "anna"}, {"bob", "ann"}} {
			k.rows = 0
			must(g.signInAs(as[0], as[1]))
			rows = append(rows, k.rows)
		}
		costs = append(costs, rows)
	}
	t.Log(costs)
	if !slices.Equal(costs[0], costs[1]) {
		t.Error("the costs depend on the number of users")
	}
}

// A missed user would free a person of its limits, or pass its former name to somebody else.
func TestSignInFindsUsersWhateverTheIndexHas(t *testing.T) {
	dropEntries := func(s *site) {
		txn := &meta.Txn{}
		for _, r := range s.indexRows() {
			if isKnown(r) {
				txn.Deletes = append(txn.Deletes, r.Key)
			}
		}
		s.commit(txn)
	}
	for name, meanwhile := range map[string]func(*site){
		"what sign-ins wrote": func(*site) {},
		"after a recovery":    func(s *site) { dropEntries(s); s.cluster.Generation++ },
		"after its build":     func(s *site) { dropEntries(s); s.cluster.Generation++; s.turns(1) },
		"after an upgrade":    func(s *site) { dropEntries(s); s.upgrade() },
		"an outdated entry": func(s *site) {
			before := &meta.Txn{}
			for _, r := range slices.DeleteFunc(s.indexRows(), func(r meta.Row) bool { return !isKnown(r) }) {
				before.Puts = append(before.Puts, meta.Put{Key: r.Key, Value: r.Value})
			}
			must(s.signInAs("bob", "renamed"))
			dropEntries(s)
			s.commit(before) // as a search sees it that the rename overtakes
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.turns(1)
			must(s.signInAs("bob", "former"))
			must(s.signInAs("bob", "present"))
			limits["inline policy"](s, "present")
			meanwhile(s)
			if _, err := s.signInAs("ann", "FORMER"); err == nil {
				t.Error("another person has got a former name")
			}
			s.can("Get", must(s.signInAs("bob", "next")).Credentials)
			s.wantUsers("next Active")
		})
	}
}

func TestEntriesGoWithTheirUser(t *testing.T) {
	s := newSite(t)
	known := func(want int) {
		t.Helper()
		if got := len(s.indexRows()) - len(s.jobRows()); got != want {
			t.Errorf("%d entries, want %d", got, want)
		}
	}
	for _, name := range []string{"first", "second", "first"} {
		must(s.signInAs("bob", name))
	}
	known(2)
	s.setGroups("other")
	s.check() // detaches its policies
	s.want(s.iam(root, "DeleteUser", "UserName", "first"), "DeleteUserResponse")
	known(0)
}
