package transport

import (
	"os/user"
	"testing"
)

func TestCheckUser(t *testing.T) {
	lookup := func(name string) (*user.User, error) {
		if name != gatewayUser {
			return nil, user.UnknownUserError(name)
		}
		return &user.User{Uid: "992"}, nil
	}
	for _, c := range []struct {
		peer int
		name string
		ok   bool
	}{
		{992, gatewayUser, true}, {990, gatewayUser, true}, {990, "missing", true},
		{1000, gatewayUser, false}, {0, gatewayUser, false}, {992, "missing", false}, {0, "missing", false},
	} {
		if err := checkUser(c.peer, 990, c.name, lookup); (err == nil) != c.ok {
			t.Errorf("uid %d for the user %s: %v", c.peer, c.name, err)
		}
	}
}
