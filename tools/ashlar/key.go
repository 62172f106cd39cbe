package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/tools/identity"
)

func keyCommand() *cobra.Command {
	return group("key", "Create, list, deactivate and delete access keys",
		keyCreateCommand(),
		onIdentity(&cobra.Command{Use: "list [USER]", Short: "List the access keys of a user, or of all users", Args: cobra.MaximumNArgs(1)},
			func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
				if len(args) == 0 {
					return c.ListAllKeys(ctx)
				}
				return c.ListKeys(ctx, args[0])
			}),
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
