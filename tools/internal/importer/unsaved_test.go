package importer

import (
	"context"
	"strings"
	"testing"

	"ashlar/tools/identity"
	"ashlar/tools/internal/importer/importplan"
)

// unsavedUsers is a part whose changes take effect, but which full disks do not save.
type unsavedUsers struct{ importplan.Part }

func (unsavedUsers) Plan(context.Context, *importplan.Plan) error { return nil }

func (unsavedUsers) Apply(context.Context, *importplan.Plan) error {
	return &identity.Error{Code: "ChangeNotSaved"}
}

func TestUnsavedIdentitiesHoldUpNoBucket(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "")
	from.put("data/a", "content")
	err := New(Options{Source: from.Client, Destination: to.Client, Parallel: 2, Identities: unsavedUsers{}}, func(Notice) {}).Run(t.Context())
	if got := to.read("data/a"); err == nil || !strings.Contains(err.Error(), "ChangeNotSaved") || !strings.Contains(got, "content") {
		t.Errorf("the destination has %q: %v", got, err)
	}
}
