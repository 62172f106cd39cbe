package main

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/placement/alert"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/alerts"
)

func alertCommand() *cobra.Command {
	return group("alert", "Send a message by mail or webhook when the cluster needs you",
		alertSetCommand(), alertOffCommand(), alertTestCommand(), alertStatusCommand(), alertMuteCommand(), alertUnmuteCommand())
}

// addAlertFlags adds flags with the names of the settings. Those that end in -file read the value.
func addAlertFlags(f *pflag.FlagSet, prefix string) {
	for name, usage := range map[string]string{
		alert.MailFrom:               "sender's `ADDRESS` of alerts (default: the mail user if that is an address, or else the recipient)",
		alert.MailServer:             "`HOST:PORT` of the SMTP server",
		alert.MailTLS:                "starttls, tls or none (default: tls on port 465, none for localhost, otherwise starttls)",
		alert.MailUser:               "`NAME` of the account at the SMTP server",
		alert.MailPassword + "-file": "`FILE` with the password of the mail user",
		alert.Webhook:                "`URL` of a webhook for alerts: Slack, Discord, Teams or a Slack-compatible chat",
		alert.Webhook + "-file":      "`FILE` with the webhook's URL, which other local users then cannot see",
		alert.Ntfy:                   "`URL` of an ntfy topic for alerts",
		alert.Ntfy + "-file":         "`FILE` with the ntfy topic's URL",
		alert.Ping:                   "`URL` to request every minute, for a monitor that notices when that stops",
		alert.Ping + "-file":         "`FILE` with the URL to ping",
		alert.CA + "-file":           "PEM `FILE` with a private CA of the SMTP server or the URLs",
	} {
		f.String(prefix+name, "", usage)
	}
	f.StringArray(prefix+alert.MailTo, nil, "`ADDRESS` that gets alerts by mail; can be repeated")
	f.Duration(prefix+alert.Delay, alert.Settings{}.Delay(), "how long a server may be offline without an alert")
}

// alertSettings returns the settings whose flags were given.
func alertSettings(f *pflag.FlagSet, prefix string) (alert.Settings, error) {
	changes := alert.Settings{}
	for _, key := range alert.Keys() {
		switch name := prefix + key; {
		case f.Changed(name) && f.Changed(name+"-file"):
			return nil, exit.Errorf(exit.Usage, "pass either --%s or --%[1]s-file", name)
		case f.Changed(name) && key == alert.MailTo:
			changes[key] = strings.Join(f.Lookup(name).Value.(pflag.SliceValue).GetSlice(), ",")
		case f.Changed(name):
			changes[key] = f.Lookup(name).Value.String()
		case f.Changed(name + "-file"):
			value, err := readAlertFile(key, f.Lookup(name+"-file").Value.String())
			if err != nil {
				return nil, exit.Errorf(exit.Usage, "--%s-file: %w", name, err)
			}
			changes[key] = value
		}
	}
	if err := changes.CheckValues(); err != nil {
		return nil, exit.Errorf(exit.Usage, "--%s%w", prefix, err)
	}
	return changes, nil
}

func readAlertFile(key, path string) (string, error) {
	switch {
	case path == "":
		return "", nil
	case key == alert.CA:
		text, err := textfile.Read(path)
		return string(text), err
	}
	return textfile.Secret(path)
}

// onAlerts runs a call that returns the status of alerts, and prints that.
func onAlerts(cmd *cobra.Command, show func(io.Writer, alert.Status) error, call func(context.Context, *connect.Quorum, []string) (alert.Status, error)) *cobra.Command {
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		st, err := call(ctx, q, args)
		if err != nil {
			return exit.ByKind(err)
		}
		return printWith(cmd, st, show)
	})
}

func alertSetCommand() *cobra.Command {
	var changes alert.Settings
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Say where alerts are sent",
		Long: `Say where alerts are sent.

The settings apply to all servers, without a restart. Those that you leave out stay as they are,
and an empty value removes one. The content of a FILE is stored, so later edits of the file have no
effect. Run "ashlar alert test" afterwards.`,
		Example: `  ashlar alert set --mail-to ops@example.org --mail-server smtp.example.org:587 --mail-user ashlar@example.org --mail-password-file /root/password
  ashlar alert set --ntfy https://ntfy.example.org/storage
  ashlar alert set --webhook ""`,
		Args: cobra.NoArgs,
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			if changes, err = alertSettings(cmd.Flags(), ""); err == nil && len(changes) == 0 {
				return exit.Errorf(exit.Usage, "pass --mail-to and --mail-server, --webhook, --ntfy or --ping: see `ashlar alert set --help`")
			}
			return err
		},
	}
	addAlertFlags(cmd.Flags(), "")
	return onAlerts(cmd, alerts.PrintSettings, func(ctx context.Context, q *connect.Quorum, _ []string) (alert.Status, error) {
		return q.SetAlerts(ctx, changes, false)
	})
}

func alertOffCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "off", Short: "Remove all destinations and settings of alerts", Args: cobra.NoArgs}
	return onAlerts(cmd, alerts.PrintSettings, func(ctx context.Context, q *connect.Quorum, _ []string) (alert.Status, error) {
		return q.SetAlerts(ctx, nil, true)
	})
}

func alertStatusCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "status", Short: "Show the destinations, failed deliveries, problems and mutes", Args: cobra.NoArgs}
	return onAlerts(cmd, alerts.Print, func(ctx context.Context, q *connect.Quorum, _ []string) (alert.Status, error) {
		return q.AlertStatus(ctx)
	})
}

func alertTestCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "test",
		Short: "Send a test message to every destination",
		Long: `Send a test message to every destination.

The placement leader sends it, as it does real alerts. The exit code is 1 if a delivery fails.`,
		Args: cobra.NoArgs,
	}
	all := cmd.Flags().Bool("all-members", false, "send one from each placement member, because any of them may have to report a failure")
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		result, err := alerts.Test(ctx, q.Client, *all)
		if err != nil {
			return exit.ByKind(err)
		}
		if err := render(cmd, result); err != nil || !result.Failed() {
			return err
		}
		return exit.Silently(exit.Failed)
	})
}

const wantsProblem = "name a health code and, if it has several, its subject: for example DISK_SMART b1/d02"

func problemOf(args []string) alert.Problem {
	return alert.Problem{Code: args[0], Subject: strings.Join(args[1:], "")}
}

func alertMuteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mute CODE [SUBJECT]",
		Short: "Silence one warning for a time, or until it gets worse",
		Long: `Silence one warning for a time, or until it gets worse.

A muted warning causes no message, and does not count for "ashlar status --strict". The status
still shows it. Every mute ends when its warning gets worse, even with --for. You can mute only a
warning that is present now, and no critical problem.`,
		Example: "  ashlar alert mute DISK_SMART b1/d02\n  ashlar alert mute NEARFULL --for 2w",
		Args:    oneOrTwoArgs(wantsProblem),
	}
	duration := cmd.Flags().Duration("for", 0, "how long the mute lasts (default: until the warning is resolved)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if cmd.Flags().Changed("for") && *duration <= 0 {
			return exit.Errorf(exit.Usage, "--for: want a duration above 0. `ashlar alert unmute` ends a mute")
		}
		return nil
	}
	return onAlerts(cmd, alerts.Print, func(ctx context.Context, q *connect.Quorum, args []string) (alert.Status, error) {
		return q.MuteAlert(ctx, problemOf(args), *duration)
	})
}

func alertUnmuteCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "unmute CODE [SUBJECT]", Short: "End the mute of a warning", Args: oneOrTwoArgs(wantsProblem)}
	return onAlerts(cmd, alerts.Print, func(ctx context.Context, q *connect.Quorum, args []string) (alert.Status, error) {
		return q.UnmuteAlert(ctx, problemOf(args))
	})
}
