package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// renamedFlags has each flag that an earlier release named differently.
var renamedFlags = []struct{ commands, old, name string }{
	{"disk claim, disk replace", "accept-data-loss", "erase"},
	{"disk smart, smart", "dir", "smart-dir"},
	{"keyring forget", "accept-data-loss", "abandon-key"},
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
	for _, r := range renamedFlags {
		for path := range strings.SplitSeq(r.commands, ", ") {
			flags := find(path).Flags()
			f := flags.Lookup(r.name)
			flags.AddFlag(&pflag.Flag{Name: r.old, Value: aliasFlag{f.Value, f}, NoOptDefVal: f.NoOptDefVal, Hidden: true})
		}
	}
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
