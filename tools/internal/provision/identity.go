package provision

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/tools/identity"
	"ashlar/tools/internal/provision/iamsync"
)

type kind = iamsync.Kind

const (
	kindUser   = iamsync.KindUser
	kindGroup  = iamsync.KindGroup
	kindPolicy = iamsync.KindPolicy
)

// declaration is what users, groups and policies have in common.
type declaration struct {
	position
	Remove bool   `key:"remove"`
	Path   string `key:"path"`
	// TakeOver lets the file change what an import has brought.
	TakeOver bool `key:"take-over"`
}

type managedPolicy struct {
	declaration
	Document     document `key:"document"`
	DocumentFile string   `key:"document-file"`
}

// principal is a group, or a part of a user.
type principal struct {
	declaration
	Policies []string            `key:"policies"`
	Inline   map[string]document `key:"inline-policies"`
	Buckets  grants              `key:"buckets"`
}

type user struct {
	principal
	Groups   []string     `key:"groups"`
	Boundary *string      `key:"boundary"`
	Keys     []*accessKey `key:"keys"`
}

type accessKey struct {
	position
	ID         string     `key:"id"`
	IDFile     string     `key:"id-file"`
	IDEnv      string     `key:"id-env"`
	SecretFile string     `key:"secret-file"`
	SecretEnv  string     `key:"secret-env"`
	Disabled   *bool      `key:"disabled"`
	Expires    *timestamp `key:"expires"`
	Policy     *document  `key:"policy"`
	Remove     bool       `key:"remove"`

	secret string
}

// grants maps buckets to read or read-write. They are stored as the inline policy grantsPolicy.
type grants map[string]string

const grantsPolicy = "provision-buckets"

var accessLevels = []string{"read", "read-write"}

func (g grants) document() document {
	var statements []map[string]any
	for _, level := range accessLevels {
		var resources []string
		for name, granted := range sorted(g) {
			if granted == level {
				resources = append(resources, bucketARN+name, bucketARN+name+"/*")
			}
		}
		if resources != nil {
			statements = append(statements, map[string]any{"Action": identity.BucketActions(level == "read"), "Resource": resources})
		}
	}
	if statements == nil {
		return ""
	}
	return allow(statements...)
}

// grantsIn returns nil for a document that says anything else.
func grantsIn(doc document) grants {
	parsed, err := fromJSON[struct {
		Statement []struct{ Action, Resource []string }
	}]([]byte(doc))
	g := grants{}
	for _, s := range parsed.Statement {
		level := "read"
		if slices.Contains(s.Action, "s3:PutObject") {
			level = "read-write"
		}
		for _, arn := range s.Resource {
			if name, err := s3.ParseBucket(strings.TrimPrefix(arn, bucketARN)); err == nil {
				g[string(name)] = level
			}
		}
	}
	if err != nil || g.document() != doc {
		return nil
	}
	return g
}

func (f *File) checkIdentities(from sources) error {
	names, keys := map[string]int{}, map[string]int{}
	for name, p := range sorted(f.Policies) {
		if err := p.checkName(kindPolicy, name, names); err != nil {
			return err
		}
		if err := p.check(from); err != nil {
			return err
		}
	}
	for name, g := range sorted(f.Groups) {
		if err := g.checkName(kindGroup, name, names); err != nil {
			return err
		}
		if err := g.check(); err != nil {
			return err
		}
	}
	for name, u := range sorted(f.Users) {
		if err := u.checkName(kindUser, name, names); err != nil {
			return err
		}
		if err := u.check(); err != nil {
			return err
		}
		if u.Remove {
			continue // its secrets may be gone
		}
		own := map[string]int{}
		for _, k := range u.Keys {
			if err := k.check(from); err != nil {
				return err
			}
			line := own[k.ID]
			own[k.ID] = k.line
			if !k.Remove { // one user may release an id for another
				line = cmp.Or(line, keys[k.ID])
				keys[k.ID] = k.line
			}
			if line != 0 {
				return errorAt(k.line, "the access key %s is also on line %d: keep one", k.ID, line)
			}
		}
	}
	return nil
}

const nameLengthMax, userNameLengthMax = 128, 64

var validName = regexp.MustCompile(`^[\w+=,.@-]+$`)

func (d *declaration) checkName(k kind, name string, seen map[string]int) error {
	item, lengthMax := strings.ToLower(k.Item(name)), nameLengthMax
	if k == kindUser {
		lengthMax = userNameLengthMax
	}
	switch {
	case !validName.MatchString(name) || len(name) > lengthMax:
		return errorAt(d.line, "%.64q is not a valid name: want up to %d ASCII letters, digits and +=,.@_-", name, lengthMax)
	case seen[item] != 0:
		return errorAt(d.line, "%s differs only in case from the name on line %d: keep one", k.Item(name), seen[item])
	case d.Path != "" && directory.CheckPath(d.Path) != nil:
		return d.at("path", errors.New("path: want one such as /team/, which begins and ends with a slash and has at most 512 ASCII characters"))
	}
	seen[item] = d.line
	return nil
}

func (p *managedPolicy) check(from sources) error {
	if p.Remove {
		return nil
	}
	text, err := from.resolve(&p.position, "document", string(p.Document), p.DocumentFile, "")
	p.Document = document(text)
	if err == nil {
		err = p.Document.check(policy.Identity, "")
	}
	if err == nil && p.Document == "" {
		err = errors.New("a policy needs a document or a document-file")
	}
	return p.at("document", err)
}

func (p *principal) check() error {
	for name, doc := range sorted(p.Inline) {
		if !validName.MatchString(name) || len(name) > nameLengthMax || name == grantsPolicy && p.Buckets != nil {
			return errorAt(p.keys["inline-policies"], "an inline policy cannot have the name %.64q", name)
		}
		if err := doc.check(policy.Identity, ""); err != nil {
			return errorAt(p.keys["inline-policies"], "%s: %w", name, err)
		}
		p.Inline[name] = doc
	}
	maps.DeleteFunc(p.Inline, func(_ string, doc document) bool { return doc == "" })
	for name, level := range sorted(p.Buckets) {
		if _, err := s3.ParseBucket(name); err != nil || !slices.Contains(accessLevels, level) {
			return errorAt(p.keys["buckets"], "buckets: want a bucket name with read or read-write, not %.64q with %.40q", name, level)
		}
	}
	return nil
}

func (k *accessKey) check(from sources) (err error) {
	if k.ID, err = from.resolve(&k.position, "id", k.ID, k.IDFile, k.IDEnv); err != nil {
		return err
	}
	if k.ID == "" {
		return errorAt(k.line, "an access key needs id, id-file or id-env")
	}
	if k.Remove {
		return nil
	}
	if k.secret, err = from.resolve(&k.position, "secret", "", k.SecretFile, k.SecretEnv); err != nil {
		return err
	}
	if k.secret != "" {
		err = k.at("", withoutCode(directory.ImportedKey{ID: k.ID, Secret: k.secret}.Check()))
	}
	if err == nil && k.Policy != nil {
		err = k.at("policy", k.Policy.check(policy.Identity, ""))
	}
	return err
}
