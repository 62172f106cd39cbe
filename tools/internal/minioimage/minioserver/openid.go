package minioserver

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/trust"
)

const (
	openIDPrefix  = "MINIO_IDENTITY_OPENID_"
	discoveryPath = "/.well-known/openid-configuration"
	// callbackPath is where the provider sends a browser back to MinIO's console.
	callbackPath = "/oauth_callback"
)

// provider is the variables MINIO_IDENTITY_OPENID_KEY_ID of one ID.
type provider struct {
	*translation
	suffix string
}

func (p provider) name(key string) string { return openIDPrefix + key + p.suffix }
func (p provider) take(key string) string { return p.variables.take(p.name(key)) }

// readOpenID translates a provider to [oidc]. It leaves the variables that it does not know, which stop the start.
func (t *translation) readOpenID() error {
	urls := slices.DeleteFunc(t.variables.sorted(), func(name string) bool {
		return !strings.HasPrefix(name, openIDPrefix+"CONFIG_URL") || t.variables.turnedOff(name)
	})
	switch len(urls) {
	case 0:
		return nil
	case 1:
		return provider{t, strings.TrimPrefix(urls[0], openIDPrefix+"CONFIG_URL")}.read()
	}
	return fmt.Errorf("%s: Ashlar's single sign-on has only one provider, so remove the others", strings.Join(urls, ", "))
}

func (p provider) read() error {
	issuer, ok := strings.CutSuffix(p.take("CONFIG_URL"), discoveryPath)
	issuerURL, err := url.Parse(issuer)
	if !ok || err != nil || issuerURL.Host == "" || issuerURL.User != nil {
		return fmt.Errorf("%s: want the issuer's URL followed by %s", p.name("CONFIG_URL"), discoveryPath)
	}
	client := p.take("CLIENT_ID")
	if client == "" {
		return fmt.Errorf("set %s", p.name("CLIENT_ID"))
	}
	redirect, err := p.readRedirect()
	if err != nil {
		return err
	}
	table := map[string]any{"issuer": issuer, "client-id": client, "redirect-url": redirect.String(), "minio-policies": true}
	if secret := p.take("CLIENT_SECRET"); secret != "" {
		table["client-secret-file"] = p.holdSecret("minio-openid.secret", secret)
	}
	if scopes := splitList(p.take("SCOPES")); len(scopes) > 0 {
		table["scopes"] = scopes
	}
	if label := p.take("DISPLAY_NAME"); label != "" {
		table["label"] = label
	}
	if err := p.readPolicies(table, client); err != nil {
		return err
	}
	for _, key := range []string{"ENABLE", "COMMENT", "REDIRECT_URI_DYNAMIC"} {
		p.take(key)
	}
	p.note("Warning: unlike at MinIO, the tokens of %s do not work with AssumeRoleWithWebIdentity, claims also count from its UserInfo endpoint, "+
		"and access keys work only while it confirms their user. See minio-container.md.", issuer)
	if !trust.Private(issuerURL) || !trust.Private(redirect) {
		table["unencrypted"] = true
		p.note("Warning: single sign-on uses unencrypted HTTP, as MinIO's variables ask. Whoever can intercept that traffic can sign in as any user.")
	}
	p.Gateway["oidc"] = table
	return nil
}

// readRedirect returns the address that is registered at the provider.
func (p provider) readRedirect() (*url.URL, error) {
	if p.Gateway["console"] == nil {
		return nil, fmt.Errorf("%s: single sign-on needs the console. Add --console-address, and do not turn MINIO_BROWSER off", p.name("CONFIG_URL"))
	}
	console := strings.TrimSuffix(p.variables.take("MINIO_BROWSER_REDIRECT_URL"), "/")
	u, err := url.Parse(cmp.Or(p.take("REDIRECT_URI"), console+callbackPath))
	if err != nil || u.Host == "" || u.Path != callbackPath {
		return nil, fmt.Errorf("%s: set MINIO_BROWSER_REDIRECT_URL to the console's URL, without a path, such as https://console.example.org", p.name("CONFIG_URL"))
	}
	return u, nil
}

func (p provider) readPolicies(table map[string]any, client string) error {
	const claimDefault = "policy"
	claim, policies := p.take("CLAIM_PREFIX")+cmp.Or(p.take("CLAIM_NAME"), claimDefault), p.take("ROLE_POLICY")
	userInfo := p.take("CLAIM_USERINFO")
	switch {
	case policies == "" && userInfo != "" && !isOn(userInfo):
		return fmt.Errorf("%s must be on or unset: if the ID token lacks the claim %q, Ashlar always reads it from the UserInfo endpoint. "+
			"Check that this grants no unwanted policies", p.name("CLAIM_USERINFO"), claim)
	case policies == "":
		table["groups-claim"] = claim
		p.note("Users of single sign-on get the policies that their claim %q names.", claim)
	case claim != claimDefault:
		return fmt.Errorf("set only one of %s and %s", p.name("ROLE_POLICY"), p.name("CLAIM_NAME"))
	default:
		names := strings.Split(policies, ",")
		for i, name := range names {
			names[i] = strings.TrimSpace(name)
		}
		names = slices.DeleteFunc(names, func(name string) bool { return name == "" }) // it would deny every sign-in
		// Every ID token has the client in its audience, so that claim stands for all users.
		table["groups-claim"], table["policies"] = "aud", map[string][]string{client: names}
		p.note("All users of single sign-on get the policies %s.", policies)
	}
	return nil
}
