package main

import (
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"ashlar/s3gw/account"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/gateway/accounts"
	"ashlar/tools/signed"
)

func limitCommand() *cobra.Command {
	list := &cobra.Command{Use: "list", Short: "List the rate limits, without those in gateway.toml", Args: cobra.NoArgs}
	return group("limit", "Limit the requests and bytes per second of an account, user, key or bucket", limitSetCommand(),
		asAdministrator(list, func(c *signed.Client, _ []string) error {
			all, err := accounts.AllLimits(list.Context(), c)
			if err != nil {
				return err
			}
			return render(list, all)
		}))
}

func limitSetCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "set KIND NAME", Short: "Set or remove a rate limit",
		Args: exactArgs(2, "a kind (account, user, role, key or bucket) and a name"),
		Long: `Set or remove a rate limit. A rate that you omit stays, and 0 removes one.

account   a name or id; counts its keys' requests, and the anonymous ones that its buckets allow
user      NAME in the root account, ACCOUNT/NAME, or an ARN; counts all its keys and their sessions
role      named like a user; counts all its sessions
key       an access key; also counts the sessions that began with it
bucket    a name; counts the requests that it allows, whoever sends them

A change applies within two seconds, and to a running transfer after its present wait. Each gateway
counts separately, so three gateways allow three times the rate. Uploads and downloads count together.
A request obeys all limits that count it. One that would wait over 10 s gets 503 SlowDown.

A rate that you set here replaces the one that [rates] in gateway.toml gives that user, role or
bucket. An account's request rate is the one that "ashlar account set" changes too.

A limit follows a renamed user, and does not pass to a new user or bucket of the same name.
You need the cluster's root key, whose "ashlar limit" commands wait for none of these limits,
or a user of the root account with the permission ashlar:ManageAccounts.`,
		Example: `  ashlar limit set user backup --bytes-per-second 20MB
  ashlar limit set user physics/ann --requests-per-second 100
  ashlar limit set bucket logs --requests-per-second 0`}
	var bytes int64
	f := cmd.Flags()
	requests := f.Float64(account.ParameterRate, 0, "maximum request rate at each gateway")
	f.Var(sizeLimitFlag{sizeFlag{&bytes}}, account.ParameterByteRate, "maximum transfer rate at each gateway, for example 20MB")
	return asAdministrator(cmd, func(c *signed.Client, args []string) error {
		query := url.Values{}
		for name, value := range map[string]any{account.ParameterRate: *requests, account.ParameterByteRate: bytes} {
			if f.Changed(name) {
				query.Set(name, fmt.Sprint(value))
			}
		}
		if len(query) == 0 {
			return exit.Errorf(exit.Usage, "nothing to set: give --requests-per-second or --bytes-per-second; `ashlar limit list` shows the limits")
		}
		changed, err := accounts.SetLimit(cmd.Context(), c, args[0], args[1], query)
		if err != nil {
			return err
		}
		return render(cmd, changed)
	})
}
