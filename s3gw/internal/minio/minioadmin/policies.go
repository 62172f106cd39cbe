package minioadmin

import (
	"encoding/json"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// canned are the policies that every MinIO has.
var canned = map[string]string{
	"readwrite":    allowing(ofS3("s3:*")),
	"readonly":     allowing(ofS3("s3:GetBucketLocation", "s3:GetObject")),
	"writeonly":    allowing(ofS3("s3:PutObject")),
	"consoleAdmin": allowing(ofService("admin:*"), ofService("kms:*"), ofS3("s3:*")),
	"diagnostics": allowing(ofService("admin:BandwidthMonitor", "admin:ConsoleLog", "admin:OBDInfo", "admin:Profiling",
		"admin:Prometheus", "admin:ServerInfo", "admin:ServerTrace", "admin:TopLocksInfo")),
}

func ofS3(actions ...string) minioapi.Statement {
	return minioapi.Statement{Effect: "Allow", Action: actions, Resource: minioapi.List{"arn:aws:s3:::*"}}
}

func ofService(actions ...string) minioapi.Statement {
	return minioapi.Statement{Effect: "Allow", Action: actions, Resource: minioapi.List{"*"}}
}

func allowing(statements ...minioapi.Statement) string {
	return string(minioapi.Document(policy.MinIOVersion, statements...))
}

// managed is a policy that need not exist.
type managed struct {
	place
	arn string
	// row is nil if IAM does not have it. text is empty unless it does, or the policy is canned.
	row  *directory.Policy
	text string
	// builtin says that it is one of AWS's that every account has.
	builtin bool
}

func (c *call) readPolicy(name string) (*directory.Policy, error) {
	return c.Directory.FindPolicy(c.ctx, c.account, name)
}

func (c *call) managedAt(at place, row *directory.Policy) managed {
	m := managed{place: at, arn: iam.ARN(c.account, "policy", at.path, at.name), row: row, text: canned[at.shown]}
	if row != nil {
		m.text = row.Version(row.Current).GetText()
	}
	return m
}

func builtinPolicy(name string) (m managed) {
	for _, row := range directory.Builtin() {
		if row.Name == name {
			m = managed{place{name, name, row.Path}, directory.BuiltinARN(row), row, row.Version(row.Current).GetText(), true}
		}
	}
	return m
}

// findOwnPolicy is findPolicy without the policies that every account has.
func (c *call) findOwnPolicy(shown string) (managed, error) {
	at, row, err := locate(shown, minioapi.OtherNameMax, c.readPolicy)
	return c.managedAt(at, row), err
}

func (c *call) findPolicy(shown string) (managed, error) {
	m, err := c.findOwnPolicy(shown)
	if b := builtinPolicy(shown); m.row == nil && b.builtin {
		return b, err
	}
	return m, err
}

func (c *call) managedOf(row *directory.Policy) (managed, error) {
	shown, err := shownName(row, minioapi.OtherNameMax, c.readPolicy)
	return c.managedAt(place{shown, row.Name, row.Path}, row), err
}

// attachedPolicy returns the policy for an entry of directory.Principal.Attached.
func (c *call) attachedPolicy(attached string) (managed, error) {
	if name := directory.AttachedName(attached); name != attached {
		return builtinPolicy(name), nil
	}
	row, err := c.readPolicy(attached)
	switch {
	case err != nil:
		return managed{}, err
	case row == nil: // it was detached and deleted since the principal was read
		return managed{}, errRaced
	}
	return c.managedOf(row)
}

func (m *managed) params() map[string]string {
	return map[string]string{"PolicyArn": m.arn, "PolicyName": m.name, "Path": m.path}
}

func (c *call) createPolicy(m managed, text string) error {
	_, err := c.Directory.CreateMarkedPolicy(c.ctx, c.account, m.name, m.path, "", text, directory.Mark{Origin: minioapi.Origin})
	return racedIfExists(err)
}

// addPolicy also replaces the document of a policy that exists.
func addPolicy(c *call) (any, error) {
	name, text := c.Query.Value("name"), string(c.Body)
	c.record(name)
	m, err := c.findOwnPolicy(name)
	if err != nil {
		return nil, err
	}
	actions := []string{"CreatePolicy"}
	if m.row != nil {
		actions = []string{"CreatePolicyVersion", "DeletePolicyVersion"}
	}
	if err := c.permit(m.params(), actions...); err != nil {
		return nil, err
	}
	// A policy with AWS's rules keeps them. With MinIO's, its denials of IAM's actions would be lost.
	if m.row == nil || policy.HasMinIOVersion([]byte(m.text)) {
		if text, err = minioapi.StoredPolicy(c.Body); err != nil {
			return nil, err
		}
		if text == allowing() {
			return nil, s3.E(s3.MalformedPolicyDocument, "The policy has no statements. Add one.")
		}
	}
	c.record(name, "PolicyDocument", text)
	if m.row != nil {
		return nil, c.Directory.ReplaceDocument(c.ctx, c.account, m.arn, text)
	}
	if err := checkName("policy", name); err != nil {
		return nil, err
	}
	return nil, c.createPolicy(m, text)
}

func removePolicy(c *call) (any, error) {
	name := c.Query.Value("name")
	c.record(name)
	m, err := c.findPolicy(name)
	if err != nil {
		return nil, err
	}
	actions := []string{"DeletePolicy"}
	if len(m.row.GetVersions()) > 1 {
		actions = append(actions, "DeletePolicyVersion")
	}
	switch err := c.permit(m.params(), actions...); {
	case err != nil:
		return nil, err
	case m.builtin || canned[name] != "":
		return nil, invalid("The policy %q is built in, and cannot be removed.", name)
	case m.row == nil:
		return nil, c.Directory.ConfirmSaved(c.ctx)
	}
	switch err := c.Directory.DeletePolicyAndVersions(c.ctx, c.account, m.arn); {
	case is(err, s3.DeleteConflict):
		return nil, coded(s3.InvalidRequest, "XMinioIAMPolicyInUse", "The policy %q is in use. Detach it first.", name)
	case is(err, s3.NoSuchEntity):
		return nil, c.Directory.ConfirmSaved(c.ctx)
	default:
		return nil, err
	}
}

func getPolicy(c *call) (any, error) {
	m, err := c.findPolicy(c.Query.Value("name"))
	if err != nil {
		return nil, err
	}
	if err := c.permit(m.params(), "GetPolicy", "GetPolicyVersion"); err != nil {
		return nil, err
	}
	if m.text == "" {
		return nil, errNoPolicy(m.shown)
	}
	doc, err := minioapi.ShownPolicy(m.text)
	if c.Query.Value("v") != "2" { // an older client
		return doc, err
	}
	info := struct {
		PolicyName             string
		Policy                 json.RawMessage
		CreateDate, UpdateDate time.Time `json:",omitzero"`
	}{PolicyName: m.shown, Policy: doc}
	if m.row.GetCreatedNs() != 0 {
		info.CreateDate, info.UpdateDate = time.Unix(0, m.row.CreatedNs).UTC(), time.Unix(0, m.row.UpdatedNs).UTC()
	}
	return info, err
}

func listPolicies(c *call) (any, error) {
	err := c.permit(nil, "ListPolicies")
	if err != nil {
		return nil, err
	}
	docs := map[string]json.RawMessage{}
	for name, text := range canned {
		if docs[name], err = minioapi.ShownPolicy(text); err != nil {
			return nil, err
		}
	}
	for marker := ""; ; {
		var page []*directory.Policy
		if page, marker, err = c.Directory.Policies(c.ctx, c.account, "/", marker, directory.ListMax); err != nil {
			return nil, err
		}
		for _, row := range page {
			m, err := c.managedOf(row)
			if err == nil {
				err = c.permit(m.params(), "GetPolicyVersion")
			}
			if err == nil {
				docs[m.shown], err = minioapi.ShownPolicy(m.text)
			}
			if err != nil {
				return nil, err
			}
		}
		if marker == "" {
			return docs, nil
		}
	}
}
