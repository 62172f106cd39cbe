package main

import (
	"github.com/spf13/cobra"

	"ashlar/tools/operate"
)

func notifyCommand() *cobra.Command {
	return group("notify", "Show queued and lost bucket notifications", asking(&cobra.Command{
		Use:   "status",
		Short: "Show queued and lost notifications by target",
		Long: `Show queued and lost notifications by target.

An event is kept until its target accepts it, for at most seven days. Events are dropped when
they exceed that age or the queue is full, and counted permanently. Targets that no gateway
declares any more are listed too.`,
		Args: cobra.NoArgs,
	}, operate.NotifyStatus, &operate.Notifications{}, nil))
}
