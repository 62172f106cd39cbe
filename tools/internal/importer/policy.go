package importer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/minioiam"
)

// A bucket is never more open than the source's, also during a run and after an interruption:
// the source's denials hold before the first write, and what its policy allows is added last.

// policyDelay is how long other gateways may still apply a policy that was replaced.
const policyDelay = 2 * time.Second

// denyAll stands in for a policy whose denials are not known.
const denyAll = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::%s","arn:aws:s3:::%[1]s/*"]}]}`

// access is the policy of both sides.
type access struct {
	// source is the source's policy, want the same in Ashlar's terms; unreadable is why that is not known.
	source, want []byte
	unreadable   error
	// public is want, if that makes the bucket public.
	public *policy.Policy
	// has is the destination's; foreign says that no import wrote it.
	has     []byte
	foreign bool
	// open says that the destination allowed what want allows before this run.
	open bool
	// settled is when all gateways apply has.
	settled time.Time
	bucket  string
	// readable is a key that public lets anybody read.
	readable atomic.Pointer[string]
}

// restrictAccess takes from the destination's policy what the source's no longer allows.
func (b *bucket) restrictAccess(ctx context.Context) (err error) {
	a := &b.access
	a.bucket = b.name
	if a.has, err = b.setting(ctx, b.to, "policy"); err != nil {
		return err
	}
	if a.unreadable = b.readPolicy(ctx); fatal(a.unreadable) {
		return a.unreadable
	}
	a.open = a.want != nil && bytes.Equal(a.has, a.want)
	imported := b.owns("policy", string(a.has)) || len(b.record.Settings["policy"]) == 0 && minioiam.IsTranslated(a.has)
	if a.foreign = a.has != nil && !a.open && !imported; a.foreign && isPublic(a.has, b.name) {
		return errors.New("the destination has a public policy that is not the source's, so nothing was copied: delete that policy first")
	}
	if acl, _ := b.setting(ctx, b.to, "acl"); bytes.Contains(acl, []byte("/groups/global/")) { // a key that may not read it cannot have set it
		return errors.New("the destination has a public ACL, so nothing was copied: make the bucket private first")
	}
	// denyAll would lock out an import that does not know its own user.
	interim, stop := a.want, s3client.Transient(a.unreadable) || a.unreadable != nil && b.Target.UserID == "" && !b.source.minio
	switch {
	case a.foreign && !b.source.minio && a.lacksDenials():
		return errors.New("the destination's policy lacks denials of the source's, so nothing was copied: delete that policy first")
	case a.foreign:
		return nil
	case b.deleted || stop:
		interim = denials(a.has)
	case a.unreadable != nil && !b.source.minio:
		interim = fmt.Appendf(nil, denyAll, b.name)
		a.unreadable = fmt.Errorf("%w. Only the import's key may use the bucket until you replace its policy", a.unreadable)
	case !a.open:
		interim = denials(interim)
	}
	if !b.source.minio { // whose denials apply to anonymous requests only
		interim = exempt(interim, b.Target.UserID)
	}
	if a.has != nil && a.unreadable == nil && a.want == nil && (allowsSomething(a.has) || !b.deleted) {
		b.removing("policy")
	}
	if !a.open && allowsSomething(a.has) && !b.opt.DryRun {
		a.settled = time.Now().Add(policyDelay)
	}
	if err := b.setPolicy(ctx, interim); err != nil {
		return fmt.Errorf("the source's denials cannot be set, so nothing was copied: %w", err)
	} else if stop {
		return fmt.Errorf("its policy cannot be read, so nothing was copied: %w", a.unreadable)
	}
	return nil
}

func (b *bucket) readPolicy(ctx context.Context) error {
	doc, err := b.setting(ctx, b.from, "policy")
	if err != nil || doc == nil {
		return err
	}
	b.access.source = doc
	doc, notes, err := minioiam.BucketPolicy(doc, b.name, b.source.minio)
	for _, note := range notes {
		b.changed("policy", note)
	}
	if err != nil || doc == nil {
		return err
	}
	parsed, err := policy.ParseMinIO(doc, policy.Bucket, b.name)
	if err != nil {
		return err
	}
	if parsed.Public() {
		block, err := b.setting(ctx, b.from, "publicAccessBlock")
		if err != nil {
			return err
		} else if block != nil && s3.ParsePublicAccessBlock(block).Restrict {
			b.changed("policy", "only its denials were imported, because the source blocks public access")
			doc, parsed = denials(doc), nil
		}
		b.access.public = parsed
	}
	b.access.want = doc
	return nil
}

func isPublic(doc []byte, bucket string) bool {
	if doc == nil {
		return false
	}
	p, err := policy.ParseMinIO(doc, policy.Bucket, bucket)
	return err != nil || p.Public()
}

// setPolicy installs a policy or none, and has the public access block follow it.
func (b *bucket) setPolicy(ctx context.Context, doc []byte) error {
	a, public := &b.access, isPublic(doc, b.name)
	if public && !bytes.Equal(doc, a.has) {
		if block, err := b.setting(ctx, b.to, "publicAccessBlock"); err != nil {
			return err
		} else if block != nil {
			b.record.Unblocked = true
			if err := cmp.Or(b.writeRecord(ctx), b.put(ctx, "publicAccessBlock", nil)); err != nil {
				return err
			}
		}
	}
	if bytes.Equal(doc, a.has) {
		if err := b.own(ctx, "policy", string(doc)); err != nil {
			return err
		}
	} else if err := b.replace(ctx, "policy", string(a.has), string(doc), doc); err != nil {
		return err
	}
	if a.has = doc; public || !b.record.Unblocked {
		return nil
	}
	if err := b.put(ctx, "publicAccessBlock", s3.BlockAllPublicAccess()); err != nil {
		return err
	}
	b.record.Unblocked = false
	return b.writeRecord(ctx)
}

func (b *bucket) copyPolicy(ctx context.Context) error {
	a := &b.access
	switch {
	case a.unreadable != nil && a.foreign && s3client.StatusOf(a.unreadable) == 0:
		b.changed("policy", "the source's cannot be translated, and the one of the destination was kept")
		return nil
	case a.unreadable != nil:
		return a.unreadable
	case a.foreign && a.want != nil:
		return errOwnSetting
	case a.foreign && allowsSomething(a.has):
		return errors.New("the source has none, and the one of the destination allows more: delete it, or set it after the cut-over")
	case a.foreign:
		b.changed("policy", "the source has none, and the denials of the destination were kept")
		return nil
	}
	if err := b.confirmPolicy(ctx); err != nil {
		return errors.Join(err, b.setPolicy(ctx, denials(a.has)))
	}
	blocks, held := b.blocksAnonymous(ctx)
	if blocks {
		b.changed("policy", "only its denials were imported, because the source rejects anonymous requests that it allows")
	} else if !a.open && (b.ofClients.Load() || b.servesMore.Load()) && allowsSomething(a.want) {
		held = errors.New("it would also open objects that only the destination has: remove them, or set it yourself")
	}
	if blocks || held != nil {
		return errors.Join(held, b.setPolicy(ctx, denials(a.want)))
	}
	return b.setPolicy(ctx, a.want)
}

// confirmPolicy reads the source's policy again, because a run can take days.
func (b *bucket) confirmPolicy(ctx context.Context) error {
	translated := func(doc []byte) []byte { // MinIO orders its lists at random
		if out, _, err := minioiam.BucketPolicy(doc, b.name, b.source.minio); err == nil {
			return out
		}
		return doc
	}
	doc, err := b.setting(ctx, b.from, "policy")
	if err == nil && !bytes.Equal(translated(doc), translated(b.access.source)) {
		return errChanged
	}
	return err
}

// opensVersions reports whether the source's policy lets anybody read the older versions of a key.
func (a *access) opensVersions(key string) bool {
	return a.public != nil && a.allows("s3:GetObjectVersion", "/"+key)
}

// sample looks for a key to test the public policy with.
func (a *access) sample(k *key) {
	if a.public != nil && a.readable.Load() == nil && served(k.source) != nil && a.allows("s3:GetObject", "/"+k.name) {
		a.readable.Store(&k.name)
	}
}

func (a *access) allows(action, key string) bool {
	return a.public.Evaluate(&policy.Request{Principal: policy.Principal{Anonymous: true}, Action: action, Resource: "arn:aws:s3:::" + a.bucket + key}) == policy.Allow
}

// blocksAnonymous tries at the source what its public policy allows. No request for the bucket shows
// the public access block of an AWS account, or a proxy that demands a signature.
func (b *bucket) blocksAnonymous(ctx context.Context) (bool, error) {
	a, probe := &b.access, s3client.Call{Method: http.MethodHead, Bucket: b.name}
	switch key := a.readable.Load(); {
	case a.public == nil || b.source.minio:
		return false, nil
	case key != nil:
		probe.Key = *key
	case a.allows("s3:ListBucket", ""):
	case b.source.amazon:
		return false, errors.New("it is public, and no request can show whether the AWS account blocks public access: set it yourself")
	default:
		return false, nil
	}
	switch _, _, err := b.from.anonymous().do(ctx, probe); s3client.StatusOf(err) {
	case http.StatusForbidden, http.StatusUnauthorized:
		return true, nil
	case http.StatusNotFound, http.StatusBadRequest: // the object is gone, or encrypted
		return false, nil
	default:
		return false, err
	}
}

type statement = map[string]any

// editPolicy returns a policy with the statements for which keep is true, nil if there are none.
// The document has been parsed before.
func editPolicy(doc []byte, keep func(statement) bool) []byte {
	var p map[string]any
	decoder := json.NewDecoder(bytes.NewReader(doc))
	if decoder.UseNumber(); decoder.Decode(&p) != nil {
		return doc
	}
	all, isList := p["Statement"].([]any)
	if !isList {
		all = []any{p["Statement"]}
	}
	var kept []statement
	for _, s := range all {
		if s, ok := s.(statement); ok && keep(s) {
			kept = append(kept, s)
		}
	}
	if p["Statement"] = kept; kept == nil {
		return nil
	}
	doc, _ = json.Marshal(p) // it was JSON
	return doc
}

func allowsSomething(doc []byte) bool {
	return editPolicy(doc, func(s statement) bool { return s["Effect"] != "Deny" }) != nil
}

func denials(doc []byte) []byte {
	return editPolicy(doc, func(s statement) bool { return s["Effect"] == "Deny" })
}

// lacksDenials reports whether the source's policy has a Deny statement that the destination's lacks.
func (a *access) lacksDenials() bool {
	has, _, _ := minioiam.BucketPolicy(a.has, a.bucket, false) // in the form of want, or nil
	has = denials(has)
	return editPolicy(denials(a.want), func(s statement) bool {
		text, _ := json.Marshal(s) // it was JSON
		return !bytes.Contains(has, text)
	}) != nil
}

// exempt lets the import's own user pass the denials of a policy, which may forbid all writes.
func exempt(doc []byte, user string) []byte {
	if user == "" || denials(doc) == nil {
		return doc
	}
	return editPolicy(doc, func(s statement) bool {
		const operator = "StringNotEqualsIgnoreCaseIfExists" // one that policies hardly have
		conditions, ok := s["Condition"].(statement)
		if !ok {
			conditions = statement{}
		}
		if s["Effect"] == "Deny" && conditions[operator] == nil {
			conditions[operator] = statement{"aws:userid": user}
			s["Condition"] = conditions
		}
		return true
	})
}
