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

const (
	lockOn      = "enabled"
	lockOnDoc   = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
	encryptDoc  = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
	probeOrigin = "https://import.invalid"
)

func (b *bucket) call(method, setting string, doc []byte) s3client.Call {
	return settingCall(method, b.name, setting, doc)
}

func settingCall(method, bucket, setting string, doc []byte) s3client.Call {
	return s3client.Call{Method: method, Bucket: bucket, Query: url.Values{setting: {""}}, Body: doc}
}

func encryptionValue(doc []byte) (string, error) {
	e, err := s3.ParseEncryption(doc)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(e.Mode) + " " + store.KeyName(e.KeyID)), nil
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

// failSetting reports the error of a setting, and returns it if it ends the run.
func (b *bucket) failSetting(ctx context.Context, name string, err error) error {
	if ctx.Err() != nil || fatal(err) {
		return errors.Join(err, ctx.Err())
	} else if err != nil {
		about, _ := errors.AsType[settingError](err)
		b.notice(Notice{Type: Failed, Bucket: b.name, Item: name, Reason: err.Error(), Detail: about.detail})
	}
	return nil
}

// copyVersioning sets versioning and object lock, which the versions depend on.
func (b *bucket) copyVersioning(ctx context.Context, want string) error {
	lock, err := b.setting(ctx, b.to, "object-lock")
	b.hasLocks = lock != nil || err != nil
	if b.deleted {
		return nil
	}
	if err := b.setVersioning(ctx, want); err != nil {
		return err
	}
	doc, err := b.setting(ctx, b.from, "object-lock")
	b.locking = b.versioned && (doc != nil || err != nil)
	if err == nil {
		if doc == nil && lock != nil { // object lock cannot be disabled, so only an imported default retention goes
			b.changed("object-lock", "it stays enabled at the destination")
			if has, _ := valueOf("object-lock", lock); !b.owns("object-lock", has) {
				return b.useDefaultLock(lock)
			}
			doc = []byte(lockOnDoc)
		}
		err = b.install(ctx, "object-lock", doc)
		if err == nil && doc != nil && lock == nil && (!b.record.Created || len(b.others) > 0) {
			b.changed("object-lock", "it is permanently enabled as at the source, and any default retention also applies to others who write to this bucket")
		}
	}
	return b.failSetting(ctx, "object-lock", err)
}

// setVersioning gives the destination the source's versioning. It does not suspend it where others may depend on it.
func (b *bucket) setVersioning(ctx context.Context, want string) error {
	before, has, err := b.destinationSetting(ctx, "versioning")
	if err != nil {
		return err
	}
	owner, err := b.review(ctx, "versioning", has)
	shared := !b.record.Created || len(b.others) > 0
	b.noteVersioning(has)
	switch {
	case err != nil || has == want:
		return err
	case want == "" || b.staysEnabled(has):
		b.changed("versioning", "it stays "+strings.ToLower(has)+" at the destination")
		return nil
	case !owner.mayChange():
		b.staysSuspended = true
		return b.failSetting(ctx, "versioning", errors.New("the source has it enabled, and it stays suspended at the destination, where somebody else has set that: enable it"))
	case has == "" && shared:
		b.notice(Notice{Type: Note, Bucket: b.name, Item: "versioning", Reason: "it is " + strings.ToLower(want) + " as at the source, also for others who write to this bucket"})
	}
	doc := []byte("<VersioningConfiguration><Status>" + want + "</Status></VersioningConfiguration>")
	if err := b.keepForUndo(ctx, "versioning", before, doc); err != nil {
		return err
	}
	return b.change(ctx, "versioning", has, doc)
}

// completeSettings ends the import of a bucket. A directory has no settings.
func (b *bucket) completeSettings(ctx context.Context) error {
	if b.root == nil {
		if err := b.copySettings(ctx); err != nil {
			return err
		}
	}
	return b.saveAcknowledged(ctx)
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

// install gives the destination a setting, or none, unless somebody else has decided it there.
func (b *bucket) install(ctx context.Context, name string, doc []byte) error {
	before, has, err := b.destinationSetting(ctx, name)
	if err != nil {
		return err
	}
	want, err := valueOf(name, doc)
	if err != nil {
		return err
	}
	owner, err := b.review(ctx, name, has)
	switch {
	case err != nil:
		return err
	case isUnset(name, has) && (want == "" || want == has):
		return b.own(ctx, name)
	case has == want:
		return nil
	case !owner.mayChange() && want == "":
		b.notice(Notice{Type: Changed, Bucket: b.name, Item: name, Reason: "the source has none, and the one of the destination was kept", Detail: has})
		return nil
	case !owner.mayChange():
		return b.conflict(name, has, want)
	case owner == nobody:
		return b.change(ctx, name, has, doc)
	case want == "" || name == "object-lock" && want == lockOn:
		if err := b.confirmRemoval(name); err != nil {
			return err
		}
	}
	if err := b.keepForUndo(ctx, name, before, doc); err != nil {
		return err
	}
	return b.change(ctx, name, has, doc)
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
		doc = []byte(encryptDoc)
		if b.Target.Encrypts {
			b.changed("encryption", fmt.Sprintf("the default is SSE-S3, because the destination has no KMS key %q: add it, and run the import again", cmp.Or(e.KeyID, "default")))
		}
	}
	if e.Mode != "" && !b.Target.Encrypts {
		return nil, errNoKeyring
	}
	return doc, nil
}

// allowsEachOrigin reports whether MinIO allows every origin. It does so in a bucket without CORS rules,
// unless its operator has listed some.
func (b *bucket) allowsEachOrigin(ctx context.Context) (bool, error) {
	call := b.call(http.MethodGet, "versioning", nil)
	call.Header = http.Header{"Origin": {probeOrigin}}
	h, err := b.from.decode(ctx, call, "VersioningConfiguration", new(struct{}))
	allowed := h.Get("Access-Control-Allow-Origin")
	return allowed == probeOrigin || allowed == "*", err
}

// copyOpenCORS gives a bucket CORS rules that reproduce that default of MinIO.
func (b *bucket) copyOpenCORS(ctx context.Context) error {
	switch open, err := b.allowsEachOrigin(ctx); {
	case err != nil:
		return err
	case !open:
		b.changed("cors", "MinIO allows only some origins (cors_allow_origin), and the import cannot read which: set CORS rules for them")
		return b.install(ctx, "cors", nil)
	case b.ofClients.Load() && !b.brought("cors"):
		b.changed("cors", "MinIO allows each origin, which was not imported, because the bucket also has objects of others: set CORS rules if browsers need them")
		return nil
	}
	err := b.install(ctx, "cors", openCORS())
	if _, isConflict := errors.AsType[settingError](err); isConflict {
		b.changed("cors", "MinIO allows each origin, and the setting of the destination was kept")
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

// leaveBehind reports a setting that the source has and that is never imported.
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
	case name == "replication" && b.source.minio:
		b.changed(name, "not imported: set it up again. MinIO also serves objects that only its replication target has, and does not list them: "+
			"if the target has such objects, import it too")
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
	_, doc, err := b.from.do(ctx, s3client.Call{Method: http.MethodGet, Bucket: "minio", Key: "admin/v3/get-bucket-quota", Query: optional("bucket", b.sourceName)})
	switch status := s3client.StatusOf(err); {
	case status == http.StatusForbidden:
		b.changed("quota", "not imported, and the source's key may not read whether there is one")
	case err != nil && status == 0:
		return err
	case err != nil || json.Unmarshal(doc, &quota) != nil: // a proxy may not pass MinIO's admin paths
		b.notice(Notice{Type: Note, Bucket: b.name, Item: "quota", Reason: "the source does not say whether there is one: check it with mc quota info"})
	case quota.Quota+quota.Size > 0:
		b.changed("quota", fmt.Sprintf("not imported: after the cut-over, run ashlar bucket quota %s --max-bytes %d", b.name, max(quota.Quota, quota.Size)))
	}
	return nil
}

// reportDropped names, once for a bucket, the attributes in a response of the source that no copy gets.
func (b *bucket) reportDropped(source http.Header) {
	once := func(item, reason string) {
		if _, said := b.dropped.LoadOrStore(item, true); !said {
			b.changed(item, reason)
		}
	}
	const header = "X-Amz-Storage-Class"
	if class := source.Get(header); class != "" && b.attributes(source).Get(header) == "" {
		once("storage class "+class, "its objects are imported as STANDARD")
	}
	for name := range source {
		if strings.HasPrefix(name, "X-Minio-Meta-") {
			once("metadata", "headers that begin with x-minio-meta- are not imported: only those with x-amz-meta- are")
		}
	}
}
