package minioiam

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
	"ashlar/tools/identity"
)

// planned is a user, group or policy as the export has it.
type planned struct {
	name, path, arn string  // at the destination
	has             *entity // nil if no earlier run brought it
	exists          bool    // this run has found or created it
	err             error   // why it is incomplete

	document         string
	notes            []string
	policies, groups []string // names at MinIO, sorted
	disabled         bool     // of a group
	root             bool
	keys             []identity.ImportedKey
}

func (p *planned) fail(err error) { p.err = cmp.Or(p.err, err) }

func sorted[T any](m map[string]T) iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		for _, name := range slices.Sorted(maps.Keys(m)) {
			if !yield(name, m[name]) {
				return
			}
		}
	}
}

// plan decides everything that does not depend on a write.
func (r *run) plan() {
	policies, groups, users := map[string]*planned{}, map[string]*planned{}, map[string]*planned{}
	r.wants = map[string]map[string]*planned{kindPolicy: policies, kindGroup: groups, kindUser: users}
	for name, doc := range r.policies {
		p := &planned{}
		p.document, p.notes, p.err = identityPolicy(doc, false)
		policies[name] = p
	}
	for name, u := range r.users {
		users[name] = &planned{policies: r.attached(r.userPolicies[name])}
		users[name].keys = []identity.ImportedKey{{ID: name, Secret: u.SecretKey, Inactive: u.Status != "enabled"}}
	}
	for name, g := range sorted(r.groups) {
		groups[name] = &planned{policies: r.attached(r.groupPolicies[name]), disabled: g.Status != "enabled"}
		for _, member := range g.Members {
			if u := users[member]; u != nil && !slices.Contains(u.groups, name) {
				u.groups = append(u.groups, name)
			}
		}
	}
	r.planAccounts()
	for kind := range r.wants {
		r.name(kind)
	}
	r.reportExternal()
}

// attached omits the policies that do not exist, which MinIO ignores too.
func (r *run) attached(m mapping) (names []string) {
	for name := range strings.SplitSeq(m.Policy, ",") {
		if name = strings.TrimSpace(name); r.policies[name] != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (r *run) reportExternal() {
	users := map[string]mapping{}
	maps.Copy(users, r.userPolicies)
	maps.Copy(users, r.externalPolicies)
	for name, m := range sorted(users) {
		if r.wants[kindUser][name] == nil && m.Policy != "" {
			r.report(Failed, "user "+name, "users of LDAP and OpenID Connect are not imported: create a user or a role with the policies "+m.Policy)
		}
	}
	for name, m := range sorted(r.groupPolicies) {
		if r.wants[kindGroup][name] == nil && m.Policy != "" {
			r.report(Failed, "group "+name, "groups of LDAP are not imported: create a group or a role with the policies "+m.Policy)
		}
	}
}

// rootName returns the name of MinIO's root: the source's access key, unless the export has that
// key. Then an earlier run may know it.
func (r *run) rootName() string {
	if !r.exports(r.SourceKey) {
		return r.SourceKey
	}
	for name, u := range sorted(r.has.imported[kindUser]) {
		if slices.Contains(u.inline, rootPolicy) {
			return name
		}
	}
	return ""
}

func (r *run) planAccounts() {
	users, root := r.wants[kindUser], r.rootName()
	for id, a := range sorted(r.accounts) {
		item := "service account " + id
		parent, known := r.users[a.Parent]
		k := identity.ImportedKey{ID: id, Secret: a.SecretKey, Expires: a.expires()}
		k.Inactive = a.Status != "on" && a.Status != "enabled" || known && parent.Status != "enabled"
		var notes []string
		var err error
		switch {
		case !k.Expires.IsZero() && k.Expires.Before(time.Now()):
			r.report(Note, item, "not imported, because it has expired")
			continue
		case !known && (root == "" || a.Parent != root):
			err = fmt.Errorf("its parent %s is not a user of MinIO itself; if that is the root user, import with its key", a.Parent)
		case known && slices.ContainsFunc(a.Groups, func(g string) bool { return !slices.Contains(users[a.Parent].groups, g) }):
			err = errors.New("it has groups that its parent is not in: create it again at the source")
		case !a.inherits():
			k.Policy, notes, err = identityPolicy(a.SessionPolicy, !known)
		}
		if err != nil {
			r.report(Failed, item, err.Error())
			continue
		}
		if a.Expiration == nil && k.Expires.IsZero() {
			notes = append(notes, "it never expires, because this export has no expirations: if it has one, upgrade MinIO and export again")
		}
		for _, note := range notes {
			r.report(Changed, item, note)
		}
		if users[a.Parent] == nil {
			users[a.Parent] = &planned{root: true}
		}
		users[a.Parent].keys = append(users[a.Parent].keys, k)
	}
}

// expires is zero for an account that never expires.
func (a *serviceAccount) expires() time.Time {
	if a.Expiration != nil && a.Expiration.Unix() > 0 {
		return *a.Expiration
	}
	if seconds, _ := a.Claims.Exp.Float64(); a.Expiration == nil && seconds > 0 {
		return time.Unix(int64(seconds), 0)
	}
	return time.Time{}
}

// inherits reports whether the account has no policy of its own. An empty list of statements is one.
func (a *serviceAccount) inherits() bool {
	var doc struct {
		Version, ID string
		Statement   any
	}
	return a.SessionPolicy == nil || json.Unmarshal(a.SessionPolicy, &doc) == nil && doc.Version+doc.ID == "" && doc.Statement == nil
}

// checkKey returns the error that the destination would return for a key.
func (r *run) checkKey(k identity.ImportedKey) error {
	holder := r.has.holders[k.ID]
	if k.ID == r.client.AccessKey && holder == nil || holder != nil && !r.manages(holder, keyOf(holder, k.ID)) {
		return errors.New("the destination has its own key with this id, which was kept")
	}
	if err := (directory.ImportedKey{ID: k.ID, Secret: k.Secret}).Check(); err != nil {
		return errors.New(s3.Classify(err).Message + " Give its clients a new key with `ashlar key create`.")
	}
	return nil
}
