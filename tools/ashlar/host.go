package main

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func hostCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "host", Short: "Stop, maintain, drain or remove hosts"}
	cmd.AddCommand(drainCommand(drainKind{noun: "host", arg: "HOST", example: "a1", hosts: true, find: hostDisks}), hostRemoveCommand())
	cmd.AddCommand(okToStopCommand(), maintenanceCommand("host", "HOST", "a1"), declareLostCommand(), outAfterCommand())
	return cmd
}

// removedHost is the answer of `ashlar host remove --json`.
type removedHost struct {
	Host string `json:"host"`
	// Epoch is that of a map without it.
	Epoch ashlar.Epoch `json:"epoch"`
	// Found is false if the map had no host of that name.
	Found bool `json:"found"`
}

func hostRemoveCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "remove HOST",
		Short: "Remove a permanently lost or drained host from the cluster",
		Long: `Remove a permanently lost or drained host from the cluster.

Its storage certificate is revoked, and its name may be used again with a new one.

The command is rejected with exit code 3 and the reason while the host is online, while its data
is not yet on other disks, and while it has a metadata replica. If one of its disks later
appears in another host, it is accepted with its data.`,
		Example: "  ashlar host remove a1",
		Args:    exactArgs(1, "the name of a host, for example a1"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			r := removedHost{Host: args[0], Found: slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return h.Name == args[0] })}
			r.Epoch, err = c.RemoveHost(cmd.Context(), args[0])
			if ashlar.Is(err, ashlar.Denied) {
				return withCode(exitRefused, err)
			}
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(r)
			}
			text := r.Host + " is removed.\n"
			if r.Found && quorum.identity != nil {
				_ = c.Refresh(cmd.Context()) // without the new map, the text does not claim the revocation
				text += accessAfterRemoval(m, c.Map(), r.Host)
			}
			if !r.Found {
				text = fmt.Sprintf("There is no host %s: the cluster has %s.\n", r.Host, someOf(hostNames(m)))
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

// accessAfterRemoval says which access a removed host has lost, and what is left to do.
func accessAfterRemoval(before, after *topology.Map, host string) string {
	name := before.Hosts[slices.IndexFunc(before.Hosts, func(h topology.Host) bool { return h.Name == host })].CertificateName()
	text := fmt.Sprintf("Its storage certificate is NOT known to be revoked. Run `ashlar cluster revoke --role storage %s` once all placement members are upgraded.\n", name)
	if i := slices.IndexFunc(after.Hosts, func(h topology.Host) bool { return h.Name != host && h.CertificateName() == name }); i >= 0 {
		text = fmt.Sprintf("Its storage certificate is NOT revoked, because host %s uses one of the same name. Give that host a certificate of its own name, "+
			"then run `ashlar cluster revoke --role storage %s`.\n", after.Hosts[i].Name, name)
	} else if slices.ContainsFunc(after.Revoked, func(r topology.Revocation) bool {
		return r.Role == string(wire.RoleStorage) && r.Name == name && !slices.Contains(before.Revoked, r)
	}) {
		text = "Its storage certificate is revoked.\n"
	}
	return text + "If the server also had a gateway or operator certificate, revoke that with `ashlar cluster revoke`.\n" +
		"If it was a placement member, it has the CA's key: erase its system disk or rotate the CA (docs/security.md).\n"
}

func hostNames(m *topology.Map) (names []string) {
	for _, h := range m.Hosts {
		names = append(names, h.Name)
	}
	return names
}
