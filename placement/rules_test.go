package placement

import (
	"testing"

	"ashlar/placement/wire"
)

// TestEveryCallHasRoles: a call that the rules do not name would be rejected for everybody as soon as
// a cluster has certificates.
func TestEveryCallHasRoles(t *testing.T) {
	calls := map[string]bool{}
	for _, m := range wire.Placement_ServiceDesc.Methods {
		calls[m.MethodName] = true
	}
	for _, s := range wire.Placement_ServiceDesc.Streams {
		calls[s.StreamName] = true
	}
	for call := range calls {
		if len(rules[call]) == 0 {
			t.Errorf("nobody may call %s: add it to rules in secure.go", call)
		}
	}
	for call := range rules {
		if !calls[call] {
			t.Errorf("the rules have %s, and the service does not", call)
		}
	}
}
