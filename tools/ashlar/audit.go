package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/audit"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/gateway/auditing"
)

func auditCommand() *cobra.Command {
	var (
		q     audit.Query
		p     auditing.Printer
		where endpointFlags
	)
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show who changed what, and who signed in",
		Example: `  ashlar audit --since 24h
  ashlar audit --actor alice --action 'iam:*'
  ashlar audit --failed --follow
  ashlar audit --object-requests --bucket photos --prefix 2026/ --json`,
		Long: `Show who changed what, and who signed in.

The audit log has the sign-ins, and the changes that requests and commands make to identities,
bucket settings and the cluster map. Each line has the time, the actor, the source address, the
action, the result and the subject. --json adds policy documents, access keys and hashes.
Records are kept for at least 90 days, unless you choose another time with ashlar audit set.

The operator's account sees all records; its users need a policy that names ashlar:GetAuditLog.
Any other account sees its own requests, and those to its buckets and roles.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := q.Check(); err != nil {
				return exit.With(exit.Usage, err)
			}
			c, err := where.signedClient()
			if err != nil {
				return err
			}
			p.Out, p.Err = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return p.Print(cmd.Context(), c, q)
		},
	}
	where.add(cmd)
	f := cmd.Flags()
	f.Var(momentFlag{&q.Since}, "since", "only records since this time or age")
	f.Var(momentFlag{&q.Until}, "until", "only records before this time")
	f.Uint64Var(&q.After, "after-record", 0, "only records after this `number`")
	f.StringVar(&q.Actor, "actor", "", "only this user or session, by `name`, ARN or access key; root for an account's own key")
	f.StringVar(&q.Action, "action", "", "only this action, such as CreateUser or 'iam:*'")
	f.StringVar(&q.Account, "account", "", "only records of the account with this `id`")
	f.StringVar(&q.Bucket, "bucket", "", "only records about this bucket")
	f.StringVar(&q.Prefix, "prefix", "", "only object keys or names that begin with this")
	f.BoolVar(&q.Failed, "failed", false, "only denials and other failures")
	f.BoolVar(&q.Requests, "object-requests", false, "include recorded object requests")
	f.BoolVarP(&p.Follow, "follow", "f", false, "wait for more records")
	f.BoolVar(&p.JSON, "json", false, "print each record as a line of JSON")
	cmd.AddCommand(auditVerifyCommand(), auditSetCommand(), auditRequestsCommand(),
		onAuditSettings(&cobra.Command{Use: "status", Short: "Show where audit records go, and which exports are paused", Args: cobra.NoArgs},
			func([]string) (string, url.Values, error) { return http.MethodGet, url.Values{}, nil }))
	return cmd
}

func auditVerifyCommand() *cobra.Command {
	var (
		head  string
		after uint64
		where endpointFlags
	)
	cmd := addJSON(&cobra.Command{
		Use:   "verify [DIRECTORY|FILE]",
		Short: "Check the audit log for gaps and edits",
		Example: `  ashlar audit verify
  ashlar audit verify --head "$(cat last-head)"
  ashlar audit verify ./copy-of-audit-bucket
  ashlar audit --json | ashlar audit verify -`,
		Long: `Check the audit log for gaps and edits.

Each record has the hash of the one before. The command recomputes that chain, and compares it
with the names of the locked objects in the audit bucket. Keep the printed head outside the
cluster and pass it to --head next time: that also exposes a log that was rewritten entirely.

With a directory, the command checks a copy of the audit bucket, including its object requests.
With a file, or - for standard input, it checks only the chain. Neither needs a cluster, and both
print what they could not check. The exit code is 1 if the log is damaged.

If a copy lacks its last records, that shows only if --head names one of them. If the log has used
several buckets, copy all of them into the directory. If the command reports a file that no record
names, copy again a minute later. If it still reports that file, the file is not part of the log.`,
		Args: cobra.MaximumNArgs(1),
	})
	verify := func(report *auditing.Report, args []string) error {
		switch {
		case len(args) == 0:
			c, err := where.signedClient()
			if err != nil {
				return err
			}
			return report.Cluster(cmd.Context(), c, after)
		case after != 0:
			return exit.Errorf(exit.Usage, "--after-record does not go with a file or directory")
		case args[0] == "-":
			return report.File(cmd.InOrStdin())
		}
		f, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.IsDir() {
			return report.Directory(os.DirFS(args[0]))
		}
		return report.File(f)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report := &auditing.Report{}
		if cmd.Flags().Changed("head") {
			link, err := audit.ParseLink(head)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			if link.Seq <= after {
				return exit.Errorf(exit.Usage, "--after-record must be less than the number in --head, %d", link.Seq)
			}
			report.Expect(link)
		}
		if err := verify(report, args); err != nil {
			return err
		}
		if err := render(cmd, report); err != nil || report.Intact {
			return err
		}
		return exit.Errorf(exit.Failed, "")
	}
	where.add(cmd)
	cmd.Flags().StringVar(&head, "head", "", "a head that an earlier run printed, which the log must still contain")
	cmd.Flags().Uint64Var(&after, "after-record", 0, "only records after this `number`")
	return cmd
}

func auditSetCommand() *cobra.Command {
	var (
		bucket  string
		keep    time.Duration
		targets []string
	)
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Send audit records to a locked bucket and to notification targets",
		Example: `  ashlar audit set --bucket audit-log --keep-for 365d
  ashlar audit set --targets siem`,
		Long: `Send audit records to a locked bucket and to notification targets.

The bucket is created in the operator's account; one that exists must be empty and have object
lock. From then on, only the log can write to it. Its objects are locked in compliance mode:
nobody can delete them before --keep-for has passed. Later you can name another bucket, but not
go without one. A setting that you omit stays as it is. --keep-for is at most 36500d.
After its lock has ended, an object stays until you delete it, but ashlar audit omits its records.

Up to four notification targets get all later records, in order and at least once, as
{"AuditRecords":[...]}. ashlar notify status shows a target's queue as audit:NAME. While that is full,
the users and roles of other accounts can change no settings, except to revoke access or delete.
--targets replaces the list, so also name the targets that you want to keep.

The command needs ashlar:ManageAuditLog, and to add a target also ashlar:GetAuditLog.`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	f.StringVar(&bucket, "bucket", "", "the audit bucket")
	f.DurationVar(&keep, "keep-for", 0, "lock new records for this `duration`, in days such as 365d")
	keepFor := f.Lookup("keep-for")
	keepFor.Value, keepFor.DefValue = convertedFlag{keepFor.Value, "duration", parseKeep}, "0"
	f.StringSliceVar(&targets, "targets", nil, "`names` of notification targets in gateway.toml, or '' for none")
	return onAuditSettings(cmd, func([]string) (_ string, params url.Values, err error) {
		const day = 24 * time.Hour
		params = url.Values{}
		if bucket != "" {
			params.Set("bucket", bucket)
		}
		if f.Changed("keep-for") {
			params.Set("days", strconv.Itoa(int(keep/day)))
		}
		if f.Changed("targets") {
			params.Set("notify", strings.Join(targets, ","))
		}
		switch {
		case len(params) == 0:
			err = exit.Errorf(exit.Usage, "nothing to set: give --bucket and --keep-for, or --targets")
		case keep > audit.DaysMax*day:
			err = exit.Errorf(exit.Usage, "--keep-for: %v", errKeepTooLong)
		case f.Changed("keep-for") && (keep < day || keep%day != 0):
			err = exit.Errorf(exit.Usage, "--keep-for is %v: want a number of days, such as 365d", keep)
		}
		return http.MethodPost, params, err
	})
}

var errKeepTooLong = fmt.Errorf("want at most %dd", audit.DaysMax)

// parseKeep reads a duration. For one that overflows, it names the log's limit, not that of all durations.
func parseKeep(text string) (string, error) {
	d, err := ui.ParseDuration(text)
	if errors.Is(err, ui.ErrTooLong) {
		return "", errKeepTooLong
	}
	return d.String(), err
}

func auditRequestsCommand() *cobra.Command {
	return onAuditSettings(&cobra.Command{
		Use:     "requests BUCKET [on|off]",
		Short:   "Show or set whether a bucket's object requests are recorded",
		Example: "  ashlar audit requests photos on",
		Long: `Show or set whether a bucket's object requests are recorded.

These are writes, deletions, reads and listings, also denied ones. Recording needs an audit bucket:
see ashlar audit set. Gateways apply a change within two seconds, and store their records every ten.
A request never fails because it cannot be recorded. The command needs ashlar:ManageAuditLog.`,
		Args: oneOrTwoArgs("want a bucket, and on or off to change it"),
	}, func(args []string) (string, url.Values, error) {
		switch {
		case len(args) == 1:
			return http.MethodGet, url.Values{"of": args}, nil
		case args[1] != "on" && args[1] != "off":
			return "", nil, exit.Errorf(exit.Usage, "%q: want on or off", args[1])
		}
		return http.MethodPost, url.Values{"of": args[:1], "requests": args[1:]}, nil
	})
}

// onAuditSettings makes cmd send a request about the settings, and print them.
func onAuditSettings(cmd *cobra.Command, request func(args []string) (method string, params url.Values, err error)) *cobra.Command {
	var where endpointFlags
	where.add(addJSON(cmd))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		method, params, err := request(args)
		if err != nil {
			return err
		}
		c, err := where.signedClient()
		if err != nil {
			return err
		}
		settings, err := auditing.Ask(cmd.Context(), c, method, params)
		if err != nil {
			return err
		}
		return render(cmd, settings)
	}
	return cmd
}
