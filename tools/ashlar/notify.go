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

An event is kept until its target accepts it. LOST counts the events that were discarded because
their rule was removed while the target was behind, and those that versions 1 to 6 dropped. It is
never reset. Targets that no gateway declares any more are listed too.`,
		Args: cobra.NoArgs,
	}, operate.NotifyStatus, &operate.Notifications{}, nil))
}
