//go:build integration

package integrity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/inspect"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

// stripesHave is what both who count the pieces of stripes say.
type stripesHave struct {
	codes                                    string
	lacking, atRisk, lost, unknown, leftover uint64
	pieces, damaged, young, twice, unchecked uint64
}

// reported is what a fresh report of the cluster says.
func reported(t *testing.T, c *dev.Cluster) stripesHave {
	t.Helper()
	args := operate.NewCount(ashlar.NewID())
	var r operate.Repairs
	devtest.Eventually(t, time.Minute, func() error {
		b, err := c.Ask(t.Context(), operate.RepairReport, args)
		if err == nil {
			r = operate.Repairs{}
			err = json.Unmarshal(b, &r)
		}
		if err == nil && r.Count.Ended.IsZero() {
			err = fmt.Errorf("%d of %d ranges are counted", r.Count.Done, r.Count.Ranges)
		}
		return err
	})
	n := r.Count
	return stripesHave{
		codes: fmt.Sprint(n.Codes), lacking: n.Lacking, atRisk: n.AtRisk, lost: n.Lost, unknown: n.Unknown, leftover: n.Leftover,
		pieces: n.Pieces, young: n.Young, unchecked: uint64(len(n.Silent)),
	}
}

// verified is what lies on the disks.
func verified(t *testing.T, c *dev.Cluster) stripesHave {
	t.Helper()
	disks, err := dev.DisksOf(c.Config().Dir)
	if err != nil {
		t.Fatal(err)
	}
	v, err := inspect.Verify(t.Context(), disks, inspect.VerifyOptions{
		Settle: clustertest.MissingAfter,
		Refers: func(ctx context.Context, all []inspect.Stripe) (refers []bool, err error) {
			err = askAbout(ctx, c, operate.StripeRefers, all, &refers)
			return refers, err
		},
		Decrypt: func(ctx context.Context, all []inspect.Stripe) ([]inspect.Stripe, error) {
			var told []operate.Owned
			err := askAbout(ctx, c, operate.StripeOwners, all, &told)
			for i, o := range told {
				all[i].Bucket, all[i].Key, all[i].NamesKey = o.Bucket, string(o.Key), o.NamesKey
			}
			return all, err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return stripesHave{
		codes: fmt.Sprint(v.Codes), lacking: v.Lacking, atRisk: v.AtRisk, lost: v.Lost, unknown: v.Unknown, leftover: v.Leftover,
		pieces: v.Pieces, damaged: v.Damaged, twice: v.Twice, unchecked: uint64(v.UnreadDevices + v.UnreadSegments),
	}
}

func askAbout(ctx context.Context, c *dev.Cluster, question string, all []inspect.Stripe, answer any) error {
	var owned []operate.Owned
	for _, s := range all {
		owned = append(owned, operate.Owned{Stripe: s.ID, Bucket: s.Bucket, Key: []byte(s.Key), Part: s.Part, NamesKey: s.NamesKey})
	}
	list, err := json.Marshal(owned)
	if err != nil {
		return err
	}
	b, err := c.Ask(ctx, question, []string{string(list)})
	if err != nil {
		return err
	}
	return json.Unmarshal(b, answer)
}

// agree waits until the report and the disks say the same, and returns it.
func agree(t *testing.T, c *dev.Cluster, when string) (same stripesHave) {
	t.Helper()
	began := time.Now()
	devtest.Eventually(t, time.Minute, func() error {
		if same = reported(t, c); same.young > 0 { // too early to read all disks
			return fmt.Errorf("%s: the report says %+v", when, same)
		}
		if verified := verified(t, c); same != verified {
			return fmt.Errorf("%s: the report says %+v, the disks %+v", when, same, verified)
		}
		return nil
	})
	t.Logf("%s: %+v, after %.1f s", when, same, time.Since(began).Seconds())
	return same
}

// TestReportAndDisksAgree has the hosts count the pieces of all stripes, and reads the disks
// with other code: before all pieces of a disk are destroyed, while they cannot be made
// again, and after they were.
func TestReportAndDisksAgree(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members, cfg.TrashGrace = 3, 1, time.Second
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := clustertest.Samples(1, "live")
	for i := range 5 {
		objects = append(objects, clustertest.ShortSamples(uint64(i), fmt.Sprint("more", i))...)
	}
	clustertest.PutAll(t, g, objects)
	for _, o := range objects[40:] {
		if _, err := g.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.Key}); err != nil {
			t.Fatal(err)
		}
	}
	objects = objects[:40]
	in := clustertest.Inspect(c)
	leftover := plant(t, in, "nobody/0", 3<<20)[0]
	for i := range leftover.Disks[1:] {
		forget(t, in, leftover, i+1)
	}
	devtest.Eventually(t, clustertest.HealBound, func() error { // the counts below must not include deleted objects
		for _, shard := range clustertest.GarbageOf(t, c).Shards {
			if shard.Rows > 0 {
				return fmt.Errorf("the trash has %+v", shard)
			}
		}
		return nil
	})
	before := agree(t, c, "before")
	if before.lacking != 0 || before.leftover != 1 || before.pieces == 0 {
		t.Errorf("everything was whole but one stripe without an object: %+v", before)
	}

	victim := c.Config().Layout()[2].Disks[1].Name
	if victim == leftover.Disks[0] { // the hosts cannot count a piece on a dead disk
		victim = c.Config().Layout()[2].Disks[2].Name
	}
	destroyed := destroy(t, in, victim, leftover.ID)
	if err := c.Fault(t.Context(), dev.KillDisk, victim); err != nil {
		t.Fatal(err)
	}
	during := agree(t, c, "during")
	if during.lacking != uint64(destroyed) || during.pieces != before.pieces-uint64(destroyed) || destroyed == 0 {
		t.Errorf("%d pieces were destroyed: %+v", destroyed, during)
	}
	program := devtest.Program(t)
	for _, args := range [][]string{{"inspect", "verify", "--settle", "1s"}, {"repair", "report", "--now", "--check"}} {
		out, err := exec.Command(program, append(args, "--dir", cfg.Dir)...).CombinedOutput()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 10 || !strings.HasPrefix(string(out), "DEGRADED") {
			t.Errorf("%v: %v", args, err)
		}
		t.Logf("%v\n%s", args, out)
	}

	if err := c.Fault(t.Context(), dev.ReviveDisk, victim); err != nil {
		t.Fatal(err)
	}
	devtest.Eventually(t, clustertest.HealBound, func() error {
		if r := reported(t, c); r.lacking > 0 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	if after := agree(t, c, "after"); after != before {
		t.Errorf("repaired: %+v, it was %+v", after, before)
	}
	clustertest.CheckAll(t, g, objects[:9], "repaired")
}

// destroy deletes every piece on a disk but that of one stripe, and returns the number of those of objects.
func destroy(t *testing.T, in *clustertest.Inspector, name string, but ashlar.StripeID) (n int) {
	t.Helper()
	m := in.Place.Map()
	i := slices.IndexFunc(m.Disks, func(d topology.Disk) bool { return d.Name == name })
	host, err := in.Registry.Pieces(m.Disks[i].Host)
	if err != nil {
		t.Fatal(err)
	}
	lists, err := host.(wire.Counter).ListPieces(t.Context(), wire.ListRequest{Max: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range lists {
		for _, p := range l.Pieces {
			if l.Disk != m.Disks[i].ID || p.Stripe == but {
				continue
			}
			if err := host.DeletePiece(t.Context(), l.Disk, m.Epoch, p.PieceID); err != nil {
				t.Fatal(err)
			}
			if !p.Stripe.IsJournal() {
				n++
			}
		}
	}
	return n
}

// TestNoFalseAlarm counts and verifies while objects are written, replaced and deleted.
// Nothing is ever missing.
func TestNoFalseAlarm(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members, cfg.TrashGrace = 2, 1, time.Second
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for w := range 3 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(77, uint64(w)))
			for n := 0; ashlar.Sleep(ctx, 50*time.Millisecond) == nil; n++ {
				key := fmt.Sprintf("busy/%d/%d", w, rng.IntN(20))
				var err error
				if rng.IntN(4) == 0 {
					_, err = g.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &key})
				} else {
					err = clustertest.Put(ctx, g, clustertest.Object{Key: key, Seq: n, Body: clustertest.Content(77, key, n, []int{10, 5000, 200_000, 10, 5000, 200_000, 500_000, 3 << 20}[rng.IntN(8)])})
				}
				if err != nil && ctx.Err() == nil {
					t.Errorf("%s: %v", key, err)
				}
			}
		})
	}
	for began, n := time.Now(), 0; time.Since(began) < 2*clustertest.MissingAfter || n < 3; n++ {
		time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second)))
		for who, count := range map[string]func(*testing.T, *dev.Cluster) stripesHave{"the report": reported, "the disks": verified} {
			s := count(t, c)
			t.Logf("%s: %+v", who, s)
			if s.lacking+s.atRisk+s.lost+s.unknown+s.damaged+s.unchecked > 0 {
				t.Errorf("%s: something is missing while nothing is: %+v", who, s)
			}
		}
	}
}
