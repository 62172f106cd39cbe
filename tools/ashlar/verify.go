package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/tools/dev"
	"ashlar/tools/inspect"
	"ashlar/tools/operate"
)

// inspectCommand is `ashlar inspect` with what needs more than a device.
func inspectCommand() *cobra.Command {
	cmd := inspect.Command()
	cmd.AddCommand(verifyCommand())
	return cmd
}

func verifyCommand() *cobra.Command {
	var ask askFlags
	var opt inspect.VerifyOptions
	cmd := &cobra.Command{
		Use:   "verify [DEVICE]...",
		Short: "Read all disks, verify every checksum, and count each stripe's pieces",
		Long: `Read all disks, verify every checksum, and count each stripe's pieces.

Name the devices or images of all disks of a cluster, or a dev cluster with --dir. The disks
may be in use; nothing is written. If --dir, --admin or --placement points to the running
cluster, stripes without spare pieces are looked up in its metadata, to tell objects from the
leftovers of deletes and interrupted uploads. A stripe with no piece on the named disks is not
seen, so name the disks of every storage class; "ashlar status" reports such stripes.

The exit code is 0 if everything is intact, 10 if pieces are missing or damaged, and 11 if a
stripe has no spare piece or is unreadable.`,
		Example: "  ashlar inspect verify --dir ashlar-dev\n  ashlar inspect verify --part /dev/sdb /dev/sdc",
	}
	f := cmd.Flags()
	ask.where.add(cmd)
	f.StringSliceVar(&ask.members, "placement", nil, "addresses of placement members of the running cluster")
	f.BoolVar(&ask.asJSON, "json", false, "print one line of JSON")
	f.BoolVar(&opt.Part, "part", false, "the devices are only some of the cluster's disks: verify checksums, but do not report missing pieces")
	opt.MemoryBytes = inspect.MemoryBytesDefault
	f.Var(sizeFlag{&opt.MemoryBytes}, "memory", "memory for the list of records, 40 bytes each; with more records the lists are read several times")
	f.DurationVar(&opt.Settle, "settle", inspect.SettleDefault, "age from which a stripe must have all its pieces")
	cmd.RunE = func(cmd *cobra.Command, devices []string) (err error) {
		here := len(devices) == 0
		if here {
			if devices, err = dev.DisksOf(ask.where.dir); err != nil {
				return err
			}
		}
		if here || cmd.Flags().Changed("dir") || ask.where.admin != "" || len(ask.members) > 0 {
			opt.Refers = ask.refers
		}
		opt.Progress = progressOf(cmd.ErrOrStderr())
		v, err := inspect.Verify(cmd.Context(), devices, opt)
		if err != nil {
			return err
		}
		if ask.asJSON {
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(v)
		} else {
			err = v.Render(cmd.OutOrStdout())
		}
		if err != nil {
			return err
		}
		switch v.Verdict {
		case inspect.Whole:
			return nil
		case inspect.Degraded:
			return withCode(exitDegraded, errors.New(""))
		}
		return withCode(exitAtRisk, errors.New(""))
	}
	return cmd
}

// refers asks the running cluster whether anything refers to stripes.
func (f *askFlags) refers(ctx context.Context, all []inspect.Stripe) (refers []bool, err error) {
	owned := make([]operate.Owned, len(all))
	for i, s := range all {
		owned[i] = operate.Owned{Stripe: s.ID, Bucket: ashlar.BucketID(s.Bucket), Key: []byte(s.Key), Part: s.Part}
	}
	list, err := json.Marshal(owned)
	if err != nil {
		return nil, err
	}
	b, err := f.ask(ctx, operate.StripeRefers, []string{string(list)})
	if err == nil {
		err = json.Unmarshal(b, &refers)
	}
	return refers, err
}

// progressEvery is how often a long run says how far it is.
const progressEvery = 10 * time.Second

// progressOf prints how far the reading is, not at all if it is short.
func progressOf(w io.Writer) func(read, segments int) {
	last := time.Now()
	return func(read, segments int) {
		if time.Since(last) >= progressEvery {
			last = time.Now()
			fmt.Fprintf(w, "read %d of %d segments\n", read, segments)
		}
	}
}
