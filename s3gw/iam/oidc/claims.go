package oidc

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"
)

// claims are what a token says: those of every token, and all by name.
type claims struct {
	jwt.Claims
	all map[string]any
}

// UnmarshalJSON reads the payload. go-jose's decoder rejects a duplicate claim, and does not take Sub for
// sub.
func (c *claims) UnmarshalJSON(b []byte) error {
	if err := json.Unmarshal(b, &c.Claims); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.SetNumberType(json.UnmarshalJSONNumber)
	return d.Decode(&c.all)
}

// parties returns those for whom the token was issued: the client that requested it, if azp names one, or
// else its audiences. At some providers, such as Google, anybody can request any audience, so only azp
// says who has the token.
func (c *claims) parties() []string {
	if azp, _ := c.all["azp"].(string); azp != "" {
		return []string{azp}
	}
	return c.Audience
}

// conditionKeys are the claims as trust policies ask for them. As on AWS, aud is the client that asked for
// the token if the token names one, and oaud always the audience. An address is there only if the provider
// has verified it.
func (c *claims) conditionKeys() map[string][]string {
	keys := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(c.all)) {
		v, low := c.all[name], strings.ToLower(name)
		if _, exact := c.all[low]; name != low && (exact || reserved[low] || keys[low] != nil) || strings.Contains(name, ":") {
			continue // policies cannot tell them apart
		}
		if values := texts(v); len(values) > 0 {
			keys[low] = values
		}
	}
	keys["aud"], keys["oaud"] = c.parties(), c.Audience
	if !slices.Equal(keys["email_verified"], []string{"true"}) {
		delete(keys, "email")
	}
	return keys
}

// reserved are the names that no claim may take in another case.
var reserved = map[string]bool{"aud": true, "oaud": true, "azp": true, "sub": true, "amr": true, "email": true, "email_verified": true}

// texts returns the values of a claim that is a string, a number, a boolean, or a list of them. An object
// has none.
func texts(v any) (list []string) {
	switch v := v.(type) {
	case string:
		return []string{v}
	case bool:
		return []string{strconv.FormatBool(v)}
	case json.Number:
		return []string{v.String()}
	case []any:
		for _, one := range v {
			if _, nested := one.([]any); !nested {
				list = append(list, texts(one)...)
			}
		}
	}
	return list
}
