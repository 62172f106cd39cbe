package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/importer/minioiam"
	"ashlar/tools/signed"
)

// A bucket is never more open than the source's, also during a run and after an interruption:
// the source's denials hold before the first write, and what its policy allows is added last.

// policyDelay is how long other gateways may still apply a policy that was replaced.
const policyDelay = 2 * time.Second

// denyAll takes the place of a policy whose denials are not known.
const denyAll = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::%s","arn:aws:s3:::%[1]s/*"]}]}`

// access is the policy of both sides.
type access struct {
	// source is the source's policy, want the same in Ashlar's terms; unreadable is why that is not known.
	source, want []byte
	unreadable   error
	// public is want, if that makes the bucket public.
	public *policy.Policy
	// dependsOnTags says that a policy of either side has a condition on the tags of stored objects.
	// mayLackTags says that those of a copy could not be brought up to date.
	dependsOnTags bool
	mayLackTags   atomic.Bool
	// has is the destination's, and owner says whose it is.
	has   []byte
	owner owner
	// opens are the prefixes of the keys that want allows something for. reachesOthers says that
	// such a key has a version of a client or of another source.
	opens         []string
	reachesOthers atomic.Bool
	// open says that the destination allowed what want allows before this run.
	open bool
	// accepted is the destination's policy under which the operator lets the run copy without the source's denials.
	accepted []byte
	// settled is when all gateways apply has.
	settled time.Time
	bucket  string
	// readable is a key that public lets anybody read.
	readable atomic.Pointer[string]
}

// readableLater reports whether this run cannot read the source's policy, but the next one may.
func (a *access) readableLater() bool {
	return s3client.Transient(a.unreadable) || a.unreadable == errChanged
}

// restrictAccess reads both policies, and installs the one under which the run copies: at most the source's
// denials, unless the destination has the source's policy already.
func (b *bucket) restrictAccess(ctx context.Context) (err error) {
	a := &b.access
	a.bucket = b.name
	if a.has, err = b.setting(ctx, b.to, "policy"); err != nil {
		return err
	}
	a.unreadable = b.readPolicy(ctx, a, func(note string) { b.changed("policy", note) })
	if fatal(a.unreadable) {
		return a.unreadable
	}
	a.opens = openedPrefixes(a.want, b.name)
	a.dependsOnTags = testsTags(a.source) || testsTags(a.has)
	if a.owner, err = b.review(ctx, "policy", string(a.has)); err != nil {
		return err
	}
	// Somebody's deletion of the imported policy is respected, unless the source has none or it was the lock-out.
	if a.owner == deleter && (a.unreadable == nil && a.want == nil || b.owns("policy", string(b.lockOut()))) {
		a.owner = nobody
		if err := b.own(ctx, "policy"); err != nil {
			return err
		}
	}
	a.open = a.want != nil && bytes.Equal(a.has, a.want)
	if err := b.checkOwnAccess(ctx); err != nil || !a.owner.mayChange() {
		return err
	}
	if a.public != nil {
		if err := b.liftBlock(ctx, false); errors.Is(err, errPublicBlocked) {
			a.open = false
		} else if err != nil {
			return err
		}
	}
	// The one chance to lift the default block is over (publicblock.go). A dry run has not used it.
	if a.unreadable == nil && !b.opt.DryRun {
		if err := b.own(ctx, publicBlock); err != nil {
			return err
		}
	}
	return b.setInterimPolicy(ctx)
}

// checkOwnAccess fails if a policy or an ACL that the run may not change would make the copies more open than the source's objects.
func (b *bucket) checkOwnAccess(ctx context.Context) error {
	a := &b.access
	if err := b.checkOthersPolicy(a.has); err != nil {
		return err
	}
	if a.owner == administrator && !a.open && isPublic(a.has, b.name) {
		return errors.New("the destination has a public policy that is not the source's, so nothing was copied: delete that policy first")
	}
	acl, err := b.setting(ctx, b.to, "acl")
	switch {
	case err != nil && !signed.HasCode(err, "AccessDenied"): // a key that may not read it cannot have set it
		return err
	case bytes.Contains(acl, []byte("/groups/global/")):
		return errors.New("the destination has a public ACL, so nothing was copied: make the bucket private first")
	case a.owner.mayChange() || b.source.minio: // MinIO's denials apply to anonymous requests only
		return nil
	case a.readableLater():
		return fmt.Errorf("its policy cannot be read, so nothing was copied: %w", a.unreadable)
	case a.owner == deleter && (a.unreadable != nil || a.lacksDenials()):
		return errors.New("the imported policy was deleted at the destination, so nothing was copied: set a policy with the source's denials first")
	case a.unreadable != nil && !bytes.Equal(a.has, a.accepted): // a side has changed since guardPolicy
		return fmt.Errorf("its policy cannot be read, so nothing was copied: %w", a.unreadable)
	case !a.lacksDenials():
		return nil
	}
	return errors.New("the destination's policy lacks denials of the source's, so nothing was copied: add those denials to it first")
}

// guardPolicy stops a run that would copy under somebody else's policy without knowing the source's denials.
// It only reads. What fails or forbids the copy anyway is left to checkOwnAccess.
func (b *bucket) guardPolicy(ctx context.Context) error {
	if b.absent || b.deleted || b.source.minio { // MinIO's denials apply to anonymous requests only
		return nil
	}
	has, err := b.setting(ctx, b.to, "policy")
	if fatal(err) {
		return err
	}
	owner := b.ownerOf("policy", string(has))
	if has == nil || owner.mayChange() || b.checkOthersPolicy(has) != nil || owner == administrator && isPublic(has, b.name) {
		return nil
	}
	var source access
	if source.unreadable = b.readPolicy(ctx, &source, func(string) {}); fatal(source.unreadable) {
		return source.unreadable
	}
	if source.unreadable == nil || source.readableLater() {
		return nil
	}
	cause := "read: let the source's key read it and the public access block"
	if source.source != nil && s3client.StatusOf(source.unreadable) == 0 {
		cause = fmt.Sprintf("translated (%v)", source.unreadable)
	}
	if b.plan.Stop(importplan.Guard{Bucket: b.name, Item: "policy", Subject: string(has) + wordsOf(source.source),
		Reason: "the source's cannot be " + cause + ". Its denials would not protect the copies: check that the destination's policy is enough"}) {
		b.access.accepted = has
	}
	return nil
}

// checkOthersPolicy fails if another source has brought a policy that allows something.
func (b *bucket) checkOthersPolicy(doc []byte) error {
	if other := b.sourceOf("policy", string(doc)); other != "" && allowsSomething(doc) {
		return fmt.Errorf("the policy that was imported from %s would open this source's objects too, so nothing was copied: import into another bucket, or delete that policy first", other)
	}
	return nil
}

// lockOut returns denyAll for this bucket, with an exception for the import's own user.
func (b *bucket) lockOut() []byte { return exempt(fmt.Appendf(nil, denyAll, b.name), b.Target.UserID) }

// setInterimPolicy installs the policy under which the run copies.
func (b *bucket) setInterimPolicy(ctx context.Context) error {
	a := &b.access
	if a.has != nil && a.source == nil && !b.deleted { // the source seems to have no policy any more
		if a.unreadable == nil {
			a.unreadable = b.confirmRemoval("policy")
		} else if !signed.HasCode(a.unreadable, "AccessDenied") { // the response proves nothing, so the policy stays
			return fmt.Errorf("its policy cannot be read, so nothing was copied: %w", a.unreadable)
		}
	}
	// denyAll would lock out an import that does not know its own user, and those who share the bucket.
	mayLockOut := b.Target.UserID != "" && b.record.Created && len(b.others) == 0
	// If the source's policy is not known, the run either copies behind denyAll, or stops for this bucket.
	stop := a.readableLater() || a.unreadable != nil && !mayLockOut && !b.source.minio
	interim := a.want
	switch {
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
	if stop && !bytes.Equal(a.has, interim) {
		keepErr := b.keepForUndo(ctx, "policy", a.has, interim)
		a.unreadable = errors.Join(a.unreadable, keepErr) // the policy is restricted even if it cannot be kept
	} else if !a.open && !bytes.Equal(a.has, interim) && !bytes.Equal(a.has, denials(a.want)) {
		if err := b.keepForUndo(ctx, "policy", a.has, a.want); err != nil {
			return err
		}
	}
	if err := b.setPolicy(ctx, interim); err != nil {
		return fmt.Errorf("the source's denials cannot be set, so nothing was copied: %w", err)
	} else if stop {
		return fmt.Errorf("its policy cannot be read, so nothing was copied: %w", a.unreadable)
	}
	return nil
}

// awaitGateways waits until no gateway applies a policy that the run has restricted.
func (a *access) awaitGateways(ctx context.Context) error {
	return ashlar.Sleep(ctx, time.Until(a.settled))
}

// translate returns a policy of the source in Ashlar's terms.
func (b *bucket) translate(doc []byte) (out []byte, notes []string, err error) {
	if doc, err = renamed(doc, b.sourceName, b.name); err != nil {
		return nil, nil, err
	}
	return minioiam.BucketPolicy(doc, b.name, b.source.minio)
}

// readPolicy reads the source's policy into a, and translates it. changed is told of each difference.
func (b *bucket) readPolicy(ctx context.Context, a *access, changed func(note string)) error {
	doc, err := b.setting(ctx, b.from, "policy")
	if err != nil || doc == nil {
		return err
	}
	a.source = doc
	doc, notes, err := b.translate(doc)
	for _, note := range notes {
		changed(note)
	}
	if err != nil || doc == nil {
		return err
	}
	parsed, err := policy.ParseMinIO(doc, policy.Bucket, b.name)
	if err != nil {
		return err
	}
	if parsed.Public() {
		block, err := b.setting(ctx, b.from, publicBlock)
		if err != nil {
			return err
		} else if block != nil && s3.ParsePublicAccessBlock(block).Restrict {
			changed("only its denials were imported, because the source blocks public access")
			doc, parsed = denials(doc), nil
		}
		a.public = parsed
	}
	a.want = doc
	return nil
}

// isPublic reports whether a policy is public. One that cannot be parsed counts as public.
func isPublic(doc []byte, bucket string) bool {
	if doc == nil {
		return false
	}
	p, err := policy.ParseMinIO(doc, policy.Bucket, bucket)
	return err != nil || p.Public()
}

// setPolicy installs a policy or none. The public access block returns once no public policy is wanted.
func (b *bucket) setPolicy(ctx context.Context, doc []byte) error {
	a := &b.access
	if !bytes.Equal(doc, a.has) {
		if err := b.change(ctx, "policy", string(a.has), doc); err != nil {
			return err
		}
		if !a.open && allowsSomething(a.has) && !b.opt.DryRun {
			a.settled = time.Now().Add(policyDelay)
		}
	}
	a.has = doc
	if a.public != nil || a.unreadable != nil || isPublic(doc, b.name) {
		return nil
	}
	return b.restoreBlock(ctx)
}

// copyPolicy installs the source's policy at the end of a run, or reports why the destination keeps another.
func (b *bucket) copyPolicy(ctx context.Context) error {
	a := &b.access
	switch has := string(a.has); {
	case a.unreadable != nil && !a.owner.mayChange() && a.source != nil && s3client.StatusOf(a.unreadable) == 0:
		b.changed("policy", "the source's cannot be translated, and the one of the destination was kept")
		return nil
	case a.unreadable != nil:
		return withValues(a.unreadable, "", wordsOf(a.source))
	case a.owner.mayChange():
		return b.installPolicy(ctx)
	case a.open:
		return nil
	case a.want != nil:
		return b.conflict("policy", has, string(a.want))
	case allowsSomething(a.has):
		return withValues(errors.New("the source has none, and the one of the destination allows more: delete it, or set it after the cut-over"), has, "")
	}
	b.changed("policy", "the source has none, and the denials of the destination were kept")
	return nil
}

// installPolicy replaces the interim policy by the source's, or by its denials if the rest would open too much.
func (b *bucket) installPolicy(ctx context.Context) error {
	a := &b.access
	if err := b.confirmPolicy(ctx); err != nil {
		return errors.Join(err, b.withdrawPolicy(ctx, denials(a.has)))
	}
	blocks, held := b.blocksAnonymous(ctx) // held is why the policy's permissions are held back
	switch {
	case blocks:
		a.public = nil
		b.changed("policy", "only its denials were imported, because the source rejects anonymous requests that it allows")
	case held != nil:
	case a.reachesOthers.Load() && (!a.open || len(b.others) > 0), !a.open && b.servesMore.Load() && allowsSomething(a.want):
		held = errors.New("it would also open objects that only the destination has: remove them, or set it yourself")
	case !a.open && a.mayLackTags.Load() && testsTags(a.want) && allowsSomething(a.want):
		held = errors.New("it depends on tags that could not be compared: remove the cause of those failures, and run the import again")
	case a.public != nil:
		held = b.liftBlock(ctx, false) // an administrator may have set a block during the run
	}
	if blocks || held != nil {
		if err := b.withdrawPolicy(ctx, denials(a.want)); err != nil || held == nil {
			return err
		}
		return withValues(held, "", string(a.want))
	}
	if a.reachesOthers.Load() {
		b.changed("policy", "it also opens what clients have written to the destination since it was imported")
	}
	if b.ofClients.Load() && !b.source.minio && denials(a.want) != nil {
		b.changed("policy", "its denials also apply to the objects of clients and of other sources")
	}
	if !a.open && allowsSomething(a.want) && b.record.Pruned {
		b.record.Opened = true
	}
	return b.setPolicy(ctx, a.want)
}

// withdrawPolicy replaces the policy by rest, which has only denials, even if it cannot be kept for an undo.
// It keeps only a policy that equals the source's, because setInterimPolicy has kept any other.
func (b *bucket) withdrawPolicy(ctx context.Context, rest []byte) (err error) {
	if a := &b.access; a.open && allowsSomething(a.want) {
		err = b.keepForUndo(ctx, "policy", a.want, rest)
	}
	return errors.Join(err, b.setPolicy(ctx, rest))
}

// confirmPolicy reads the source's policy again, because a run can take days.
func (b *bucket) confirmPolicy(ctx context.Context) error {
	translated := func(doc []byte) []byte { // MinIO orders its lists at random
		if out, _, err := b.translate(doc); err == nil {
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

// blocksAnonymous reports whether the source rejects an anonymous request that its public policy allows.
// Only such a request reveals the public access block of an AWS account, or a proxy that demands a signature.
func (b *bucket) blocksAnonymous(ctx context.Context) (bool, error) {
	a, probe := &b.access, s3client.Call{Method: http.MethodHead, Bucket: b.name}
	switch key := a.readable.Load(); {
	case a.public == nil || b.source.minio:
		return false, nil
	case key != nil:
		probe.Key = *key
	case a.allows("s3:ListBucket", ""): // the probe asks for the bucket itself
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
