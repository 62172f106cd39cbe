package signon

// A listed group that is renamed seems to have lost its members. For a group that only allows, that
// is safe. One with a denial is followed by its id, and if that fails, nobody is confirmed.

import (
	"context"
	"errors"
	"slices"

	"github.com/go-ldap/ldap/v3"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/job"
)

// keepDenials corrects the confirmation of a person with policies for the groups that have a denial.
func (s *Service) keepDenials(ctx context.Context, u *ldapUser, c *directory.Confirmation) error {
	a, err := s.account()
	if err != nil {
		return err
	}
	denying, err := s.denyingLDAPGroups(ctx, a)
	if err != nil || len(denying) == 0 {
		return err
	}
	return s.ldap.connected(ctx, func(in searcher) error {
		groups := slices.Clone(u.groups)
		for _, dn := range denying {
			present, err := s.locateGroup(ctx, a, in, dn)
			if err != nil {
				return err
			}
			member, unclear := slices.Contains(u.groups, dn), ""
			switch {
			case member:
			case present == "": // a hidden group looks deleted, and anybody may have joined it
				unclear = missingGroupProblem(dn)
			case present != dn:
				if member = slices.Contains(u.groups, present); !member {
					member, err = in.matches(present, in.groupFilter(u.DN, u.names...))
				}
			}
			if !member && unclear == "" && err == nil {
				unclear, err = in.hiddenMembership(u, present)
			}
			switch {
			case err != nil:
				return err
			case unclear != "":
				c.Groups, c.Policies, c.Unclear = nil, nil, unclear
				return nil
			case member:
				groups = append(groups, dn)
			}
		}
		c.Groups, c.Policies = s.ldap.byDN.of(groups)
		return nil
	})
}

func missingGroupProblem(dn string) string {
	return "the group " + dn + " has a denial, and cannot be found in the directory. An administrator must correct ldap.policies, or let bind-dn read the group"
}

// hiddenMembership returns why a person may be in a group although readGroups has not found it. A
// directory can record a membership in the group and in the person, and bind-dn may see only one.
func (s searcher) hiddenMembership(u *ldapUser, group string) (reason string, err error) {
	if s.GroupBase != "" {
		if slices.ContainsFunc(u.GetEqualFoldAttributeValues("memberOf"), func(dn string) bool { return normalDN(dn) == group }) {
			reason = "the group " + group + " has a denial, and only memberOf shows the membership. An administrator must let bind-dn read the group's members, or correct group-filter"
		}
		return reason, nil
	}
	listed, err := s.matches(group, s.groupFilter(u.DN, u.names...))
	if ldap.IsErrorWithCode(err, ldap.LDAPResultReferral) { // another server has the group
		return "", nil
	}
	if listed {
		reason = "the group " + group + " has a denial, and memberOf does not show the membership. An administrator must let bind-dn read memberOf, or set group-base"
	}
	return reason, err
}

// checkLDAPGroups fails while a group with a denial is missing.
func (s *Service) checkLDAPGroups(ctx context.Context, a *iam.Account) error {
	denying, err := s.denyingLDAPGroups(ctx, a)
	if err != nil {
		return job.Skip(err)
	}
	if len(denying) == 0 {
		return nil
	}
	var missing string
	err = s.ldap.connected(ctx, func(in searcher) error {
		for _, dn := range denying {
			if present, err := s.locateGroup(ctx, a, in, dn); err != nil {
				return err
			} else if present == "" {
				missing = dn
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return job.ErrSkipped // the checks of the users report an outage
	case missing != "":
		return errors.New("LDAP users are paused, because " + missingGroupProblem(missing))
	}
	return nil
}

// denyingLDAPGroups leaves out groups outside group-base, which have no members here.
func (s *Service) denyingLDAPGroups(ctx context.Context, a *iam.Account) ([]string, error) {
	groups, err := s.denyingGroups(ctx, a, s.ldap.byDN)
	return slices.DeleteFunc(groups, func(dn string) bool { return s.ldap.GroupBase != "" && !below(s.ldap.GroupBase, dn) }), err
}

// locateGroup returns the present name of a listed group, or "" if it is missing. It stores the
// group's id for the time after a rename.
func (s *Service) locateGroup(ctx context.Context, a *iam.Account, in searcher, dn string) (present string, err error) {
	id, err := s.users.ListedGroupID(ctx, a, dn)
	if err != nil {
		return "", err
	}
	switch entry, err := in.read(dn, anyEntry, idAttributes...); {
	case ldap.IsErrorWithCode(err, ldap.LDAPResultReferral): // another server has it
		return dn, nil
	case entry != nil && idOf(entry) != id:
		return dn, s.users.SetListedGroupID(ctx, a, dn, idOf(entry))
	case entry != nil:
		return dn, nil
	case err != nil || id == "":
		return "", err
	}
	return in.findByID(dn, id)
}

// findByID returns the name of the entry with an id, or "". It searches ever larger subtrees around
// the entry's former name, because the root of the directory is not configured.
func (s searcher) findByID(former, id string) (string, error) {
	dn, err := ldap.ParseDN(former)
	if err != nil {
		return "", err
	}
	for len(dn.RDNs) > 1 {
		dn.RDNs = dn.RDNs[1:]
		found, err := s.search(dn.String(), ldap.ScopeWholeSubtree, subjectFilter(id), 1, noAttributes)
		if len(found) > 0 {
			return normalDN(found[0].DN), nil
		}
		if err != nil && !ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultReferral) {
			return "", err
		}
	}
	return "", nil
}
