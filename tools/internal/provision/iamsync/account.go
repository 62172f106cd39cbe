// Package iamsync makes an account's users, groups, policies and access keys match a wanted state.
// `ashlar provision` and `ashlar import` both use it.
//
// Read returns the account. Account.Plan compares it with a State and only reads. The plan's steps
// are ordered so that access is revoked first, and a key works only when all its user's policies are
// in place. The callers decide what is theirs to change, by the Mark that they give to what they create.
//
//	account.go  reading IAM        state.go  what is wanted     step.go    steps, and running them
//	plan.go     policies           users.go  users and groups   keys.go    access keys
//	check.go    whether the gateway will accept the steps
package iamsync

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar/tools/identity"
	"ashlar/tools/signed"
)

// BuiltinARN begins the ARNs of the policies that every account has. This package refers to those
// by ARN, and to the account's own by name.
const BuiltinARN = "arn:aws:iam::aws:policy/"

// Kind is the word in the names of IAM's actions.
type Kind string

// The kinds of entities.
const (
	KindPolicy Kind = "Policy"
	KindGroup  Kind = "Group"
	KindUser   Kind = "User"
)

// Kinds are in the order in which entities depend on one another.
var Kinds = []Kind{KindPolicy, KindGroup, KindUser}

// Item returns how messages name an entity, such as "user ann".
func (k Kind) Item(name string) string { return strings.ToLower(string(k)) + " " + name }

// Ref names an entity.
type Ref struct {
	Kind Kind
	Name string
}

// Mark says which program manages an entity. See directory.Mark.
type Mark struct{ Origin, Note string }

// Entity is a user, group or policy of the account.
type Entity struct {
	Ref
	Mark
	Path, ARN string
	// SignOn is set for a user of single sign-on.
	SignOn bool
	// Attachments counts a policy's users, groups and roles.
	Attachments int

	// Load sets the document of a policy, or the rest for a user or group. The lists are sorted.
	Document         string
	Policies, Groups []string
	Inline           map[string]string
	// LoadKeys sets Keys, and LoadBoundary sets Boundary.
	Keys     []ListedKey
	Boundary string

	version                            string
	loaded, keysLoaded, boundaryLoaded bool
}

// ListedKey is an access key as ListAccessKeys shows it.
type ListedKey struct {
	ID     string `xml:"AccessKeyId"`
	Status string
	// Origin is empty for a generated key.
	Origin string
	// Revoked says that a person has deactivated it.
	Revoked bool
}

// Active reports whether the key can sign requests.
func (k ListedKey) Active() bool { return k.Status == "Active" }

// Key returns one of the user's keys, after LoadKeys.
func (e *Entity) Key(id string) (key ListedKey, found bool) {
	for _, k := range e.Keys {
		if k.ID == id {
			return k, true
		}
	}
	return ListedKey{}, false
}

// KeyDetails are the values of an access key that only a request of its own returns.
type KeyDetails struct {
	Policy  string
	Expires time.Time
	// SecretMatches compares the secret that was passed to ReadKey.
	SecretMatches bool
}

// listed is an entity in a response.
type listed struct {
	UserName, GroupName, PolicyName string
	Path, Arn, DefaultVersionId     string
	Origin, Note                    string
	AttachmentCount                 int
	SignOn                          *struct{}
}

func (l listed) name() string { return l.UserName + l.GroupName + l.PolicyName }

// response has the elements of all IAM responses that this package reads.
type response struct {
	Users    []listed    `xml:"Users>member"`
	Groups   []listed    `xml:"Groups>member"`
	Policies []listed    `xml:"Policies>member"`
	Policy   listed      `xml:"Policy"`
	Attached []string    `xml:"AttachedPolicies>member>PolicyArn"`
	Inline   []string    `xml:"PolicyNames>member"`
	Keys     []ListedKey `xml:"AccessKeyMetadata>member"`
	Versions []struct {
		VersionId        string
		IsDefaultVersion bool
	} `xml:"Versions>member"`
	VersionDocument             string    `xml:"PolicyVersion>Document"`
	Boundary                    string    `xml:"User>PermissionsBoundary>PermissionsBoundaryArn"`
	Expiration                  time.Time `xml:"AccessKey>Expiration"`
	PolicyDocument, Marker, Arn string
	SecretMatches               bool
	KeysMax                     int
}

func (r *response) document() (string, error) {
	return url.PathUnescape(r.PolicyDocument + r.VersionDocument)
}

// Account is what the caller's account had when it was read. It is for one goroutine.
type Account struct {
	client *identity.Client
	// Marks is false for a gateway of version 4 or older, which knows neither marks nor dry runs.
	Marks bool

	entities map[Kind]map[string]*Entity // by lower-case name
	builtin  map[string]bool
	details  map[keyQuestion]*KeyDetails
}

type keyQuestion struct{ user, id, secret string }

// NewClient returns a client for the IAM API of a gateway.
func NewClient(g signed.Client) *identity.Client {
	return &identity.Client{URL: g.Endpoint, Region: g.Region, AccessKey: g.AccessKey, SecretKey: g.SecretKey, Token: g.Token}
}

// Read lists the account's entities. Their details are read on demand.
func Read(ctx context.Context, c *identity.Client) (*Account, error) {
	a := &Account{client: c, Marks: true, entities: map[Kind]map[string]*Entity{}, builtin: map[string]bool{}, details: map[keyQuestion]*KeyDetails{}}
	for _, k := range Kinds {
		if err := a.list(ctx, k); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// pageSize keeps a page of entities with notes below the client's limit for a response.
const pageSize = "500"

var listActions = map[Kind]string{KindPolicy: "ListPolicies", KindGroup: "ListGroups", KindUser: "ListUsers"}

func (a *Account) list(ctx context.Context, k Kind) error {
	// An older gateway would omit the marks. The parameter makes it say so.
	r, err := a.get(ctx, listActions[k], "MaxItems", pageSize, "RequireOrigin", "true")
	if CodeOf(err) == "ValidationError" && strings.Contains(err.Error(), "RequireOrigin") {
		a.Marks = false
		r, err = a.get(ctx, listActions[k], "MaxItems", pageSize)
	}
	if err != nil {
		return err
	}
	a.entities[k] = map[string]*Entity{}
	for _, l := range slices.Concat(r.Users, r.Groups, r.Policies) {
		if strings.HasPrefix(l.Arn, BuiltinARN) {
			a.builtin[l.name()] = true
			continue
		}
		a.entities[k][strings.ToLower(l.name())] = &Entity{Ref: Ref{k, l.name()}, Mark: Mark{l.Origin, l.Note}, Path: l.Path, ARN: l.Arn,
			SignOn: l.SignOn != nil, Attachments: l.AttachmentCount, version: l.DefaultVersionId}
	}
	return nil
}

// get returns all pages of a response.
func (a *Account) get(ctx context.Context, action string, parameters ...string) (*response, error) {
	var page struct {
		Result response `xml:",any"`
	}
	for marker := ""; ; marker = page.Result.Marker {
		page.Result.Marker = ""
		err := a.client.Do(ctx, action, &page, append(slices.Clip(parameters), "Marker", marker)...)
		if err != nil || page.Result.Marker == "" {
			return &page.Result, err
		}
	}
}

// All returns the entities of a kind, sorted by name.
func (a *Account) All(k Kind) []*Entity {
	return slices.SortedFunc(maps.Values(a.entities[k]), func(x, y *Entity) int { return strings.Compare(x.Name, y.Name) })
}

// Find returns the entity with exactly this name, or nil.
func (a *Account) Find(k Kind, name string) *Entity {
	if e := a.Holder(k, name); e != nil && e.Name == name {
		return e
	}
	return nil
}

// Holder returns the entity that has this name in any case, or nil if the name is free.
func (a *Account) Holder(k Kind, name string) *Entity { return a.entities[k][strings.ToLower(name)] }

// IsBuiltin reports whether every account has a policy of this name.
func (a *Account) IsBuiltin(name string) bool { return a.builtin[name] }

// policyRef returns how this package refers to the policy with an ARN.
func policyRef(arn string) string {
	if strings.HasPrefix(arn, BuiltinARN) {
		return arn
	}
	return arn[strings.LastIndexByte(arn, '/')+1:]
}

func (a *Account) readDocument(ctx context.Context, action string, parameters ...string) (string, error) {
	r, err := a.get(ctx, action, parameters...)
	if err != nil {
		return "", err
	}
	return r.document()
}

// Load reads a policy's document, or the policies and groups of a user or group.
func (a *Account) Load(ctx context.Context, e *Entity) (err error) {
	switch {
	case e.loaded:
	case e.Kind == KindPolicy:
		e.Document, err = a.readDocument(ctx, "GetPolicyVersion", "PolicyArn", e.ARN, "VersionId", e.version)
	default:
		err = a.loadPrincipal(ctx, e)
	}
	e.loaded = err == nil
	return err
}

func (a *Account) loadPrincipal(ctx context.Context, e *Entity) error {
	kind := string(e.Kind)
	actions := []string{"ListAttached" + kind + "Policies", "List" + kind + "Policies"}
	if e.Kind == KindUser {
		actions = append(actions, "ListGroupsForUser")
	}
	e.Policies, e.Groups, e.Inline = nil, nil, map[string]string{}
	for _, action := range actions {
		r, err := a.get(ctx, action, kind+"Name", e.Name, "MaxItems", pageSize)
		if err != nil {
			return err
		}
		for _, arn := range r.Attached {
			e.Policies = append(e.Policies, policyRef(arn))
		}
		for _, g := range r.Groups {
			e.Groups = append(e.Groups, g.name())
		}
		for _, name := range r.Inline {
			if e.Inline[name], err = a.readDocument(ctx, "Get"+kind+"Policy", kind+"Name", e.Name, "PolicyName", name); err != nil {
				return err
			}
		}
	}
	slices.Sort(e.Policies)
	slices.Sort(e.Groups)
	return nil
}

// LoadKeys lists a user's access keys.
func (a *Account) LoadKeys(ctx context.Context, e *Entity) error {
	if e.keysLoaded || e.Kind != KindUser {
		return nil
	}
	r, err := a.get(ctx, "ListAccessKeys", "UserName", e.Name)
	e.Keys, e.keysLoaded = r.Keys, err == nil
	return err
}

// LoadBoundary reads a user's permissions boundary.
func (a *Account) LoadBoundary(ctx context.Context, e *Entity) error {
	if e.boundaryLoaded || e.Kind != KindUser {
		return nil
	}
	r, err := a.get(ctx, "GetUser", "UserName", e.Name)
	e.Boundary, e.boundaryLoaded = policyRef(r.Boundary), err == nil
	return err
}

// ReadKey returns the details of a user's key. The secret may be empty.
func (a *Account) ReadKey(ctx context.Context, user, id, secret string) (*KeyDetails, error) {
	question := keyQuestion{user, id, secret}
	if known := a.details[question]; known != nil {
		return known, nil
	}
	r, err := a.get(ctx, "ListAccessKeys", "UserName", user, "AccessKeyId", id, "SecretAccessKey", secret)
	if CodeOf(err) == "ValidationError" {
		return nil, signed.TooOld(a.client.URL)
	} else if err != nil {
		return nil, err
	}
	doc, err := r.document()
	if err != nil {
		return nil, err
	}
	a.details[question] = &KeyDetails{Policy: doc, Expires: r.Expiration, SecretMatches: r.SecretMatches}
	return a.details[question], nil
}

// Members returns the names of a group's users as they are now.
func (a *Account) Members(ctx context.Context, group string) (names []string, err error) {
	r, err := a.get(ctx, "GetGroup", "GroupName", group, "MaxItems", pageSize)
	for _, u := range r.Users {
		names = append(names, u.name())
	}
	return names, err
}

// CodeOf returns the code of an error of IAM, or "" for any other.
func CodeOf(err error) string {
	if e, ok := errors.AsType[*identity.Error](err); ok {
		return e.Code
	}
	return ""
}

// Canonical is equal for policies that differ only in spacing and in the order of keys.
func Canonical(document string) string {
	in := json.NewDecoder(strings.NewReader(document))
	in.UseNumber()
	var tree any
	if in.Decode(&tree) != nil {
		return document
	}
	var text strings.Builder
	out := json.NewEncoder(&text)
	out.SetEscapeHTML(false)
	_ = out.Encode(tree) // it came from JSON
	return strings.TrimSpace(text.String())
}

// SameDocument reports whether two policies have the same canonical form.
func SameDocument(a, b string) bool { return a == b || Canonical(a) == Canonical(b) }
