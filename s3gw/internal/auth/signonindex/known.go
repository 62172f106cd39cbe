package signonindex

// The list Known lets a first sign-in or a rename find the few users that matter to it. No job reads
// that list, so the transaction that outdates an entry removes it.

import (
	"slices"
	"strconv"
	"strings"

	"ashlar/daemon/meta"
)

// PersonTerm finds the users of a provider's subject.
func PersonTerm(provider, subject string) string { return strconv.Quote(provider) + subject }

// FormerNameTerm finds the users who had a name, in any case.
func FormerNameTerm(name string) string { return "former " + strings.ToLower(name) }

// Person is the part of a user's row that says who it is.
type Person interface {
	GetProvider() string
	GetSubject() string
	GetFormerNames() []string
}

// KnownAs returns the entries that a user must have in Known.
func KnownAs(name string, p Person) []Entry {
	entries := []Entry{{List: Known, Provider: PersonTerm(p.GetProvider(), p.GetSubject()), Name: name}}
	for _, former := range p.GetFormerNames() {
		if e := (Entry{List: Known, Provider: FormerNameTerm(former), Name: name}); !slices.Contains(entries, e) {
			entries = append(entries, e)
		}
	}
	return entries
}

// Remove makes a transaction delete the entries of a user that are not among those that it keeps.
func Remove(txn *meta.Txn, account string, had, keeps []Entry) {
	for _, e := range had {
		if !slices.Contains(keeps, e) {
			txn.Deletes = append(txn.Deletes, e.key(account))
		}
	}
}
