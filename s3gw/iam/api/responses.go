package api

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// The XML documents with which IAM describes its entities.

// escapedDocument is a policy as IAM returns it: escaped as in a URL.
func escapedDocument(text string) string { return string(s3.AppendEscaped(nil, text, false)) }

// writePrincipal writes a user, group or role as an element.
func (q *query) writePrincipal(w *s3.Writer, s directory.Sort, element string, p *directory.Principal) error {
	w.Open(element)
	w.Text("Path", p.Path)
	w.Text(word(s)+"Name", p.Name)
	w.Raw(word(s)+"Id", p.Id)
	w.Text("Arn", iam.ARN(q.account, s.String(), p.Path, p.Name))
	w.Raw("CreateDate", queryTime(p.CreatedNs))
	if s == directory.Role {
		w.Raw("AssumeRolePolicyDocument", escapedDocument(p.Trust))
		w.Optional("Description", p.Description)
		w.Int("MaxSessionDuration", int64(p.SessionSecondsMax))
	}
	w.Optional("Origin", p.Origin)
	w.Optional("Note", p.Note)
	if p.External != nil {
		q.writeSignOn(w, p.External)
	}
	if p.Boundary != "" {
		arn, err := q.directory.PolicyARN(q.ctx, q.account, p.Boundary)
		if err != nil {
			return err
		}
		w.Open("PermissionsBoundary")
		w.Raw("PermissionsBoundaryType", "Policy")
		w.Text("PermissionsBoundaryArn", arn)
		w.Close("PermissionsBoundary")
	}
	w.Close(element)
	return nil
}

func writeKey(w *s3.Writer, user, id string, k *directory.AccessKey) {
	w.Text("UserName", user)
	w.Text("AccessKeyId", id)
	status := "Inactive"
	if k.Active {
		status = "Active"
	}
	w.Raw("Status", status)
	w.Raw("CreateDate", queryTime(k.CreatedNs))
	if k.ExpiresS != 0 {
		w.Raw("Expiration", time.Unix(k.ExpiresS, 0).UTC().Format(time.RFC3339))
	}
	if k.Imported() {
		w.Text("Origin", cmp.Or(k.Origin, "given"))
	}
	if k.IsRevoked() {
		w.Bool("Revoked", true)
	}
}

func writePolicy(w *s3.Writer, element, arn string, p *directory.Policy, attachments int64) {
	w.Open(element)
	w.Text("PolicyName", p.Name)
	w.Raw("PolicyId", p.Id)
	w.Text("Arn", arn)
	w.Text("Path", p.Path)
	w.Raw("DefaultVersionId", versionID(p.Current))
	w.Int("AttachmentCount", attachments)
	w.Int("PermissionsBoundaryUsageCount", 0)
	w.Bool("IsAttachable", true)
	w.Optional("Description", p.Description)
	w.Raw("CreateDate", queryTime(p.CreatedNs))
	w.Optional("Origin", p.Origin)
	w.Optional("Note", p.Note)
	w.Raw("UpdateDate", queryTime(max(p.UpdatedNs, p.CreatedNs)))
	w.Close(element)
}

func versionID(n uint32) string { return "v" + strconv.FormatUint(uint64(n), 10) }

func writePolicyVersion(w *s3.Writer, element string, v *directory.PolicyVersion, current, document bool) {
	w.Open(element)
	if document {
		w.Raw("Document", escapedDocument(v.Text))
	}
	w.Raw("VersionId", versionID(v.Number))
	w.Bool("IsDefaultVersion", current)
	w.Raw("CreateDate", queryTime(v.CreatedNs))
	w.Close(element)
}

func queryTime(ns int64) string { return time.Unix(0, ns).UTC().Format("2006-01-02T15:04:05Z") }

// codes are the error codes of IAM and STS for the errors of the verifier and the store.
var codes = map[s3.Code]s3.Code{
	s3.InvalidAccessKeyID: s3.InvalidClientTokenID, s3.InvalidToken: s3.InvalidClientTokenID, s3.AuthorizationHeaderMalformed: s3.SignatureDoesNotMatch,
	s3.XAmzContentSHA256Mismatch: s3.SignatureDoesNotMatch, s3.SlowDown: s3.Throttling, s3.OperationAborted: s3.Throttling,
	s3.InvalidRequest: s3.ValidationError, s3.InvalidArgument: s3.ValidationError,
}

// Error returns an error as clients of IAM and STS are told it.
func Error(e *s3.Error) *s3.Error {
	code, other := codes[e.Code]
	if !other {
		return e
	}
	out := *e
	out.Code = code
	if code == s3.InvalidClientTokenID || code == s3.Throttling {
		out.Message = ""
	}
	return &out
}

// Refusal returns the status and the document for a request that has failed. Its error comes from Error.
func (r *Request) Refusal(e *s3.Error) (status int, doc []byte) {
	a := r.action
	if a == nil {
		a = &action{} // it was rejected before its action was parsed
	}
	fault := "Sender"
	if e.Code.Status() >= http.StatusInternalServerError {
		fault = "Receiver"
	}
	var w s3.Writer
	w.BeginIn("ErrorResponse", a.namespace())
	w.Open("Error")
	w.Raw("Type", fault)
	w.Raw("Code", e.Code.String())
	w.Text("Message", e.Text())
	w.Close("Error")
	w.Raw("RequestId", r.ID)
	w.Close("ErrorResponse")
	if e.Code == s3.ExpiredToken {
		return http.StatusForbidden, w.B // S3 has 400 for it
	}
	return e.Code.Status(), w.B
}
