package signon

import (
	"slices"

	"ashlar/s3gw/iam/directory"
)

// Report is what a provider says about a person, and what a sign-in would make of it.
type Report struct {
	Provider string `json:"provider"`
	// Received has the claims, or the attributes of the entry.
	Received map[string][]string `json:"received"`
	Subject  string              `json:"subject"`
	// Name is as the provider spells it. User is the IAM user that a first sign-in creates.
	Name string `json:"name"`
	User string `json:"user"`
	// MatchedGroups are the Groups that have policies.
	Groups        []string `json:"groups"`
	MatchedGroups []string `json:"matched_groups"`
	Policies      []string `json:"policies"`
	Warnings      []string `json:"warnings,omitempty"`
	// Problem says why the person cannot sign in.
	Problem string `json:"problem,omitempty"`
}

func newReport(c directory.Confirmation, received map[string][]string, groups []string) Report {
	r := Report{Provider: c.Provider, Received: received, Subject: c.Subject, Name: c.Name,
		Groups: slices.Sorted(slices.Values(groups)), MatchedGroups: c.Groups, Policies: c.Policies}
	var err error
	if r.User, err = directory.ExternalName(c.Name); err != nil {
		r.Problem = "the name is empty, or has /, * or a control character: choose another username-claim or username-attribute"
	} else if len(c.Policies) == 0 {
		r.Problem = "no group is listed under policies in gateway.toml"
	}
	return r
}
