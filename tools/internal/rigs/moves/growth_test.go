//go:build integration

package moves

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/inspect"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

var (
	full    = flag.Bool("growth.full", false, "grow to six servers, five members, SSDs and 8+4, not to three servers and 4+2")
	from    = flag.String("growth.from", "", "`binary` of an older release, which forms the cluster and stores the first objects")
	objects = flag.Int("growth.objects", 30, "objects that the first server stores")
	clients = flag.Int("growth.clients", 1, "clients that send requests meanwhile, ten a second each")
)

func healthy(st *health.Status) bool { return st.Verdict == health.Healthy }

// TestOneServerGrows tests that no choice of the first day is final. One server with four loop
// devices grows by the commands of the manual, while a client without retries reads and writes.
// With -growth.full it ends with six servers in three zones, five placement members, SSDs, another
// erasure code, more metadata shards and a split bucket, and then loses a zone.
func TestOneServerGrows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	client := firstDay(c)
	stop := client.load(t, *clients, 100*time.Millisecond)
	defer stop()

	c.addHost(2, 4)
	c.addHost(3, 4)
	c.await("12 disks", func(st *health.Status) bool { return st.Disks.Up == 12 })
	if !strings.Contains(c.run("plan"), "ashlar class set STANDARD --code 4+2") {
		t.Error("the plan suggests no better code")
	}
	code, hosts, members, zone := "4+2", 3, 1, []string{"s3"}
	if *full {
		code, hosts, members, zone = "8+4", 6, 5, []string{"s1", "s4", "p1", "p4"}
		growToSix(c)
		c.run("class", "set", "STANDARD", "--code", code, "--medium", "hdd", "--small-medium", "ssd")
		c.run("class", "create", "FAST", "--code", "1+2", "--medium", "ssd")
	} else {
		c.run("class", "set", "STANDARD", "--code", code)
		c.run("class", "create", "FAST", "--code", "1+2")
	}
	c.run("shard", "add", "--total", "6", "--wait")
	if !strings.Contains(c.applyPlans(), "to class STANDARD ("+code) {
		t.Error("no plan rewrites anything")
	}
	splitBucket(c)
	transition(c, client)
	stop()
	t.Logf("%d requests, %d versions", client.requests.Load(), len(client.known()))

	client.checkAll(t)
	st := c.await("a healthy cluster that survives a zone", func(st *health.Status) bool { return healthy(st) && st.Reads.Zones == 1 })
	if st.Hosts.Up != hosts || st.Placement.Voting != members || st.Shards < 6 || st.Code != code {
		t.Errorf("status %+v", st)
	}
	verifyDisks(c, code)

	c.services.Stop(syscall.SIGKILL, zone...)
	c.await("a zone offline", func(st *health.Status) bool { return st.Hosts.Up == hosts*2/3 && st.Worst.NoMajority == 0 })
	client.checkAll(t)
	for _, size := range []int{1000, 2 * ashlar.MiB} {
		must(t, client.put(t.Context(), "without-a-zone", size, ""))
	}
}

// growToSix spreads the data over three servers with three members, and then adds three servers
// and two members.
func growToSix(c *cluster) {
	c.addMember(2)
	c.addMember(3)
	c.applyPlans()
	for n := 4; n <= 6; n++ {
		c.addHost(n, 3)
	}
	c.addMember(4)
	c.addMember(5)
	c.await("21 disks", func(st *health.Status) bool { return st.Disks.Up == 21 })
	addMedia(c)
}

// firstDay stores objects of every kind on one server, and upgrades it if it runs an older release.
func firstDay(c *cluster) *client {
	t, current := c.t, c.program
	c.program = cmp.Or(*from, current)
	client := &client{s3: clustertest.S3Client(t, c.firstServer(), c.keys)}
	clustertest.MakeBucket(t, client.s3)
	_, err := client.s3.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	must(t, err)
	r := rand.New(rand.NewPCG(1, 1))
	for n := range *objects {
		must(t, client.put(t.Context(), fmt.Sprint("first/", n*2/3), someSize(r), ""))
	}
	must(t, client.put(t.Context(), "empty", 0, ""))
	must(t, client.putParts(t.Context(), "parts"))
	if c.program != current {
		c.services.Stop(syscall.SIGTERM, "g1", "s1", "p1")
		c.program = current
		c.start("placement", "p1")
		c.start("daemon", "s1")
		c.start("gateway", "g1")
		devtest.Eventually(t, patience, func() error { _, err := client.list(t.Context()); return err })
	}
	c.await("a healthy server", healthy)
	return client
}

// addMedia makes the last disk of servers 4 to 6 an SSD. A loop device has the medium of the machine.
func addMedia(c *cluster) {
	ssds, hdds := []string{"disk", "medium", "--set", "ssd"}, []string{"disk", "medium", "--set", "hdd"}
	for n, disks := range []int{4, 4, 4, 3, 3, 3} {
		for d := 1; d <= disks; d++ {
			name := fmt.Sprintf("s%d/d%02d", n+1, d)
			if n >= 3 && d == disks {
				ssds = append(ssds, name)
			} else {
				hdds = append(hdds, name)
			}
		}
	}
	c.run(ssds...)
	c.run(hdds...)
}

func splitBucket(c *cluster) {
	c.run("partition", "split", *bucket, "--wait")
	var now operate.Partitions
	must(c.t, c.ask(&now, "partition", "list", *bucket))
	if len(now.Partitions.Partitions) != 4 {
		c.t.Errorf("partitions %+v", now)
	}
}

// transition stores an object on the SSDs, and waits until a rule has moved it to the hard disks.
func transition(c *cluster, client *client) {
	t := c.t
	must(t, client.put(t.Context(), "hot/object", 500_000, "FAST"))
	all := client.known()
	id := all[slices.IndexFunc(all, func(v version) bool { return v.key == "hot/object" })].id
	hasClass := func(want string) error {
		classes, err := client.list(t.Context())
		if err == nil && classes[id] != want {
			err = fmt.Errorf("the object has class %s, want %s", classes[id], want)
		}
		return err
	}
	must(t, hasClass("FAST"))
	_, err := client.s3.PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{
		Bucket: bucket, LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{{
			Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: aws.String("hot/")},
			Transitions:                  []types.Transition{{Days: aws.Int32(1), StorageClass: "STANDARD"}},
			NoncurrentVersionTransitions: []types.NoncurrentVersionTransition{{NoncurrentDays: aws.Int32(0), StorageClass: "STANDARD"}},
		}}},
	})
	must(t, err)
	devtest.Eventually(t, patience, func() error { return hasClass("STANDARD") })
}

// verifyDisks requires that the devices are intact, and that nothing of the first code is left on them.
func verifyDisks(c *cluster, code string) {
	verify := append([]string{"inspect", "verify", "--settle", "1s"}, c.devices...)
	var v inspect.Verification
	devtest.Eventually(c.t, patience, func() error {
		v = inspect.Verification{}
		err := c.ask(&v, verify...)
		var codes []string
		for _, x := range v.Codes {
			codes = append(codes, x.Code)
		}
		slices.Sort(codes)
		if err == nil && (v.Verdict != inspect.Whole || v.Young+v.Leftover > 0 || !slices.Equal(codes, []string{"1+2", code})) {
			time.Sleep(2 * time.Second) // for the trash
			err = fmt.Errorf("%+v", v)
		}
		return err
	})
	c.t.Logf("ashlar inspect verify: %s, %d pieces on %d disks, %+v", v.Verdict, v.Pieces, v.Disks, v.Codes)
}
