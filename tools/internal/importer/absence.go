package importer

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"ashlar/s3gw/s3client"
)

// A proxy can respond to any request with an empty body, a page of its own or a cached document.
// So a setting is absent only if the store says so in a document about that setting.

// form describes the documents of a setting.
type form struct {
	// roots are the root elements of the setting. A policy is JSON, and has none.
	roots []string
	// word is part of the error codes that say that there is none, which differ between stores.
	word string
}

var forms = map[string]form{
	"acl":               {[]string{"AccessControlPolicy"}, "acl"},
	"cors":              {[]string{"CORSConfiguration"}, "cors"},
	"encryption":        {[]string{"ServerSideEncryptionConfiguration"}, "encryption"},
	"lifecycle":         {[]string{"LifecycleConfiguration", "BucketLifecycleConfiguration"}, "lifecycle"},
	"logging":           {[]string{"BucketLoggingStatus"}, "logging"},
	"notification":      {[]string{"NotificationConfiguration"}, "notification"},
	"object-lock":       {[]string{"ObjectLockConfiguration"}, "objectlock"},
	"policy":            {nil, "policy"},
	"publicAccessBlock": {[]string{"PublicAccessBlockConfiguration"}, "publicaccessblock"},
	"replication":       {[]string{"ReplicationConfiguration"}, "replication"},
	"tagging":           {[]string{"Tagging"}, "tagset"},
	"uploads":           {[]string{"ListMultipartUploadsResult"}, "upload"},
	"versioning":        {[]string{"VersioningConfiguration"}, "versioning"},
	"website":           {[]string{"WebsiteConfiguration"}, "website"},
}

// cephRequestID recognizes Ceph's RGW, which need not send a Server header.
var cephRequestID = regexp.MustCompile(`^tx[0-9a-f]{21}-[0-9a-f]{10}-`)

// setting returns a configuration of the bucket on one side, or nil if there is none. A response that
// proves neither is an error.
func (b *bucket) setting(ctx context.Context, e *endpoint, name string) ([]byte, error) {
	if e == b.to && b.absent || e == b.from && b.deleted {
		return nil, nil
	}
	h, doc, err := e.do(ctx, b.call(http.MethodGet, name, nil))
	status, code := s3client.StatusOf(err), strings.ToLower(s3client.CodeOf(err))
	switch {
	case status == http.StatusNotFound && (strings.Contains(code, forms[name].word) || code == "nosuchconfiguration"):
		return nil, nil
	case e == b.from && b.lacksSetting(ctx, name, h, doc, err):
		return nil, b.confirmLack(ctx, name)
	case status == http.StatusNotFound && code != "nosuchbucket":
		return nil, e.unexpected("the setting " + name)
	case err != nil:
		return nil, err
	case name == "policy" && isPolicy(doc):
		return doc, nil
	case !slices.Contains(forms[name].roots, rootOf(doc)) || xml.Unmarshal(doc, new(struct{})) != nil:
		return nil, e.unexpected("the setting " + name)
	case len(leaves(doc)) == 0:
		return nil, nil
	}
	return doc, nil
}

func isPolicy(doc []byte) bool {
	var p struct{ Statement json.RawMessage }
	return json.Unmarshal(doc, &p) == nil && p.Statement != nil
}

// isUnsupported reports whether an error is an S3 document that says that the store lacks a feature.
func isUnsupported(err error) bool {
	code := s3client.CodeOf(err)
	return code == "NotImplemented" || code == "XNotImplemented" || code == "MethodNotAllowed"
}

// lacksSetting recognizes the responses by which a source implies that it has no such setting.
func (b *bucket) lacksSetting(ctx context.Context, name string, h http.Header, doc []byte, err error) bool {
	empty := err == nil && len(bytes.TrimSpace(doc)) == 0
	if r, ok := errors.AsType[*rejection](err); ok {
		empty = r.cause.Status == http.StatusNotFound && r.header.Get("Content-Length") == "0"
	}
	switch {
	case isUnsupported(err):
		return true
	case err == nil && strings.HasPrefix(h.Get("Server"), "SeaweedFS"): // it ignores parameters that it does not know
		return empty || rootOf(doc) == "ListBucketResult"
	case err == nil && name == "encryption" && cephRequestID.MatchString(h.Get("X-Amz-Request-Id")):
		return rootOf(doc) == "ListBucketResult" // Ceph 16 has no default encryption, and ignores the parameter
	case empty && (name == "cors" || name == "lifecycle" || name == "website"):
		return b.isGarage(ctx)
	}
	return false
}

// isGarage recognizes Garage, which sends no document for a missing setting, by its error for the policy.
func (b *bucket) isGarage(ctx context.Context) bool {
	_, _, err := b.from.do(ctx, b.call(http.MethodGet, "policy", nil))
	r, ok := errors.AsType[*rejection](err)
	return ok && isUnsupported(err) && strings.HasPrefix(r.cause.Message, "Unimplemented action")
}

// confirmLack is called when a response only implies that the source lacks a setting. That is too little
// to remove one, so it fails if the destination has the setting from this source.
func (b *bucket) confirmLack(ctx context.Context, name string) error {
	notCopied := name == publicBlock || name == "cors" && b.source.minio // the import has chosen these itself
	if notCopied || !b.brought(name) {
		return nil
	}
	doc, err := b.setting(ctx, b.to, name)
	if err == nil && doc != nil {
		err = fmt.Errorf("an earlier run brought the setting %s, and the source's response does not prove that it is gone: if it is, delete it at the destination", name)
	}
	return err
}
