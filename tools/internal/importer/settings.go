package importer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

var errOwnSetting = errors.New("the destination has a different one, which was kept: delete it to import the source's")

// roots are the documents that the settings have. A policy is JSON.
var roots = map[string][]string{
	"acl": {"AccessControlPolicy"}, "cors": {"CORSConfiguration"}, "encryption": {"ServerSideEncryptionConfiguration"},
	"lifecycle": {"LifecycleConfiguration", "BucketLifecycleConfiguration"}, "logging": {"BucketLoggingStatus"},
	"notification": {"NotificationConfiguration"}, "object-lock": {"ObjectLockConfiguration"},
	"publicAccessBlock": {"PublicAccessBlockConfiguration"}, "replication": {"ReplicationConfiguration"}, "tagging": {"Tagging"},
	"uploads": {"ListMultipartUploadsResult"}, "versioning": {"VersioningConfiguration"}, "website": {"WebsiteConfiguration"},
}

// canonical gives equal texts for documents that mean the same, and rejects what the destination would.
var canonical = map[string]func(doc []byte) (string, error){
	"cors":    func(doc []byte) (string, error) { doc, err := s3.CheckCORS(doc); return string(doc), err },
	"website": func(doc []byte) (string, error) { doc, err := s3.CheckWebsite(doc); return string(doc), err },
	"tagging": func(doc []byte) (string, error) {
		tags, err := s3.ParseTagging(doc, s3.BucketTagsMax)
		return fmt.Sprintf("%q", tags), err
	},
	"encryption": func(doc []byte) (string, error) {
		e, err := s3.ParseEncryption(doc)
		if err != nil {
			return "", err
		}
		return strings.TrimSpace(string(e.Mode) + " " + store.KeyName(e.KeyID)), nil
	},
	"object-lock": func(doc []byte) (string, error) {
		d, err := s3.ParseObjectLock(doc)
		if d == nil {
			return lockOn, err
		}
		return fmt.Sprint(*d), err
	},
}

const (
	lockOn      = "enabled"
	lockOnDoc   = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
	encryptDoc  = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
	probeOrigin = "https://import.invalid"
)

// defaults are values that say nothing of what an administrator wants.
var defaults = map[string]string{"encryption": string(store.SSES3), "object-lock": lockOn}

func (b *bucket) call(method, setting string, doc []byte) s3client.Call {
	return s3client.Call{Method: method, Bucket: b.name, Query: url.Values{setting: {""}}, Body: doc}
}

// setting returns a configuration of the bucket, nil if there is none.
func (b *bucket) setting(ctx context.Context, e *endpoint, name string) ([]byte, error) {
	if e == b.to && b.absent || e == b.from && b.deleted {
		return nil, nil
	}
	_, doc, err := e.do(ctx, b.call(http.MethodGet, name, nil))
	switch s, root := s3client.StatusOf(err), rootOf(doc); {
	case s == http.StatusNotFound && fromStore(err) && !signed.HasCode(err, "NoSuchBucket"), s == http.StatusNotImplemented, s == http.StatusMethodNotAllowed && fromStore(err):
		return nil, nil
	case err != nil, len(bytes.TrimSpace(doc)) == 0, root == "ListBucketResult": // a store that ignores the parameter
		return nil, err
	case name == "policy" && json.Valid(doc):
		return doc, nil
	case !slices.Contains(roots[name], root) || xml.Unmarshal(doc, new(struct{})) != nil:
		return nil, e.unexpected("the setting " + name)
	case len(leaves(doc)) == 0:
		return nil, nil
	}
	return doc, nil
}

// put stores a setting at the destination, or deletes it for a nil document.
func (b *bucket) put(ctx context.Context, name string, doc []byte) (err error) {
	switch {
	case b.opt.DryRun:
	case doc == nil:
		_, _, err = b.to.do(ctx, b.call(http.MethodDelete, name, nil))
	default:
		_, _, err = b.to.do(ctx, b.call(http.MethodPut, name, doc))
	}
	return err
}

// leaves returns the values of a document with their element names, sorted.
func leaves(doc []byte) (list []string) {
	d, name := xml.NewDecoder(bytes.NewReader(doc)), ""
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		switch t := token.(type) {
		case xml.StartElement:
			name = t.Name.Local
		case xml.CharData:
			if text := strings.TrimSpace(string(t)); text != "" {
				list = append(list, name+"="+text)
			}
		}
	}
	slices.Sort(list)
	return list
}

func versioningOf(doc []byte) string {
	var v struct{ Status string }
	if xml.Unmarshal(doc, &v) != nil || v.Status != "Enabled" && v.Status != "Suspended" {
		return ""
	}
	return v.Status
}

func (b *bucket) changed(item, reason string) {
	b.notice(Notice{Type: Changed, Bucket: b.name, Item: item, Reason: reason})
}

func (b *bucket) removing(item string) {
	b.notice(Notice{Type: Remove, Bucket: b.name, Item: item, Reason: "the source no longer has it"})
}

// failSetting reports the error of a setting, and returns it if it ends the run.
func (b *bucket) failSetting(ctx context.Context, name string, err error) error {
	if ctx.Err() != nil || fatal(err) {
		return errors.Join(err, ctx.Err())
	} else if err != nil {
		b.notice(Notice{Type: Failed, Bucket: b.name, Item: name, Reason: err.Error()})
	}
	return nil
}

// copyVersioning sets versioning and object lock, which the versions depend on.
func (b *bucket) copyVersioning(ctx context.Context, want string) error {
	doc, err1 := b.setting(ctx, b.to, "versioning")
	lock, err2 := b.setting(ctx, b.to, "object-lock")
	if b.hasLocks = lock != nil || err2 != nil; err1 != nil || b.deleted {
		return err1
	}
	switch has := versioningOf(doc); {
	case has == want:
		err1 = b.own(ctx, "versioning", want)
	case want == "" || has == "Enabled" && (b.hasLocks || !b.owns("versioning", has)):
		b.changed("versioning", "it stays "+strings.ToLower(has)+" at the destination")
	default:
		err1 = b.replace(ctx, "versioning", has, want, []byte("<VersioningConfiguration><Status>"+want+"</Status></VersioningConfiguration>"))
	}
	if err1 != nil {
		return err1
	}
	doc, err := b.setting(ctx, b.from, "object-lock")
	if b.locking = b.versioned && (doc != nil || err != nil); err == nil {
		if doc == nil && lock != nil {
			doc = []byte(lockOnDoc)
			b.changed("object-lock", "it stays enabled at the destination")
		}
		err = b.install(ctx, "object-lock", doc)
	}
	return b.failSetting(ctx, "object-lock", err)
}

// copySettings copies the other settings. The policy is last, because it may deny the import.
func (b *bucket) copySettings(ctx context.Context) error {
	for _, name := range []string{"tagging", "cors", "website", "encryption", "notification", "replication", "logging", "acl", "uploads", "quota", "lifecycle", "policy"} {
		var err error
		switch name {
		case "notification", "replication", "logging", "acl", "uploads":
			err = b.leaveBehind(ctx, name)
		case "quota":
			err = b.reportQuota(ctx)
		case "lifecycle":
			err = b.copyRules(ctx)
		case "policy":
			err = b.copyPolicy(ctx)
		default:
			err = b.copySetting(ctx, name)
		}
		if err := b.failSetting(ctx, name, err); err != nil {
			return err
		}
	}
	return nil
}

func (b *bucket) copySetting(ctx context.Context, name string) error {
	doc, err := b.setting(ctx, b.from, name)
	switch {
	case err != nil:
	case name == "cors" && doc == nil && b.source.minio:
		return b.copyOpenCORS(ctx)
	case name == "encryption" && doc != nil:
		doc, err = b.withKnownKey(ctx, doc)
	}
	if err != nil {
		return err
	}
	return b.install(ctx, name, doc)
}

// install gives the destination a setting, or none, unless an administrator has chosen one there.
func (b *bucket) install(ctx context.Context, name string, doc []byte) error {
	var has, want string
	own, err := b.setting(ctx, b.to, name)
	if err == nil && own != nil {
		has, err = canonical[name](own)
	}
	if err == nil && doc != nil {
		want, err = canonical[name](doc)
	}
	switch {
	case err != nil:
		return err
	case has == want:
		return b.own(ctx, name, want)
	case has == defaults[name] && want == "":
		return b.own(ctx, name)
	case has == "", has == defaults[name], b.owns(name, has):
		if want == "" {
			b.removing(name)
		}
		return b.replace(ctx, name, has, want, doc)
	case want == "":
		b.changed(name, "the source has none, and the one of the destination was kept")
		return nil
	}
	return errOwnSetting
}

// withKnownKey replaces a default encryption under which the destination would reject every PUT.
func (b *bucket) withKnownKey(ctx context.Context, doc []byte) ([]byte, error) {
	e, err := s3.ParseEncryption(doc)
	if err != nil {
		return nil, err
	}
	if e.Mode == store.SSEKMS {
		if t, err := b.askTarget(ctx, url.Values{replicator.ParameterKMSKey: {e.KeyID}}); err != nil || t.HasKMSKey {
			return doc, err
		}
		if doc = []byte(encryptDoc); b.Target.Encrypts {
			b.changed("encryption", fmt.Sprintf("the default is SSE-S3, because the destination has no KMS key %q: add it, and run the import again", cmp.Or(e.KeyID, "default")))
		}
	}
	if e.Mode != "" && !b.Target.Encrypts {
		return nil, errNoKeyring
	}
	return doc, nil
}

// copyOpenCORS keeps what MinIO does without a configuration: it allows each origin, unless its operator lists some.
func (b *bucket) copyOpenCORS(ctx context.Context) error {
	call := b.call(http.MethodGet, "versioning", nil)
	call.Header = http.Header{"Origin": {probeOrigin}}
	h, _, err := b.from.do(ctx, call)
	if err != nil {
		return err
	}
	if allowed := h.Get("Access-Control-Allow-Origin"); allowed != probeOrigin && allowed != "*" {
		b.changed("cors", "MinIO allows only some origins (cors_allow_origin), and the import cannot read which: set CORS rules for them")
		return b.install(ctx, "cors", nil)
	}
	if err = b.install(ctx, "cors", openCORS()); err == errOwnSetting {
		b.changed("cors", "MinIO allows each origin, and the rules of the destination were kept")
		return nil
	}
	return err
}

func openCORS() []byte {
	doc := []byte("<CORSConfiguration>")
	for _, origin := range []string{"http*", "*"} { // only the first allows credentials
		doc = append(doc, "<CORSRule>"...)
		for _, list := range [][2]string{
			{"AllowedOrigin", origin}, {"AllowedHeader", "*"}, {"AllowedMethod", "GET HEAD PUT POST DELETE"},
			{"ExposeHeader", "Accept-Ranges Content-Disposition Content-Encoding Content-Range Date ETag " +
				"x-amz-delete-marker x-amz-request-id x-amz-server-side-encryption x-amz-version-id"},
		} {
			for value := range strings.FieldsSeq(list[1]) {
				doc = fmt.Appendf(doc, "<%s>%s</%[1]s>", list[0], value)
			}
		}
		doc = append(doc, "</CORSRule>"...)
	}
	return append(doc, "</CORSConfiguration>"...)
}

// leaveBehind reports what the source has and no import brings.
func (b *bucket) leaveBehind(ctx context.Context, name string) error {
	doc, err := b.setting(ctx, b.from, name)
	switch {
	case signed.HasCode(err, "AccessDenied") && (name == "acl" || name == "uploads"):
		b.changed(name, "not imported, and the source's key may not read whether there are any")
		return nil
	case doc == nil:
	case name == "acl":
		var acl struct {
			Owner    string                                   `xml:"Owner>ID"`
			Grantees []struct{ ID, URI, EmailAddress string } `xml:"AccessControlList>Grant>Grantee"`
		}
		err = xml.Unmarshal(doc, &acl)
		for _, g := range acl.Grantees {
			if g.ID != acl.Owner && g.ID != b.from.AccessKey && g.ID != "" || g.URI != "" || g.EmailAddress != "" {
				b.changed(name, fmt.Sprintf("the grant to %s was not imported: use a policy instead", g.ID+g.URI+g.EmailAddress))
			}
		}
	case name == "uploads":
		if bytes.Contains(doc, []byte("<Upload>")) {
			b.changed(name, "unfinished multipart uploads were not imported: their clients must start them again")
		}
	default:
		b.changed(name, "not imported, because it names targets of the source: set it up again")
	}
	return err
}

func (b *bucket) reportQuota(ctx context.Context) error {
	if !b.source.minio {
		return nil
	}
	var quota struct{ Quota, Size uint64 }
	_, doc, err := b.from.do(ctx, s3client.Call{Method: http.MethodGet, Bucket: "minio", Key: "admin/v3/get-bucket-quota", Query: optional("bucket", b.name)})
	if s3client.StatusOf(err) == http.StatusForbidden {
		b.changed("quota", "not imported, and the source's key may not read whether there is one")
	} else if json.Unmarshal(doc, &quota) == nil && quota.Quota+quota.Size > 0 {
		b.changed("quota", fmt.Sprintf("not imported: after the cut-over, run ashlar bucket quota %s --max-bytes %d", b.name, max(quota.Quota, quota.Size)))
	}
	if s3client.StatusOf(err) != 0 { // a proxy may not pass MinIO's admin paths
		return nil
	}
	return err
}
