package main

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"ashlar/s3gw/account"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/gateway/accounts"
	"ashlar/tools/signed"
)

func accountCommand() *cobra.Command {
	create := &cobra.Command{Use: "create NAME", Short: "Create an account, and print its root key",
		Long: `Create an account, and print its root key.

By default, the account has no quota and no limit on its request rate. Its buckets can use only
the notification targets that you name with --notify-targets.`,
		Example: "  ashlar account create physics --max-bytes 10TB --requests-per-second 500"}
	set := &cobra.Command{Use: "set ACCOUNT", Short: "Change the limits of an account",
		Long: `Change the limits of an account. Those that you omit stay, and 0 removes one.

The quota counts all versions and incomplete uploads in the account's buckets, whoever wrote them.
Deletes always work. With several gateways, an account can exceed its quota by what the other
gateways accept in about six seconds, and the last changes of a crashed gateway count late.
Bucket quotas are exact.

The rate counts the requests of the account's keys, and the anonymous ones that its buckets allow.
"ashlar limit set account" changes the same rate, and can also limit bytes per second.

--notify-targets replaces the list. Existing notification rules keep using a target that you remove.`,
		Example: "  ashlar account set physics --max-bytes 20TB"}
	rotate := &cobra.Command{Use: "rotate-key ACCOUNT", Short: "Replace the root key of an account",
		Example: "  ashlar account rotate-key physics --overlap 1d"}
	overlap := rotate.Flags().Duration("overlap", 0, "how long the earlier root keys keep working (default: they stop within two seconds)")
	list := &cobra.Command{Use: "list", Short: "List the accounts", Args: cobra.NoArgs}
	cmd := group("account", "Create, limit, suspend and delete accounts, and report their usage",
		onAccount(create, addLimitFlags(create)), onAccount(set, addLimitFlags(set)),
		onAccount(rotate, func(q url.Values) { q.Set(account.ParameterOverlap, overlap.String()) }),
		onAccount(&cobra.Command{Use: "suspend ACCOUNT", Short: "Reject an account's keys, and all requests to its buckets",
			Long: `Reject an account's keys, sessions and presigned URLs, and all requests to its buckets.

That applies within two seconds, and transfers that have begun finish. Inventory reports wait.
Lifecycle rules leave its objects alone, and catch up within a day after the account is resumed.
Replication and notifications continue.`}, nil),
		onAccount(&cobra.Command{Use: "resume ACCOUNT", Short: "End the suspension of an account"}, nil),
		onAccount(&cobra.Command{Use: "delete ACCOUNT", Short: "Delete an account that has no buckets",
			Long: `Delete an account with its users, keys and policies. One with buckets is rejected with exit code 3.

If the list shows "deleting", repeat the command. A later account of the same name has another id,
so it inherits no permission, limit or usage.`}, nil),
		asAdministrator(list, func(c *signed.Client, _ []string) error {
			all, err := accounts.All(list.Context(), c)
			if err != nil {
				return err
			}
			return render(list, all)
		}),
		accountReportCommand())
	cmd.Long = cmd.Short + `.

Each account has its own root key, users and buckets. ACCOUNT is a name or an id.
These commands need the cluster's root key, or a user of the root account with the permission.
Any other account can only report its own usage. Accounts in gateway.toml can be changed only there.`
	return cmd
}

func asAdministrator(cmd *cobra.Command, run func(*signed.Client, []string) error) *cobra.Command {
	var where endpointFlags
	where.add(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		c, err := where.signedClient()
		if err != nil {
			return err
		}
		return run(c, args)
	}
	return addJSON(cmd)
}

// onAccount sends the action that has the command's name. parameters may be nil.
func onAccount(cmd *cobra.Command, parameters func(url.Values)) *cobra.Command {
	cmd.Args = exactArgs(1, "an account")
	return asAdministrator(cmd, func(c *signed.Client, args []string) error {
		query := url.Values{}
		if parameters != nil {
			parameters(query)
		}
		if cmd.Name() == account.Set && len(query) == 0 {
			return exit.Errorf(exit.Usage, "nothing to set: give --max-bytes, --requests-per-second or --notify-targets")
		}
		changed, err := accounts.Change(cmd.Context(), c, cmd.Name(), args[0], query)
		if err != nil {
			return err
		}
		return render(cmd, changed)
	})
}

func addLimitFlags(cmd *cobra.Command) func(url.Values) {
	var bytes int64
	f := cmd.Flags()
	f.Var(sizeLimitFlag{sizeFlag{&bytes}}, account.ParameterBytes, "maximum size, for example 10TB")
	rate := f.Float64(account.ParameterRate, 0, "maximum request rate at each gateway")
	targets := f.StringSlice(account.ParameterTargets, nil, "notification targets that its buckets may use")
	return func(q url.Values) {
		for name, value := range map[string]any{account.ParameterBytes: bytes, account.ParameterRate: *rate, account.ParameterTargets: strings.Join(*targets, ",")} {
			if f.Changed(name) {
				q.Set(name, fmt.Sprint(value))
			}
		}
	}
}

func accountReportCommand() *cobra.Command {
	var r accounts.Report
	cmd := &cobra.Command{Use: "report [ACCOUNT]", Aliases: []string{"usage"}, Short: "Print a month's storage, requests and traffic as CSV", Args: cobra.MaximumNArgs(1),
		Long: `Print a month's storage, requests and traffic as CSV.

The cluster's root key gets all accounts. A key of any other account gets that account.
The last 24 months are kept, also for deleted buckets and accounts.

bytes, objects    all versions, parts and delete markers at the end of the month, or now
gb_hours          storage over time, in units of 10^9 bytes for one hour; like bytes, before compression
requests          requests; received_bytes and sent_bytes count their bodies

A request counts for the bucket that allowed it. Others, such as denied ones and IAM, count for
the sender's account, in a line without a bucket. Import ids and names into a spreadsheet as text.
A name that a spreadsheet would evaluate as a formula gets a leading apostrophe.

A gateway stores its counts every minute and when it stops. With more than 2,000 buckets in use it
waits longer, up to an hour. A crash loses the counts that were not stored yet. No request is
counted twice.

Each minute, a gateway records the sizes of up to 1,000 buckets that it has changed. A survey of
all buckets records 200 sizes a minute, or more if a pass would take over a day, and rests for an
hour after each pass. After an upgrade, an idle bucket counts from when the survey reaches it.`,
		Example: "  ashlar account report --month 2026-11 --totals"}
	cmd.Flags().StringVar(&r.Month, "month", "", "month in UTC, as `YYYY-MM` (default: the current one)")
	cmd.Flags().BoolVar(&r.Totals, "totals", false, "one line for each account instead of each bucket")
	return asAdministrator(cmd, func(c *signed.Client, args []string) error {
		r.Account, r.JSON = args, wantsJSON(cmd)
		return r.Write(cmd.Context(), c, cmd.OutOrStdout())
	})
}
