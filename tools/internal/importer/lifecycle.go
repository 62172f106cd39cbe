package importer

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
)

// Rules that run on an incomplete key would remove a delete marker whose older versions have yet
// to arrive. So the destination has none while versions are copied.

var errOwnRules = errors.New("the destination has other lifecycle rules than the source, which could expire objects during the import: delete them first")

// rules are the lifecycle rules of the source that Ashlar supports.
type rules struct {
	// exact needs answers = "minio" if a rule only counts noncurrent versions; portable lets such a rule wait a day.
	exact, portable []byte
	rejected        []Notice
	// installed says that the destination has them, foreign that it has others.
	installed, foreign bool
}

func (b *bucket) readRules(ctx context.Context) (r rules, err error) {
	doc, err := b.setting(ctx, b.from, "lifecycle")
	if err != nil {
		return r, err
	}
	var source struct {
		Rule []struct {
			ID   string
			Text string `xml:",innerxml"`
		}
	}
	if doc != nil {
		if err := xml.Unmarshal(doc, &source); err != nil {
			return r, err
		}
	}
	var config lifecycle.Config
	for _, rule := range source.Rule {
		one, err := s3.ParseLifecycleMinIO([]byte("<LifecycleConfiguration><Rule>" + rule.Text + "</Rule></LifecycleConfiguration>"))
		if err != nil {
			r.rejected = append(r.rejected, Notice{Type: Failed, Bucket: b.name, Item: fmt.Sprintf("lifecycle rule %q", rule.ID), Reason: err.Error()})
			continue
		}
		config.Rules = append(config.Rules, one.Rules...)
	}
	r.exact = rulesDocument(&config)
	for i := range config.Rules {
		if rule := &config.Rules[i]; rule.NoncurrentKeep > 0 {
			rule.NoncurrentDays = max(rule.NoncurrentDays, 1)
		}
	}
	r.portable = rulesDocument(&config)
	own, err := b.setting(ctx, b.to, "lifecycle")
	if err != nil || own == nil {
		return r, err
	}
	if r.foreign = bytes.Contains(own, []byte("Transition>")); r.foreign { // an import brings none
		return r, nil
	}
	has, err := s3.ParseLifecycleMinIO(own)
	if err != nil {
		return r, err
	}
	r.installed = bytes.Equal(rulesDocument(has), r.exact) || bytes.Equal(rulesDocument(has), r.portable)
	r.foreign = !r.installed
	return r, nil
}

func rulesDocument(c *lifecycle.Config) []byte {
	var w s3.Writer
	if len(c.Rules) > 0 {
		w.Lifecycle(c)
	}
	return w.B
}

// suspendLifecycle removes the rules that an earlier run installed. The source still has them,
// so the run that completes installs them again.
func (b *bucket) suspendLifecycle(ctx context.Context) error {
	if own, err := b.setting(ctx, b.to, "lifecycle"); err != nil || own == nil {
		return err
	}
	r, err := b.readRules(ctx)
	if err != nil {
		return err
	}
	if r.foreign {
		return errOwnRules
	}
	_, _, err = b.to.do(ctx, b.call(http.MethodDelete, "lifecycle", nil))
	b.suspended = err == nil
	return err
}

func (b *bucket) copyLifecycle(ctx context.Context) error {
	r, err := b.readRules(ctx)
	for _, n := range r.rejected {
		b.notice(n)
	}
	switch {
	case err != nil, r.exact == nil, r.installed:
		return err
	case r.foreign:
		return errOwnSetting
	case b.failed.Load() > 0:
		return errors.New("the rules are held back until all versions are imported")
	case b.extra.Load() > 0 && !b.suspended:
		return errHasExtra
	}
	err = b.put(ctx, "lifecycle", r.exact)
	if statusOf(err) == http.StatusBadRequest && !bytes.Equal(r.exact, r.portable) {
		if err = b.put(ctx, "lifecycle", r.portable); err == nil {
			b.changed("lifecycle", `NewerNoncurrentVersions now waits one day, because the gateway lacks answers = "minio"`)
		}
	}
	return err
}
