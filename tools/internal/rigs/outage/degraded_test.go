//go:build integration

package outage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// refuseBound is how long a request takes at most to be refused when the map
// shows that it cannot be served. Only a campaign, which has the machine to itself, demands
// that. Package stripe checks the cause in virtual time: such a request waits for no disk.
func refuseBound() time.Duration {
	if devtest.IsCampaign() {
		return 15 * time.Second
	}
	return clustertest.RequestBound
}

// TestDegraded breaks clusters of several codes within and beyond what they
// tolerate, and compares every answer with what the group table predicts.
func TestDegraded(t *testing.T) {
	t.Parallel()
	zonesInTurn := 1
	if devtest.IsCampaign() {
		zonesInTurn = 3
	}
	for _, c := range []struct {
		code                           ashlar.Code
		zones, hosts, disks, zonesDown int
		shortStripes                   bool
	}{
		{ashlar.Code{K: 4, M: 2}, 3, 2, 4, zonesInTurn, true},
		{ashlar.Code{K: 8, M: 4}, 3, 2, 2, 1, false},
		{ashlar.Code{K: 1, M: 2}, 3, 2, 1, 1, true},
	} {
		t.Run(c.code.String(), func(t *testing.T) {
			t.Parallel()
			cfg := clustertest.Config(t)
			cfg.DefaultEncryption = "none" // the code follows from the size as stored
			cfg.Profile, cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members = c.code, c.zones, c.hosts, c.disks, 1
			d := &degraded{t: t, samples: clustertest.Samples}
			if c.shortStripes {
				cfg.StripeBytes, d.samples = clustertest.ShortStripeBytes, clustertest.ShortSamples
			}
			d.Cluster = clustertest.StartOne(t, cfg)
			d.s3 = clustertest.S3Client(t, d.S3(), cfg)
			d.in = clustertest.Inspect(d.Cluster)
			clustertest.MakeBucket(t, d.s3)
			d.objects = d.samples(7, "before")
			clustertest.PutAll(t, d.s3, d.objects)
			clustertest.AwaitWhole(t, d.Cluster, d.in, d.objects, "written")
			devtest.AwaitHealthy(t, clustertest.HealBound, d.Status)
			d.disksOfGroup()
			for z := range c.zonesDown {
				d.zone(z)
			}
		})
	}
}

// degraded is a cluster under test and what it should hold.
type degraded struct {
	*dev.Cluster
	t       *testing.T
	s3      *s3.Client
	in      *clustertest.Inspector
	objects []clustertest.Object
	round   int
	samples func(seed uint64, prefix string) []clustertest.Object
}

// disksOfGroup kills the disks of one group one by one, beyond the tolerance,
// and revives them.
func (d *degraded) disksOfGroup() {
	large := d.objects[len(d.objects)-2]
	stripes, err := d.in.Locate(d.t.Context(), large.Key)
	if err != nil || stripes[0].Code != d.Config().Profile {
		d.t.Fatalf("%v, %v", stripes, err)
	}
	names := stripes[0].Disks[:stripes[0].Code.M+1]
	for i, name := range names {
		clustertest.Apply(d.t, d, dev.KillDisk, name)
		if dead := i + 1; dead == 1 || dead >= int(stripes[0].Code.M) {
			d.check(fmt.Sprintf("%d of %d disks of a group are dead", dead, stripes[0].Code.Pieces()))
		}
	}
	if d.readable(large.Key, len(large.Body)) {
		d.t.Errorf("%s should be beyond its tolerance", large.Key)
	}
	for _, name := range names {
		clustertest.Apply(d.t, d, dev.ReviveDisk, name)
	}
	d.check("the disks are back")
}

// zone kills the hosts of a zone one by one, and revives them.
func (d *degraded) zone(z int) {
	hosts := slices.Clone(d.Config().Layout()[z*d.Config().Hosts : (z+1)*d.Config().Hosts])
	if z%2 == 1 {
		slices.Reverse(hosts)
	}
	for i, h := range hosts {
		clustertest.Apply(d.t, d, dev.KillHost, h.Name)
		d.check(fmt.Sprintf("%d of %d hosts of zone %s are dead", i+1, len(hosts), h.Zone))
	}
	for _, o := range d.objects {
		if !d.readable(o.Key, len(o.Body)) {
			d.t.Errorf("zone %s is down: %s of %d bytes cannot be read", hosts[0].Zone, o.Key, len(o.Body))
		}
	}
	for _, h := range hosts {
		clustertest.Apply(d.t, d, dev.ReviveHost, h.Name)
	}
}

// check reads, writes, lists and deletes, and demands of every request what the
// group table predicts.
func (d *degraded) check(when string) {
	d.t.Helper()
	d.round++
	reads, refusedReads := 0, 0
	for _, o := range d.objects {
		if d.readable(o.Key, len(o.Body)) {
			clustertest.CheckOne(d.t, d.s3, o, when)
			reads++
		} else {
			d.wantUnreadable(o, when)
			refusedReads++
		}
	}
	stored, refused := 0, 0
	for _, o := range d.samples(uint64(100+d.round), fmt.Sprintf("round%d", d.round)) {
		if !d.writable(len(o.Body)) {
			d.wantRefused(o, when)
			refused++
			continue
		}
		ctx, done := clustertest.Bounded(d.t, clustertest.RequestBound, when+": PUT "+o.Key)
		err := clustertest.Put(ctx, d.s3, o)
		done()
		if err != nil {
			d.t.Errorf("%s: PUT %s of %d bytes: %v", when, o.Key, len(o.Body), err)
			continue
		}
		stored++
		clustertest.CheckOne(d.t, d.s3, o, when)
		if stored%2 == 0 {
			d.delete(o, when)
		}
	}
	d.t.Logf("%s: %d objects read, %d unreadable; %d PUTs stored, %d refused", when, reads, refusedReads, stored, refused)
}

// writable reports whether enough disks live for an object of that size: pieces whose
// own disks are away go to others.
func (d *degraded) writable(size int) bool {
	m, live := d.Placement().Map(), 0
	for n := range m.Disks {
		if m.Live(topology.DiskNum(n)) {
			live++
		}
	}
	code := m.Settings.Small
	if size > int(m.Settings.SmallMax) {
		code = m.Settings.Large
	}
	return live >= code.Quorum()
}

// readable reports whether every stripe of an object has as many live disks as its code
// needs.
func (d *degraded) readable(key string, size int) bool {
	bucket, _, err := d.in.Extents(d.t.Context(), d.objects[0].Key)
	if err != nil {
		d.t.Fatal(err)
	}
	m := d.Placement().Map()
	s := m.Settings
	e := ashlar.Extent{Bytes: uint64(size), StripeBytes: s.StripeBytes, SmallMax: s.SmallMax, Large: s.Large, Small: s.Small}
	for stripe := range e.Stripes(bucket, key, 0, e.Bytes) {
		if liveDisks(m, stripe) < int(stripe.Code.K) {
			return false
		}
	}
	return true
}

func liveDisks(m *topology.Map, s ashlar.Stripe) (live int) {
	_, g := m.Group(s.ID)
	for _, n := range g.Disks[:s.Code.Pieces()] {
		if m.Live(n) {
			live++
		}
	}
	return live
}

// wantUnreadable demands that an object with too few pieces is refused in time:
// it is neither absent nor read wrong, and its metadata is there.
func (d *degraded) wantUnreadable(o clustertest.Object, when string) {
	d.t.Helper()
	ctx, done := clustertest.Bounded(d.t, refuseBound(), when+": refused GET "+o.Key)
	_, err := clustertest.Get(ctx, d.s3, o.Key, "")
	done()
	// If the first stripe can be read, the answer has begun and must break off.
	first := int(d.Placement().Map().Settings.StripeBytes)
	begun := len(o.Body) > first && d.readable(o.Key, first)
	if code := clustertest.HTTPStatus(err); err == nil || code != http.StatusServiceUnavailable && !(begun && code == 0) {
		d.t.Errorf("%s: GET %s, which has fewer than k pieces: %v, want 503", when, o.Key, err)
	}
	head, err := d.s3.HeadObject(d.t.Context(), &s3.HeadObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.Key})
	if err != nil || aws.ToInt64(head.ContentLength) != int64(len(o.Body)) {
		d.t.Errorf("%s: HEAD %s: %v", when, o.Key, err)
	}
}

// wantRefused demands that a PUT that cannot reach its quorum gets 503 in time
// and stores nothing.
func (d *degraded) wantRefused(o clustertest.Object, when string) {
	d.t.Helper()
	ctx, done := clustertest.Bounded(d.t, refuseBound(), when+": refused PUT "+o.Key)
	err := clustertest.Put(ctx, d.s3, o)
	done()
	if clustertest.HTTPStatus(err) != http.StatusServiceUnavailable {
		d.t.Errorf("%s: PUT %s of %d bytes, which cannot reach its quorum: %v, want 503", when, o.Key, len(o.Body), err)
	}
	d.wantAbsent(o.Key, when)
}

func (d *degraded) delete(o clustertest.Object, when string) {
	d.t.Helper()
	ctx, done := clustertest.Bounded(d.t, clustertest.RequestBound, when+": DELETE "+o.Key)
	_, err := d.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.Key})
	done()
	if err != nil {
		d.t.Errorf("%s: DELETE %s: %v", when, o.Key, err)
	}
	d.wantAbsent(o.Key, when)
}

func (d *degraded) wantAbsent(key, when string) {
	d.t.Helper()
	ctx, done := clustertest.Bounded(d.t, clustertest.RequestBound, when+": GET "+key)
	defer done()
	_, err := clustertest.Get(ctx, d.s3, key, "")
	var missing *types.NoSuchKey
	if !errors.As(err, &missing) {
		d.t.Errorf("%s: GET %s: %v, want NoSuchKey", when, key, err)
	}
	out, err := d.s3.ListObjectsV2(context.WithoutCancel(ctx), &s3.ListObjectsV2Input{Bucket: aws.String(clustertest.BucketName), Prefix: &key})
	if err != nil || slices.ContainsFunc(out.Contents, func(o types.Object) bool { return aws.ToString(o.Key) == key }) {
		d.t.Errorf("%s: LIST %s: %v, %v", when, key, out, err)
	}
}
