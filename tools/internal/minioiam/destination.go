package minioiam

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/iam/directory"
)

// The kinds of entities, as IAM's actions name them.
const (
	kindUser   = "User"
	kindGroup  = "Group"
	kindPolicy = "Policy"
)

// entity is a user, group or policy at the destination.
type entity struct {
	UserName, GroupName, PolicyName string
	Path, Arn, DefaultVersionId     string
	AttachmentCount                 int

	// The rest is known only of imported ones; keys of all users.
	document         string
	policies, groups []*entity // those that the destination's administrator created too
	inline           []string
	keys             []key
}

func (e *entity) name() string { return e.UserName + e.GroupName + e.PolicyName }

// source is its name at MinIO, or "" if it was not imported.
func (e *entity) source() string { return directory.MinIOName(e.Path, e.name()) }

type key struct{ AccessKeyId, Status, Origin string }

// page is the response to any of IAM's listings.
type page struct {
	Result struct {
		Users    []*entity `xml:"Users>member"`
		Groups   []*entity `xml:"Groups>member"`
		Policies []*entity `xml:"Policies>member"`
		Attached []string  `xml:"AttachedPolicies>member>PolicyArn"`
		Inline   []string  `xml:"PolicyNames>member"`
		Versions []string  `xml:"Versions>member>VersionId"`
		Keys     []key     `xml:"AccessKeyMetadata>member"`
		Document string    `xml:"PolicyVersion>Document"`
		Marker   string
	} `xml:",any"`
}

// list adds all pages of a listing to p.
func (r *run) list(p *page, action string, parameters ...string) error {
	for marker := ""; ; marker = p.Result.Marker {
		p.Result.Marker = ""
		err := r.client.Do(r.ctx, action, p, append(slices.Clip(parameters), "MaxItems", "1000", "Marker", marker)...)
		if err != nil || p.Result.Marker == "" {
			return err
		}
	}
}

// destination is what the account had when the run began.
type destination struct {
	all map[string][]*entity // by kind
	// imported has the entities of earlier runs, by kind and by their names at MinIO.
	imported map[string]map[string]*entity
	holders  map[string]*entity // of access keys
}

func (r *run) readDestination() error {
	var p page
	if err := cmp.Or(r.list(&p, "ListPolicies", "RequireMinIO", "true"), r.list(&p, "ListGroups"), r.list(&p, "ListUsers")); err != nil {
		return err
	}
	r.has = destination{all: map[string][]*entity{kindPolicy: p.Result.Policies, kindGroup: p.Result.Groups, kindUser: p.Result.Users},
		imported: map[string]map[string]*entity{}, holders: map[string]*entity{}}
	byARN := map[string]*entity{}
	for _, kind := range []string{kindPolicy, kindGroup, kindUser} {
		r.has.imported[kind] = map[string]*entity{}
		for _, e := range r.has.all[kind] {
			if byARN[e.Arn] = e; e.source() != "" {
				r.has.imported[kind][e.source()] = e
			}
			if err := r.readEntity(kind, e, byARN); err != nil {
				return err
			}
			for _, k := range e.keys {
				r.has.holders[k.AccessKeyId] = e
			}
		}
	}
	return nil
}

func (r *run) readEntity(kind string, e *entity, byARN map[string]*entity) (err error) {
	var p page
	var listings []string
	switch imported := e.source() != ""; {
	case imported && kind == kindPolicy:
		if err = r.client.Do(r.ctx, "GetPolicyVersion", &p, "PolicyArn", e.Arn, "VersionId", e.DefaultVersionId); err == nil {
			e.document, err = url.PathUnescape(p.Result.Document)
		}
		return err
	case imported && kind == kindGroup:
		listings = strings.Fields("ListAttachedGroupPolicies ListGroupPolicies")
	case imported:
		listings = strings.Fields("ListAttachedUserPolicies ListUserPolicies ListGroupsForUser ListAccessKeys")
	case kind == kindUser:
		listings = []string{"ListAccessKeys"}
	}
	for _, action := range listings {
		if err := r.list(&p, action, kind+"Name", e.name()); err != nil {
			return err
		}
	}
	e.inline, e.keys = p.Result.Inline, p.Result.Keys
	for _, arn := range p.Result.Attached {
		e.policies = append(e.policies, cmp.Or(byARN[arn], &entity{Arn: arn}))
	}
	for _, g := range p.Result.Groups {
		e.groups = append(e.groups, cmp.Or(byARN[g.Arn], g))
	}
	return nil
}

// sources returns the sorted names at MinIO of the imported entities in a list.
func sources(entities []*entity) (names []string) {
	for _, e := range entities {
		if e.source() != "" {
			names = append(names, e.source())
		}
	}
	slices.Sort(names)
	return names
}
