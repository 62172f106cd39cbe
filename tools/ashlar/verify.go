package main

import (
	"context"
	"encoding/json"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/tools/dev"
	"ashlar/tools/inspect"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/operate"
)

// inspectCommand is `ashlar inspect` with what needs more than a device.
func inspectCommand() *cobra.Command {
	cmd := inspect.Command()
	cmd.AddCommand(verifyCommand())
	return cmd
}

func verifyCommand() *cobra.Command {
	var opt inspect.VerifyOptions
	cmd := &cobra.Command{
		Use:   "verify [DEVICE]...",
		Short: "Read all disks, verify every checksum, and count each stripe's pieces",
		Long: `Read all disks, verify every checksum, and count each stripe's pieces.

Name the devices, images or directories of all disks of a cluster, or a dev cluster with --dir.
The disks may be in use; nothing is written. If --dir, --admin or --placement points to the
running cluster, stripes without spare pieces are looked up in its metadata, to tell objects
from the leftovers of deletes and interrupted uploads. A stripe with no piece on the named disks
is not seen, so name the disks of every storage class; "ashlar status" reports such stripes.

The exit code is 0 if everything is intact, 10 if pieces are missing or damaged, and 11 if a
stripe has no spare piece or is unreadable.

It reads at full speed. Besides --memory, it needs memory for two segments, and 8 MiB for each disk.`,
		Example: "  ashlar inspect verify --dir ashlar-dev\n  ashlar inspect verify --part /dev/sdb /dev/sdc",
	}
	f := cmd.Flags()
	addTargetFlags(addJSON(cmd))
	f.BoolVar(&opt.Part, "part", false, "the devices are only some of the cluster's disks: verify checksums, but do not report missing pieces")
	opt.MemoryBytes = inspect.MemoryBytesDefault
	f.Var(sizeFlag{&opt.MemoryBytes}, "memory", "memory for the list of records, 40 bytes each; with more records the lists are read several times")
	f.DurationVar(&opt.Settle, "settle", inspect.SettleDefault, "age from which a stripe must have all its pieces")
	cmd.RunE = func(cmd *cobra.Command, devices []string) (err error) {
		target, here, bar := targetOf(cmd), len(devices) == 0, progress(cmd)
		if here {
			if devices, err = dev.DisksOf(target.Dir); err != nil {
				return err
			}
		}
		if here || cmd.Flags().Changed("dir") || target.Admin != "" || len(target.Members) > 0 {
			opt.Refers = func(ctx context.Context, all []inspect.Stripe) ([]bool, error) { return refers(ctx, target, all) }
			opt.Decrypt = func(ctx context.Context, all []inspect.Stripe) ([]inspect.Stripe, error) {
				return decryptOwners(ctx, target, all)
			}
		}
		opt.Progress = func(read, all int) { bar.Set(uint64(read), uint64(all), "read %d of %d segments", read, all) }
		v, err := inspect.Verify(cmd.Context(), devices, opt)
		bar.Clear()
		if err != nil {
			return err
		}
		if err := render(cmd, v); err != nil {
			return err
		}
		switch v.Verdict {
		case inspect.Whole:
			return nil
		case inspect.Degraded:
			return exit.Silently(exit.Degraded)
		}
		return exit.Silently(exit.AtRisk)
	}
	return cmd
}

// refers asks the running cluster whether anything refers to stripes.
func refers(ctx context.Context, target connect.Target, all []inspect.Stripe) (refers []bool, err error) {
	err = askAbout(ctx, target, operate.StripeRefers, all, &refers)
	return refers, err
}

// decryptOwners asks the running cluster for the owners of stripes whose records have them encrypted.
func decryptOwners(ctx context.Context, target connect.Target, all []inspect.Stripe) ([]inspect.Stripe, error) {
	var told []operate.Owned
	if err := askAbout(ctx, target, operate.StripeOwners, all, &told); err != nil {
		return nil, err
	}
	for i, o := range told[:min(len(told), len(all))] {
		all[i].Bucket, all[i].Key, all[i].NamesKey = o.Bucket, string(o.Key), o.NamesKey
	}
	return all, nil
}

func askAbout(ctx context.Context, target connect.Target, question string, all []inspect.Stripe, answer any) error {
	owned := make([]operate.Owned, len(all))
	for i, s := range all {
		owned[i] = operate.Owned{Stripe: s.ID, Bucket: ashlar.BucketID(s.Bucket), Key: []byte(s.Key), Part: s.Part, NamesKey: s.NamesKey}
	}
	list, err := json.Marshal(owned)
	if err != nil {
		return err
	}
	_, err = target.Ask(ctx, answer, question, string(list))
	return err
}
