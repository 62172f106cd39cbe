package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// renamedFlags has each flag that an earlier release named differently.
var renamedFlags = []struct{ commands, old, name string }{
	{"disk claim, disk replace", "accept-data-loss", "accept-erasure"},
	{"disk claim, disk replace, setup", "erase", "accept-erasure"},
	{"disk smart, smart", "dir", "smart-dir"},
	{"keyring forget", "accept-data-loss", "accept-lost-key"},
	{"keyring forget", "abandon-key", "accept-lost-key"},
	{"keyring rewrap", "force", "accept-unconfirmed-keyring"},
	{"site promote, site remove", "force", "accept-missing-writes"},
	{"import", "accept", "accept-source-change"},
	{"import", "acknowledge", "accept-difference"},
	{"import", "allow-removals", "accept-removals"},
	{"import", "ignore-etags", "accept-etag-mismatch"},
	{"bench compare", "anyway", "accept-different-setups"},
	{"keyring add, keyring remove, keyring rewrap", "file", "keyring"},
	{"keyring rewrap", "kms", "move-kms"},
	{"trace", "gateway", "endpoint"},
	{"dev", "profile", "code"},
	{"dev", "admin", "admin-listen"},
	{"dev", "console", "console-listen"},
	{"recover, recover quorum", "disks", "devices"},
	{"recover, recover quorum", "hosts", "host-addresses"},
	{"recover, recover quorum", "cluster", "cluster-id"},
	{"changes", "keep", "keep-for"},
	{"shard move", "from", "from-host"},
	{"shard move", "to", "to-host"},
	{"shard add", "to", "total"},
	{"partition move", "to", "to-shard"},
	{"bucket quota", "bytes", "max-bytes"},
	{"bucket quota", "objects", "max-objects"},
	{"policy attach, policy detach", "role", "iam-role"},
	{"user delete", "all", "recursive"},
	{"bench s3 get, bench s3 put, bench s3 mix", "disks", "disks-dir"},
	{"bench peers", "from", "load"},
	{"bench peers", "start", "start-in"},
	{"bench disks", "count", "disks"},
}

// acceptAllRisks is the former flag of `ashlar undelete` that stands for all of restoreRisks.
const acceptAllRisks = "accept-risks"

// keepOldNames adds the commands and flags of earlier releases, hidden from the help.
func keepOldNames(root *cobra.Command) {
	find := func(path string) *cobra.Command {
		cmd, _, _ := root.Find(strings.Fields(path)) // a test checks the paths
		return cmd
	}
	hidden := func(use string, cmd *cobra.Command) *cobra.Command {
		cmd.Use, cmd.Hidden = use, true
		return cmd
	}
	root.AddCommand(hidden("cluster", certCommand()), hidden("smart", smartCommand()))
	find("placement").AddCommand(hidden("replace NAME", memberReplaceCommand()), hidden("groups", placementGroupsCommand()))
	find("undelete").Flags().Bool(acceptAllRisks, false, "")
	find("undelete").Flag(acceptAllRisks).Hidden = true
	for _, r := range renamedFlags {
		for path := range strings.SplitSeq(r.commands, ", ") {
			flags := find(path).Flags()
			f := flags.Lookup(r.name)
			flags.AddFlag(&pflag.Flag{Name: r.old, Value: aliasFlag{f.Value, f}, NoOptDefVal: f.NoOptDefVal, Hidden: true})
		}
	}
}

// currentName returns the name that the help has for a flag, which may have been given by a former one.
func currentName(f *pflag.Flag) string {
	if alias, ok := f.Value.(aliasFlag); ok {
		return alias.of.Name
	}
	return f.Name
}

// aliasFlag sets another flag.
type aliasFlag struct {
	pflag.Value
	of *pflag.Flag
}

func (a aliasFlag) Set(text string) error {
	a.of.Changed = true
	return a.Value.Set(text)
}
