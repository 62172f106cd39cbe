package rewrap

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/keyring"
)

func TestThePermissionForAnEarlierSecretEndsWithTheCommand(t *testing.T) {
	for _, c := range []struct {
		reported, reseals bool
		want              string
	}{{true, true, ""}, {true, false, "run the command again"}, {false, true, "nothing was changed"}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, rows := t.Context(), metatest.NewModel()
			if _, err := keyring.UpdateRoster(ctx, rows, func(r *keyring.Roster) error { r.Format = 1; return nil }); err != nil {
				t.Fatal(err)
			}
			permitted := func() uint64 {
				r, err := keyring.ReadRoster(ctx, rows)
				if err != nil {
					t.Fatal(err)
				}
				return r.Overwrite
			}
			cluster := &Cluster{Meta: rows, Status: func(context.Context) (st health.Status, _ error) {
				if c.reported {
					st.Codes = []health.Code{{Code: health.KeysNotOnDisks, Summary: "ashlar keyring forget --accept-earlier-secret"}}
				}
				return st, nil
			}}
			err := cluster.AcceptEarlierSecret(ctx, func() *topology.Map {
				if c.reseals && permitted() == 7 {
					return &topology.Map{Keys: topology.DiskKeys{Version: 8, Stored: 8}}
				}
				return &topology.Map{Keys: topology.DiskKeys{Version: 7, Stored: 7}}
			})
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || permitted() != 0 {
				t.Errorf("%+v: %v; version %d may be overwritten", c, err, permitted())
			}
		})
	}
}
