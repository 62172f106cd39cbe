package api

import (
	"slices"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/s3"
)

func providerARN(a *iam.Account, url string) string {
	return iam.ARN(a, "oidc-provider", "/", directory.ProviderName(url))
}

// providerNames are those that policies may have for a provider, in its ARN and in condition keys. Issuers
// that end with a slash (Auth0, Entra ID) have it there on AWS; earlier releases left it out.
func providerNames(url string) []string {
	name := strings.TrimSuffix(directory.ProviderName(url), "/")
	return []string{name, name + "/"}
}

// createProvider makes the account accept a provider. The operator decides which providers the gateways
// may contact, so that an account cannot make them call arbitrary addresses.
func createProvider(q *query, w *s3.Writer) error {
	url := q.get("Url")
	if err := oidc.CheckURL(url); err != nil {
		return s3.E(s3.InvalidInput, err.Error())
	}
	if !q.tokens.Allowed(url) {
		return s3.E(s3.AccessDenied, "The gateways do not ask "+url+": the operator has to add it to oidc-issuers in gateway.toml.")
	}
	prints, err := q.thumbprints()
	if err != nil {
		return err
	}
	err = q.directory.PutProvider(q.ctx, q.account, url, false, func(p *directory.Provider) error {
		p.Audiences = q.list("ClientIDList.member.", "")
		slices.Sort(p.Audiences)
		p.Audiences = slices.Compact(p.Audiences)
		p.Thumbprints = prints
		return nil
	})
	if err != nil {
		return err
	}
	w.Text("OpenIDConnectProviderArn", providerARN(q.account, url))
	return nil
}

// provider finds the provider of the request's ARN.
func (q *query) provider() (*directory.Provider, error) {
	list, err := q.directory.Providers(q.ctx, q.account)
	if err != nil {
		return nil, err
	}
	arn := q.get("OpenIDConnectProviderArn")
	for _, p := range list {
		if strings.TrimSuffix(providerARN(q.account, p.Url), "/") == strings.TrimSuffix(arn, "/") {
			return p, nil
		}
	}
	return nil, s3.E(s3.NoSuchEntity, "OpenIDConnect Provider not found for arn "+arn)
}

func getProvider(q *query, w *s3.Writer) error {
	p, err := q.provider()
	if err != nil {
		return err
	}
	url := directory.ProviderName(p.Url)
	if host, _, _ := strings.Cut(url, "/"); strings.Contains(host, ":") {
		url = p.Url // AWS has none with a port, and Terraform takes NAME:PORT for another one than it made
	}
	w.Text("Url", url)
	w.Open("ClientIDList")
	for _, a := range p.Audiences {
		w.Text("member", a)
	}
	w.Close("ClientIDList")
	w.Open("ThumbprintList")
	for _, t := range p.Thumbprints {
		w.Text("member", t)
	}
	w.Close("ThumbprintList")
	w.Raw("CreateDate", queryTime(p.CreatedNs))
	return nil
}

func listProviders(q *query, w *s3.Writer) error {
	list, err := q.directory.Providers(q.ctx, q.account)
	if err != nil {
		return err
	}
	w.Open("OpenIDConnectProviderList")
	for _, p := range list {
		w.Open("member")
		w.Text("Arn", providerARN(q.account, p.Url))
		w.Close("member")
	}
	w.Close("OpenIDConnectProviderList")
	return nil
}

func deleteProvider(q *query, _ *s3.Writer) error {
	p, err := q.provider()
	if err != nil {
		return err
	}
	return q.directory.DeleteProvider(q.ctx, q.account, p.Url)
}

// Bounds of thumbprints, which are SHA-1 in hexadecimal digits.
const (
	thumbprintsMax   = 5
	thumbprintDigits = 40
)

// thumbprints are kept for clients that compare them with what they want. Certificates of providers are
// verified against certificate authorities instead.
func (q *query) thumbprints() ([]string, error) {
	list := q.list("ThumbprintList.member.", "")
	if len(list) > thumbprintsMax || slices.ContainsFunc(list, func(t string) bool { return len(t) != thumbprintDigits }) {
		return nil, s3.E(s3.ValidationError, "ThumbprintList has at most 5 thumbprints of 40 digits.")
	}
	return list, nil
}

func updateThumbprints(q *query, _ *s3.Writer) error {
	prints, err := q.thumbprints()
	if err != nil {
		return err
	}
	found, err := q.provider()
	if err != nil {
		return err
	}
	return q.directory.PutProvider(q.ctx, q.account, found.Url, true, func(p *directory.Provider) error {
		p.Thumbprints = prints
		return nil
	})
}

func changeAudiences(add bool) func(*query, *s3.Writer) error {
	return func(q *query, _ *s3.Writer) error {
		found, err := q.provider()
		if err != nil {
			return err
		}
		return q.directory.PutProvider(q.ctx, q.account, found.Url, true, func(p *directory.Provider) error {
			at, has := slices.BinarySearch(p.Audiences, q.get("ClientID"))
			switch {
			case add && !has:
				p.Audiences = slices.Insert(p.Audiences, at, q.get("ClientID"))
			case !add && has:
				p.Audiences = slices.Delete(p.Audiences, at, at+1)
			}
			return nil
		})
	}
}
