// Command ashlar is the one binary of the object store: the services, the
// development cluster, and the tools of whoever runs them.
//
// It is wiring. Each command has its file; the services are functions in their
// rooms. Exit codes: 0 ok, 1 failed, 2 usage, 3 refused for safety, 4 stale plan,
// 5 timed out waiting, 10 degraded and 11 data at risk (status --check,
// inspect verify), 78 wrong configuration of a service under systemd, 130 interrupted.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	_ "time/tzdata" // the container image has no zone files

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/container"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if container.IsChild() { // it may get a signal both directly and from its parent
		releaseAtDeath(slog.New(slog.NewTextHandler(os.Stderr, nil)))
	} else {
		context.AfterFunc(ctx, stop) // a second signal ends the process at once
	}
	useVolumeForScratch()
	if container.Inside() {
		container.OfferKeys(os.Environ())
	}
	ashlar.AlignPolls()
	var err error
	if args := asMinIO(os.Args); args != nil {
		err = runAsMinIO(ctx, args)
	} else {
		err = asProcess(root()).ExecuteContext(ctx)
	}
	stop()
	os.Exit(exitCode(err))
}

var exiting sync.Once

// fatal ends the process for a service that can neither continue nor stop, so nothing is closed. Services
// that share a volume fail together, and only the first error is printed.
func fatal(err error) {
	exiting.Do(func() { os.Exit(exitCode(err)) })
}

func root() *cobra.Command {
	cmd := &cobra.Command{
		Use:           "ashlar",
		Short:         "S3-compatible object storage that owns its disks and can be checked",
		Version:       versionLine(),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	cmd.AddCommand(certCommand(), planCommand(), applyCommand(), movesCommand(), hostCommand(), rackCommand(), eventsCommand(), roomCommand())
	cmd.AddCommand(daemonCommand(), placementCommand(), gatewayCommand(), devCommand(), statusCommand(),
		diskCommand(), bucketCommand(), userCommand(), keyCommand(), policyCommand(), shardCommand(), partitionCommand(), backupCommand(), restoreCommand(), recoverCommand(), gcCommand(), repairCommand(), durabilityCommand(), notifyCommand(), traceCommand(), inspectCommand(), withSizes(withZonesBench(withStatusBench(bench.Command()))), simCommand(), configCommand(), generateCommand(), versionCommand())
	cmd.AddCommand(changesCommand(), replicationCommand(), siteCommand(), findCommand(), undeleteCommand(), importCommand(), provisionCommand())
	cmd.AddCommand(keyringCommand(), auditCommand(), alertCommand())
	cmd.AddCommand(setupCommand(), containerCommand(), memberCommand())
	cmd.AddCommand(classCommand(), settingsCommand(), placementGroupsCommand(), scrubCommand())
	cmd.AddCommand(accountCommand(), limitCommand(), signOnCommand())
	cmd.SetVersionTemplate("{{.Version}}\n")
	acceptDurations(cmd)
	groupByTask(cmd)
	refuseUnknown(cmd)
	resolveClusters(cmd)
	rewordHelp(cmd)
	cmd.PersistentPreRunE = checkNumbers
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return exit.With(exit.Usage, err) })
	return cmd
}

// refuseUnknown makes a command that only has others refuse words that it does not know:
// by itself cobra prints its help and ends well, which a script takes for success.
func refuseUnknown(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		if c.HasSubCommands() && !c.Runnable() {
			c.Args = cobra.NoArgs
			c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
		}
		refuseUnknown(c)
	}
}

// exitCode prints the error and says how the process ends.
func exitCode(err error) int {
	code := exit.Code(err)
	if code != 0 && code != exit.Interrupted && err.Error() != "" {
		fmt.Fprintln(os.Stderr, "ashlar:", ui.EscapeLines(forThisMachine(err.Error())))
	}
	return code
}
