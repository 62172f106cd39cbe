package main

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"ashlar/tools/operate"
)

func durabilityCommand() *cobra.Command {
	var a operate.Assumed
	cmd := asking(&cobra.Command{
		Use:   "durability",
		Short: "Estimate the probability of losing an object within a year",
		Long: `Estimate the probability of losing an object within a year, and show the inputs.

The layout, the scrub age and the speed of recent rebuilds are measured. Past disk failures count
only if there are enough to show a higher rate than the assumed one. The output names the source
of each input, where "stated" means assumed. Flags override inputs.`,
		Example: "  ashlar durability --failure-rate 0.03 --repair-time 72h",
		Args:    cobra.NoArgs,
	}, operate.Durability, &operate.Durable{}, func([]string) ([]string, error) {
		b, err := json.Marshal(a)
		return []string{string(b)}, err
	})
	f := cmd.Flags()
	f.Float64Var(&a.FailureRate, "failure-rate", 0, "annual failure rate of disks, for example 0.01")
	f.DurationVar(&a.Repair, "repair-time", 0, "time from a disk failure to the end of its rebuild, for example 24h")
	f.DurationVar(&a.ScrubAge, "scrub-age", 0, "time since the oldest byte was verified, for example 336h")
	f.Float64Var(&a.ZoneLossRate, "zone-loss-rate", 0, "annual probability that a given zone is destroyed, for example 0.0001")
	f.DurationVar(&a.ZoneRepair, "zone-repair-time", 0, "time to rebuild a destroyed zone, for example 336h")
	return cmd
}
