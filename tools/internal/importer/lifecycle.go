package importer

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
)

// While the source is in use it can overwrite an object or drop a rule, and the same rules would then
// expire at the destination what the source keeps. So only a final run installs them, at its end, and
// every run removes them before it writes.

var errOwnRules = errors.New("the destination has other lifecycle rules than the source, which could expire objects during the import: delete them first")

// rules are the lifecycle rules of both sides.
type rules struct {
	// want are those of the source that Ashlar supports, and differences says what that leaves out.
	want        *lifecycle.Config
	differences []Notice
	// unreadable is why want is not known.
	unreadable error
	// has is the canonical text of the destination's, and foreign says that no import wrote them.
	has     string
	foreign bool
	// suspended says that this run has removed them.
	suspended bool
	// shifted says that a version which the source has deleted stays above one that the source has.
	shifted atomic.Bool
}

func (b *bucket) readRules(ctx context.Context) (*lifecycle.Config, []Notice, error) {
	doc, err := b.setting(ctx, b.from, "lifecycle")
	if err != nil || doc == nil {
		return nil, nil, err
	}
	var source struct {
		Rule []struct {
			ID   string
			Text string `xml:",innerxml"`
		}
	}
	if err := xml.Unmarshal(doc, &source); err != nil {
		return nil, nil, err
	}
	var config lifecycle.Config
	var differences []Notice
	for _, rule := range source.Rule {
		n := Notice{Type: Changed, Bucket: b.name, Item: fmt.Sprintf("lifecycle rule %q", rule.ID)}
		one, err := s3.ParseLifecycleMinIO([]byte("<LifecycleConfiguration><Rule>" + rule.Text + "</Rule></LifecycleConfiguration>"))
		if err != nil {
			n.Reason = "it was left out: " + err.Error()
			differences = append(differences, n)
			continue
		}
		r := one.Rules[0]
		if r.NoncurrentKeep > 0 && r.NoncurrentDays == 0 && !b.Target.MinIO {
			r.NoncurrentDays, n.Reason = 1, `NewerNoncurrentVersions now waits one day, because the gateway lacks answers = "minio"`
			differences = append(differences, n)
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

// rulesText leaves out the ids, which are random for rules that came without one.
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

// reviewRules removes imported rules, unless a final run installed them and they are still the source's.
func (b *bucket) reviewRules(ctx context.Context) error {
	r := &b.rules
	if r.want, r.differences, r.unreadable = b.readRules(ctx); fatal(r.unreadable) {
		return r.unreadable
	}
	own, err := b.setting(ctx, b.to, "lifecycle")
	if err != nil || own == nil {
		return err
	}
	if r.has = string(own); !bytes.Contains(own, []byte("Transition>")) { // an import brings none
		config, err := s3.ParseLifecycleMinIO(own)
		if err != nil {
			return err
		}
		r.has = rulesText(config)
	}
	same := r.has == rulesText(r.want)
	if r.foreign = !same && !b.owns("lifecycle", r.has); r.foreign || same && b.record.Final {
		return nil
	}
	if rulesText(r.want) == "" && r.unreadable == nil {
		b.removing("lifecycle")
	}
	return b.suspendRules(ctx)
}

func (b *bucket) suspendRules(ctx context.Context) error {
	r := &b.rules
	if r.foreign {
		return errOwnRules
	} else if r.has == "" {
		return nil
	}
	b.record.Final = false
	err := b.replace(ctx, "lifecycle", r.has, "", nil)
	if err == nil {
		r.has, r.suspended = "", true
	}
	return err
}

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
	case r.foreign && want == "":
		b.changed("lifecycle", "the source has no rules, and those of the destination were kept: they can delete imported objects")
	case r.foreign:
		return errOwnSetting
	case want == r.has:
	case !b.opt.Final:
		b.changed("lifecycle", "the rules are not active until a run with --final, because they could expire what the source keeps")
	case b.failures.Load() > 0:
		return errors.New("the rules are held back until all versions are imported")
	case b.ofClients.Load() && !r.suspended:
		return errors.New("the rules would also apply to versions that clients wrote to the destination: set them yourself")
	case r.shifted.Load() && slices.ContainsFunc(r.want.Rules, func(r lifecycle.Rule) bool { return r.NoncurrentDays > 0 || r.NoncurrentKeep > 0 }):
		return errors.New("the versions that were kept could make the rules expire older ones early: remove them, or set the rules yourself")
	default:
		b.record.Final = true
		return b.replace(ctx, "lifecycle", "", want, rulesDocument(r.want))
	}
	return nil
}
