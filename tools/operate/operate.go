// Package operate is what an operator asks of the metadata of a running cluster
// beyond its health: what garbage there is, why space is held, what a bucket may
// hold, which events wait for whom.
//
// The questions are answered from the rows and the disks, through the clients
// that gateways use. Do runs one by its name and returns JSON, so that the
// `ashlar` command can ask a cluster of real hosts itself (Dial), and the admin
// endpoint of a dev cluster whose hosts listen on no port.
package operate

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
	"ashlar/s3gw/audit"
	"ashlar/tools/internal/cli/ui"
)

// Cluster is how a running cluster is reached.
type Cluster struct {
	Maps   func() *topology.Map
	Meta   meta.Store
	Pieces func(ashlar.HostID) (wire.Pieces, error)
	// Release lets what is newer than a backup be freed.
	Release func(ctx context.Context, backup ashlar.ID) error
	// Status asks the quorum for the health of the cluster.
	Status func(ctx context.Context) (health.Status, error)
	// BeginPartitionMoves is that of store.Options.
	BeginPartitionMoves func(ctx context.Context) error
	// RecordFormats is that of store.Options.
	RecordFormats func(context.Context, topology.StoredFormats) error
	// Progress shows how far Keyring is. It may be nil.
	Progress *ui.Progress

	actor  string        // the subject of the caller's certificate
	change *audit.Change // set by audited, in its copy for one command
}

// The questions that Do knows.
const (
	GarbageStatus  = "gc status"
	GarbageExplain = "gc explain"   // WHAT
	GarbageRelease = "gc release"   // nothing, or AcceptDataLoss
	BucketQuota    = "bucket quota" // BUCKET, or QuotaArgs
	BucketAck      = "bucket ack"   // BUCKET, and a word to change it
	NotifyStatus   = "notify status"
	StripeRefers   = "stripe refers" // a JSON list of Owned
	StripeOwners   = "stripe owners" // likewise
	RepairReport   = "repair report" // nothing, or NewCount
	Durability     = "durability"    // nothing, or Assumed as JSON
)

const (
	// CallMax bounds one question.
	CallMax = time.Minute
	// mapMax bounds the wait for the placement quorum.
	mapMax = 15 * time.Second
)

// Do answers a question with JSON.
func Do(ctx context.Context, c *Cluster, question string, args []string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, CallMax)
	defer cancel()
	answer, err := audited(ctx, c, recordOf(question, args), func(c *Cluster) (any, error) { return c.answer(ctx, question, args) })
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

func (c *Cluster) answer(ctx context.Context, question string, args []string) (answer any, err error) {
	switch {
	case question == GarbageStatus:
		answer, err = c.garbage(ctx)
	case question == GarbageExplain && len(args) == 1:
		answer, err = c.explain(ctx, args[0])
	case question == BucketQuota && (len(args) == 1 || len(args) == 3):
		answer, err = c.quota(ctx, args)
	case question == BucketAck && (len(args) == 1 || len(args) == 2):
		answer, err = c.ack(ctx, args)
	case question == BucketClass && (len(args) == 1 || len(args) == 2):
		answer, err = c.class(ctx, args)
	case question == BucketCompression && (len(args) == 1 || len(args) == 2):
		answer, err = c.compression(ctx, args)
	case question == RewritePlan, question == RewriteStatus, question == RewriteApply && len(args) == 1:
		answer, err = c.rewrite(ctx, question, args)
	case question == BucketPartitions && len(args) >= 1:
		answer, err = c.partitions(ctx, args[0], args[1:])
	case question == NotifyStatus:
		answer, err = c.notifications(ctx)
	case question == StripeRefers && len(args) == 1:
		answer, err = c.refers(ctx, args[0])
	case question == StripeOwners && len(args) == 1:
		answer, err = c.decryptOwners(args[0])
	case question == RepairReport && len(args) <= 1:
		answer, err = c.repairs(ctx, args)
	case question == Durability && len(args) <= 1:
		answer, err = c.durability(ctx, args)
	case question == Keyring && len(args) == 1:
		answer, err = c.keyring(ctx, args[0])
	case question == GarbageEmpty && len(args) == 0:
		answer, err = c.empty(ctx)
	case question == GarbageRelease:
		answer, err = c.release(ctx, len(args) == 1 && args[0] == AcceptDataLoss)
	default:
		err = fmt.Errorf("question %q with %d arguments is not known here", question, len(args))
	}
	return answer, err
}

// Dial reaches a cluster through its placement members. Call the function that
// comes with it when done.
func Dial(ctx context.Context, members []string) (*Cluster, func(), error) {
	return DialAs(ctx, members, nil)
}

// DialAs is Dial to a cluster that wants to know who we are.
func DialAs(ctx context.Context, members []string, identity *secure.Identity) (*Cluster, func(), error) {
	place, err := placement.New(placement.Config{Members: members, Log: slog.New(slog.DiscardHandler), Identity: identity})
	if err != nil {
		return nil, nil, err
	}
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{}) // closed when the watch has ended
	go func() { defer close(done); place.Run(run) }()
	hosts := client.NewHosts(place.Map).Secure(identity)
	end := func() {
		stop()
		<-done
		hosts.Close()
		place.Close()
	}
	wait, cancel := context.WithTimeout(ctx, mapMax)
	defer cancel()
	if _, err := place.Wait(wait, func(m *topology.Map) bool { return m.Formed() }); err != nil {
		end()
		return nil, nil, fmt.Errorf("no map of a formed cluster from %v: %w", members, err)
	}
	actor := ""
	if identity != nil {
		actor = identity.Self().String()
	}
	return &Cluster{Maps: place.Map, Meta: client.NewMeta(place.Map, hosts.Shards).Over(hosts), Pieces: hosts.Pieces, Release: place.Release, Status: place.Status,
		BeginPartitionMoves: place.BeginPartitionMoves, RecordFormats: place.RecordFormats, actor: actor}, end, nil
}
