package minioiam

// The policies that MinIO gives to people from LDAP and OpenID Connect become tables for gateway.toml.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

const providersItem = "identity providers"

func (r *Part) askProviders(ctx context.Context) {
	r.providers = &Providers{}
	if r.opt.Providers == nil {
		return
	}
	var err error
	if r.providers, err = r.opt.Providers(ctx); err != nil {
		r.providers = nil
		r.report(Changed, providersItem, "the source cannot be asked for them ("+err.Error()+"): use its root key. "+
			"Users of OpenID Connect may be missing from this report. If MinIO uses LDAP it rejects its local users, and they may work here")
	}
}

// isDN reports whether a name that the export has no user or group for is from LDAP.
func isDN(name string) bool { return strings.Contains(name, "=") }

// usesLDAP relies on the export's mappings if the source could not be asked.
func (r *Part) usesLDAP() bool {
	if r.providers != nil {
		return len(r.providers.LDAP) > 0
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(r.externalUsers())), isDN) || len(r.ldapGroups()) > 0
}

// externalUsers returns the mappings of users that are not MinIO's own.
func (e *Export) externalUsers() map[string]mapping {
	users := map[string]mapping{}
	maps.Copy(users, e.userPolicies)
	maps.Copy(users, e.externalPolicies)
	maps.DeleteFunc(users, func(name string, m mapping) bool {
		_, local := e.users[name]
		return local || m.Policy == ""
	})
	return users
}

// ldapGroups returns the policies of each group of LDAP.
func (e *Export) ldapGroups() map[string][]string {
	groups := map[string][]string{}
	for name, m := range e.groupPolicies {
		if _, local := e.groups[name]; !local && isDN(name) && len(e.attached(m)) > 0 {
			groups[name] = e.attached(m)
		}
	}
	return groups
}

// person names the parent of service accounts readably. For OpenID Connect, MinIO's own name is a hash.
func (e *Export) person(parent string) string {
	for _, a := range sorted(e.accounts) {
		if name := cmp.Or(a.Claims.PreferredUsername, a.Claims.Email, a.Claims.Name, a.Claims.Sub); a.Parent == parent && name != "" && !isDN(parent) {
			return string(name)
		}
	}
	return parent
}

// signOnSettings has the keys of gateway.toml that MinIO's settings decide, and examples for the rest.
type signOnSettings struct {
	LDAP *ldapSettings `toml:"ldap,omitempty"`
	OIDC *oidcSettings `toml:"oidc,omitempty"`
}

type ldapSettings struct {
	URLs              []string            `toml:"urls"`
	BindDN            string              `toml:"bind-dn,omitempty"`
	BindPasswordFile  string              `toml:"bind-password-file,omitempty"`
	UserBase          string              `toml:"user-base"`
	UserFilter        string              `toml:"user-filter,omitempty"`
	UsernameAttribute string              `toml:"username-attribute,omitempty"`
	GroupBase         string              `toml:"group-base,omitempty"`
	GroupFilter       string              `toml:"group-filter,omitempty"`
	Policies          map[string][]string `toml:"policies"`
}

type oidcSettings struct {
	Issuer           string              `toml:"issuer"`
	ClientID         string              `toml:"client-id"`
	ClientSecretFile string              `toml:"client-secret-file"`
	RedirectURL      string              `toml:"redirect-url"`
	Scopes           []string            `toml:"scopes,omitempty"`
	GroupsClaim      string              `toml:"groups-claim"`
	Policies         map[string][]string `toml:"policies"`
}

// planSignOn makes the settings for single sign-on. They name policies, so those must have their names by now.
func (r *Part) planSignOn() {
	r.signOnGroups = map[string][]string{}
	settings := signOnSettings{LDAP: r.ldapSettings(), OIDC: r.oidcSettings()}
	for item, policies := range sorted(r.signOnGroups) {
		r.reportNotes(item, policies)
	}
	for name, m := range sorted(r.externalUsers()) {
		item := kindUser.Item(r.person(name))
		switch {
		case isDN(name):
			r.report(Failed, item, "single sign-on gives policies to groups of LDAP, not to a user: put the user into a group, and list that in [ldap.policies] with "+m.Policy)
		case settings.OIDC != nil:
			r.report(Note, item, "this user of OpenID Connect had the policies "+m.Policy+", and gets those of its token through single sign-on")
		default:
			r.report(Failed, item, "users of OpenID Connect are not imported: set up single sign-on, and give its group the policies "+m.Policy)
		}
		r.reportNotes(item, r.attached(m))
	}
	if settings == (signOnSettings{}) {
		return
	}
	text, _ := toml.Marshal(settings) // strings, and lists and tables of them
	r.SignOn = string(text)
	for line := range strings.Lines(r.SignOn) {
		line = strings.TrimSpace(line)
		if line != "" {
			r.report(Note, "gateway.toml", line)
		}
	}
}

// namesHere returns the names here of the policies of a group of people. It fails if one was not imported,
// because that may deny something.
func (r *Part) namesHere(item string, policies []string) (names []string, ok bool) {
	for _, source := range policies {
		p := r.wants[kindPolicy][source]
		if p.err != nil {
			r.report(Failed, item, "its policy "+source+" was not imported, so it is left out of the settings for single sign-on")
			return nil, false
		}
		names = append(names, p.name)
	}
	return names, len(names) > 0
}

const installAdvice = "add the lines that begin with `note gateway.toml` to gateway.toml, or have --sign-on-file write them"

// nameAttribute finds the attribute that MinIO's filter compares with the typed name.
var nameAttribute = regexp.MustCompile(`\(([\w-]+)=%s\)`)

func (r *Part) ldapSettings() *ldapSettings {
	groups := r.ldapGroups()
	if r.providers == nil || len(r.providers.LDAP) == 0 {
		for dn, policies := range sorted(groups) {
			r.report(Failed, kindGroup.Item(dn), "groups of LDAP need single sign-on, and MinIO shows no directory: set up [ldap] in gateway.toml, "+
				"and list the group in [ldap.policies] with "+strings.Join(policies, ","))
			r.reportNotes(kindGroup.Item(dn), policies)
		}
		return nil
	}
	has := r.providers.LDAP[0].Settings
	placeholders := strings.NewReplacer("%s", "{username}", "%d", "{dn}")
	s := &ldapSettings{URLs: []string{"ldaps://" + has["server_addr"]}, BindDN: has["lookup_bind_dn"], UserBase: has["user_dn_search_base_dn"],
		UserFilter: placeholders.Replace(has["user_dn_search_filter"]), GroupBase: has["group_search_base_dn"],
		GroupFilter: placeholders.Replace(has["group_search_filter"]), Policies: map[string][]string{}}
	if has["server_insecure"] == "on" || has["server_starttls"] == "on" {
		s.URLs[0] = "ldap://" + has["server_addr"]
	}
	if s.BindDN != "" {
		s.BindPasswordFile = "/etc/ashlar/ldap.secret"
	}
	if match := nameAttribute.FindStringSubmatch(has["user_dn_search_filter"]); match != nil {
		s.UsernameAttribute = match[1]
	}
	for dn, policies := range sorted(groups) {
		if s.GroupFilter == "" {
			r.report(Note, kindGroup.Item(dn), "MinIO looks up no groups of LDAP, so its policies had no effect, and it is left out")
		} else if names, ok := r.namesHere(kindGroup.Item(dn), policies); ok {
			s.Policies[dn], r.signOnGroups[kindGroup.Item(dn)] = names, policies
			r.report(Changed, kindGroup.Item(dn), "its members get the policies "+strings.Join(names, ", ")+" through single sign-on")
		}
	}
	if len(s.Policies) == 0 {
		r.report(Changed, "LDAP", "no group has a policy, so there are no settings for single sign-on")
		return nil
	}
	advice := "its users need single sign-on: " + installAdvice + ". Put the password of bind-dn into bind-password-file"
	if has["server_insecure"] == "on" || has["tls_skip_verify"] == "on" {
		advice += ". Unlike MinIO's settings, these need TLS with a valid certificate"
	}
	if has["srv_record_name"] != "" {
		advice += ". MinIO finds the servers by SRV records: list them in urls"
	}
	r.report(Changed, "LDAP", advice)
	return s
}

func (r *Part) oidcSettings() (settings *oidcSettings) {
	if r.providers == nil {
		return nil
	}
	for _, p := range r.providers.OpenID {
		item := "OpenID Connect provider " + p.Settings["config_url"]
		if settings != nil {
			r.report(Failed, item, fmt.Sprintf("single sign-on has only one provider, so the users of the client %s are not imported: create a role that trusts it", p.Settings["client_id"]))
		} else {
			settings = r.oidcProvider(item, p.Settings)
		}
	}
	return settings
}

// usualScopes are those that a gateway asks for by default, if the provider has them.
var usualScopes = []string{"profile", "email", "groups", "offline_access"}

func (r *Part) oidcProvider(item string, has map[string]string) *oidcSettings {
	issuer, ok := strings.CutSuffix(has["config_url"], "/.well-known/openid-configuration")
	if !ok {
		r.report(Failed, item, "its users are not imported, because the URL does not show the issuer: set up [oidc] in gateway.toml")
		return nil
	}
	s := &oidcSettings{Issuer: issuer, ClientID: has["client_id"], ClientSecretFile: "/etc/ashlar/oidc.secret",
		RedirectURL: "https://console.example.com/sign-in/callback", Policies: map[string][]string{}}
	for scope := range strings.SplitSeq(has["scopes"], ",") {
		scope = strings.TrimSpace(scope)
		if scope != "" && scope != "openid" {
			s.Scopes = append(s.Scopes, scope)
		}
	}
	// A list replaces the gateway's choice, which also asks for the user's name and a refresh token.
	if !slices.ContainsFunc(s.Scopes, func(scope string) bool { return !slices.Contains(usualScopes, scope) }) {
		s.Scopes = nil
	} else if !slices.Contains(s.Scopes, "offline_access") {
		r.report(Note, item, "add offline_access to scopes if the provider knows it: without a refresh token, access keys work only shortly after a sign-in")
	}
	var policies []string
	var who string
	if has["role_policy"] != "" {
		// Every ID token has the client in its audience, so that claim stands for all users.
		policies, s.GroupsClaim = r.attached(mapping{has["role_policy"]}), "aud"
		if names, ok := r.namesHere(item, policies); ok {
			s.Policies[s.ClientID] = names
		}
		who = "all its users had the policies " + has["role_policy"]
	} else {
		s.GroupsClaim = has["claim_prefix"] + cmp.Or(has["claim_name"], "policy")
		for name, p := range sorted(r.wants[kindPolicy]) {
			if r.policies[name] == nil { // the import's own
				continue
			}
			if p.err != nil { // a token may name it for its denials
				r.report(Failed, item, "its users are not imported, because they may have the policy "+name+", which has failed")
				return nil
			}
			s.Policies[name] = []string{p.name}
			r.signOnGroups["OpenID Connect users with the policy "+name] = []string{name}
		}
		who = "its users had the policies that the claim " + s.GroupsClaim + " names"
		r.report(Changed, item, "the claim "+s.GroupsClaim+" must be a list or one name: a string with commas, which MinIO splits, gives no access")
	}
	if len(s.Policies) == 0 {
		r.report(Failed, item, "its users are not imported, because their policies are missing")
		return nil
	}
	r.signOnGroups[item] = policies
	r.report(Changed, item, who+", and need single sign-on: "+installAdvice+". Set redirect-url, and put the client's secret into client-secret-file")
	return s
}
