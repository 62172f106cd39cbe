package oidc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/oauth2"
)

// User is what the provider says about a person.
type User struct {
	Subject, Name string
	Groups        []string
	RefreshToken  string
	// NameProblem says why Name is empty. GroupsProblem says why Groups may lack some of the
	// person's groups. Both are phrases with a remedy, for users and administrators.
	NameProblem, GroupsProblem string
	// Claims are those of the ID token, completed from the UserInfo endpoint if that was needed.
	Claims map[string]any
}

// user reads the claims of an ID token, which are nil without one.
func (c *Client) user(ctx context.Context, tokens *oauth2.Token, subject string, all map[string]any) (User, error) {
	u := User{Subject: subject, RefreshToken: tokens.RefreshToken, Claims: all}
	var failure error
	if from := c.discovered.Load().UserInfo; from != "" && (c.lacks(all, c.cfg.NameClaim) || c.lacks(all, c.cfg.GroupsClaim)) {
		var info claims
		if failure = c.verifier.document(ctx, from, tokens.AccessToken, &info); failure == nil {
			if info.Subject != subject {
				return u, refused("the provider's UserInfo is about another user")
			}
			u.Claims = merge(all, info.all)
		}
	}
	u.Name, u.NameProblem = c.name(u.Claims)
	if all == nil && c.cfg.GroupsClaim == "aud" { // UserInfo has no audience, but the tokens were issued to this client
		u.Groups = []string{c.cfg.ID}
		return u, failure
	}
	// Without an ID token or a name, more than the groups is missing.
	u.Groups, u.GroupsProblem = c.groups(u.Claims, all != nil && u.NameProblem == "")
	return u, failure
}

// lacks reports whether the UserInfo endpoint could add something to a claim.
func (c *Client) lacks(all map[string]any, claim string) bool {
	return claimAt(all, claim) == nil || c.unverified(all, claim) && all["email_verified"] == nil
}

// merge prefers the ID token. A verification counts only for the address that it came with.
func merge(token, info map[string]any) map[string]any {
	if email, ok := token["email"].(string); ok && info["email"] != email {
		delete(info, "email_verified")
		delete(info, "xms_edov")
	}
	for name, value := range token {
		withoutAddress := token["email"] == nil && (name == "email_verified" || name == "xms_edov")
		if value != nil && !withoutAddress {
			info[name] = value
		}
	}
	return info
}

// unverified reports whether a claim is an address that its user may have made up. Entra ID has
// the optional claim xms_edov in place of email_verified.
func (c *Client) unverified(all map[string]any, claim string) bool {
	isTrue := func(name string) bool { return slices.Equal(texts(all[name]), []string{"true"}) }
	return claim == "email" && !c.cfg.UnverifiedEmail && !isTrue("email_verified") && !isTrue("xms_edov")
}

const unverifiedProblem = "the identity provider has not verified the email address: email_verified is missing or false. " +
	"An administrator can choose another %s, or set allow-unverified-email if users cannot change their address"

func (c *Client) name(all map[string]any) (name, problem string) {
	name, _ = claimAt(all, c.cfg.NameClaim).(string)
	switch {
	case name == "":
		return "", fmt.Sprintf("the identity provider sends no user name in the claim %q. An administrator must check username-claim and scopes", c.cfg.NameClaim)
	case c.unverified(all, c.cfg.NameClaim):
		return "", fmt.Sprintf(unverifiedProblem, "username-claim")
	}
	return name, ""
}

// groups reads the groups claim. Its absence can mean "none" only if the other claims are complete.
func (c *Client) groups(all map[string]any, complete bool) (groups []string, problem string) {
	claim := c.cfg.GroupsClaim
	value := claimAt(all, claim)
	elsewhere, _ := all["_claim_names"].(map[string]any)
	switch {
	case value == nil && (elsewhere[claim] != nil || claim == "groups" && all["hasgroups"] != nil):
		return nil, "the user has too many groups for a token, so the identity provider sends only a reference to them (groups overage). " +
			"An administrator can limit the claim to the groups that are assigned to the application, or use roles"
	case value == nil && complete && c.cfg.OmitsEmptyGroups:
		return nil, ""
	case value == nil: // most providers leave out an empty list, but a lost scope or mapping looks the same
		return nil, fmt.Sprintf("the identity provider sends no claim %q. Either the user has no group, or an administrator must check groups-claim and scopes", claim)
	case c.unverified(all, claim):
		return nil, fmt.Sprintf(unverifiedProblem, "groups-claim")
	}
	groups, known := groupsIn(value)
	if !known {
		problem = fmt.Sprintf("the claim %q has an unsupported form. An administrator must make it a list of names, or correct groups-claim", claim)
	}
	return groups, problem
}

// groupsIn returns the names in a claim. If known is false, there may be others in another form.
func groupsIn(value any) (groups []string, known bool) {
	switch v := value.(type) {
	case string: // one name, unless it is a list that was written as a string
		return []string{v}, !strings.ContainsAny(v, ",;|[ \t\n")
	case map[string]any:
		return rolesIn(v)
	case []any:
		for _, element := range v {
			names := texts(element)
			switch element := element.(type) {
			case map[string]any:
				if names, known = rolesIn(element); !known {
					return texts(v), false
				}
			case []any, nil:
				return texts(v), false
			}
			groups = append(groups, names...)
		}
		return groups, true
	}
	return texts(value), false
}

// rolesIn reads Zitadel's form: each key is a role, and its value an object of organizations.
func rolesIn(object map[string]any) (roles []string, known bool) {
	for _, value := range object {
		organizations, ok := value.(map[string]any)
		if !ok {
			return nil, false
		}
		for _, domain := range organizations {
			if _, ok := domain.(string); !ok {
				return nil, false
			}
		}
	}
	return slices.Sorted(maps.Keys(object)), true
}

func claimAt(all map[string]any, path string) any {
	if value, ok := all[path]; ok {
		return value
	}
	first, rest, _ := strings.Cut(path, ".")
	if inner, ok := all[first].(map[string]any); ok {
		return claimAt(inner, rest)
	}
	return nil
}
