package console

import (
	"net/http"
	"slices"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func (v *visit) createBucket() error {
	b, err := bucketNamed(v.field("name"))
	if err == nil && v.call(request{method: http.MethodHead, target: b}, nil) == nil { // in us-east-1, CreateBucket would succeed
		err = conflict("The bucket " + b.bucket + " already exists.")
	}
	if err == nil {
		err = v.call(request{method: http.MethodPut, target: b}, nil)
	}
	if err == nil && v.field("versioning") != "" {
		if err := v.putVersioning(b, string(store.VersioningEnabled)); err != nil {
			f := failureOf(err)
			return &failure{f.status, f.code, "The bucket was created, but versioning is not enabled: " + f.message}
		}
	}
	return v.created("bucket", folderURL(b.bucket, ""), err)
}

// configured returns the bucket whose settings the request is about.
func (v *visit) configured() (target, error) {
	b, err := bucketNamed(v.query.Get("bucket"))
	v.section = bucketsPath
	if err == nil {
		v.back = link("/bucket", "bucket", b.bucket)
	}
	return b, err
}

// section is a part of a page, which is shown if the visitor may read it.
type section[T any] struct {
	Shown bool
	Value T
	Error error
}

func sectionIf[T any](shown bool, read func() (T, error)) (s section[T]) {
	s.Shown = shown
	if shown {
		s.Value, s.Error = read()
	}
	return s
}

type settingsPage struct {
	folderPage
	Account     string
	Own         bool
	Record      bucket
	MaySetQuota bool
	Versioning  section[store.Versioning]
	Lifecycle   section[ruleSet]
	Policy      section[string]
	Tags        section[[]s3.Tag]
	// AccountQuota is nil if the visitor may not see it.
	AccountQuota *tenant
}

func (v *visit) maySeeSettings(bucket string) bool {
	return v.oversees(bucketsPath) == nil || slices.ContainsFunc([]string{"s3:GetBucketVersioning", "s3:GetLifecycleConfiguration", "s3:GetBucketPolicy", "s3:GetBucketTagging", "s3:DeleteBucket"},
		func(action string) bool { return v.may(action, bucket) })
}

func (v *visit) settings() error {
	b, err := bucketNamed(v.query.Get("bucket"))
	if err != nil {
		return err
	}
	account, err := newAccountPage[bucket](v, bucketsPath)
	if err != nil {
		return err
	}
	name := b.bucket
	p := settingsPage{
		folderPage: folderPage{Bucket: name, MaySeeSettings: true, MaySeeVersions: v.mayList("s3:ListBucketVersions", name, "")},
		Account:    account.Account.ID, Own: account.Own, Record: bucket{Bucket: store.Bucket{Name: name}}, MaySetQuota: v.Gateway.Writable && v.maySetQuota(name),
		Versioning: sectionIf(v.may("s3:GetBucketVersioning", name), func() (store.Versioning, error) { return v.versioning(name) }),
		Lifecycle:  sectionIf(v.may("s3:GetLifecycleConfiguration", name), func() (ruleSet, error) { return v.rules(b) }),
		Policy:     sectionIf(v.may("s3:GetBucketPolicy", name), v.bucketPolicy(b).read),
		Tags:       sectionIf(v.may("s3:GetBucketTagging", name), func() ([]s3.Tag, error) { return v.tags(b, "") }),
	}
	p.Policy.Value = indentJSON(p.Policy.Value)
	v.measure(v.r.Context(), account, &p.Record)
	if p.Record.Hidden && !p.Versioning.Shown && !p.Lifecycle.Shown && !p.Policy.Shown && !p.Tags.Shown && !v.may("s3:DeleteBucket", name) {
		if _, err := v.versioning(name); err != nil { // says whether it is missing or denied
			return err
		}
	}
	if !p.Record.Hidden {
		p.AccountQuota = v.quotaOf(p.Account)
	}
	return v.page("settings", "Settings of "+name, p)
}

func (v *visit) versioning(bucket string) (store.Versioning, error) {
	var doc struct{ Status store.Versioning }
	err := v.call(request{method: http.MethodGet, target: target{bucket: bucket}, query: subresource("versioning")}, &doc)
	return doc.Status, err
}

// promiseVersions reports whether a confirmation may say that versions are kept, and notes that in its form.
func (v *visit) promiseVersions(bucket string) (bool, error) {
	state, err := v.versioning(bucket)
	if state == store.VersioningEnabled {
		v.r.PostForm.Set("versioned", "on")
	}
	return state == store.VersioningEnabled, err
}

// checkPromise fails if that has stopped being true.
func (v *visit) checkPromise(bucket string) error {
	if !v.r.PostForm.Has("versioned") {
		return nil
	}
	return v.patiently(func() error {
		state, err := v.versioning(bucket)
		if err == nil && state != store.VersioningEnabled {
			return conflict("Versioning is no longer enabled, so this could not be undone. Start again if you still want it.")
		}
		return err
	})
}

func (v *visit) putVersioning(b target, status string) error {
	var w s3.Writer
	w.Begin("VersioningConfiguration")
	w.Text("Status", status)
	w.Close("VersioningConfiguration")
	return v.call(request{method: http.MethodPut, target: b, query: subresource("versioning"), doc: w.B}, nil)
}

func (v *visit) setVersioning() error {
	b, err := v.configured()
	if err != nil {
		return err
	}
	if v.asks() {
		return v.confirm(confirmation{Title: "Suspend versioning?", Names: []string{b.bucket}, Button: "Suspend versioning",
			Text: "Existing versions are kept. Objects that are written from now on cannot be restored once they are replaced or deleted."})
	}
	if err := v.putVersioning(b, v.field("status")); err != nil {
		return err
	}
	return v.finish(v.back, "saved")
}

func (v *visit) deleteBucket() error {
	b, err := v.configured()
	if err != nil {
		return err
	}
	if v.asks() {
		return v.confirm(confirmation{Title: "Delete this bucket?", Names: []string{b.bucket}, Button: "Delete bucket",
			Text: "Its settings are deleted too, and any account can then take its name."})
	}
	if err := v.call(request{method: http.MethodDelete, target: b}, nil); err != nil {
		return err
	}
	return v.finish(bucketsPath, "deleted")
}
