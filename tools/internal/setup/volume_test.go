package setup

import (
	"context"
	"errors"
	"os"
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

func TestVolumeOfMinIO(t *testing.T) {
	for _, drive := range []string{"", "/disk1"} {
		var out strings.Builder
		volume := t.TempDir()
		c := &container{run: run{out: &out, Machine: &Machine{ConfigDir: t.TempDir()}}}
		if err := errors.Join(c.checkNotMinIO(volume), os.MkdirAll(volume+drive+"/.minio.sys", 0o700)); err != nil {
			t.Fatal(err)
		}
		if err := c.checkNotMinIO(volume); err == nil || !strings.Contains(err.Error(), "`ashlar import`") {
			t.Errorf("a first start: %v", err)
		}
		if err := errors.Join(os.WriteFile(c.config(recordFile), nil, 0o600), c.checkNotMinIO(volume)); err != nil || !strings.Contains(out.String(), "`ashlar import`") {
			t.Errorf("a store that exists: %q, %v", &out, err)
		}
	}
}
