package iam

import (
	"context"
	"maps"
	"testing"

	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/sigv4"
)

// rejecting returns a credential together with its rejection.
type rejecting struct{}

func (rejecting) Lookup(context.Context, string, string) (sigv4.Credential, error) {
	return sigv4.Credential{Secret: "secret", Holder: Unknown}, sigv4.ErrUnknownKey
}

type examining struct{ rejecting }

func (examining) Examine(context.Context, string, string) Standing {
	return Standing{Reason: "inactive"}
}

func TestExamine(t *testing.T) {
	static, err := NewStatic(KeyConfig{AccessKey: "ROOT", SecretKey: "secret"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := Examine(t.Context(), static, "ROOT", ""); got.Holder == nil || got.Holder.Kind != Root || got.Secret != "secret" {
		t.Errorf("a key that works: %+v", got)
	}
	if got := Examine(t.Context(), rejecting{}, "KEY", ""); got != (Standing{}) {
		t.Errorf("an unknown key: %+v", got)
	}
	if got := Examine(t.Context(), examining{}, "KEY", ""); got != (Standing{Reason: "inactive"}) {
		t.Errorf("a key that is known to be rejected: %+v", got)
	}
}

func TestOriginDetails(t *testing.T) {
	roles := []session.Role{{Account: "1", Name: "first"}, {Account: "2", Name: "second"}}
	for origin, want := range map[*session.Origin]map[string]string{
		nil: nil, {}: nil,
		{Holder: "ann", Key: &session.Key{ID: "KEY"}, Roles: roles}: {"SessionOf": "ann", "SessionOfKey": "KEY", "SessionOfRoles": "1:role/first 2:role/second"},
	} {
		if got := (&Identity{Origin: origin}).OriginDetails(); !maps.Equal(got, want) {
			t.Errorf("%+v: got %v, want %v", origin, got, want)
		}
	}
}
