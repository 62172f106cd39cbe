package rowconv

import (
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// LifecycleVersion is a row as rules see it.
func LifecycleVersion(key string, m *row.Object) *lifecycle.Version {
	return &lifecycle.Version{
		Key: key, Bytes: m.Bytes, Tags: Tags(m.Attributes.GetTags()), Modified: FromNS(m.ModifiedNs), Marker: m.DeleteMarker,
		Class: ClassOf(m),
	}
}

func LifecycleConfig(m *row.Lifecycle) *lifecycle.Config {
	if m == nil {
		return nil
	}
	c := &lifecycle.Config{MinimumSize: m.MinimumSize}
	for _, r := range m.Rules {
		rule := lifecycle.Rule{
			ID: r.Id, Enabled: r.Enabled, Prefix: r.Prefix, Tags: Tags(r.Tags), Form: lifecycle.Form(r.Form),
			Days: joinDays(r.Days, r.FarDays), Date: ruleDate(r), LoneMarkers: r.LoneMarkers, AbortDays: joinDays(r.AbortDays, r.FarAbortDays),
			NoncurrentDays: joinDays(r.NoncurrentDays, r.FarNoncurrentDays), NoncurrentKeep: int(max(r.NoncurrentKeep, r.FarNoncurrentKeep)),
			EmptyPrefix: r.EmptyPrefix, KeepMarkers: r.KeepMarkers, Transitions: transitions(r.Transitions),
		}
		if r.HasGreater {
			rule.Greater = &r.GreaterBytes
		}
		if r.HasLess {
			rule.Less = &r.LessBytes
		}
		c.Rules = append(c.Rules, rule)
	}
	return c
}

func RowLifecycle(c *lifecycle.Config) *row.Lifecycle {
	if c == nil {
		return nil
	}
	m := &row.Lifecycle{MinimumSize: c.MinimumSize}
	for _, r := range c.Rules {
		rule := &row.LifecycleRule{
			Id: r.ID, Enabled: r.Enabled, Prefix: r.Prefix, Tags: RowTags(r.Tags), Form: row.LifecycleRule_Form(r.Form),
			LoneMarkers: r.LoneMarkers, NoncurrentKeep: uint32(r.NoncurrentKeep), EmptyPrefix: r.EmptyPrefix, KeepMarkers: r.KeepMarkers,
		}
		rule.Days, rule.FarDays = splitDays(r.Days)
		rule.NoncurrentDays, rule.FarNoncurrentDays = splitDays(r.NoncurrentDays)
		if rule.FarNoncurrentDays != 0 {
			rule.NoncurrentKeep, rule.FarNoncurrentKeep = 0, rule.NoncurrentKeep
		}
		rule.AbortDays, rule.FarAbortDays = splitDays(r.AbortDays)
		setRuleDate(rule, r.Date)
		rule.Transitions = rowTransitions(r.Transitions)
		if r.Greater != nil {
			rule.HasGreater, rule.GreaterBytes = true, *r.Greater
		}
		if r.Less != nil {
			rule.HasLess, rule.LessBytes = true, *r.Less
		}
		m.Rules = append(m.Rules, rule)
	}
	return m
}

func transitions(list []*row.Transition) (out []lifecycle.Transition) {
	for _, m := range list {
		t := lifecycle.Transition{Class: m.StorageClass, Noncurrent: m.Noncurrent, Keep: int(m.Keep), Days: int(m.Days)}
		if m.Date != nil {
			t.Date = instant(m.Date)
		}
		out = append(out, t)
	}
	return out
}

func rowTransitions(list []lifecycle.Transition) (out []*row.Transition) {
	for _, t := range list {
		m := &row.Transition{StorageClass: t.Class, Noncurrent: t.Noncurrent, Keep: uint32(t.Keep), Days: uint32(t.Days)}
		if !t.Date.IsZero() {
			m.Date = rowInstant(t.Date)
		}
		out = append(out, m)
	}
	return out
}
