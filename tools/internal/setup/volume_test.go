package setup

import (
	"context"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
)

func TestCodeOfTheEnvironmentDoesNotStopALaterStart(t *testing.T) {
	var out strings.Builder
	c := &container{env: environment{code: ashlar.Code{K: 4, M: 2}}, run: run{
		out: &out, record: &record{Plan: plan{Large: ashlar.Code{K: 2, M: 2}}},
		Machine: &Machine{Devices: func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) { return nil, nil }},
	}}
	if err := c.checkStorage(t.Context()); err != nil || !strings.Contains(out.String(), "first start only") {
		t.Errorf("%q, %v", &out, err)
	}
}
