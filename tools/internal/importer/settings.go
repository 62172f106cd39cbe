package importer

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/internal/minioiam"
	"ashlar/tools/signed"
)

var (
	errOwnSetting = errors.New("the destination has a different one, which was kept: delete it to import the source's")
	errHasExtra   = errors.New("it would also apply to objects that only the destination has: set it yourself")
)

func (b *bucket) call(method, setting string, doc []byte) signed.Call {
	return signed.Call{Method: method, Bucket: b.name, Query: url.Values{setting: {""}}, Body: doc}
}

// setting returns a configuration of the bucket, nil if there is none.
func (b *bucket) setting(ctx context.Context, e *endpoint, name string) ([]byte, error) {
	_, doc, err := e.do(ctx, b.call(http.MethodGet, name, nil))
	switch s := statusOf(err); {
	case s == http.StatusNotFound && !signed.HasCode(err, "NoSuchBucket"), s == http.StatusNotImplemented, s == http.StatusMethodNotAllowed:
		return nil, nil
	case err != nil, len(doc) == 0, bytes.Contains(doc, []byte("<ListBucketResult")): // a store that ignores the parameter
		return nil, err
	}
	return doc, nil
}

func (b *bucket) put(ctx context.Context, name string, doc []byte) error {
	_, _, err := b.to.do(ctx, b.call(http.MethodPut, name, doc))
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
	if xml.Unmarshal(doc, &v) != nil {
		return ""
	}
	return v.Status
}

// prepare creates the bucket with the settings that its versions depend on.
func (b *bucket) prepare(ctx context.Context) error {
	source, doc, err := b.from.do(ctx, b.call(http.MethodGet, "versioning", nil))
	if err != nil && statusOf(err) != http.StatusNotImplemented {
		return err
	}
	status := versioningOf(doc)
	b.versioned, b.minio = status != "", strings.HasPrefix(source.Get("Server"), "MinIO") || bytes.Contains(doc, []byte("<Exclude"))
	if bytes.Contains(doc, []byte("<Exclude")) {
		b.changed("versioning", "prefixes and folders cannot be excluded from versioning")
	}
	own, doc, err := b.to.do(ctx, b.call(http.MethodGet, "versioning", nil))
	if signed.HasCode(err, "NoSuchBucket") {
		if b.absent = b.opt.DryRun; b.absent {
			return nil
		}
		if err = b.create(ctx); err == nil {
			own, doc, err = b.to.do(ctx, b.call(http.MethodGet, "versioning", nil))
		}
	}
	switch has := versioningOf(doc); {
	case err != nil:
		return err
	case own.Get(replicator.ImportHeader) == "":
		return fmt.Errorf("%s does not accept imports: name a gateway of Ashlar with --endpoint, and upgrade all gateways first", b.to.Endpoint)
	case own.Get(replicator.IdentityHeader) == source.Get(replicator.IdentityHeader):
		return errors.New("source and destination are the same bucket")
	case b.opt.DryRun:
		return nil
	case has != status && status != "" && has != "Enabled":
		if err := b.put(ctx, "versioning", []byte("<VersioningConfiguration><Status>"+status+"</Status></VersioningConfiguration>")); err != nil {
			return err
		}
	case has != status:
		b.changed("versioning", "it stays "+strings.ToLower(has)+" at the destination")
	}
	if err := b.copySetting(ctx, "object-lock"); fatal(err) {
		return err
	} else if err != nil {
		b.notice(Notice{Type: Failed, Bucket: b.name, Item: "object-lock", Reason: err.Error()})
	}
	return nil
}

func (b *bucket) create(ctx context.Context) error {
	c := signed.Call{Method: http.MethodPut, Bucket: b.name}
	if b.to.Region != "us-east-1" {
		c.Body = []byte("<CreateBucketConfiguration><LocationConstraint>" + b.to.Region + "</LocationConstraint></CreateBucketConfiguration>")
	}
	if _, _, err := b.to.do(ctx, c); !signed.HasCode(err, "BucketAlreadyOwnedByYou") {
		return err
	}
	return nil
}

func (b *bucket) changed(item, reason string) {
	b.notice(Notice{Type: Changed, Bucket: b.name, Item: item, Reason: reason})
}

// finish copies the other settings. The policy is last, because it may deny the import.
func (b *bucket) finish(ctx context.Context) error {
	for _, name := range []string{"tagging", "cors", "website", "encryption", "notification", "replication", "logging", "lifecycle", "policy"} {
		var err error
		switch name {
		case "notification", "replication", "logging":
			var doc []byte
			if doc, err = b.setting(ctx, b.from, name); len(leaves(doc)) > 0 {
				b.changed(name, "not imported, because it names targets of the source: set it up again")
			}
		case "lifecycle":
			err = b.copyLifecycle(ctx)
		case "policy":
			err = b.copyPolicy(ctx)
		default:
			err = b.copySetting(ctx, name)
		}
		if ctx.Err() != nil || fatal(err) {
			return errors.Join(err, ctx.Err())
		} else if err != nil {
			b.notice(Notice{Type: Failed, Bucket: b.name, Item: name, Reason: err.Error()})
		}
	}
	return nil
}

// copySetting copies a configuration unless the destination has chosen its own.
func (b *bucket) copySetting(ctx context.Context, name string) error {
	doc, err := b.setting(ctx, b.from, name)
	want := leaves(doc)
	if err != nil || len(want) == 0 {
		return err
	}
	own, err := b.setting(ctx, b.to, name)
	has := leaves(own)
	switch {
	case err != nil, slices.Equal(has, want):
		return err
	case len(has) == 0, name == "object-lock" && len(has) == 1, name == "encryption" && slices.Contains(has, "SSEAlgorithm=AES256"): // the defaults
		return b.put(ctx, name, doc)
	}
	return errOwnSetting
}

func (b *bucket) copyPolicy(ctx context.Context) error {
	doc, err := b.setting(ctx, b.from, "policy")
	if err != nil || doc == nil {
		return err
	}
	doc, notes, err := minioiam.BucketPolicy(doc, b.name, b.minio)
	for _, note := range notes {
		b.changed("policy", note)
	}
	if err != nil || doc == nil {
		return err
	}
	switch own, err := b.setting(ctx, b.to, "policy"); {
	case err != nil, bytes.Equal(own, doc):
		return err
	case own != nil:
		return errOwnSetting
	case b.extra.Load() > 0:
		return errHasExtra
	}
	parsed, err := policy.Parse(doc, policy.Bucket, b.name)
	if err != nil {
		return err
	}
	if parsed.Public() { // new buckets block public access
		block, err := b.setting(ctx, b.from, "publicAccessBlock")
		if err != nil {
			return err
		}
		if slices.Contains(leaves(block), "RestrictPublicBuckets=true") {
			return errors.New("it is public, but the source blocks public access")
		}
		if _, _, err := b.to.do(ctx, b.call(http.MethodDelete, "publicAccessBlock", nil)); err != nil {
			return err
		}
	}
	return b.put(ctx, "policy", doc)
}
