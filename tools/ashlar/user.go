package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/tools/identity"
)

// identityFunc is the work of a command that calls the IAM API of a gateway.
type identityFunc func(context.Context, *identity.Client, []string) (rendered, error)

// onIdentity makes cmd do that work and print its result.
func (e *endpointFlags) onIdentity(cmd *cobra.Command, do identityFunc) *cobra.Command {
	e.add(cmd)
	addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := e.signedClient()
		if err != nil {
			return err
		}
		c := &identity.Client{URL: s.Endpoint, Region: s.Region, AccessKey: s.AccessKey, SecretKey: s.SecretKey, Token: s.Token}
		answer, err := do(cmd.Context(), c, args)
		if err != nil {
			return err
		}
		return render(cmd, answer)
	}
	return cmd
}

func onIdentity(cmd *cobra.Command, do identityFunc) *cobra.Command {
	return new(endpointFlags).onIdentity(cmd, do)
}

func userCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "user", Short: "Create, list and delete users",
		Long: `Create, list and delete users.

These commands call a gateway's IAM API with your access key: the root key, or that of a user
with IAM permissions. Any IAM client can do the same, for example
aws iam create-user --endpoint-url URL.`}
	var made identity.NewUser
	creator := onIdentity(&cobra.Command{
		Use: "create NAME", Short: "Create a user", Args: exactArgs(1, "a name"),
		Example: "  ashlar user create ann --policy AmazonS3ReadOnlyAccess --key",
	}, func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
		made.Name = args[0]
		return c.CreateUser(ctx, made)
	})
	creator.Flags().StringVar(&made.Path, "path", "", "path in the ARN, for example /staff/")
	creator.Flags().StringSliceVar(&made.Policies, "policy", nil, "managed policies to attach, by name or ARN")
	creator.Flags().StringSliceVar(&made.Groups, "group", nil, "groups to join")
	creator.Flags().BoolVar(&made.Key, "key", false, "also create an access key")
	var all bool
	remover := onIdentity(&cobra.Command{
		Use: "delete NAME", Short: "Delete a user", Args: exactArgs(1, "a name"),
		Long: "Delete a user. A user with access keys, policies or groups is rejected, unless you pass --recursive.",
	}, func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
		return c.DeleteUser(ctx, args[0], all)
	})
	remover.Flags().BoolVar(&all, "recursive", false, "also remove the user's access keys, policies and group memberships")
	cmd.AddCommand(creator, remover, onIdentity(&cobra.Command{Use: "list", Short: "List the users", Args: cobra.NoArgs},
		func(ctx context.Context, c *identity.Client, _ []string) (rendered, error) {
			return c.ListUsers(ctx)
		}))
	return cmd
}
