package directory

// How two states of an identity are combined if both sites may have changed it. Neither site knows
// the state from before, so what only one of them allows may have been revoked by the other. It is
// withheld, and the conflict names it. What one of them denies is denied.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/replication"
)

const (
	// conflictPolicy begins the names of the inline policies that a merge adds.
	conflictPolicy = "site-conflict-"
	// allowsNothing and trustsNobody stand where a document must exist, and no statement is left.
	allowsNothing = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","NotAction":"*","Resource":"*"}]}`
	trustsNobody  = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Principal":{"AWS":"*"}}]}`
)

// intersect is policy.Intersect with "" for no document.
func intersect(a, b string, kind policy.Kind) string {
	document := func(text string) []byte {
		if text == "" {
			return nil
		}
		return []byte(text)
	}
	return string(policy.Intersect(document(a), document(b), kind, ""))
}

// ExportToMerge is Export for a state that is given to Merge.
func (m *Mirror) ExportToMerge(ctx context.Context, key []byte) (*RowState, error) {
	state, err := m.Export(ctx, key)
	if err != nil || state.Value == nil || !isSort(key, byte(User)) && !isSort(key, byte(Group)) && !isSort(key, byte(Role)) {
		return state, err
	}
	p := &Principal{}
	if err := decode(&meta.Row{Key: key, Value: state.Value}, p); err != nil {
		return nil, err
	}
	state.Denials, err = m.d.inheritedDenials(ctx, accountOfRow(key), p)
	return state, err
}

func viaPolicy(name string) string { return fmt.Sprintf("attached policy %q", name) }
func viaGroup(name string) string  { return fmt.Sprintf("group %q", name) }

// inheritedDenials returns the Deny statements of a principal's attached policies and groups, as
// documents by viaPolicy and viaGroup.
func (d *Directory) inheritedDenials(ctx context.Context, a *iam.Account, p *Principal) (map[string][]string, error) {
	denials := map[string][]string{}
	add := func(via, text string) {
		if denial := intersect(text, "", policy.Identity); denial != "" {
			denials[via] = append(denials[via], denial)
		}
	}
	for _, name := range p.Attached {
		if strings.HasPrefix(name, builtinMark) { // those only allow
			continue
		}
		managed := &Policy{}
		if _, err := d.get(ctx, keyOf(a, sortPolicy, name), managed); err != nil {
			return nil, err
		}
		add(viaPolicy(name), managed.Version(managed.Current).GetText())
	}
	for _, name := range p.Groups {
		group := &Principal{}
		if _, err := d.get(ctx, keyOf(a, byte(Group), name), group); err != nil {
			return nil, err
		}
		for _, doc := range group.Inline {
			add(viaGroup(name), doc.Text)
		}
		attached, err := d.inheritedDenials(ctx, a, &Principal{Attached: group.Attached})
		if err != nil {
			return nil, err
		}
		for _, texts := range attached {
			denials[viaGroup(name)] = append(denials[viaGroup(name)], texts...)
		}
	}
	return denials, nil
}

// narrowText combines two documents. none stands in the result if no statement is left.
func (g *merging) narrowText(what, ours, theirs string, kind policy.Kind, none string) string {
	if ours == theirs {
		return ours
	}
	both := cmp.Or(intersect(ours, theirs, kind), none)
	g.withheld = append(g.withheld, replication.Withheld(what, ours, theirs, both)...)
	return both
}

// narrowList returns the names that both lists have, and those that only one has. The latter are
// written by describe.
func (g *merging) narrowList(ours, theirs []string, describe func(string) string) (both, oneSided []string) {
	for _, name := range ours {
		if slices.Contains(theirs, name) {
			both = append(both, name)
		} else {
			oneSided, g.withheld = append(oneSided, describe(name)), append(g.withheld, replication.OfPrimary+describe(name))
		}
	}
	for _, name := range theirs {
		if !slices.Contains(ours, name) {
			oneSided, g.withheld = append(oneSided, describe(name)), append(g.withheld, replication.OfFormerPrimary+describe(name))
		}
	}
	return both, oneSided
}

// narrowPrincipal stores a user, group or role that may do no more than either state of it.
func (g *merging) narrowPrincipal(ours, theirs *Principal) (conflict string, err error) {
	next := proto.CloneOf(ours)
	next.Inline = g.narrowInline(ours, theirs)
	next.Trust = g.narrowText("trust policy", ours.Trust, theirs.Trust, policy.Trust, trustsNobody)
	next.SessionSecondsMax = min(ours.SessionSecondsMax, theirs.SessionSecondsMax)

	var groups, policies []string
	next.Groups, groups = g.narrowList(ours.Groups, theirs.Groups, viaGroup)
	if next.External == nil {
		next.Attached, policies = g.narrowList(ours.Attached, theirs.Attached, viaPolicy)
	} else { // its attached policies follow its identity provider
		next.External.Removals = max(next.External.Removals, theirs.External.GetRemovals())
	}
	// Removing a policy or a group must not end its denials.
	own, err := g.d.inheritedDenials(g.ctx, g.account(), ours)
	if err != nil {
		return "", err
	}
	for _, via := range slices.Concat(groups, policies) {
		for _, text := range slices.Concat(own[via], g.theirs.Denials[via]) {
			addDenial(next, text)
		}
	}
	if err := g.narrowBoundary(next, theirs.Boundary); err != nil {
		return "", err
	}
	if proto.Equal(next, ours) {
		return g.notTaken(), nil
	}
	g.recount(ours, next)
	return replication.Narrowed, g.put(g.theirs.Key, next)
}

func (g *merging) narrowInline(ours, theirs *Principal) (both []*Document) {
	texts := map[string][2]string{}
	for side, p := range []*Principal{ours, theirs} {
		for _, doc := range p.Inline {
			pair := texts[doc.Name]
			pair[side] = doc.Text
			texts[doc.Name] = pair
		}
	}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if text := g.narrowText(fmt.Sprintf("inline policy %q", name), texts[name][0], texts[name][1], policy.Identity, ""); text != "" {
			both = append(both, &Document{Name: name, Text: text})
		}
	}
	return both
}

// addDenial gives a principal an inline policy. Its name follows from its text, so a repeated merge adds no second one.
func addDenial(p *Principal, text string) {
	name := fmt.Sprintf("%s%.4x", conflictPolicy, sha256.Sum256([]byte(text)))
	if at, found := findInline(p, name); found {
		p.Inline[at].Text = text
	} else {
		p.Inline = slices.Insert(p.Inline, at, &Document{Name: name, Text: text})
	}
}

// narrowBoundary takes the former primary's boundary. A principal has only one, so it is denied
// everything if it would need two, or if the primary lacks that policy.
func (g *merging) narrowBoundary(p *Principal, theirs string) (err error) {
	if theirs == "" || theirs == p.Boundary {
		return nil
	}
	exists := strings.HasPrefix(theirs, builtinMark)
	if !exists {
		if exists, err = g.read(keyOf(g.account(), sortPolicy, theirs), &Policy{}); err != nil {
			return err
		}
	}
	if exists && p.Boundary == "" {
		p.Boundary = theirs
		return nil
	}
	addDenial(p, DenyAll)
	g.withheld = append(g.withheld, fmt.Sprintf("%spermissions boundary %q; an inline policy denies everything instead", replication.OfFormerPrimary, theirs))
	return nil
}

// narrowPolicy gives a managed policy a version that allows no more than the current one of either site.
func (g *merging) narrowPolicy() (conflict string, err error) {
	ours, theirs := &Policy{}, &Policy{}
	if err := g.both(ours, theirs); err != nil {
		return "", err
	}
	own := ours.Version(ours.Current).GetText()
	both := g.narrowText("policy", own, theirs.Version(theirs.Current).GetText(), policy.Identity, allowsNothing)
	if both == own {
		return g.notTaken(), nil
	}
	// This can exceed VersionsMax: no version is deleted for it.
	ours.Last++
	ours.Current, ours.UpdatedNs = ours.Last, g.d.clock().UnixNano()
	ours.Versions = append(ours.Versions, &PolicyVersion{Number: ours.Last, Text: both, CreatedNs: ours.UpdatedNs})
	return replication.Narrowed, g.put(g.theirs.Key, ours)
}

func (g *merging) narrowProvider() (conflict string, err error) {
	ours, theirs := &Provider{}, &Provider{}
	if err := g.both(ours, theirs); err != nil {
		return "", err
	}
	both, _ := g.narrowList(ours.Audiences, theirs.Audiences, func(id string) string { return fmt.Sprintf("client id %q", id) })
	if len(both) == len(ours.Audiences) {
		return g.notTaken(), nil
	}
	ours.Audiences = both
	return replication.Narrowed, g.put(g.theirs.Key, ours)
}
