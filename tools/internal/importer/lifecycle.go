package importer

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
)

// While the source is in use it can overwrite an object or drop a rule, and the same rules would then
// expire at the destination what the source keeps. So only a final run installs them, at its end, and
// every run removes them before it writes.

// rules are the lifecycle rules of both sides.
type rules struct {
	// want are the source's rules that Ashlar can apply, and differences says what that leaves out.
	want        *lifecycle.Config
	differences []Notice
	// unreadable is why want is not known.
	unreadable error
	// before are the destination's rules when the run began, and owner says whose they are.
	before *lifecycle.Config
	owner  owner
	// threats are those of before that the run cannot suspend, and that the source does not have too.
	threats []lifecycle.Rule
	// has is the rulesText of the destination's present rules.
	has string
	// reachesOthers says for each rule of want that it covers a key with a version of a client or another source.
	reachesOthers []atomic.Bool
	// shifted says that a version which the source has deleted stays above one that the source has. That
	// one then has more newer versions here, and a rule that counts those would expire it early.
	shifted atomic.Bool
}

// parseRules reads the destination's rules, which may be absent.
func parseRules(doc []byte) (*lifecycle.Config, error) {
	if doc == nil {
		return nil, nil
	}
	return s3.ParseRemoteLifecycle(doc)
}

func ruleItem(id string) string { return fmt.Sprintf("lifecycle rule %q", id) }

// readRules returns the source's rules as far as they are safe here, and a notice for each difference.
func (b *bucket) readRules(ctx context.Context) (*lifecycle.Config, []Notice, error) {
	doc, err := b.setting(ctx, b.from, "lifecycle")
	if err != nil || doc == nil {
		return nil, nil, err
	}
	var source struct{ Rule []sourceRule }
	if err := xml.Unmarshal(doc, &source); err != nil {
		return nil, nil, err
	}
	var config lifecycle.Config
	var differences []Notice
	for i, rule := range source.Rule {
		differs := func(reason string) {
			differences = append(differences, Notice{Type: Changed, Bucket: b.name, Item: ruleItem(rule.ID), Reason: reason, Detail: rule.Text})
		}
		one, err := s3.ParseLifecycleMinIO([]byte("<LifecycleConfiguration><Rule>" + rule.Text + "</Rule></LifecycleConfiguration>"))
		if err != nil {
			differs("it was left out: " + err.Error())
			continue
		}
		if why := rule.deletesMoreThanMinIO(source.Rule[:i], source.Rule[i+1:]); b.source.minio && why != "" {
			differs("it was held back, because it would delete versions that MinIO keeps: " + why)
			continue
		}
		r := one.Rules[0]
		if how := harmlessDifference(&r); b.source.minio && b.versioned && how != "" {
			differs(how)
		}
		if r.NoncurrentKeep > 0 && r.NoncurrentDays == 0 && !b.Target.MinIO {
			r.NoncurrentDays = 1
			differs(`NewerNoncurrentVersions now waits one day, because the gateway lacks answers = "minio"`)
		}
		config.Rules = append(config.Rules, r)
	}
	return &config, differences, nil
}

func rulesDocument(c *lifecycle.Config) []byte {
	var w s3.Writer
	if c != nil && len(c.Rules) > 0 {
		w.Lifecycle(c)
	}
	return w.B
}

// rulesText returns a form in which rules can be compared. It leaves out the ids, which are random for
// rules that came without one.
func rulesText(c *lifecycle.Config) string {
	if c == nil {
		return ""
	}
	plain := lifecycle.Config{Rules: slices.Clone(c.Rules)}
	for i := range plain.Rules {
		plain.Rules[i].ID = ""
	}
	return string(rulesDocument(&plain))
}

func ruleText(r lifecycle.Rule) string {
	return rulesText(&lifecycle.Config{Rules: []lifecycle.Rule{r}})
}

// ruleTexts returns the set of a configuration's rules.
func ruleTexts(c *lifecycle.Config) map[string]bool {
	texts := map[string]bool{}
	if c != nil {
		for _, r := range c.Rules {
			texts[ruleText(r)] = true
		}
	}
	return texts
}

func expiresCurrent(r *lifecycle.Rule) bool { return r.Enabled && (r.Days > 0 || !r.Date.IsZero()) }

func expiresNoncurrent(r *lifecycle.Rule) bool {
	return r.Enabled && (r.NoncurrentDays > 0 || r.NoncurrentKeep > 0)
}

func expires(r *lifecycle.Rule) bool {
	return expiresCurrent(r) || expiresNoncurrent(r) || r.Enabled && r.LoneMarkers
}

// readOwnRules reads the destination's rules, and selects those that could expire what the run copies.
func (b *bucket) readOwnRules(ctx context.Context) error {
	r := &b.rules
	doc, err := b.setting(ctx, b.to, "lifecycle")
	if err == nil {
		r.before, err = parseRules(doc)
	}
	if err != nil {
		return fmt.Errorf("its lifecycle rules cannot be read, so nothing was copied: %w", err)
	}
	r.has = rulesText(r.before)
	if r.owner, err = b.review(ctx, "lifecycle", r.has); err != nil || r.before == nil || r.owner == thisSource {
		return err
	}
	atSource := ruleTexts(r.want)
	for _, rule := range r.before.Rules {
		if r.owner == anotherSource || !atSource[ruleText(rule)] {
			r.threats = append(r.threats, rule)
		}
	}
	return nil
}

// checkExpiry fails a version that a rule of the destination could expire, and the source's would not.
func (b *bucket) checkExpiry(v *version) error {
	if id, found := b.threat(v); found {
		return fmt.Errorf("the destination's lifecycle rule %q could expire it, also at once, because it keeps its time: disable that rule, or import into another bucket", id)
	}
	return nil
}

// threat returns such a rule. The tags of an object are not known yet, so a rule with tags counts too,
// except for a file, which has none.
func (b *bucket) threat(v *version) (id string, found bool) {
	for i := range b.rules.threats {
		r, size := &b.rules.threats[i], uint64(v.Size)
		matches := strings.HasPrefix(v.Key, r.Prefix) && (r.Greater == nil || size > *r.Greater) && (r.Less == nil || size < *r.Less) && (b.root == nil || len(r.Tags) == 0)
		if matches && (expiresCurrent(r) || b.versioned && expiresNoncurrent(r)) {
			return r.ID, true
		}
	}
	return "", false
}

// reviewRules reads the rules of both sides, and removes the imported ones from the destination. They stay
// if the source's cannot be read, or if a final run installed them and the source still has the same.
// prepareWrites removes those too if the run writes.
func (b *bucket) reviewRules(ctx context.Context) error {
	r := &b.rules
	r.want, r.differences, r.unreadable = b.readRules(ctx)
	if fatal(r.unreadable) {
		return r.unreadable
	}
	if r.want != nil {
		r.reachesOthers = make([]atomic.Bool, len(r.want.Rules))
	}
	if err := b.readOwnRules(ctx); err != nil || r.owner != thisSource {
		return err
	}
	if r.unreadable != nil || r.has == rulesText(r.want) && b.record.Final {
		return nil
	}
	if err := b.keepForUndo(ctx, "lifecycle", rulesDocument(r.before), rulesDocument(r.want)); err != nil {
		return err
	}
	return b.suspendRules(ctx)
}

// suspendRules removes the rules that this source brought.
func (b *bucket) suspendRules(ctx context.Context) error {
	r := &b.rules
	if r.owner != thisSource || r.has == "" {
		return nil
	}
	b.record.Final = false
	err := b.change(ctx, "lifecycle", r.has, nil)
	if err == nil {
		r.has = ""
	}
	return err
}

// noteOthers marks the rules that cover a key which has a version of a client or of another source.
func (r *rules) noteOthers(key string) {
	for i := range r.reachesOthers {
		if strings.HasPrefix(key, r.want.Rules[i].Prefix) {
			r.reachesOthers[i].Store(true)
		}
	}
}

// copyRules installs the source's rules at the end of a final run, or reports why they are not active.
func (b *bucket) copyRules(ctx context.Context) error {
	r := &b.rules
	for _, n := range r.differences {
		b.notice(n)
	}
	if b.opt.Final && r.unreadable == nil { // a run can take days
		if now, _, err := b.readRules(ctx); err != nil {
			return err
		} else if rulesText(now) != rulesText(r.want) {
			return errChanged
		}
	}
	switch want := rulesText(r.want); {
	case r.unreadable != nil:
		return r.unreadable
	case want == r.has && r.owner == deleter: // neither side has any, so the record forgets them
		return b.own(ctx, "lifecycle")
	case want == r.has:
		for i := range r.reachesOthers {
			b.reportReach(i)
		}
	case !r.owner.mayChange() && want == "":
		b.changed("lifecycle", "the source has no rules, and those of the destination were kept: they can delete imported objects")
	case !r.owner.mayChange():
		return b.conflict("lifecycle", r.has, want)
	case !b.opt.Final:
		b.changed("lifecycle", "the rules are not active until a run with --final, because they could expire what the source keeps")
	case b.hasFailedKeys():
		return errors.New("the rules are held back until each version is imported or its failure is acknowledged")
	default:
		return b.installRules(ctx)
	}
	return nil
}

// reportReach names an imported rule that was active when others wrote what it covers.
func (b *bucket) reportReach(i int) {
	if r := &b.rules; r.owner == thisSource && r.want.Rules[i].Enabled && r.reachesOthers[i].Load() {
		b.changed(ruleItem(r.want.Rules[i].ID), "it also applies to what others have written to the destination since it was imported")
	}
}

// installRules activates the source's rules, except those that would expire more than they do there.
func (b *bucket) installRules(ctx context.Context) error {
	r := &b.rules
	var safe lifecycle.Config
	wasActive := ruleTexts(r.before)
	for i, rule := range r.want.Rules {
		why := ""
		switch {
		case rule.Enabled && r.reachesOthers[i].Load() && (!wasActive[ruleText(rule)] || len(b.others) > 0):
			why = "it would also expire versions of clients or of another source"
		case expiresNoncurrent(&rule) && r.shifted.Load():
			why = "the versions that were kept could make it expire older ones early"
		case expiresCurrent(&rule) && b.staysSuspended:
			why = "versioning is suspended at the destination, so it would delete null versions that the source keeps"
		default:
			b.reportReach(i)
			safe.Rules = append(safe.Rules, rule)
			continue
		}
		b.notice(Notice{Type: Failed, Bucket: b.name, Item: ruleItem(rule.ID), Reason: "it was held back, because " + why + ": set it yourself if that is wanted", Detail: ruleText(rule)})
	}
	if safe.Rules == nil {
		return nil
	}
	b.record.Final = true
	return b.change(ctx, "lifecycle", "", rulesDocument(&safe))
}
