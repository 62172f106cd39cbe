package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/tools/identity"
)

func keyCommand() *cobra.Command {
	return group("key", "Create, list, deactivate and delete access keys",
		keyCreateCommand(),
		keyListCommand(),
		onIdentity(&cobra.Command{Use: "activate USER KEY", Short: "Activate an access key of a user again", Args: exactArgs(2, "a user and an access key"),
			Long: `Activate an access key of a user again. Its earlier sessions stay invalid, and so do presigned URLs
that are dated before the activation.

A URL that was dated ahead cannot be told from a new one, and works from its date on. If the secret
or such a URL may have leaked, delete the key and create another.`},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				return c.ActivateKey(ctx, args[0], args[1])
			}),
		onIdentity(&cobra.Command{Use: "deactivate USER KEY", Short: "Deactivate an access key of a user, and end its sessions", Args: exactArgs(2, "a user and an access key")},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				return c.DeactivateKey(ctx, args[0], args[1])
			}),
		onIdentity(&cobra.Command{Use: "delete USER KEY", Short: "Delete an access key of a user, and end its sessions", Args: exactArgs(2, "a user and an access key")},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				return c.DeleteKey(ctx, args[0], args[1])
			}))
}

func keyListCommand() *cobra.Command {
	var tooWide bool
	cmd := &cobra.Command{Use: "list [USER]", Short: "List the access keys of a user, or of all users", Args: cobra.MaximumNArgs(1),
		Long: `List the access keys of a user, or of all users.

Before version 7, "ashlar key create --bucket" did not limit the key itself. --too-wide lists the
keys without a policy of their own whose user has a permission from that command, and also other
permissions or other keys. Replace each one that was meant for one bucket.`}
	cmd.Flags().BoolVar(&tooWide, "too-wide", false, "list only keys that may do more than the --bucket that they were created with")
	return onIdentity(cmd, func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
		switch {
		case tooWide:
			return c.ListWideKeys(ctx, args)
		case len(args) == 0:
			return c.ListAllKeys(ctx)
		}
		return c.ListKeys(ctx, args[0])
	})
}
