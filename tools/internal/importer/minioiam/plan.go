package minioiam

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/policy"
	"ashlar/tools/identity"
	"ashlar/tools/internal/provision/iamsync"
)

// planned is a user, group or policy as the export has it.
type planned struct {
	name, path string // at the destination
	// has is what an earlier run of this source brought, and rival is somebody else's entity of this name.
	has, rival *iamsync.Entity
	err        error // why it is incomplete

	// document is that of a policy, or rootPolicy.
	document         string
	notes            []string
	policies, groups []string // names at MinIO, sorted
	disabled         bool     // of a group
	root, dormant    bool     // of a user: it represents MinIO's root; MinIO rejects it, because it uses LDAP
	inactive         bool     // of a user that is disabled at the source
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

// translate turns the export into what it should become, whatever the destination has.
func (r *Part) translate() {
	policies, groups, users := map[string]*planned{}, map[string]*planned{}, map[string]*planned{}
	r.wants = map[iamsync.Kind]map[string]*planned{kindPolicy: policies, kindGroup: groups, kindUser: users}
	for name, doc := range r.policies {
		p := &planned{}
		p.document, p.notes, p.err = identityPolicy(doc, false, r.names)
		policies[name] = p
	}
	dormant := r.usesLDAP()
	for name, u := range r.users {
		users[name] = &planned{policies: r.attached(r.userPolicies[name]), inactive: u.Status != "enabled", dormant: dormant}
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
}

// attached omits the policies that do not exist, which MinIO ignores too.
func (e *Export) attached(m mapping) (names []string) {
	for name := range strings.SplitSeq(m.Policy, ",") {
		name = strings.TrimSpace(name)
		if e.policies[name] != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// rootName returns the name of MinIO's root, or "". The export does not list the root, so a source key
// that the export lacks is the root's. Otherwise only an earlier run may know the name.
func (r *Part) rootName() string {
	if key := r.run.Source.Key; !r.exports(key) {
		return key
	}
	for _, u := range r.account.All(kindUser) {
		if (r.owned[u.Ref] || isOlder(u)) && u.Inline[rootPolicy] != "" {
			return minioName(u)
		}
	}
	return ""
}

// renamedRootPolicy replaces rootPolicy if buckets are renamed, because it may then be too long for an inline policy.
const renamedRootPolicy = "minio root"

// planRoot returns the user that holds the service accounts of MinIO's root.
func (r *Part) planRoot() *planned {
	if r.names.unchanged() {
		return &planned{root: true, document: string(allOfS3)}
	}
	p := &planned{}
	p.document, p.notes, p.err = identityPolicy(allOfS3, true, r.names)
	if r.wants[kindPolicy][renamedRootPolicy] != nil {
		return &planned{root: true, err: fmt.Errorf("the import needs the name %q for a policy: rename that policy at the source", renamedRootPolicy)}
	}
	r.wants[kindPolicy][renamedRootPolicy] = p
	// The empty inline policy lets later runs recognize the root.
	return &planned{root: true, document: string(minioapi.Document(policy.MinIOVersion)), policies: []string{renamedRootPolicy}}
}

// planAccounts makes each service account an access key of its parent, or reports why it cannot be one.
func (r *Part) planAccounts() {
	users, root := r.wants[kindUser], r.rootName()
	for id, a := range sorted(r.accounts) {
		item := "service account " + id
		parent, known := r.users[a.Parent]
		k := identity.ImportedKey{ID: id, Secret: a.SecretKey, Expires: a.expires()}
		k.Inactive = a.Status != "on" && a.Status != "enabled" || known && parent.Status != "enabled"
		var notes []string
		var err error
		switch {
		case !k.Expires.IsZero() && k.Expires.Before(r.now):
			r.report(Note, item, "not imported, because it has expired")
			continue
		case !known && a.Parent != root && (isDN(a.Parent) || a.Claims.Sub != ""):
			err = fmt.Errorf("it belongs to %s of LDAP or OpenID Connect, who must create a new key after single sign-on", r.person(a.Parent))
		case !known && (root == "" || a.Parent != root):
			err = fmt.Errorf("its parent %s is not a user of MinIO itself; if that is the root user, import with its key", a.Parent)
		case known && slices.ContainsFunc(a.Groups, func(g string) bool { return !slices.Contains(users[a.Parent].groups, g) }):
			err = errors.New("it has groups that its parent is not in: create it again at the source")
		case !minioapi.Inherits(a.SessionPolicy):
			k.Policy, notes, err = identityPolicy(a.SessionPolicy, !known, r.names)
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
			users[a.Parent] = r.planRoot()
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
