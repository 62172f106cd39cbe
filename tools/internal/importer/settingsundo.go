package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar/s3gw/lifecycle"
)

// An undo can combine versions and settings that never existed together: restored versions and a newer
// policy, or restored rules and newer versions. Where that could expose or expire a version, it leaves the
// permissions or the rules out, and says so.

// recordedRunsMax bounds NoCopiesSince. An undo of an earlier run restores no permissions and no rules.
const recordedRunsMax = 100

// errStaysEnabled is a difference and no failure, because nobody can remove its cause.
var errStaysEnabled = errors.New("it stays enabled, because the bucket has object lock, which cannot be turned off")

// keepForUndo saves a setting that a final run, or one in doubt, is about to remove or replace by after.
func (b *bucket) keepForUndo(ctx context.Context, name string, before, after []byte) error {
	if !b.opt.Final && !b.isInDoubt() || b.opt.DryRun || before == nil {
		return nil
	}
	if err := b.keepSetting(ctx, name, before, after); err != nil || name != "policy" && name != "lifecycle" {
		return err
	}
	if runs := b.record.NoCopiesSince; b.keeps() && !b.hasCopied && !slices.Contains(runs, b.keeper.id) {
		b.record.NoCopiesSince = append(runs[max(0, len(runs)-recordedRunsMax+1):], b.keeper.id)
	}
	return b.writeRecord(ctx)
}

// prepareRestore runs before an undo restores the first version of the bucket. It deactivates imported rules
// and withdraws imported permissions that could reach the restored versions.
func (b *bucket) prepareRestore(ctx context.Context) error {
	_, versioning, err := b.destinationSetting(ctx, "versioning")
	if err != nil {
		return err
	}
	b.versioned = versioning != ""
	if err := b.readOwnRules(ctx); err != nil {
		return err
	}
	if b.rules.owner == thisSource {
		b.changed("lifecycle", "the rules are not active until the next run with --final, because they could expire the restored versions")
		if err := b.suspendRules(ctx); err != nil {
			return err
		}
	}
	a := &b.access
	if a.has, err = b.setting(ctx, b.to, "policy"); err != nil {
		return err
	}
	a.owner = b.ownerOf("policy", string(a.has))
	if !b.record.Opened || !allowsSomething(a.has) || a.owner != thisSource {
		return nil
	}
	b.changed("policy", "only its denials stay, because it was imported after the restored versions were removed, and could open them")
	if err := b.setPolicy(ctx, denials(a.has)); err != nil {
		return err
	}
	return a.awaitGateways(ctx)
}

// checkRestore fails a version that a policy or a rule, which somebody else has set since it was kept, could open or expire.
func (b *bucket) checkRestore(v *keptVersion) error {
	switch a := &b.access; {
	case v.Marker:
	case a.owner != thisSource && digestOf(string(a.has)) != v.Policy && isPublic(a.has, b.name):
		return errors.New("the bucket has got a public policy since, which could open it: delete that policy for the undo")
	case digestOf(b.rules.has) != v.Rules:
		if id, found := b.threat(&version{Key: v.Key, Size: v.Size}); found {
			return fmt.Errorf("the bucket's lifecycle rules have changed since, and the rule %q could expire it at once: disable that rule for the undo", id)
		}
	}
	return nil
}

// restoreSetting brings back the document before. It fails if the setting is no longer after, which the run left.
func (b *bucket) restoreSetting(ctx context.Context, run, name string, before, after []byte) error {
	doc, has, err := b.destinationSetting(ctx, name)
	if err != nil {
		return err
	}
	want, err := valueOf(name, before)
	if err != nil || has == want {
		return err
	}
	left, err := valueOf(name, after)
	if err != nil {
		return err
	}
	closed := name == "policy" && !allowsSomething(doc) // by a run that did not finish, or by prepareRestore
	if !b.ownerOf(name, has).mayChange() || has != left && !isUnset(name, has) && !closed {
		return errors.New("it has changed since that run, and was kept")
	}
	switch name {
	case "policy":
		b.access.has = doc
		return b.restorePolicy(ctx, run, before)
	case "lifecycle":
		return b.restoreRules(ctx, run, has, before)
	case "versioning":
		lock, err := b.setting(ctx, b.to, "object-lock")
		if err != nil {
			return err
		} else if lock != nil {
			return errStaysEnabled
		}
	}
	return b.change(ctx, name, has, before)
}

// restorePolicy brings back a policy, or only its denials if the rest could open newer versions.
func (b *bucket) restorePolicy(ctx context.Context, run string, doc []byte) error {
	held := b.checkSameVersions(ctx, run, openedPrefixes(doc, b.name))
	if held == nil && isPublic(doc, b.name) {
		held = b.liftBlock(ctx, true)
	}
	if held == nil {
		return b.setPolicy(ctx, doc)
	}
	if err := b.setPolicy(ctx, denials(doc)); err != nil {
		return err
	}
	return fmt.Errorf("only its denials were restored, because %w. It was %s", held, bytes.TrimSpace(doc))
}

// restoreRules brings back lifecycle rules, unless they could expire newer versions.
func (b *bucket) restoreRules(ctx context.Context, run, has string, doc []byte) error {
	config, err := parseRules(doc)
	if err != nil {
		return err
	}
	var prefixes []string
	for _, r := range slices.DeleteFunc(config.Rules, func(r lifecycle.Rule) bool { return !expires(&r) }) {
		prefixes = append(prefixes, r.Prefix)
	}
	if err := b.checkSameVersions(ctx, run, prefixes); err != nil {
		return fmt.Errorf("the rules were not restored, because %w. They were %s", err, doc)
	}
	b.record.Final = true
	return b.change(ctx, "lifecycle", has, doc)
}

// checkSameVersions fails if the keys with these prefixes may have versions that they lacked when the run
// kept a setting. The restored setting would apply to those too.
func (b *bucket) checkSameVersions(ctx context.Context, run string, prefixes []string) error {
	if len(prefixes) > 0 && !slices.Contains(b.record.NoCopiesSince, run) {
		return errors.New("versions were imported since")
	}
	for _, prefix := range prefixes {
		l := b.listCopies()
		l.prefix = prefix
		for ; !l.ended; l.ahead = nil {
			if err := l.fetch(ctx); err != nil {
				return err
			}
			if slices.ContainsFunc(l.ahead, func(v version) bool { return v.foreign() }) {
				return errors.New("the bucket has versions of clients or of another source")
			}
		}
	}
	return nil
}
