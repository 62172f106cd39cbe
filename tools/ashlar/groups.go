package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// groupsReport is the answer of `ashlar placement groups --json`.
type groupsReport struct {
	Groups int          `json:"groups"`
	Disks  int          `json:"disks"`
	Epoch  ashlar.Epoch `json:"epoch"`
	layout.Evenness
}

func placementGroupsCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "groups",
		Short: "Show the number of placement groups and how evenly they are spread",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			r := groupsReport{Groups: len(m.Groups), Disks: len(layout.Disks(m)), Epoch: m.Epoch, Evenness: layout.Even(m)}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(r)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%d groups on %d disks\nThe fullest disk has %.2f of the mean for its size, the emptiest %.2f.\n", r.Groups, r.Disks, r.Fullest, r.Emptiest)
			return err
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	cmd.AddCommand(placementGroupsDoubleCommand())
	return cmd
}

func placementGroupsDoubleCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{
		Use:   "double",
		Short: "Double the number of placement groups while the cluster runs",
		Long: `Double the number of placement groups while the cluster runs.

Each placement group becomes two on the same disks. No data moves, and reads and writes
continue. Smaller groups can be spread more evenly when disks are lost or added. The cluster
map grows accordingly, and the number cannot be halved again. In a large cluster,
"ashlar plan" then moves the halves apart, so that more disks share a rebuild.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.DoubleGroups(cmd.Context(), 2*len(m.Groups))
			switch {
			case ashlar.Is(err, ashlar.Denied), ashlar.Is(err, ashlar.Invalid):
				return withCode(exitRefused, err)
			case err != nil:
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%d groups are %d now\n", len(m.Groups), 2*len(m.Groups))
			return err
		},
	}
	quorum.add(cmd)
	return cmd
}

// formed connects to the quorum and returns the map of a cluster that is formed.
func (q *quorumFlags) formed(ctx context.Context) (*placement.Client, *topology.Map, error) {
	c, err := q.client(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err = c.Refresh(ctx); err == nil && !c.Map().Formed() {
		err = withCode(exitRefused, fmt.Errorf("the cluster is not formed yet: `ashlar status` says what it waits for"))
	}
	if err != nil {
		c.Close()
		return nil, nil, err
	}
	return c, c.Map(), nil
}
