package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// tasks are the headings under which `ashlar --help` lists the commands.
var tasks = []struct {
	title    string
	commands []string
}{
	{"Try and install", []string{"setup", "dev", "config", "cert"}},
	{"Run a service", []string{"daemon", "gateway", "placement", "container"}},
	{"Check the cluster", []string{"status", "alert", "capacity", "events", "repair", "durability", "inspect", "trace", "gc"}},
	{"Manage disks and hosts", []string{"disk", "scrub", "host", "rack", "plan", "apply", "moves", "shard", "partition", "member", "placement-groups", "class", "settings"}},
	{"Manage buckets and objects", []string{"bucket", "provision", "changes", "find", "undelete", "import", "replication", "notify"}},
	{"Manage access", []string{"account", "user", "key", "policy", "limit", "sign-on", "keyring", "audit"}},
	{"Back up and restore", []string{"backup", "restore", "recover", "site"}},
	{"Measure and simulate", []string{"bench", "sim"}},
}

func groupByTask(root *cobra.Command) {
	for _, task := range tasks {
		root.AddGroup(&cobra.Group{ID: task.title, Title: task.title + ":"})
		for _, cmd := range root.Commands() {
			if slices.Contains(task.commands, cmd.Name()) {
				cmd.GroupID = task.title
			}
		}
	}
}
