package api

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

func createPolicy(q *query, w *s3.Writer) error {
	p, err := q.directory.CreateMarkedPolicy(q.ctx, q.account, q.get("PolicyName"), q.or("Path", "/"), q.get("Description"), q.get("PolicyDocument"), q.mark())
	if err != nil {
		return err
	}
	writePolicy(w, "Policy", iam.ARN(q.account, "policy", p.Path, p.Name), p, 0)
	return nil
}

func getPolicy(q *query, w *s3.Writer) error {
	p, n, err := q.directory.Policy(q.ctx, q.account, q.get("PolicyArn"))
	if err != nil {
		return err
	}
	writePolicy(w, "Policy", q.get("PolicyArn"), p, n)
	return nil
}

func listPolicies(q *query, w *s3.Writer) error {
	scope, attached, filter := q.or("Scope", "All"), q.or("OnlyAttached", "false"), q.or("PolicyUsageFilter", "PermissionsPolicy")
	if !slices.Contains([]string{"All", "AWS", "Local"}, scope) || attached != "false" && attached != "true" || filter != "PermissionsPolicy" {
		return s3.E(s3.ValidationError, "Scope must be All, AWS or Local, OnlyAttached true or false, PolicyUsageFilter PermissionsPolicy.")
	}
	marker, limit, err := q.page()
	if err != nil {
		return err
	}
	var list []*directory.Policy
	next := ""
	if scope != "AWS" {
		if list, next, err = q.directory.Policies(q.ctx, q.account, q.or("PathPrefix", "/"), marker, limit); err != nil {
			return err
		}
	}
	w.Open("Policies")
	for _, p := range list {
		n, err := q.directory.Attachments(q.ctx, q.account, p.Name)
		if err != nil {
			return err
		}
		if attached == "false" || n > 0 {
			writePolicy(w, "member", iam.ARN(q.account, "policy", p.Path, p.Name), p, n)
		}
	}
	if scope != "Local" && attached == "false" && next == "" && q.or("PathPrefix", "/") == "/" {
		for _, p := range directory.Builtin() { // with the last page; there are few
			writePolicy(w, "member", directory.BuiltinARN(p), p, 0)
		}
	}
	w.Close("Policies")
	truncated(w, next)
	return nil
}

func createPolicyVersion(q *query, w *s3.Writer) error {
	current := q.or("SetAsDefault", "false")
	if current != "true" && current != "false" {
		return s3.E(s3.ValidationError, "SetAsDefault must be true or false.")
	}
	v, err := q.directory.AddVersion(q.ctx, q.account, q.get("PolicyArn"), q.get("PolicyDocument"), current == "true")
	if err != nil {
		return err
	}
	writePolicyVersion(w, "PolicyVersion", v, current == "true", false)
	return nil
}

// versionNumber reads VersionId, which is v and a number.
func (q *query) versionNumber() (uint32, error) {
	text, ok := strings.CutPrefix(q.get("VersionId"), "v")
	n, err := strconv.ParseUint(text, 10, 31)
	if !ok || err != nil || n == 0 {
		return 0, s3.E(s3.ValidationError, "VersionId must be v and a number.")
	}
	return uint32(n), nil
}

func getPolicyVersion(q *query, w *s3.Writer) error {
	n, err := q.versionNumber()
	if err != nil {
		return err
	}
	p, _, err := q.directory.Policy(q.ctx, q.account, q.get("PolicyArn"))
	if err != nil {
		return err
	}
	v := p.Version(n)
	if v == nil {
		return s3.E(s3.NoSuchEntity, "Policy "+q.get("PolicyArn")+" version "+q.get("VersionId")+" does not exist or is not attachable.")
	}
	writePolicyVersion(w, "PolicyVersion", v, n == p.Current, true)
	return nil
}

func listPolicyVersions(q *query, w *s3.Writer) error {
	p, _, err := q.directory.Policy(q.ctx, q.account, q.get("PolicyArn"))
	if err != nil {
		return err
	}
	w.Open("Versions")
	for _, v := range slices.Backward(p.Versions) {
		writePolicyVersion(w, "member", v, v.Number == p.Current, false)
	}
	w.Close("Versions")
	truncated(w, "") // there are five at most
	return nil
}

func setDefaultPolicyVersion(q *query, _ *s3.Writer) error {
	n, err := q.versionNumber()
	if err != nil {
		return err
	}
	if q.mark() != (directory.Mark{}) {
		return q.directory.MarkPolicy(q.ctx, q.account, q.get("PolicyArn"), n, q.mark())
	}
	return q.directory.SetCurrent(q.ctx, q.account, q.get("PolicyArn"), n)
}

// onVersion serves an action on one version of a policy.
func onVersion(do func(*directory.Directory, context.Context, *iam.Account, string, uint32) error) func(*query, *s3.Writer) error {
	return func(q *query, _ *s3.Writer) error {
		n, err := q.versionNumber()
		if err != nil {
			return err
		}
		return do(q.directory, q.ctx, q.account, q.get("PolicyArn"), n)
	}
}
