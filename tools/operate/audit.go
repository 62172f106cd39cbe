package operate

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store"
)

const recordTimeout = 15 * time.Second

// recordOf describes a question that changes metadata. The action of any other is empty.
func recordOf(question string, args []string) (r audit.Record) {
	switch {
	case question == BucketQuota && len(args) == 3:
		r = audit.Record{Action: "ashlar:SetBucketQuota", Bucket: args[0], Details: map[string]string{"Bytes": args[1], "Objects": args[2]}}
	case question == BucketAck && len(args) == 2:
		r = audit.Record{Action: "ashlar:SetBucketAck", Bucket: args[0], Details: map[string]string{"Ack": args[1]}}
	case question == BucketClass && len(args) == 2:
		r = audit.Record{Action: "ashlar:SetBucketClass", Bucket: args[0], Details: map[string]string{"Class": args[1]}}
	case question == BucketCompression && len(args) == 2:
		r = audit.Record{Action: "ashlar:SetBucketCompression", Bucket: args[0], Details: map[string]string{"Compression": args[1]}}
	case question == BucketPartitions && len(args) > 1:
		r = audit.Record{Action: "ashlar:ChangePartitions", Bucket: args[0], Details: map[string]string{"Change": strings.Join(args[1:], " ")}}
	case question == RewriteApply:
		r = audit.Record{Action: "cluster:Rewrite", Resource: strings.Join(args, " ")}
	case question == GarbageEmpty:
		r = audit.Record{Action: "cluster:EmptyTrash"}
	}
	return r
}

func (req *KeyringRequest) record() (r audit.Record) {
	switch {
	case req.AcceptEarlierSecret:
		r = audit.Record{Action: "cluster:ForgetKeys", Details: map[string]string{"AcceptEarlierSecret": "true"}}
	case len(req.ForgetGateways)+len(req.ForgetKeys) > 0:
		r = audit.Record{Action: "cluster:ForgetKeys", Details: map[string]string{"Gateways": strings.Join(req.ForgetGateways, ","), "Keys": strings.Join(req.ForgetKeys, ",")}}
	case len(req.Keyring) > 0:
		r = audit.Record{Action: "cluster:RewrapKeys"}
	}
	return r
}

// audited runs a command that writes metadata directly. A change of a bucket commits with its
// record. The others take many transactions, and do not begin before their start is recorded.
func audited[T any](ctx context.Context, c *Cluster, r audit.Record, run func(*Cluster) (T, error)) (response T, err error) {
	if r.Action == "" {
		return run(c)
	}
	r.Request, r.Actor = ashlar.NewID().String(), cmp.Or(c.actor, "unauthenticated")
	r.Source, _ = os.Hostname() // empty if there is none
	change, changing := audit.NewChange(r), *c
	if r.Bucket != "" {
		changing.change = change
	} else {
		r.Time, r.Result = time.Now(), audit.Started
		if err := c.record(ctx, &r); err != nil {
			return response, fmt.Errorf("nothing was changed, because the audit log cannot be written: %w", err)
		}
	}
	response, err = run(&changing)
	if last, _ := change.End(resultOf(response, err)); last != nil {
		if unwritten := c.record(context.WithoutCancel(ctx), last); err == nil && unwritten != nil {
			err = fmt.Errorf("the command has ended, but its result is missing from the audit log: %w", unwritten)
		}
	}
	return response, err
}

// openStore returns a store without data, which commits the record of the command. The caller closes it.
func (c *Cluster) openStore(options store.Options) *store.Store {
	return store.New(c.Meta, nil, c.Maps, options).With(store.CallOptions{Audit: c.change})
}

func resultOf(response any, err error) string {
	partitions, _ := response.(*Partitions)
	keys, _ := response.(*KeyringReport)
	switch {
	case err != nil:
		return "Failed"
	case partitions != nil && partitions.Rejected != "", keys != nil && keys.Rejected != "":
		return "Rejected"
	}
	return audit.OK
}

// record also works in a full store, which the command may be about to free.
func (c *Cluster) record(ctx context.Context, r *audit.Record) error {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	removing := meta.Bind(c.Meta, meta.Options{Removal: true})
	for txn := r.Txn(); ; {
		err := removing.Commit(ctx, 0, txn)
		if !ashlar.Is(err, ashlar.Unavailable) && !ashlar.Is(err, ashlar.Busy) || ashlar.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}
