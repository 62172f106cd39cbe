//go:build integration

package differential

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar/segment/segmenttest"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/importer/minioiam"
)

type object = map[string]any

// identities are those of a source. Each access key has the secret secretOf(key).
type identities struct {
	policies map[string]object
	users    map[string]*holder
	groups   map[string]*holder
	accounts map[string]*account
	// installed says that MinIO has them.
	installed bool
}

type holder struct {
	policies, members []string
	disabled          bool
}

type account struct {
	parent string
	policy object
}

func keysOf[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }

// rule returns a statement. The lists are separated by spaces, and a condition is an operator, a key and its values.
func rule(effect, actions, resources string, condition ...string) object {
	s := object{"Effect": effect, "Action": strings.Fields(actions)}
	var arns []string
	for r := range strings.FieldsSeq(resources) {
		arns = append(arns, "arn:aws:s3:::"+r)
	}
	s["Resource"] = arns
	if condition != nil {
		s["Condition"] = object{condition[0]: object{condition[1]: condition[2:]}}
	}
	return s
}

func policyOf(statements ...object) object {
	return object{"Version": "2012-10-17", "Statement": statements}
}

// forEverybody returns a bucket policy.
func forEverybody(statements ...object) string {
	for _, s := range statements {
		if s["Principal"] == nil {
			s["Principal"] = object{"AWS": []string{"*"}}
		}
	}
	return jsonOf(policyOf(statements...))
}

func jsonOf(v any) string {
	text, _ := json.Marshal(v) // maps, lists and strings
	return string(text)
}

// files returns the content of `mc admin cluster iam export`.
func (m *identities) files() map[string]object {
	files := map[string]object{"policies": {}, "users": {}, "groups": {}, "svcaccts": {}, "user_mappings": {}, "group_mappings": {}}
	for name, p := range m.policies {
		files["policies"][name] = p
	}
	for kind, holders := range map[string]map[string]*holder{"user": m.users, "group": m.groups} {
		for name, h := range holders {
			status := "enabled"
			if h.disabled {
				status = "disabled"
			}
			files[kind+"s"][name] = object{"secretKey": secretOf(name), "status": status, "members": h.members}
			if len(h.policies) > 0 {
				files[kind+"_mappings"][name] = object{"version": 1, "policy": strings.Join(h.policies, ",")}
			}
		}
	}
	for id, a := range m.accounts {
		entry := object{"parent": a.parent, "accessKey": id, "secretKey": secretOf(id), "status": "on", "expiration": "1970-01-01T00:00:00Z"}
		files["svcaccts"][id] = entry
		if a.policy != nil {
			entry["sessionPolicy"] = a.policy
		}
	}
	return files
}

func (s *site) zipOf(files map[string]object) string {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	for name, content := range files {
		f, err := w.Create("iam-assets/" + name + ".json")
		must(s.t, err)
		must(s.t, json.NewEncoder(f).Encode(content))
	}
	must(s.t, w.Close())
	return archive.String()
}

func (s *site) save(content string) string {
	path := filepath.Join(segmenttest.MemoryDir(s.t), "iam.zip")
	must(s.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (s *site) admin(method, call, body string) string {
	s.t.Helper()
	return s.do(method, "minio/admin/v3/"+call, body).body
}

// export returns the path of an export of the identities. MinIO gets them first, and writes the file itself.
func (s *site) export(m *identities) string {
	content := s.zipOf(m.files())
	if !s.minio {
		return s.save(content)
	}
	s.admin("PUT", "import-iam", content)
	m.installed = true
	for name, g := range m.groups {
		if g.disabled {
			s.admin("PUT", "set-group-status|status=disabled&group="+url.QueryEscape(name), "")
		}
	}
	return s.save(s.admin("GET", "export-iam", ""))
}

// forget removes the identities from MinIO.
func (s *site) forget(m *identities) {
	if !s.minio || !m.installed {
		return
	}
	m.installed = false
	for id := range m.accounts {
		s.admin("DELETE", "delete-service-account|accessKey="+url.QueryEscape(id), "")
	}
	for name := range m.users {
		s.admin("DELETE", "remove-user|accessKey="+url.QueryEscape(name), "")
	}
	for name := range m.groups {
		s.admin("PUT", "update-group-members", jsonOf(object{"group": name, "isRemove": true}))
	}
	for name := range m.policies {
		s.admin("DELETE", "remove-canned-policy|name="+url.QueryEscape(name), "")
	}
}

// identityRun is one run of the identities' part, without the command.
type identityRun struct {
	minioiam.Options
	// source defaults to firstSource.
	source        importplan.Source
	final, dryRun bool
	accept        []string
	allowRemovals int64
	buckets       map[string]string
	others        []string
	// kept receives what the run saves for an undo.
	kept *[]importplan.Kept
}

var firstSource = importplan.NewSource("http://first.example", "first", sourceRoot)

// plan adds the lines that are not notes to lines.
func (run identityRun) plan(lines *[]string) *importplan.Plan {
	return &importplan.Plan{Source: cmp.Or(run.source, firstSource), Final: run.final, DryRun: run.dryRun, Accept: run.accept,
		AllowRemovals: run.allowRemovals, Buckets: run.buckets, Others: run.others,
		Report: func(kind, _, item, reason string) {
			if kind != minioiam.Note {
				*lines = append(*lines, kind+" "+item+": "+reason)
			}
		},
		Keep: func(_ context.Context, item string, document []byte) error {
			if run.kept != nil {
				*run.kept = append(*run.kept, importplan.Kept{Item: item, Document: document})
			}
			return nil
		}}
}

// guardError is the first guard that has stopped an identityRun.
type guardError struct{ importplan.Stopped }

func (e guardError) Error() string { return e.Reason }

// applyRun imports an export into Ashlar, and returns the lines that are not notes.
func (s *site) applyRun(path string, run identityRun) (lines []string, err error) {
	export, err := minioiam.Read(path)
	must(s.t, err)
	run.Keep = cmp.Or(run.Keep, time.Hour)
	part, plan := minioiam.New(export, s.iam(), run.Options), run.plan(&lines)
	if err := part.Plan(s.t.Context(), plan); err != nil {
		return lines, err
	}
	if stopped := plan.Stopped(); len(stopped) > 0 {
		return lines, guardError{stopped[0]}
	}
	err = part.Apply(s.t.Context(), plan)
	return lines, err
}

// apply is an ordinary run.
func (s *site) apply(path string, opt minioiam.Options) (lines []string, err error) {
	return s.applyRun(path, identityRun{Options: opt})
}

// What the generated identities are made of.
var (
	userNames   = []string{"ann", "Ann", "bob", "svc:backup", "eve@example.org", "team/ci"}
	groupNames  = []string{"staff", "Data Team", "STAFF"}
	policyNames = []string{"one", "Back Office", "team:admins", "team/dev", "ONE", "six"}
	allActions  = strings.Fields(`s3:* s3:* s3:* s3:Get* s3:Put* s3:List* s3:Delete* s3:*Object s3:*Tagging s3:GetObject s3:GetObject s3:PutObject
		s3:PutObject s3:DeleteObject s3:DeleteObject s3:ListBucket s3:ListBucket s3:GetObjectVersion s3:DeleteObjectVersion s3:ListBucketVersions
		s3:ListAllMyBuckets s3:GetBucketLocation s3:GetObjectTagging s3:PutObjectTagging s3:DeleteObjectTagging s3:GetObjectVersionTagging
		s3:GetObjectRetention s3:PutObjectRetention s3:GetObjectLegalHold s3:PutObjectLegalHold s3:BypassGovernanceRetention
		s3:AbortMultipartUpload s3:ListMultipartUploadParts s3:ListBucketMultipartUploads s3:GetBucketPolicy s3:PutBucketPolicy
		s3:GetBucketVersioning s3:PutBucketTagging s3:CreateBucket s3:GetObjectAttributes s3:PutLifecycleConfiguration`)
	keyPatterns = []string{"", "", "/", "/*", "/*", "/*", "*", "*", "/pub/*", "/home/${aws:username}/*", "/home/${aws:userid}*", "/*.txt", "/dir", "/??", "/*-logs/*"}
	// conditions are the actions for which MinIO accepts one (empty for all), and the condition.
	conditions = [][]string{
		{"", "StringEquals", "aws:Referer", ""}, {"", "StringLike", "aws:Referer", "https://*.example/*"}, {"", "StringNotLike", "aws:Referer", "http*"},
		{"", "Null", "aws:Referer", "false"}, {"", "StringEquals", "aws:username", "ann", "svc:backup"}, {"", "StringNotEqualsIgnoreCase", "aws:userid", "ANN"},
		{"", "StringEquals", "aws:principaltype", "User"}, {"", "StringEquals", "aws:groups", "staff"}, {"", "StringNotEquals", "ldap:user", "x"},
		{"", "IpAddress", "aws:SourceIp", "127.0.0.0/8"}, {"", "NotIpAddress", "aws:SourceIp", "192.0.2.0/24"}, {"", "Bool", "aws:SecureTransport", "false"},
		{"", "DateLessThan", "aws:CurrentTime", "2001-01-01T00:00:00Z"}, {"", "StringEquals", "s3:authType", "REST-HEADER"},
		{"s3:ListBucket s3:List* s3:*", "StringLike", "s3:prefix", "home/${aws:username}/*", "pub/*"}, {"s3:ListBucket s3:ListBucketVersions", "StringEquals", "s3:prefix", "", "home/"},
		{"s3:ListBucket", "StringNotEquals", "s3:delimiter", "/"}, {"s3:ListBucket s3:*", "NumericNotEquals", "s3:max-keys", "900"},
		{"s3:GetObject s3:GetObjectTagging s3:PutObjectTagging s3:DeleteObjectTagging s3:*", "StringEquals", "s3:ExistingObjectTag/class", "open"},
		{"s3:GetObject s3:*", "StringNotEquals", "s3:ExistingObjectTag/Class", "open"}, {"s3:PutObject s3:PutObjectTagging", "StringEquals", "s3:RequestObjectTag/class", "open"},
		{"s3:PutObject s3:*", "ForAllValues:StringLike", "s3:RequestObjectTagKeys", "c*"}, {"s3:PutObject", "ForAnyValue:StringNotEquals", "s3:RequestObjectTagKeys", "team"},
		{"s3:GetObject s3:DeleteObject s3:*", "StringEquals", "s3:versionid", ""}, {"s3:DeleteObject s3:DeleteObjectVersion", "Null", "s3:versionid", "false"},
		{"s3:GetObject s3:DeleteObject", "StringNotEquals", "s3:versionid", "0f1e2d3c-0000-4000-8000-000000000000"},
		{"s3:PutObject", "Null", "s3:x-amz-copy-source", "true"}, {"s3:PutObject", "StringEquals", "s3:x-amz-metadata-directive", "REPLACE"},
		{"s3:PutObjectRetention s3:PutObject", "StringEquals", "s3:object-lock-mode", "GOVERNANCE"}, {"s3:PutObjectLegalHold s3:PutObject", "StringEquals", "s3:object-lock-legal-hold", "ON"},
		{"s3:PutObjectRetention", "NumericLessThan", "s3:object-lock-remaining-retention-days", "30000"},
	}
)

// statements returns some about the buckets.
func (w *world) statements(buckets []string) (list []object) {
	if w.oneIn(2) { // so that the denials have something to deny
		list = append(list, rule("Allow", pick(w, []string{"s3:*", "s3:Get* s3:List*", "s3:*Object s3:ListBucket"}), buckets[0]+"*"))
	}
	for range 1 + w.IntN(4) {
		from, condition := allActions, []string(nil)
		if w.oneIn(3) {
			c := pick(w, conditions)
			condition = c[1:]
			if c[0] != "" {
				from = strings.Fields(c[0])
			}
		}
		var resources []string
		for range 1 + w.IntN(3) {
			resources = append(resources, pick(w, buckets)+pick(w, keyPatterns))
		}
		effect := "Allow"
		if len(list) > 0 && w.oneIn(3) {
			effect = "Deny"
		}
		s := rule(effect, strings.Join(some(w, from, 4), " "), strings.Join(resources, " "), condition...)
		if w.oneIn(10) {
			s["NotResource"] = s["Resource"]
			delete(s, "Resource")
		}
		list = append(list, s)
	}
	return list
}

func (w *world) newPolicy() object {
	return policyOf(w.statements(append([]string{"*", "*", w.prefix + "*", "*-logs", w.prefix + "?ata"}, w.bucketNames()...))...)
}

// changeIdentities makes or removes one identity, or changes it.
func (w *world) changeIdentities(mayRemove bool) {
	m, remove := &w.identities, mayRemove && w.oneIn(2)
	switch w.IntN(7) {
	case 0, 1:
		name := pick(w, policyNames)
		m.policies[name] = w.newPolicy()
		if remove && len(m.policies) > 1 {
			delete(m.policies, name)
		}
	case 2, 3:
		name := pick(w, userNames)
		m.users[name] = &holder{policies: some(w, keysOf(m.policies), 3), disabled: w.oneIn(8)}
		if remove && len(m.users) > 1 {
			delete(m.users, name)
		}
	case 4:
		name := pick(w, groupNames)
		m.groups[name] = &holder{policies: some(w, keysOf(m.policies), 2), members: some(w, keysOf(m.users), 2), disabled: w.oneIn(5)}
		if remove {
			delete(m.groups, name)
		}
	default:
		id, a := fmt.Sprint("AKIASERVICE", w.IntN(4)), &account{parent: pick(w, append(keysOf(m.users), sourceRoot))}
		a.policy = pick(w, []object{nil, w.newPolicy(), w.newPolicy(), {"Version": "", "Statement": nil}})
		m.accounts[id] = a
		if remove {
			delete(m.accounts, id)
		}
	}
	for _, h := range slices.AppendSeq(slices.Collect(maps.Values(m.users)), maps.Values(m.groups)) {
		h.policies = slices.DeleteFunc(h.policies, func(name string) bool { return m.policies[name] == nil })
		h.members = slices.DeleteFunc(h.members, func(name string) bool { return m.users[name] == nil })
	}
	maps.DeleteFunc(m.accounts, func(_ string, a *account) bool { return a.parent != sourceRoot && m.users[a.parent] == nil })
	w.everKnown = slices.Concat(w.everKnown, keysOf(m.users), keysOf(m.accounts))
}
