package directory

import (
	"context"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/auth/accesscheck"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// Observe returns the identity of a user, with policies that report the statements
// that apply whenever they are evaluated.
func (d *Directory) Observe(ctx context.Context, a *iam.Account, user string, report func(accesscheck.Statement)) (*iam.Identity, error) {
	u, err := d.Get(ctx, a, User, user)
	if err != nil {
		return nil, err
	}
	if u.External != nil && !u.External.valid(d.clock()) {
		return nil, s3.E(s3.AccessDenied, "Every request of this user is denied, because the identity provider no longer confirms the user.")
	}
	sources, err := d.documentsOf(ctx, a, u, accesscheck.Source{User: u.Name})
	if err != nil {
		return nil, err
	}
	if u.External != nil {
		sources = append(sources, accesscheck.Source{User: u.Name, SignOn: true, Document: ownKeys})
	}
	for _, name := range u.Groups {
		g, err := d.Get(ctx, a, Group, name)
		if err != nil {
			return nil, err
		}
		more, err := d.documentsOf(ctx, a, g, accesscheck.Source{Group: g.Name})
		if err != nil {
			return nil, err
		}
		sources = append(sources, more...)
	}
	who, err := d.untrackedReader().userIdentity(ctx, a, u)
	if err != nil {
		return nil, err
	}
	who.Policies, who.Boundary = nil, nil
	for _, s := range sources {
		p := d.texts.parse(s.Document).Observed(func(m policy.Match) { report(accesscheck.Statement{Source: s, Match: m}) })
		if s.Boundary {
			who.Boundary = p
		} else {
			who.Policies = append(who.Policies, p)
		}
	}
	return who, nil
}

// documentsOf returns the inline policies, the attached ones and the boundary of a principal.
func (d *Directory) documentsOf(ctx context.Context, a *iam.Account, p *Principal, s accesscheck.Source) (list []accesscheck.Source, err error) {
	for _, doc := range p.Inline {
		s.Name, s.Document = doc.Name, doc.Text
		list = append(list, s)
	}
	for i, name := range append([]string{p.Boundary}, p.Attached...) {
		if name == "" {
			continue
		}
		if s.ARN, err = d.PolicyARN(ctx, a, name); err != nil {
			return nil, err
		}
		managed, _, err := d.Policy(ctx, a, s.ARN)
		if err != nil {
			return nil, err
		}
		s.Name, s.Document, s.Boundary = managed.Name, managed.Version(managed.Current).GetText(), i == 0
		list = append(list, s)
	}
	return list, nil
}
