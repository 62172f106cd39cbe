//go:build integration

package differential

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The kinds of items.
const (
	aBucket, aSetting, aVersion, anUpload = "bucket", "setting", "version", "upload"
	aUser, aGroup, aPolicy, aKey, aGrant  = "user", "group", "policy", "access key", "grant"
	// Anonymous clients may list a bucket, or write to it.
	aListing, aWrite = "listing", "write"
)

// item is the smallest thing at the destination that has one owner.
type item struct{ kind, bucket, key, name string }

func (i item) String() string {
	return strings.Join(strings.Fields(i.kind+" "+i.bucket+" "+i.key+" "+i.name), " ")
}

// place is a key of a bucket.
type place struct{ bucket, key string }

// state is what the destination shows to ordinary S3 and IAM clients. It has none of the import's marks.
type state struct {
	items map[item]string
	// history has the versions of each key, the current one first.
	history map[place][]version
	// public are the versions, listings and writes that need no key.
	public map[item]bool
}

func (v version) item(bucket string) item { return item{aVersion, bucket, v.Key, v.VersionId} }

// fingerprint is equal for a version and its copy. No two objects have the same data.
func (v version) fingerprint() string {
	return fmt.Sprint(v.XMLName.Local, " ", v.LastModified[:19], " ", v.ETag)
}

// salts are those of the sources and of the destination's administrator.
var salts = []string{"-one", "-two", ""}

func (s *site) state() *state {
	st := &state{items: map[item]string{}, history: map[place][]version{}, public: map[item]bool{}}
	for _, name := range s.buckets() {
		s.readBucket(st, name)
	}
	s.readIdentities(st)
	return st
}

func (s *site) readBucket(st *state, name string) {
	st.items[item{kind: aBucket, bucket: name}] = "exists"
	for _, setting := range []string{"versioning", "object-lock", "tagging", "lifecycle", "cors", "policy", "publicAccessBlock"} {
		resp := s.try("GET", name+"|"+setting, "")
		if resp.status != 200 && resp.status != 404 {
			s.t.Fatalf("%s of %s: %d %s", setting, name, resp.status, resp.body)
		}
		if setting != "policy" {
			resp.body = strings.Join(values(resp.body), " ")
		}
		if resp.status == 200 && resp.body != "" {
			st.items[item{aSetting, name, "", setting}] = resp.body
		}
	}
	for _, id := range values(s.do("GET", name+"|uploads", "").body, "UploadId") {
		st.items[item{anUpload, name, "", id}] = "open"
	}
	hasPolicy := st.setting(name, "policy") != ""
	for _, v := range s.versions(name, "") {
		st.history[place{name, v.Key}] = append(st.history[place{name, v.Key}], v)
		st.items[v.item(name)] = v.fingerprint()
		if v.marker() {
			continue
		}
		target := name + "/" + v.Key + "|versionId=" + v.VersionId
		resp := s.do("GET", target, "")
		st.items[v.item(name)] += fmt.Sprint(" ", content(resp), " ", resp.header.Get("X-Amz-Object-Lock-Retain-Until-Date"))
		if resp.header.Get("X-Amz-Tagging-Count") != "" {
			st.items[v.item(name)] += " tags=" + strings.Join(values(s.do("GET", target+"&tagging", "").body), "=")
		}
		if len(st.history[place{name, v.Key}]) == 1 {
			target = name + "/" + v.Key
		}
		if hasPolicy && s.send("", request{method: "HEAD", target: target}).status == 200 {
			st.public[v.item(name)] = true
		}
	}
	if hasPolicy {
		st.public[item{kind: aListing, bucket: name}] = s.send("", request{method: "GET", target: name}).status == 200
		// The digest is wrong, so that nothing is stored.
		write := request{"PUT", name + "/pub/anonymous", "x", []string{"Content-Md5", "AAAAAAAAAAAAAAAAAAAAAA=="}}
		st.public[item{kind: aWrite, bucket: name}] = s.send("", write).status != 403
	}
}

func (st *state) setting(bucket, name string) string {
	return st.items[item{aSetting, bucket, "", name}]
}

// iamPage is the response to any of IAM's listings.
type iamPage struct {
	Result struct {
		Users    []struct{ UserName, Path string }                    `xml:"Users>member"`
		Groups   []struct{ GroupName, Path string }                   `xml:"Groups>member"`
		Policies []struct{ PolicyName, Arn, DefaultVersionId string } `xml:"Policies>member"`
		Attached []string                                             `xml:"AttachedPolicies>member>PolicyName"`
		Inline   []string                                             `xml:"PolicyNames>member"`
		Keys     []struct{ AccessKeyId, Status string }               `xml:"AccessKeyMetadata>member"`
		Document string                                               `xml:"PolicyVersion>Document"`
	} `xml:",any"`
}

func (s *site) readIdentities(st *state) {
	ask := func(action string, parameters ...string) (p iamPage) {
		must(s.t, s.iam().Do(s.t.Context(), action, &p, parameters...))
		return p
	}
	grants := func(kind, name string) {
		for _, policy := range slices.Concat(ask("ListAttached"+kind+"Policies", kind+"Name", name).Result.Attached, ask("List"+kind+"Policies", kind+"Name", name).Result.Inline) {
			st.items[item{aGrant, "", kind + " " + name, policy}] = "attached"
		}
	}
	for _, p := range ask("ListPolicies", "Scope", "Local").Result.Policies {
		st.items[item{kind: aPolicy, name: p.PolicyName}] = ask("GetPolicyVersion", "PolicyArn", p.Arn, "VersionId", p.DefaultVersionId).Result.Document
	}
	for _, g := range ask("ListGroups").Result.Groups {
		st.items[item{kind: aGroup, name: g.GroupName}] = "at " + g.Path
		grants("Group", g.GroupName)
	}
	for _, u := range ask("ListUsers").Result.Users {
		st.items[item{kind: aUser, name: u.UserName}] = "at " + u.Path
		grants("User", u.UserName)
		for _, g := range ask("ListGroupsForUser", "UserName", u.UserName).Result.Groups {
			st.items[item{aGrant, "", "User " + u.UserName, "group " + g.GroupName}] = "member"
		}
		for _, k := range ask("ListAccessKeys", "UserName", u.UserName).Result.Keys {
			st.items[item{kind: aKey, name: k.AccessKeyId}] = fmt.Sprint(u.UserName, " ", k.Status, " ", s.saltOf(k.AccessKeyId))
		}
	}
}

func (s *site) withSalt(salt string) *site {
	other := *s
	other.salt = salt
	return &other
}

// saltOf finds out whose secret an access key has.
func (s *site) saltOf(key string) string {
	for _, salt := range salts {
		body := s.withSalt(salt).send(key, request{method: "GET", target: "no-such-bucket"}).body
		if !strings.Contains(body, "SignatureDoesNotMatch") && !strings.Contains(body, "InvalidAccessKeyId") {
			return "secret" + salt
		}
	}
	return "rejected"
}

// changes returns the items that are new, different or gone in a later state.
func (st *state) changes(later *state) (list []item) {
	all := maps.Clone(st.items)
	maps.Copy(all, later.items)
	for i := range all {
		if st.items[i] != later.items[i] {
			list = append(list, i)
		}
	}
	slices.SortFunc(list, func(a, b item) int { return strings.Compare(a.String(), b.String()) })
	return list
}

// current returns the current version of a key, or the zero item.
func (st *state) current(p place) item {
	if len(st.history[p]) == 0 {
		return item{}
	}
	return st.history[p][0].item(p.bucket)
}

func (st *state) buckets() (names []string) {
	for i := range st.items {
		if i.kind == aBucket {
			names = append(names, i.bucket)
		}
	}
	slices.Sort(names)
	return names
}
