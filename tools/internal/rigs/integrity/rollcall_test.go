//go:build integration

package integrity

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestForgottenPieces plants what a coordinator leaves that is killed after its
// quorum: stripes without their last pieces, and nobody who knows of them. From
// the moment that a host is seen to have come and gone the cluster does not say
// HEALTHY until every stripe is whole.
func TestForgottenPieces(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Disks, cfg.Members = 2, 1
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := clustertest.Samples(31, "forgotten")
	clustertest.PutAll(t, g, objects)
	devtest.AwaitHealthy(t, clustertest.HealBound, c.Status)
	in := clustertest.Inspect(c)
	clustertest.AwaitWhole(t, c, in, objects, "written")
	forgotten := 0
	for _, o := range objects {
		stripes, err := in.Locate(t.Context(), o.Key)
		if err != nil {
			t.Fatal(err)
		}
		for i, s := range stripes {
			n := s.Code.Pieces()
			for _, lost := range []int{i % n, (i + 1) % n}[:s.Code.M] { // seat 0 among them
				forget(t, in, s, lost)
				forgotten++
			}
		}
	}
	victim := c.Config().Layout()[0].Name
	for _, verb := range []string{dev.KillHost, dev.ReviveHost} {
		if err := c.Fault(t.Context(), verb, victim); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	devtest.Eventually(t, clustertest.HealBound, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		st, err := c.Status(ctx)
		if err != nil {
			return err
		}
		var missing []string
		for _, o := range objects {
			missing = append(missing, missingPieces(t, in, o.Key)...)
		}
		if st.Verdict == health.Healthy && len(missing) > 0 {
			t.Fatalf("%s, and pieces are missing: %q", st.Verdict, missing)
		}
		if len(missing) > 0 || st.Verdict != health.Healthy {
			return fmt.Errorf("%s, %d pieces of %d are missing", st.Verdict, len(missing), forgotten)
		}
		return nil
	})
	t.Logf("%d forgotten pieces were back %.1f s after the host", forgotten, time.Since(began).Seconds())
	clustertest.CheckAll(t, g, objects, "whole again")
}

// forget deletes one piece from its disk.
func forget(t *testing.T, in *clustertest.Inspector, s clustertest.StripeAt, piece int) {
	t.Helper()
	m := in.Place.Map()
	at := m.Seat(s.ID, piece)
	host, err := in.Registry.Pieces(at.Host)
	if err == nil {
		err = host.DeletePiece(t.Context(), at.Disk, m.Epoch, wire.PieceID{Stripe: s.ID, Index: uint8(piece)})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// missingPieces describes the pieces of an object that are not there.
func missingPieces(t *testing.T, in *clustertest.Inspector, key string) (missing []string) {
	t.Helper()
	stripes, err := in.Locate(t.Context(), key)
	if err != nil && !ashlar.Is(err, ashlar.Unavailable) {
		t.Fatal(err)
	}
	for _, s := range stripes {
		for i, has := range s.Has {
			if has != "yes" {
				missing = append(missing, fmt.Sprintf("piece %d of %v", i, s))
			}
		}
	}
	return missing
}
